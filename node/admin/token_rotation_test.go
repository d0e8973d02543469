package admin

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// rotate rotates a gateway token through the API, and returns the response.
func (b *bench) rotate(reference, body string) wire.RotatedToken {
	b.t.Helper()
	got := b.do(wire.RoleOperator, "POST", "/v1/tokens/"+reference+"/rotate", body)
	var rotated wire.RotatedToken
	if err := json.Unmarshal([]byte(got.body), &rotated); err != nil || got.StatusCode != http.StatusCreated {
		b.t.Fatalf("rotating %s = %d %s, want 201", reference, got.StatusCode, got.body)
	}
	return rotated
}

func TestRotatedTokenExpiresAfterTheOverlapPeriod(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	b.put("/v1/upstreams/u", `{"url":"https://u.example"}`)
	b.tokens[wire.RoleOperator] = b.adminToken("at-late", wire.RoleOperator, b.now.Add(200*time.Hour))
	old := b.issue(`{"agent":"A","ttl":"100h","upstreams":["u"],"name":"laptop"}`)
	b.now = b.now.Add(40 * time.Hour)
	next := b.rotate(old.ID, `{"overlap":"1h"}`)
	if next.Agent != "A" || next.Name != "laptop" || len(next.Upstreams) != 1 || !next.Expires.Equal(b.now.Add(100*time.Hour)) ||
		next.State != wire.TokenActive {
		t.Errorf("new token = %+v, want it active, with the old one's agent, name, upstreams and lifetime", next.Token)
	}
	if next.Old.ID != old.ID || !next.Old.Expires.Equal(b.now.Add(time.Hour)) || next.Old.ReplacedBy != next.ID ||
		next.Old.State != wire.TokenActive {
		t.Errorf("old token = %+v, want it active for another hour and replaced by the new one", next.Old)
	}
	if _, hash, err := crypto.ParseToken(next.Text); err != nil {
		t.Error(err)
	} else if r, ok := b.store.Read().GatewayTokenByHash(hash); !ok || r.ID != next.ID {
		t.Errorf("the returned text belongs to the token %+v, want the new token", r)
	}
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/tokens/"+old.ID+"/rotate", `{}`), http.StatusConflict, "has been replaced by "+next.ID)
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/tokens/laptop/rotate", `{}`), http.StatusConflict, "names several tokens")

	reference, err := tokenref.From(next.Text)
	if err != nil || strings.Contains(reference, "spt_") {
		t.Fatalf("token reference = %s (err %v), want one without the token's text", reference, err)
	}
	last := b.rotate(reference, `{}`)
	if !last.Old.Expires.Equal(b.now.Add(24 * time.Hour)) {
		t.Errorf("the old token expires at %s, want in 24 hours", last.Old.Expires)
	}
	b.now = b.now.Add(50 * time.Hour)
	// The overlap is how long the old token stays valid after a rotation. Even 720 hours must not extend its original expiry.
	b.rotate(last.ID, `{"overlap":"720h"}`)
	if r, _ := b.store.Read().GatewayToken(last.ID); r.ExpireTime != last.Expires.UnixMilli() {
		t.Errorf("the stored token expires at %s, want %s", wire.Time(r.ExpireTime), last.Expires)
	}
}

func TestInvalidTokenRotationsAreRefused(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	revoked, live := b.issue(`{"agent":"A"}`), b.issue(`{"agent":"A"}`)
	b.do(wire.RoleOperator, "POST", "/v1/revocations", `{"kind":"token","id":"`+revoked.ID+`"}`)
	for _, c := range []struct {
		reference, body string
		status          int
		says            string
	}{
		{"none", `{}`, http.StatusNotFound, "there is no such token"},
		{revoked.ID, `{}`, http.StatusConflict, "is revoked: issue a new one"},
		{"at-viewer", `{}`, http.StatusConflict, "is not a gateway token"},
		{live.ID, `{"overlap":"-1h"}`, http.StatusUnprocessableEntity, "is not between"},
		{live.Text, `{}`, http.StatusUnprocessableEntity, "do not send the token itself"},
	} {
		got := b.do(wire.RoleOperator, "POST", "/v1/tokens/"+c.reference+"/rotate", c.body)
		b.wants(got, c.status, c.says)
		if strings.Contains(got.body+b.log.String(), live.Text) {
			t.Error("the response or the log contains the token's text")
		}
	}
	b.store.before = func() { // Another writer revokes the token just before the rotation commits.
		b.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeToken, Subject: live.ID}})
	}
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/tokens/"+live.ID+"/rotate", `{}`), http.StatusConflict, "replaced or revoked")
}

func TestAgentStatusShowsThatItsOwnerHasLeftTheOrganization(t *testing.T) {
	b := newBench(t)
	const spec = `{"owner":"corp#ann"}`
	b.wants(b.put("/v1/agents/A", `{"owner":"ann"}`), http.StatusUnprocessableEntity, "does not name an identity provider")
	b.wants(b.put("/v1/agents/A", spec), http.StatusCreated, "there is no identity provider corp")
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example"}})
	if got := b.put("/v1/agents/A", spec); strings.Contains(got.body, "warnings") {
		t.Errorf("the response has an unexpected warning: %s", got.body)
	}
	seen := b.issue(`{"agent":"A"}`)
	b.apply(&raftfsm.Revoke{Time: b.now.UnixMilli(), Revocation: raftfsm.Revocation{ID: "rv", Kind: raftfsm.RevokeUser, Subject: "corp#ann"}})
	left := `"status":{"ownerLeft":"` + b.now.UTC().Format(time.RFC3339)
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/agents", ""), http.StatusOK, left)
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/tokens", ""), http.StatusOK, `"seenBy":"corp#ann"`)
	b.wants(b.put("/v1/agents/A", spec), http.StatusOK, "owner corp#ann has left")

	b.wants(b.put("/v1/agents/A", `{"owner":"corp#bob"}`), http.StatusOK, `"outcome":"changed"`)
	if got := b.do(wire.RoleViewer, "GET", "/v1/agents/A", ""); strings.Contains(got.body, "ownerLeft") {
		t.Errorf("the agent shows ownerLeft although its owner is active: %s", got.body)
	}
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/tokens", ""), http.StatusOK, `"seenBy":"corp#ann"`)
	if next := b.rotate(seen.ID, `{}`); next.SeenBy != "" {
		t.Errorf("the new token has SeenBy = %s, want none", next.SeenBy)
	}
}
