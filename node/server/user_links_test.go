package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// waitForFindings waits until the findings about alice have a text, or until there are none if that is empty.
func (p *people) waitForFindings(f *fixture, text string) {
	f.t.Helper()
	var auditor wire.IssuedAdminToken
	assertSucceeds(f.t, json.Unmarshal([]byte(f.admin(http.MethodPost, "/v1/admin-tokens", `{"role":"auditor"}`).body), &auditor))
	api := f.apiClient(auditor.Text)
	f.waitFor(fmt.Sprintf("the findings %q", text), func() bool {
		found, err := api.UserProblems(f.t.Context(), "corp#alice")
		return err == nil && strings.Contains(fmt.Sprint(found.Findings), text) && (text != "" || len(found.Findings) == 0)
	})
}

func TestAdministratorAndUserSeeWhyCallsEndInALinkToSignIn(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	b.open("/login")
	x := newExchanger(t, p.at)
	p.apply("Upstream", "upstreams/crm", fmt.Sprintf(`{"url":"%s/mcp","userData":true,"credential":{"grant":"token_exchange",`+
		`"tokenURL":%q,"clientID":"gateway","clientSecret":"gateway secret"}}`, p.crm.URL, x.URL))

	// The sign-in is older than the server, so its tokens were not stored.
	const cause = "because the gateway has no tokens from the last sign-in"
	p.waitForFindings(f, "must sign in again to use crm, "+cause)
	link := p.link(p.call(f, alice.Token, "t"))
	for _, path := range []string{"/connect", "/servers?name=crm", "/calls"} {
		b.assertPage(b.open(path), http.StatusOK, cause)
	}
	b.assertPage(b.open("/servers"), http.StatusOK, "Sign in again")

	// Only the audit log shows a demand for a second factor.
	demand := func(claims string) {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.wants = claims
	}
	demand(`{"access_token":{"acrs":{"essential":true,"value":"c1"}}}`)
	b.open(link)
	link = p.link(p.call(f, alice.Token, "t"))
	p.waitForFindings(f, "such as a second factor")
	b.assertPage(b.open("/calls"), http.StatusOK, "such as a second factor")

	demand("")
	b.open(link)
	p.waitForFindings(f, "")
	shown := b.open("/connect")
	assertThat(t, "no request to sign in", !strings.Contains(shown.text, "Sign in again"), shown.text)
}

func TestAdministratorSeesAnOpenLinkAndADeclineUntilTheAccountIsConnected(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	link := p.assertAskedToConnect(p.token("corp#alice"))
	p.waitForFindings(f, "ended in a link: the user has to connect their account at crm, because no account is connected yet")
	b := newBrowser(t, p.idp, f)
	b.press(b.open(link), "decline")
	p.waitForFindings(f, `the user chose "Do not connect"`)
	b.connect(link)
	p.waitForFindings(f, "")
}
