package acme

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/testing/acmetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCertificateIsRenewedWithANewKeyWhenRenewalIsDue(t *testing.T) {
	for name, c := range map[string]struct {
		info        string
		notYet, due time.Duration
	}{
		"usual window": {"", 58 * day, 62 * day},
		"window moved": {`{"suggestedWindow":{"start":"2020-01-01T00:00:00Z","end":"2020-01-02T00:00:00Z"}}`, time.Hour, 7 * time.Hour},
		"after expiry": {`{"suggestedWindow":{"start":"2120-01-01T00:00:00Z","end":"2120-01-02T00:00:00Z"}}`, day, 82 * day},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, false)
			m := w.edge()
			w.settle(m, "", 1)
			old := w.checkCertificate(m, "e.test", "e.test")
			w.check(w.pebble.DB.SetARIResponse(old.SerialNumber, c.info))
			w.ahead = c.notYet
			w.settle(m, "", 1)
			w.ahead, w.settings.Email = c.due, "new@example.com"
			w.settle(m, "", 2)
			if bytes.Equal(w.checkCertificate(m, "e.test", "e.test").RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo) {
				t.Error("the key was not replaced")
			}
			order, err := w.pebble.DB.GetOrderByIssuedSerial(hex.EncodeToString(old.SerialNumber.Bytes()))
			// Pebble, the test CA, fails to mark an order as replaced if the certificate's serial number needs a leading zero in DER.
			// The check ignores that case.
			if padded := old.SerialNumber.BitLen()%8 == 0; err != nil || (!order.IsReplaced && !padded) {
				t.Errorf("the renewal did not name the certificate that it replaces: %v", err)
			}
			if account, _ := w.state.Read().ACMEAccount(w.settings.Directory); account.Email != w.settings.Email {
				t.Errorf("the account's contact = %s, want %s", account.Email, w.settings.Email)
			}
		})
	}
}

func TestHostNameRejectedByTheCADoesNotBlockTheCertificateForAnotherName(t *testing.T) {
	for _, problem := range []string{"validate v.private.test", "rejectedIdentifier"} {
		t.Run(problem, func(t *testing.T) {
			w := newWorld(t, false)
			if problem == "rejectedIdentifier" {
				w.check(w.pebble.DB.AddBlockedDomain("v.private.test"))
			}
			m := w.join("v", raftfsm.RoleVoter, "v.private.test")
			w.route(public, "n1")
			// Three ACME orders are expected: one for both host names, one for only the name that the CA accepts, and one for both again.
			w.settle(m, problem, 3)
			old := w.checkCertificate(m, public, public)
			w.ahead = 62 * day
			w.check(w.issuer().step(t.Context()))
			for range 2 {
				// The error is expected, because the CA still rejects one of the node's two host names.
				_ = m.step(t.Context())
				w.check(w.issuer().step(t.Context()))
			}
			if w.checkCertificate(m, public, public).Equal(old) {
				t.Error("the certificate of the accepted name was not renewed")
			}
		})
	}
}

func TestEveryNodesCertificateIncludesTheClustersSharedMCPHostName(t *testing.T) {
	const shared = "mcp.test"
	w := newWorld(t, false)
	settings := raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://" + public, MCPURL: "https://" + shared}
	w.state.Must(&raftfsm.PutSettings{Settings: settings})
	w.route(shared, "another-edge")
	w.route(public, "v")
	edge := w.edge()
	unnamed := w.join("u", raftfsm.RoleEdge, "192.0.2.1")
	voter := w.join("v", raftfsm.RoleVoter, "localhost")
	for i, m := range []*Manager{edge, unnamed, voter} {
		w.settle(m, "", i+1)
	}
	w.checkCertificate(edge, shared, "e.test", shared)
	w.checkCertificate(unnamed, shared, shared)
	w.checkCertificate(voter, shared, public, shared)
}

func TestChangingThePublicURLOrACMEDirectoryOrdersANewCertificate(t *testing.T) {
	w := newWorld(t, false)
	m := w.join("v", raftfsm.RoleVoter, "localhost")
	w.route(public, "v")
	w.route("new.test", "v")
	w.settle(m, "", 1)
	w.state.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://new.test"}})
	w.settle(m, "", 2)
	w.checkCertificate(m, "new.test", "new.test")

	w.pebble = acmetest.Start(t, false)
	w.route("new.test", "v")
	m.Directory = w.pebble.Directory
	w.settle(m, "the same --acme-directory", 0)
	w.settings.Directory = w.pebble.Directory
	w.settle(m, "", 1)
}

func TestStoredCertificateIsReusedUnlessCorrupt(t *testing.T) {
	w := newWorld(t, false)
	m := w.edge()
	w.checkCertificate(m, "e.test")
	w.settle(m, "", 1)
	m = w.start(m.ManagerConfig)
	w.checkCertificate(m, "E.test", "e.test")
	w.checkCertificate(m, "localhost")
	w.checkCertificate(m, "")
	w.settle(m, "", 1)

	w.check(m.Dir.WriteFile(keyFileName, []byte("sallyport-acme-2\n")))
	if _, err := NewManager(m.ManagerConfig); !errors.Is(err, format.ErrVersion) {
		t.Errorf("NewManager with a file of a later version = %v, want ErrVersion", err)
	}
	w.check(m.Dir.WriteFile(keyFileName, []byte("corrupt")))
	m = w.start(m.ManagerConfig)
	w.settle(m, "", 2)
	w.ahead = 91 * day
	w.checkCertificate(m, "e.test")
}
