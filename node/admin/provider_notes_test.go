package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUserWithoutASCIMAccountDoesNotFailAStrictChange(t *testing.T) {
	b := newCompany(t)
	spec := `{"issuer":"https://idp.example","clientID":"c","provisioning":{"token":"` + strings.Repeat("k7", 32) + `"}}`
	body := changeBody(`"strict":true,`, document("/v1/identityproviders/scim", spec))
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, body), http.StatusOK, "")
	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "scim#ann", IdP: "scim", Subject: "ann"}})
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, body), http.StatusOK, "neither a SCIM account")
}

func TestInformationalWarningAboutAnotherResourceDoesNotFailAChangeInStrictMode(t *testing.T) {
	b := newCompany(t)
	change := func(more string) string {
		spec := `{"issuer":"https://idp.example","clientID":"c","scopes":["openid","offline_access"],"claims":{"groups":"groups"}` + more + `}`
		return changeBody(`"strict":true,`, document("/v1/identityproviders/scim", spec))
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, change("")), http.StatusOK, "")
	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "scim#ann", IdP: "scim", Subject: "ann", Groups: []string{"it"}}})
	b.apply(&raftfsm.PutTeam{Team: raftfsm.Team{Name: "it", Admins: []string{"scim#group:it"}}})
	withSCIM := change(`,"provisioning":{"token":"` + strings.Repeat("k7", 32) + `"}`)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, withSCIM), http.StatusOK, "gives nobody an admin role")
}
