// Package testnode runs nodes and related programs as processes, for tests and benchmarks. Like an operator, it uses only a node's command
// line, its data directory and /readyz.
package testnode

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sallyport-gateway/sallyport/internal/freeport"
)

// Node holds a node's data directory and listen addresses, which stay the same across restarts.
type Node struct {
	Dir string
	// Addresses are host:port. An empty one is a loopback port that the system chooses at each start.
	Public, Cluster, Gossip, Ops string
}

// OnLoopback returns a node whose addresses are known before it starts, and stay the same when it restarts.
func OnLoopback(dir string) Node {
	return Node{Dir: dir, Public: FreeAddr(), Cluster: FreeAddr(), Gossip: FreeAddr(), Ops: FreeAddr()}
}

// Args returns the arguments of `sallyport node VERB`. Flags in more override those of the node.
func (n Node) Args(verb string, more ...string) []string {
	const anyPort = "127.0.0.1:0"
	return slices.Concat([]string{
		"node", verb, "--data-dir", n.Dir, "--listen", cmp.Or(n.Public, anyPort), "--cluster-listen", cmp.Or(n.Cluster, anyPort),
		"--gossip-listen", cmp.Or(n.Gossip, anyPort), "--ops-listen", cmp.Or(n.Ops, anyPort),
	}, more)
}

// URL returns the URL of the public listener. Public must be set.
func (n Node) URL() string { return "https://" + n.Public }

// CAFile returns the path at which the node writes the cluster's CA certificate.
func (n Node) CAFile() string { return filepath.Join(n.Dir, "ca.pem") }

// Roots reads CAFile.
func (n Node) Roots() (*x509.CertPool, error) {
	pem, err := os.ReadFile(n.CAFile())
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s holds no certificate", n.CAFile())
	}
	return roots, nil
}

// AdminToken reads the owner's token, which only the first node of a cluster has.
func (n Node) AdminToken() (string, error) {
	token, err := os.ReadFile(filepath.Join(n.Dir, "admin.token"))
	return strings.TrimSpace(string(token)), err
}

// AwaitReady waits until the node is ready and returns the CA pool for its clients. It fails under the same conditions as Await.
func (n Node) AwaitReady(ctx context.Context, needs ...*Process) (roots *x509.CertPool, err error) {
	err = Await(ctx, func(ctx context.Context) (err error) {
		if roots, err = n.Roots(); err != nil {
			return err
		}
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL()+"/readyz", nil)
		if err != nil {
			return err
		}
		resp, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(r)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("/readyz answers %s", resp.Status)
		}
		return nil
	}, needs...)
	return roots, err
}

// Environ returns the environment of this process without the variables that configure sallyport, followed by more.
func Environ(more ...string) []string {
	return append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SALLYPORT_") }), more...)
}

// reservations keeps the ports of FreeAddr reserved until the process ends, because a test may restart a server at any time.
var reservations struct {
	sync.Mutex
	all []*freeport.Reservation
}

// FreeAddr returns a loopback address that is free on TCP and UDP, and that no other test gets. Like package httptest, it panics if it
// cannot listen.
func FreeAddr() string {
	r, err := freeport.Reserve()
	if err != nil {
		panic(err)
	}
	reservations.Lock()
	defer reservations.Unlock()
	reservations.all = append(reservations.all, r)
	return r.Addr
}
