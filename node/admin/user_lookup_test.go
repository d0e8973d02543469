package admin

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newOffice returns a fixture in which the given users have signed in at the identity provider "corp", as members of the group "staff".
func newOffice(t *testing.T, users ...raftfsm.User) *bench {
	b := newBench(t)
	b.put("/v1/identityproviders/corp", providerSpec)
	b.put("/v1/agents/A", `{}`)
	for _, u := range users {
		u.ID, u.IdP = raftfsm.UserID("corp", u.Subject), "corp"
		u.LoginTime, u.GroupsTime = b.now.UnixMilli(), b.now.UnixMilli()
		u.Groups = []string{"staff"}
		b.apply(&raftfsm.PutUser{User: u})
	}
	return b
}

func ada() raftfsm.User {
	return raftfsm.User{Subject: "00u7", Name: "Ada Erdős", Email: "Ada+mcp@corp.example", Login: "ada.e"}
}

func TestUserIsFoundByIDEmailAddressOrLogin(t *testing.T) {
	b := newOffice(t, ada(),
		raftfsm.User{Subject: "00U7"},
		raftfsm.User{Subject: "guest", Login: "sam_mail.example#EXT#@corp.example"},
		raftfsm.User{Subject: "former", Name: "Kim One", Email: "kim@corp.example"},
		raftfsm.User{Subject: "current", Name: "Kim Two", Email: "kim@corp.example"},
		raftfsm.User{Subject: "mallory", Login: "former"},
	)
	b.apply(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{
		ID: "ac", IdP: "corp", UserName: "lee@corp.example", Emails: []string{"l@corp.example"}, User: "corp#lee", Active: true,
	}})
	for text, want := range map[string]string{
		"corp#00u7": "corp#00u7", "00u7": "corp#00u7", "00U7": "corp#00U7", "ada+MCP@corp.example": "corp#00u7", "ADA.E": "corp#00u7",
		"corp#ada+mcp@corp.example": "corp#00u7", "sam_mail.example#EXT#@corp.example": "corp#guest", "corp#former": "corp#former",
		"lee@corp.example": "corp#lee", "l@corp.example": "corp#lee",
	} {
		b.wants(b.do(wire.RoleViewer, "GET", "/v1/users/"+url.PathEscape(text), ""), http.StatusOK, `{"id":"`+want+`"`)
	}
	for _, text := range []string{"eve@corp.example", "corp#eve", "corp#GUEST", "other#00u7", "Ada"} {
		b.wants(b.do(wire.RoleViewer, "GET", "/v1/users/"+url.PathEscape(text), ""), http.StatusNotFound, "no known user has this id")
	}
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/users/kim@corp.example", ""), http.StatusConflict,
		"corp#current (Kim Two), corp#former (Kim One)")
	for search, want := range map[string]string{"erdos": "00u7", "ERDŐS": "00u7", "ada.e": "00u7", "l@corp.example": "lee"} {
		b.wants(b.do(wire.RoleViewer, "GET", "/v1/users?search="+url.QueryEscape(search), ""), http.StatusOK, `"id":"corp#`+want)
	}
}

func TestEveryUserFilterResolvesNamesToUserIDs(t *testing.T) {
	b := newOffice(t, ada())
	b.issue(`{"agent":"A","user":"corp#00u7"}`)
	b.apply(&raftfsm.PutApproval{Arguments: []byte("sealed"), Approval: raftfsm.Approval{
		ID: "r1", Agent: "A", User: "corp#00u7", Upstream: "u", Tool: "t", State: raftfsm.ApprovalDenied, ExpireTime: 1,
	}})
	for path, want := range map[string]string{
		"/v1/tokens": `"userName":"Ada Erdős"`, "/v1/credentials": `"items"`, wire.PathApprovals: `"caller":"A for Ada Erdős"`,
		wire.PathAudit: `"userName":"Ada Erdős"`, wire.PathAccess: `"items"`,
	} {
		b.wants(b.do(wire.RoleAuditor, "GET", path+"?user=ada.e", ""), http.StatusOK, want)
		b.wants(b.do(wire.RoleAuditor, "GET", path+"?user=eve@corp.example", ""), http.StatusNotFound, "there is no user")
	}
}

func TestTeamsCannotLookUpUsersOrSeeTheirNames(t *testing.T) {
	b := newCompany(t, "fin")
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "office", Issuer: "https://office.example"}})
	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "office#1", IdP: "office", Subject: "1", Name: "Ada", Email: "ada@corp.example"}})
	b.put("/v1/agents/fin-a", `{}`)
	b.issue(`{"agent":"fin-a","user":"office#1"}`)
	b.wants(b.do("fin", "GET", "/v1/tokens?user=ada@corp.example", ""), http.StatusForbidden, "a team cannot look up users")
	b.wants(b.do("fin", "GET", "/v1/tokens?user=office%23ada@corp.example", ""), http.StatusOK, `"items":[]`)
	if got := b.do("fin", "GET", "/v1/tokens", ""); !strings.Contains(got.body, "office#1") || strings.Contains(got.body, "Ada") {
		t.Errorf("a team's list of tokens is %s, want the user's id without their name", got.body)
	}
}

func TestRevokingAUserReportsWhoLostAccess(t *testing.T) {
	b := newOffice(t, ada(), raftfsm.User{Subject: "sam", Login: "new-hire"})
	revoke := func(id, more string) answer {
		return b.do(wire.RoleOperator, "POST", wire.PathRevocations, fmt.Sprintf(`{"kind":"user","id":%q%s}`, id, more))
	}
	isRevoked := func(id string) bool {
		u, ok := b.store.Read().User(id)
		return ok && u.RevokedIndex != 0
	}
	b.wants(revoke("eve@corp.example", ""), http.StatusNotFound, "no known user")
	b.wants(revoke("corp#eve", ""), http.StatusCreated, "nobody has signed in with the id corp#eve")
	b.wants(revoke("corp#eve", ""), http.StatusCreated, "nobody has signed in with the id corp#eve")
	b.wants(revoke("corp#new-hire", `,"exact":true`), http.StatusCreated, "Not revoked, but with this name: corp#sam")
	got := revoke("corp#ada+mcp@corp.example", "")
	b.wants(got, http.StatusCreated, "user corp#00u7 (Ada Erdős) with all their tokens")
	if !isRevoked("corp#00u7") || !isRevoked("corp#eve") || isRevoked("corp#sam") || strings.Contains(got.body, "warning") {
		t.Errorf("want corp#00u7 and corp#eve revoked without corp#sam, and no warning in %s", got.body)
	}
}

func TestUserGainsNoAccessThroughAnUnverifiedName(t *testing.T) {
	b := newOffice(t, raftfsm.User{Subject: "mallory", Email: "boss@corp.example", Login: "cfo@corp.example"})
	b.apply(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{
		ID: "ac", IdP: "corp", UserName: "lee@corp.example", Emails: []string{"ceo@corp.example"}, User: "corp#lee", Active: true,
	}})
	issue := func(user string) answer {
		return b.do(wire.RoleOwner, "POST", "/v1/tokens", fmt.Sprintf(`{"agent":"A","user":%q}`, user))
	}
	for _, name := range []string{"boss@corp.example", "cfo@corp.example", "ceo@corp.example"} {
		b.wants(issue(name), http.StatusConflict, "has not verified")
		b.wants(b.do(wire.RoleOwner, "POST", "/v1/admissions", fmt.Sprintf(`{"kind":"user","id":%q}`, name)), http.StatusConflict,
			"has not verified")
		b.wants(b.do(wire.RoleOwner, "POST", "/v1/credentials/u:user%2F"+name+"/keys", `{"headers":{}}`), http.StatusConflict, "has not verified")
	}
	b.wants(issue("corp#boss@corp.example"), http.StatusCreated, `"user":"corp#boss@corp.example"`)
	b.wants(issue("lee@corp.example"), http.StatusCreated, `"user":"corp#lee"`)
}

func TestTokenCanBeIssuedForAUserByVerifiedEmailAddress(t *testing.T) {
	b := newOffice(t, raftfsm.User{Subject: "00u7", Email: "ada@corp.example", EmailVerified: true})
	for _, name := range []string{"Ada@corp.example", "corp#ada@corp.example"} {
		if issued := b.issue(fmt.Sprintf(`{"agent":"A","user":%q}`, name)); issued.User != "corp#00u7" {
			t.Errorf("the token for %s acts for %s, want corp#00u7", name, issued.User)
		}
	}
}

func TestPolicyCheckUsesTheUsersGroupsUnlessOthersAreGiven(t *testing.T) {
	b := newOffice(t, ada())
	b.put("/v1/policies/p", `{"allow":[{"groups":["corp#staff"],"tools":["wiki/*"]},{"groups":["corp#finance"],"tools":["ledger/*"]}]}`)
	check := func(upstream, more string) answer {
		body := `{"agent":"interactive","user":"ada.e","upstream":"` + upstream + `","item":"read"` + more + `}`
		return b.do(wire.RoleAuditor, "POST", "/v1/policy/check", body)
	}
	b.wants(check("wiki", ""), http.StatusOK, `"allowed":true`)
	b.wants(check("wiki", ""), http.StatusOK, `"groups":{"names":["corp#staff"],"source":"claim"`)
	b.wants(check("wiki", `,"groups":[]`), http.StatusOK, `"allowed":false`)
	b.wants(check("ledger", ""), http.StatusOK, `"missingGroups":["corp#finance"]`)
	b.wants(check("ledger", `,"groups":["corp#finance"]`), http.StatusOK, `"allowed":true`)
	b.apply(&raftfsm.PutAccess{User: "corp#00u7", Barred: true})
	b.wants(check("ledger", `,"groups":["corp#finance"]`), http.StatusOK, "the user is disabled")
}
