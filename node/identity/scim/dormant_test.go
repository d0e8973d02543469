package scim

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAfterAnIssuerChangeOldSCIMAccountsCanOnlyBeDeactivatedOrDeleted(t *testing.T) {
	f := newFixture(t)
	ann, bob, eve, kim := f.user("ann"), f.user("bob"), f.user("eve"), f.user("kim")
	newGroup := func() string {
		return "/Groups/" + f.want(http.StatusCreated, "POST", "/Groups", `{"displayName": "staff"}`)["id"].(string)
	}
	group := newGroup()
	right, _ := f.Read().IdentityProvider("corp")
	wrong := *right
	wrong.Issuer = "https://typo.example"
	f.must(&raftfsm.PutIdentityProvider{Provider: wrong, AsideUntil: 1})

	for _, refused := range [][3]string{
		{"GET", "/Users/" + ann},
		{"PUT", "/Users/" + ann, `{"userName": "ann", "active": true}`},
		{"PATCH", "/Users/" + ann, `{"Operations": [{"op": "replace", "path": "title", "value": "x"}]}`},
		{"GET", group},
		{"DELETE", group},
		{"PUT", newGroup(), `{"displayName": "staff", "members": [{"value": "` + ann + `"}]}`},
	} {
		f.want(http.StatusServiceUnavailable, refused[0], refused[1], refused[2])
	}
	f.want(http.StatusNotFound, "DELETE", "/idp/other/scim/v2/Users/"+ann, "")
	f.want(http.StatusOK, "PATCH", "/Users/"+bob, `{"Operations": [{"op": "Replace", "path": "active", "value": "False"}]}`)
	f.want(http.StatusOK, "PUT", "/Users/"+eve, `{"active": false}`)
	f.want(http.StatusNoContent, "DELETE", "/Users/"+kim, "")
	f.wantEnded("corp#x-bob", "corp#x-eve", "corp#x-kim")

	f.must(&raftfsm.PutIdentityProvider{Provider: *right, AsideUntil: 1})
	f.want(http.StatusOK, "GET", group, "")
	f.want(http.StatusNotFound, "GET", "/Users/"+kim, "")
	for id, want := range map[string]bool{ann: true, bob: false, eve: false} {
		if a := f.scimUser(id); a.Active != want {
			t.Errorf("after the undo, %s is active: %v, want %v", a.UserName, a.Active, want)
		}
	}
}
