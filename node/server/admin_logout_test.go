package server

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// openConsole signs alice in to the console, and returns her browser and the id of the console's admin token.
func (p *people) openConsole(f *fixture) (o operator, token string) {
	p.t.Helper()
	o = operator{newBrowser(p.t, p.idp, f), publicAddress + "/console/"}
	link := regexp.MustCompile(`class="action" href="([^"]*)"`).FindStringSubmatch(o.open(o.base).text)[1]
	o.assertPage(o.press(o.open(html.UnescapeString(link)), "approve"), http.StatusOK, "role <b>owner")
	for t := range f.cluster.Read().AdminTokens() {
		if t.Name == wire.ConsoleTokenName && t.RevokedIndex == 0 {
			token = t.ID
		}
	}
	return o, token
}

func (f *fixture) wantSignedOut(id string, want bool) {
	f.t.Helper()
	if token, _ := f.cluster.Read().AdminToken(id); token.SignedOut != want || (token.RevokedIndex != 0) != want {
		f.t.Errorf("token %q has SignedOut %t and RevokedIndex %d, want signed out: %t", token.Name, token.SignedOut, token.RevokedIndex, want)
	}
}

func TestLogoutPageRevokesOnlyTheConsolesToken(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.giveAdminRole("owner")
	shell := p.adminLogin(f)
	for _, signsInAgain := range []bool{false, true} {
		o, token := p.openConsole(f)
		if signsInAgain {
			// A second sign-in starts a new browser session. Signing out must still revoke the console token from the first session.
			o.open("/login")
		}
		form := o.open("/logout")
		form.text = strings.Replace(form.text, "<button>", `<button value="out">`, 1)
		o.press(form, "out")
		f.wantSignedOut(token, true)
		assertThat(t, "the console to be signed out", !strings.Contains(o.open(o.base).text, "role <b>owner"))
	}
	f.wantSignedOut(shell.ID, false)
}

func TestSuspendedAdminCanSignOut(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	p.giveAdminRole("owner")
	shell := p.adminLogin(f)
	issued, err := f.apiClient(shell.Text).IssueAdminToken(t.Context(), wire.AdminTokenRequest{Role: wire.RoleViewer})
	assertSucceeds(t, err)
	if issued.IssuedBy != shell.ID || issued.SignIn == "" || issued.SignIn != shell.SignIn {
		t.Errorf("the issued token records the parent %q and sign-in %q, want %q and %q", issued.IssuedBy, issued.SignIn, shell.ID, shell.SignIn)
	}
	o, console := p.openConsole(f)
	p.apply("IdentityProvider", "identityproviders/corp", p.providerSpec(`,"admins":{"owner":["user:bob"]}`))

	_, err = f.apiClient(shell.Text).Revoke(t.Context(), wire.RevocationRequest{Kind: "token", ID: issued.ID})
	assertFailsWith(t, err, "has no admin role")
	assertSucceeds(t, f.apiClient(shell.Text).Logout(t.Context()))
	o.assertPage(o.open(o.base), http.StatusOK, "Your session has ended")
	f.wantSignedOut(shell.ID, true)
	f.wantSignedOut(console, true)
	f.wantSignedOut(issued.ID, false)
}

func TestChangeAttemptedWithARevokedAdminTokenIsAudited(t *testing.T) {
	t.Parallel()
	f := launch(t)
	owner := f.apiClient(f.owner)
	gone, err := owner.IssueAdminToken(t.Context(), wire.AdminTokenRequest{Role: wire.RoleOperator})
	assertSucceeds(t, err)
	answer, err := owner.Revoke(t.Context(), wire.RevocationRequest{Kind: "token", ID: gone.ID})
	assertSucceeds(t, err)
	if r, _ := f.cluster.Read().Revocation(answer.ID); r.Author != gone.IssuedBy || r.Author == "" {
		t.Errorf("the revocation has the author %q, want %q", r.Author, gone.IssuedBy)
	}
	_, err = f.clusterAPI.Revoke(cluster.WithAuthor(t.Context(), gone.ID),
		revoker.Request{Kind: raftfsm.RevokeEverything, Subject: raftfsm.Everything})
	assertFailsWith(t, err, raftfsm.ErrAuthorRevoked.Error())
	f.waitFor("an audit record of the rejection", func() bool {
		found, err := owner.SearchAudit(t.Context(), client.AuditQuery{Token: gone.ID, Decision: "denied"})
		return err == nil && len(found.Records) == 1 && found.Records[0].Subject == "everything/"+raftfsm.Everything
	})
}
