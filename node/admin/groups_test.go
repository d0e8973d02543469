package admin

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// provision adds the identity provider "dir" with the SCIM group "R&D / ops". The group's members are Zoe, Émile, and a SCIM account that
// is not linked to a gateway user.
func (b *bench) provision() {
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "dir", Issuer: "https://dir.example", ProvisioningHash: []byte("hash"), GroupsClaim: "groups",
		Admins: &raftfsm.Admins{Auditor: []string{"group:x1"}, Viewer: []string{"group:R&D / ops"}},
	}})
	for _, a := range []raftfsm.SCIMUser{
		{ID: "1", User: "dir#1", UserName: "z@dir.example", Attributes: []byte(`{"displayName":"Zoe"}`)},
		{ID: "2", User: "dir#2", UserName: "y@dir.example", Attributes: []byte(`{"name":{"familyName":"Roy","GivenName":"Émile"}}`)},
		{ID: "3", UserName: "x@dir.example"},
		{ID: "4", User: "dir#4", UserName: "kim@dir.example"},
	} {
		a.IdP, a.Active = "dir", true
		b.apply(&raftfsm.PutSCIMUser{SCIMUser: a})
	}
	b.apply(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g1", IdP: "dir", Name: "research", ExternalID: "x1"}})
	renamed := raftfsm.Group{ID: "g1", IdP: "dir", Name: "R&D / ops", ExternalID: "x1"}
	b.apply(&raftfsm.PutGroup{Group: renamed, KeepNames: []string{"research"}})
	b.apply(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g2", IdP: "dir", Name: "staff"}})
	b.apply(&raftfsm.PutMembers{Group: "g1", Add: []string{"1", "2", "3"}})
}

// wantsPages reads a list one item per page, and compares the items with want. path must end with ? or &.
func wantsPages[T any](b *bench, path string, text func(*T) string, want ...string) {
	b.t.Helper()
	var got []string
	for after := ""; len(got) <= len(want); {
		var list wire.List[T]
		b.read(path+"limit=1&after="+url.QueryEscape(after), &list)
		for _, item := range list.Items {
			got = append(got, text(item))
		}
		if after = list.Next; after == "" {
			break
		}
	}
	if !slices.Equal(got, want) {
		b.t.Errorf("%s lists %q, want %q", path, got, want)
	}
}

func listedUserID(u *wire.User) string { return u.ID }

func TestGroupsComeFromTokenClaimsOnlyIfTheProviderDoesNotUseSCIM(t *testing.T) {
	b := newOffice(t, ada())
	b.provision()
	long := strings.Repeat("a", 600)
	for _, idp := range []string{"corp", "dir"} {
		b.apply(&raftfsm.PutUser{User: raftfsm.User{
			ID: idp + "#4", IdP: idp, Subject: "4", LoginTime: 1, GroupsTime: 1, Groups: []string{"staff", long, "staff"},
		}})
	}
	row := func(g *wire.Group) string { return fmt.Sprint(g.ID, " ", g.Source, " ", g.Members) }
	wantsPages(b, "/v1/groups?", row, "corp#"+long+" claim 1", "dir#x1 scim 3", "corp#staff claim 2", "dir#staff scim 0")
	wantsPages(b, "/v1/groups?search=OPS&", row, "dir#x1 scim 3")
	wantsPages(b, "/v1/groups/x1/members?", listedUserID, "dir#2", "dir#1")
	wantsPages(b, "/v1/groups/corp%23staff/members?", listedUserID, "corp#00u7", "corp#4")
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/groups/"+url.PathEscape("R&D / ops"), ""), http.StatusOK, `"members":3,"unlinked":1`)
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/groups/staff", ""), http.StatusConflict, "corp#staff, dir#staff")
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/groups/corp%23x1", ""), http.StatusNotFound, "sallyport get groups")

	b.apply(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g3", IdP: "dir", Name: "x1"}})
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/groups/dir%23x1", ""), http.StatusOK, `"members":3`)
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/groups/dir%23g3", ""), http.StatusOK, `"name":"x1","names":[]`)
}

func TestGroupDetailsListEveryRuleThatRefersToTheGroupByAnyName(t *testing.T) {
	b := newBench(t)
	b.provision()
	for path, spec := range map[string]string{
		"policies/a":   `{"allow":[{"groups":["dir#x1","dir#R&D / ops"],"tools":["crm/*"],"until":"2099-01-31"}]}`,
		"policies/b":   `{"shadow":true,"cedar":"forbid (principal in Group::\"dir#x1\", action, resource);"}`,
		"policies/c":   `{"allow":[{"groups":["dir#staff"],"users":["dir#x1"],"tools":["crm/*"]}]}`,
		"redactions/d": `{"groups":["dir#R&D / ops"],"classes":["email"]}`,
		"roles/e":      `{"groups":["dir#research"]}`,
		"teams/f":      `{"owns":["f-*"],"admins":["dir#group:g1"]}`,
	} {
		b.wants(b.put("/v1/"+path, spec), http.StatusCreated, "")
	}
	var group wire.Group
	b.read("/v1/groups/x1", &group)
	var got []string
	for _, rule := range group.Rules {
		_, remedy, _ := strings.Cut(rule.Problem, ": ")
		got = append(got, rule.Name+" "+rule.Summary+"|"+remedy)
	}
	want := []string{
		"dir gives members the admin role viewer|write group:x1",
		"dir gives members the admin role auditor|",
		"a allows crm/*, until 2099-01-31|",
		"b names the group in a forbid, in line 1 (shadow: not enforced)|",
		"d redacts members' calls to any server|",
		"e gives members this role|write dir#R&D / ops or dir#x1",
		"f lets members manage this team|",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the rules are %q, want %q", got, want)
	}
}

func TestVisibilityOfGroupsAndTheirMembersDependsOnTheAdminRole(t *testing.T) {
	b := newCompany(t, "fin")
	b.provision()
	b.wants(b.do("fin", "GET", "/v1/groups", ""), http.StatusOK, `"items":[]`)
	b.wants(b.put("/v1/teams/fin", strings.Replace(teamSpec("fin", ""), "corp#*", "dir#R*", 1)), http.StatusOK, "")
	b.wants(b.do("fin", "GET", "/v1/groups", ""), http.StatusOK, `"id":"dir#R`)
	b.wants(b.do("fin", "GET", "/v1/groups/staff", ""), http.StatusNotFound, "there is no group")
	for _, role := range []wire.Role{"fin", wire.RoleViewer, wire.RoleOperator} {
		b.wants(b.do(role, "GET", "/v1/groups/x1/members", ""), http.StatusForbidden, "")
	}
	b.wants(b.do(wire.RoleAuditor, "GET", "/v1/groups/x1/members", ""), http.StatusOK, `"name":"Émile Roy"`)
}

func TestUsersAreSortedByNameOnlyOnRequest(t *testing.T) {
	b := newOffice(t, raftfsm.User{Subject: "a"}, raftfsm.User{Subject: "b", Name: "Zoe Lee"}, raftfsm.User{Subject: "c", Name: "zoe"},
		raftfsm.User{Subject: "d", Name: "b" + strings.Repeat("山", 600)})
	b.provision()
	wantsPages(b, "/v1/users?", listedUserID, "corp#a", "corp#b", "corp#c", "corp#d", "dir#1", "dir#2", "dir#4")
	wantsPages(b, "/v1/users?sort=name&", listedUserID, "corp#d", "dir#2", "dir#4", "corp#c", "dir#1", "corp#b", "corp#a")
	wantsPages(b, "/v1/users?sort=name&search=emile&", listedUserID, "dir#2")
	wantsPages(b, "/v1/users?search=kim&", listedUserID, "dir#4")
}
