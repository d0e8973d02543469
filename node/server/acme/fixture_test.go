package acme

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/acmetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	public = "gateway.test"
	day    = 24 * time.Hour
)

// world is the fixture for ACME tests. It has a Pebble server (a test CA) and a clock that tests advance. Nothing runs in the background:
// the tests run each step of obtaining a certificate explicitly.
type world struct {
	*testing.T
	pebble   *acmetest.Server
	state    *statetest.State
	settings config.ACME
	ahead    time.Duration
}

func newWorld(t *testing.T, requireBinding bool) *world {
	p := acmetest.Start(t, requireBinding)
	return &world{
		T: t, pebble: p, state: statetest.New(t, "https://"+public),
		settings: config.ACME{Email: "ops@example.com", Directory: p.Directory, CACert: p.CAFile, HTTPListen: "127.0.0.1:0"},
	}
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) now() time.Time { return time.Now().Add(w.ahead) }

// issuer returns a new Issuer on every call, as if the leader had changed. This proves that rate limits and backoffs are kept in the
// replicated state and not in memory.
func (w *world) issuer() *Issuer {
	i, err := NewIssuer(IssuerConfig{
		ACME: w.settings, Store: w.state, Control: w.state.Control, Now: w.now, Log: slog.New(slog.DiscardHandler),
	})
	w.check(err)
	i.server.PollInterval = 10 * time.Millisecond
	return i
}

func (w *world) join(id string, role raftfsm.NodeRole, host string) *Manager {
	hash := sha256.Sum256([]byte(id))
	w.state.Must(
		&raftfsm.PutJoinToken{Token: raftfsm.JoinToken{ID: id, PublicKey: hash[:], Role: role, ExpireTime: 1}},
		&raftfsm.AdmitNode{TokenID: id, Node: raftfsm.Node{
			ID: id, Role: role, Region: "eu", ClusterAddr: id + ":1", URL: "https://" + host, KeyHash: hash, WrapKey: hash[:],
			Level: raftfsm.Level,
		}},
	)
	dir := w.TempDir()
	w.check(crypto.CreateKEKFile(filepath.Join(dir, "node.key")))
	kek, err := crypto.OpenKEK(w.Context(), filepath.Join(dir, "node.key"))
	w.check(err)
	return w.start(ManagerConfig{
		Node: id, State: w.state, Dir: &cluster.DataDir{Path: dir}, KEK: kek, Now: w.now, Log: slog.New(slog.DiscardHandler),
		Ask: func(ctx context.Context, r Request) (struct{}, error) {
			return w.issuer().Accept(ctx, cluster.Peer{ID: id}, r)
		},
		Fallback: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &tls.Certificate{Leaf: &x509.Certificate{}}, nil
		},
	})
}

func (w *world) start(cfg ManagerConfig) *Manager {
	cfg.ACME = w.settings
	m, err := NewManager(cfg)
	w.check(err)
	return m
}

func (w *world) route(name, node string) {
	web := httptest.NewServer(Responder{Node: node, State: w.state, CatchUp: w.state.CatchUp})
	w.Cleanup(web.Close)
	w.pebble.Route(name, web.Listener.Addr().String())
}

func (w *world) edge() *Manager {
	w.route("e.test", "e")
	return w.join("e", raftfsm.RoleEdge, "e.test")
}

// settle runs the certificate manager and the issuer until they have nothing left to do. It then checks the manager's error against
// `problem`, and the total number of ACME orders against `orders`.
func (w *world) settle(m *Manager, problem string, orders int) {
	w.Helper()
	for range 20 {
		before, err := w.state.Applied(), m.step(w.Context())
		if w.check(w.issuer().step(w.Context())); w.state.Applied() != before {
			continue
		}
		if got := w.pebble.Count(acmetest.NewOrder); !errorMatches(err, problem) || got != orders {
			w.Fatalf("%d orders and problem %v, want %d and %q", got, err, orders, problem)
		}
		return
	}
	w.Fatal("the node and the leader keep making changes, want them to become idle")
}

func errorMatches(err error, text string) bool {
	return (err == nil && text == "") || (err != nil && text != "" && strings.Contains(err.Error(), text))
}

// checkCertificate checks that the certificate served for the given TLS server name has exactly the DNS names in want. An empty want
// expects the fallback certificate, which has no DNS names.
func (w *world) checkCertificate(m *Manager, name string, want ...string) *x509.Certificate {
	w.Helper()
	cert, err := m.GetCertificate(&tls.ClientHelloInfo{ServerName: name})
	w.check(err)
	if got := slices.Sorted(slices.Values(cert.Leaf.DNSNames)); !slices.Equal(got, want) {
		w.Fatalf("%q gets a certificate for %v, want %v", name, got, want)
	}
	return cert.Leaf
}
