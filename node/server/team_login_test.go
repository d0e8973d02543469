package server

import (
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestUserCanSignInForATeamOnlyWhileAMember(t *testing.T) {
	t.Parallel()
	f, ctx := launch(t), t.Context()
	p := newPeople(t, onlyModernEra, f)
	p.apply("Team", "teams/fin", `{"owns":["fin-*"],"admins":["corp#user:alice"]}`)
	p.apply("Team", "teams/hr", `{"owns":["hr-*"],"admins":["corp#user:bob"]}`)
	p.apply("Team", "teams/ops", `{"owns":["ops-*"],"admins":["corp#user:alice"]}`)
	signIn := func(team string) (wire.IssuedAdminToken, error) {
		node := f.apiClient("")
		verifier := client.NewVerifier()
		b := newBrowser(t, p.idp, f)
		login, err := node.BeginLogin(ctx, verifier)
		assertSucceeds(t, err)
		asked := b.open(login.URL)
		b.assertPage(asked, http.StatusOK, "fin, ops")
		b.fill = url.Values{"code": {login.UserCode}}
		b.assertPage(b.press(asked, "approve"), http.StatusOK, "is confirmed")
		return node.FinishLogin(ctx, verifier, crypto.Secret{}, "", team)
	}
	_, err := signIn("hr")
	assertFailsWith(t, err, "not a member of team hr")
	members := map[string]*client.Client{}
	for asked, want := range map[string]string{"": "fin", "ops": "ops"} {
		token, err := signIn(asked)
		assertSucceeds(t, err)
		members[want] = f.apiClient(token.Text)
		self, err := members[want].Self(ctx)
		if self.Role != wire.RoleTeam || self.Team != want || !slices.Equal(self.Teams, []string{"fin", "ops"}) {
			t.Errorf("after signing in for %q: got %+v (err %v), want the team %s", asked, self, err, want)
		}
	}

	// An audit stream closes when the team no longer owns the resource, and a token stops working when its user leaves the team.
	shrink := func() { p.apply("Team", "teams/ops", `{"owns":["ops-b*"],"admins":["corp#user:alice"]}`) }
	err = members["ops"].FollowAudit(ctx, client.AuditQuery{Agent: "ops-a"}, shrink, func(wire.AuditRecord) bool { return true })
	assertFailsWith(t, err, "ended the stream")
	p.apply("Team", "teams/fin", `{"owns":["fin-*"]}`)
	_, err = members["fin"].Self(ctx)
	assertFailsWith(t, err, "no longer known as a member of team fin")
	assertSucceeds(t, members["fin"].Logout(ctx))
	assertSucceeds(t, members["ops"].Logout(ctx))
}
