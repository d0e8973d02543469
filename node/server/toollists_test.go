package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestAdministratorListsAPerPersonServerOnlyWithHerOwnAccount(t *testing.T) {
	t.Parallel()
	f := launch(t)
	s := newSharedAccount(t, f)
	s.configure(false, "")
	s.setAdmins(`"owner":["user:alice"]`)
	connect := func(person string) {
		b := s.signIn(person)
		s.at.Behave(signInBehaviour(person))
		s.connectFromLink(b, s.token("corp#"+person))
	}
	connect("bob")
	s.signIn("alice")
	o, _ := s.openConsole(f)
	alice := f.apiClient(s.adminLogin(f).Text)
	wantsNoList := func(who string, api *client.Client, says string) {
		t.Helper()
		before := len(s.crm.got("tools/list"))
		_, err := api.FetchTools(t.Context(), "crm")
		if !client.LacksOwnAccount(err) || !strings.Contains(err.Error(), says) || len(s.crm.got("tools/list")) != before {
			t.Errorf("%s gets %v, want no request to the server and an error with %q", who, err, says)
		}
	}
	wantsNoList("an administrator without an account", alice, publicAddress+"/connect/crm")
	o.assertPage(o.post("upstreams/test", "name=crm"), http.StatusOK, `href="`+publicAddress+`/connect/crm">Connect your account`)

	connect("alice")
	o.assertPage(o.post("upstreams/test", "name=crm"), http.StatusOK, "Tools found: ")
	_, err := alice.FetchTools(t.Context(), "crm")
	assertSucceeds(t, err)
	lists := s.crm.got("tools/list")
	holder := s.at.Holder(lists[len(lists)-1].Header)
	assertThat(t, "a list with alice's account", holder != nil && holder.Subject == "alice", holder)

	handedOn, err := alice.IssueAdminToken(t.Context(), wire.AdminTokenRequest{Role: wire.RoleOperator, Name: "for a colleague"})
	assertSucceeds(t, err)
	wantsNoList("a token that she has issued", f.apiClient(handedOn.Text), "sign in as a person")
	wantsNoList("a token of no person", f.apiClient(f.owner), "sign in as a person")
}
