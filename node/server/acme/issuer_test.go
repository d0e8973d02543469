package acme

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/acmetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestIssuerAcceptsOnlyCSRsForTheNodesOwnNames(t *testing.T) {
	w := newWorld(t, false)
	w.join("v", raftfsm.RoleVoter, "v.test:8443")
	for id, host := range map[string]string{
		"e": "e.test", "twin": "V.test.", "front": public, "ip": "127.0.0.1", "star": "*.x.test", "gone": "e.test",
	} {
		w.join(id, raftfsm.RoleEdge, host)
	}
	w.state.Must(&raftfsm.RemoveNode{ID: "gone"})
	w.join("allowed", raftfsm.RoleEdge, public)
	m, _ := w.state.Read().Node("allowed")
	allowed := *m
	allowed.SharesName = true
	w.state.Must(&raftfsm.PutNode{Node: allowed})
	key, err := crypto.NewNodeKey()
	w.check(err)
	csr := func(template x509.CertificateRequest, names ...string) []byte {
		template.DNSNames = names
		der, err := x509.CreateCertificateRequest(rand.Reader, &template, key.Signer())
		w.check(err)
		return der
	}
	var plain x509.CertificateRequest
	for _, c := range []struct {
		node    string
		csr     []byte
		refusal string
	}{
		{"v", csr(plain, "e.test"), "may not have"},
		{"e", csr(plain, "e.test", public), "may not have"},
		{"e", csr(plain, "*.e.test"), "may not have"},
		{"e", csr(plain), "nothing else"},
		{"e", csr(x509.CertificateRequest{Subject: pkix.Name{CommonName: public}}, "e.test"), "nothing else"},
		{"e", csr(x509.CertificateRequest{IPAddresses: []net.IP{net.IPv6loopback}}, "e.test"), "nothing else"},
		{"e", []byte("junk"), "invalid"},
		{"twin", csr(plain, "v.test"), "also the name of node v"},
		{"front", csr(plain, public), "only voters get"},
		{"ip", csr(plain, "127.0.0.1"), "no domain name"},
		{"star", csr(plain, "*.x.test"), "no domain name"},
		{"gone", csr(plain, "e.test"), "not a member"},
		{"v", csr(plain, public, "v.test"), ""},
		{"e", csr(plain, "e.test"), ""},
		{"allowed", csr(plain, public), ""},
	} {
		want := w.state.Applied()
		if c.refusal == "" {
			want++
		}
		for range 2 {
			_, err := w.issuer().Accept(t.Context(), cluster.Peer{ID: c.node}, Request{Directory: w.settings.Directory, CSR: c.csr})
			if !errorMatches(err, c.refusal) || w.state.Applied() != want {
				t.Errorf("%s: %v at index %d, want %q at %d", c.node, err, w.state.Applied(), c.refusal, want)
			}
		}
	}
}

func TestRepeatedCertificateOrdersFromAnEdgeNodeAreRateLimited(t *testing.T) {
	for name, c := range map[string]struct {
		answeredBy, refusal string
		orders              int
	}{
		"reachable":               {"e", "within a week", maxExtra},
		"name leads to the voter": {"n1", "no new attempt before", 4},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, false)
			m := w.edge()
			w.route("e.test", c.answeredBy)
			var err error
			for ; w.ahead < time.Hour; w.ahead += 30 * time.Second {
				err = m.request(t.Context(), []string{"e.test"}, orderOf(w.state.Read(), "e").ModifyIndex)
				w.check(w.issuer().step(t.Context()))
			}
			if got := w.pebble.Count(acmetest.NewOrder); got != c.orders || !errorMatches(err, c.refusal) || w.state.Applied() > 30 {
				t.Errorf("%d orders, %d writes, %v; want %d orders and %q", got, w.state.Applied(), err, c.orders, c.refusal)
			}
		})
	}
}

func TestVotingNodesShareTheBackoffAfterAFailedCertificateOrder(t *testing.T) {
	w := newWorld(t, false)
	a, b := w.join("a", raftfsm.RoleVoter, public), w.join("b", raftfsm.RoleVoter, public)
	w.settle(a, "check that TCP port 80", 1)
	w.settle(b, "waiting", 1)
	w.route(public, "n1")
	w.ahead = time.Minute
	w.settle(b, "", 2)
	w.settle(a, "", 3)
}

func TestIssuerBacksOffAndRetriesAfterACMEErrors(t *testing.T) {
	for name, c := range map[string]struct {
		path, problem, retryAfter string
		status                    int
		wait                      time.Duration
		orders, registrations     int
	}{
		"rate limit":          {acmetest.NewOrder, "rateLimited", "86400", 429, day, 2, 1},
		"download is resumed": {acmetest.Certificate, "rateLimited", "", 429, time.Minute, 1, 1},
		"bad CSR":             {acmetest.Finalize, "badCSR", "", 400, time.Minute, 2, 1},
		"forgotten account":   {acmetest.NewOrder, "accountDoesNotExist", "", 400, time.Minute, 2, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, false)
			m := w.edge()
			w.pebble.Once(c.path, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
				w.Header().Set("Content-Type", "application/problem+json")
				w.Header().Set("Retry-After", c.retryAfter)
				w.WriteHeader(c.status)
				fmt.Fprintf(w, `{"type":"urn:ietf:params:acme:error:%s"}`, c.problem)
			})
			w.settle(m, c.problem, 1)
			w.ahead = c.wait / 2
			w.settle(m, c.problem, 1)
			w.ahead = c.wait
			w.settle(m, "", c.orders)
			if got := w.pebble.Count(acmetest.NewAccount); got != c.registrations {
				t.Errorf("%d registrations, want %d", got, c.registrations)
			}
		})
	}
}

func TestPrivateACMEServerErrorsNameTheMissingSetting(t *testing.T) {
	w := newWorld(t, true)
	m, key := w.edge(), strings.Repeat("abc_", 16)
	w.check(w.pebble.DB.AddExternalAccountKeyByID("kid", key))
	w.settings.Email = ""
	w.settle(m, "set it on every voter", 0)
	w.settings.Email, w.settings.CACert = "ops@example.com", ""
	w.settle(m, "--acme-ca-cert", 0)
	w.settings.CACert, w.ahead = w.pebble.CAFile, time.Hour
	w.settle(m, "--acme-eab-key-id", 0)
	w.settings.EABKeyID = "kid"
	w.settings.EABKeyFile = filepath.Join(t.TempDir(), "eab")
	w.ahead = 2 * time.Hour
	w.check(os.WriteFile(w.settings.EABKeyFile, []byte(key+"\n"), 0o600))
	w.settle(m, "", 1)
}

func TestNodeRemovalRevokesItsCertificate(t *testing.T) {
	w := newWorld(t, false)
	m := w.edge()
	w.settle(m, "", 1)
	leaf := w.checkCertificate(m, "e.test", "e.test")
	w.state.Must(&raftfsm.RemoveNode{ID: "e"})
	w.settle(m, "not a member", 1)
	if _, kept := w.state.Read().ACMEOrder("e"); kept || w.pebble.DB.GetRevokedCertificateBySerial(leaf.SerialNumber) == nil {
		t.Errorf("the certificate is not revoked, or the order is kept (%t)", kept)
	}
}
