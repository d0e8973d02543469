package authserver

import (
	"encoding/json"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The sallyport CLI is a built-in client: it needs no registration, and its metadata document is never fetched.
func TestCLIClientIsKnownWithoutRegistration(t *testing.T) {
	f := newFixture(t)
	f.settings(func(s *raftfsm.Settings) { s.NoClientDocuments = true })
	var published clientDocument
	if err := json.Unmarshal(f.get(PathConnector).Body.Bytes(), &published); err != nil || published.ID != base+PathConnector ||
		len(published.URIs) != 1 {
		t.Fatalf("client document = %+v (err %v), want its own URL as the id and one redirect URI", published, err)
	}
	// The port is arbitrary: the CLI receives its OAuth callback on any free port, so the server must accept every port.
	const back = "http://127.0.0.1:4711/callback"
	as := map[string]string{"client_id": published.ID, "redirect_uri": back}
	r, err := f.Authorize(t.Context(), authorizeQuery(as))
	if err != nil || r.ClientHost() != "gateway.test" || r.Agent != raftfsm.AgentInteractive {
		t.Fatalf("Authorize = %+v, %v, want the gateway's host and the interactive agent", r, err)
	}
	got := f.redeem(f.approve(as), as)
	if token := f.accessToken(got); token.User != "corp#alice" || token.Client != published.ID {
		t.Errorf("token = %+v, want user corp#alice and the CLI's client", token)
	}
	f.accessToken(f.renew(got.RefreshToken, map[string]string{"client_id": published.ID}))
	if f.fetched != 0 {
		t.Errorf("%d documents were fetched, want 0", f.fetched)
	}
	as["redirect_uri"] = "https://evil.test/callback"
	if _, err := f.Authorize(t.Context(), authorizeQuery(as)); err == nil {
		t.Error("Authorize accepted a foreign redirect URI for the CLI's client")
	}
}
