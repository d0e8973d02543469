package userpages

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// decline presses "Do not connect" on the page for crm.
func (f *fixture) decline(page *view) *view {
	f.t.Helper()
	return f.browser.post(f.gateway.URL+"/connect/crm", page.form(f.t, "/connect/crm", url.Values{"do": {"decline"}}))
}

func TestDeclineEndsTheWaitOfTheUsersAppsAndIsAudited(t *testing.T) {
	const account = "[crm:user/corp#alice]"
	atVendor := func(answer string, err error) func(*fixture, *view) {
		return func(f *fixture, page *view) {
			f.connections.answer = func(v url.Values) {
				f.connections.err = err
				v.Set(answer, "x")
			}
			f.browser.submit(page, "/connect/crm", url.Values{"do": {"connect"}})
		}
	}
	for name, test := range map[string]struct {
		act               func(*fixture, *view)
		declined, failure string
	}{
		"on the gateway's page": {
			func(f *fixture, page *view) { f.decline(page).assertPage(f.t, http.StatusOK, "Your connections") },
			account, `[corp#alice crm: the user chose "Do not connect"]`,
		},
		"at the vendor":  {atVendor("error", credential.ErrDeclined), account, "[corp#alice crm: " + credential.ErrDeclined.Error() + "]"},
		"a refused code": {atVendor("code", credential.ErrCode), "[]", "[corp#alice crm: " + credential.ErrCode.Error() + "]"},
		"a hidden server": {func(f *fixture, page *view) {
			form := page.form(f.t, "/connect/crm", url.Values{"do": {"decline"}})
			f.browser.post(f.gateway.URL+"/connect/forbidden", form).assertPage(f.t, http.StatusOK, "Your connections")
		}, "[]", "[]"},
		"at the identity provider": {func(f *fixture, _ *view) {
			f.provider.Behave(oauthtest.Behaviour{Subject: "alice", Answer: func(v url.Values) { v.Set("error", "access_denied") }})
			f.browser.get(f.gateway.URL+"/login?prompt=consent").assertPage(f.t, http.StatusForbidden, "not granted")
		}, "[" + raftfsm.CredentialID(raftfsm.IdentityUpstream("corp"), "user/corp#alice") + "]", "[]"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.signIn(f.browser, "alice")
			test.act(f, f.browser.get(f.gateway.URL+"/connect/crm"))
			if declined, failure := fmt.Sprint(f.declined), fmt.Sprint(f.access.failures); declined != test.declined || failure != test.failure {
				t.Errorf("the waits for %s ended, with the records %s; want %s and %s", declined, failure, test.declined, test.failure)
			}
		})
	}
}
