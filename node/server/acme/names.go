package acme

import (
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// domainName matches the names that can be ordered. It excludes IP addresses, wildcards and single labels.
var domainName = regexp.MustCompile(`^([a-z0-9][a-z0-9-]{0,62}\.)+[a-z][a-z0-9-]{0,62}$`)

// nameOf returns the domain name of a URL, or "" if it has none.
func nameOf(address string) string {
	name := pki.HostOf(address)
	if !domainName.MatchString(name) {
		return ""
	}
	return name
}

// allowedNames returns the names that a node may have certified, or an error that explains why there are none.
func allowedNames(view raftfsm.View, node string) ([]string, error) {
	m, ok := view.Node(node)
	if !ok || m.Removed() {
		return nil, fmt.Errorf("node %s is not a member of the cluster", node)
	}
	own := nameOf(m.URL)
	public := ""
	shared := ""
	if s, ok := view.Settings(); ok {
		public, shared = nameOf(s.PublicURL), nameOf(s.MCPURL)
	}
	if m.Role == raftfsm.RoleVoter {
		if own == "" && public == "" && shared == "" {
			return nil, errors.New("there is no domain name to certify: set publicURL in the Cluster resource, or --advertise")
		}
		return slices.Compact(without([]string{public, own, shared}, "")), nil
	}
	if shared != "" && (own == "" || own == shared) {
		return []string{shared}, nil
	}
	const advice = "join the edge again, with a domain name of its own in --advertise"
	if own == "" {
		return nil, fmt.Errorf("%s has no domain name: %s", m.URL, advice)
	}
	if err := (pki.EdgeName{Node: m}).Check(view); err != nil {
		return nil, fmt.Errorf("%w: %s", err, advice)
	}
	return without([]string{own, shared}, ""), nil
}

func checkNames(view raftfsm.View, node string, names []string) error {
	allowed, err := allowedNames(view, node)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !slices.Contains(allowed, name) {
			return fmt.Errorf("node %s may not have a certificate for %.80q, only for %s", node, name, strings.Join(allowed, ", "))
		}
	}
	return nil
}

// requestedNames returns a CSR's domain names. It refuses a CSR with a subject or other extensions, which a lenient server might copy.
func requestedNames(der []byte) ([]string, error) {
	const maxBytes = 2 << 10
	if len(der) > maxBytes {
		return nil, fmt.Errorf("the CSR has more than %d bytes", maxBytes)
	}
	csr, err := x509.ParseCertificateRequest(der)
	if err == nil {
		err = csr.CheckSignature()
	}
	if err != nil {
		return nil, fmt.Errorf("the CSR is invalid: %w", err)
	}
	others := len(csr.Subject.Names) + len(csr.IPAddresses) + len(csr.EmailAddresses) + len(csr.URIs)
	if len(csr.DNSNames) == 0 || len(csr.Extensions) != 1 || others > 0 {
		return nil, errors.New("the CSR must ask for domain names and nothing else")
	}
	return slices.Compact(slices.Sorted(slices.Values(csr.DNSNames))), nil
}

func without(names []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == name })
}

func covers(leaf *x509.Certificate, names ...string) bool {
	return leaf != nil && !slices.ContainsFunc(names, func(name string) bool { return leaf.VerifyHostname(name) != nil })
}
