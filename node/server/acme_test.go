package server

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/acmetest"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const acmePublic = "gateway.test"

func (f *fixture) startAs(role raftfsm.NodeRole, leader *fixture) *fixture {
	f.t.Helper()
	token := leader.issueJoinToken(role)
	f.roster = leader.roster
	f.cfg.Bootstrap, f.cfg.Join, f.cfg.JoinTokenFile = false, leader.ClusterAddr(), filepath.Join(f.t.TempDir(), "token")
	if err := os.WriteFile(f.cfg.JoinTokenFile, token.Expose(), 0o600); err != nil {
		f.t.Fatal(err)
	}
	f.restart()
	return f
}

func (f *fixture) verifies(name string, roots *x509.CertPool) bool {
	conn, err := tls.Dial("tcp", f.cfg.Listen, &tls.Config{ServerName: name, RootCAs: roots})
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

func (f *fixture) certified(pebble *acmetest.Server, name string) {
	f.t.Helper()
	f.waitFor("a certificate for "+name, func() bool {
		if o, ok := f.cluster.Read().ACMEOrder(f.ID()); ok && o.Failure.Count > 0 {
			f.t.Fatalf("the order of %s failed: %s", f.ID(), o.Failure.Error)
		}
		return slices.Contains(f.certs.Load().Leaf().DNSNames, name) && f.condition("acme").State == health.OK && f.verifies(name, pebble.Roots)
	})
}

func TestVoterAndEdgeGetACMECertificates_Long(t *testing.T) {
	t.Parallel()
	pebble := acmetest.Start(t, false)
	a, e := acmeNode(t, pebble, "a", "a.test"), acmeNode(t, pebble, "e", "e.test")
	a.begin()
	a.certified(pebble, "a.test")

	sealedUnder := func() uint32 {
		s, _ := a.cluster.Read().Secret(raftfsm.ACMESecret(pebble.Directory))
		id, _ := crypto.SealedKeyID(s.Sealed)
		return id
	}
	old := sealedUnder()
	if err := a.clusterAPI.RotateKeys(t.Context(), []string{raftfsm.KeyringControl}); err != nil {
		t.Fatal(err)
	}
	a.waitFor("the account key is sealed again", func() bool { return sealedUnder() != old })

	e.cfg.ACME.HTTPListen, e.cfg.ACME.CACert = testnode.FreeAddr(), ""
	pebble.Route("e.test", e.cfg.ACME.HTTPListen)
	e.startAs(raftfsm.RoleEdge, a).certified(pebble, "e.test")
	pebble.Route(acmePublic, e.cfg.Listen)
	a.publish(acmePublic)
	a.certified(pebble, acmePublic)
	if e.verifies(acmePublic, pebble.Roots) || pebble.Count(acmetest.NewAccount) != 1 {
		t.Errorf("want one ACME account (got %d) and no certificate for the public name on the edge", pebble.Count(acmetest.NewAccount))
	}

	for _, c := range []struct {
		name  string
		roots *x509.CertPool
	}{{"a.test", pebble.Roots}, {acmePublic, pebble.Roots}, {"a.test", a.roots}, {"localhost", a.roots}, {"", a.roots}} {
		network := transport.NewClient(transport.ClientConfig{RootCAs: c.roots, ServerName: c.name})
		if resp, err := (&http.Client{Transport: network}).Get(a.ownURL + "/healthz"); err != nil {
			t.Errorf("TLS handshake for %q, trusting the cluster's CA = %t: %v", c.name, c.roots == a.roots, err)
		} else {
			_ = resp.Body.Close()
		}
		_ = network.Close()
	}
}

// The node crashes after the ACME server has processed a request, and before the response arrives.
func TestACMEOrderSurvivesANodeCrash_Long(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		at     string
		leader bool
		orders int
	}{
		"leader at registration": {acmetest.NewAccount, true, 1},
		// The ACME server counts two orders in this case, because the first one is abandoned in the crash.
		"leader at the order":   {acmetest.NewOrder, true, 2},
		"leader at validation":  {acmetest.Challenge, true, 1},
		"leader at issuance":    {acmetest.Finalize, true, 1},
		"applicant at issuance": {acmetest.Finalize, false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pebble := acmetest.Start(t, false)
			a := acmeNode(t, pebble, "a", "")
			a.begin()
			for _, id := range []string{"b", "c"} {
				acmeNode(t, pebble, id, "").startAs(raftfsm.RoleVoter, a)
			}
			a.waitForVoters(3)
			acted, dead := make(chan bool, 1), make(chan struct{})
			pebble.Once(c.at, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				if c.leader {
					w = httptest.NewRecorder()
				}
				next.ServeHTTP(w, r)
				acted <- true
				select {
				case <-dead:
				case <-t.Context().Done():
				}
			})
			e := acmeNode(t, pebble, "e", "e.test").startAs(raftfsm.RoleEdge, a)
			a.waitFor("the request to be handled", func() bool { return len(acted) > 0 })
			if !e.verifies("e.test", a.roots) {
				t.Error("the node does not serve the cluster's certificate while the order is pending")
			}
			victim := e.Node
			if c.leader {
				victim = a.leader()
			}
			if err := victim.Kill(); err != nil {
				t.Fatal(err)
			}
			close(dead)
			if !c.leader {
				e.restart()
			}
			e.certified(pebble, "e.test")
			if orders, issued := pebble.Count(acmetest.NewOrder), pebble.Count(acmetest.Finalize); orders != c.orders || issued != 1 {
				t.Errorf("%d orders and %d certificates, want %d and 1", orders, issued, c.orders)
			}
		})
	}
}
