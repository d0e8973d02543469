package admin

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestPerUserUsageRequiresPermissionToReadTheAuditLog(t *testing.T) {
	b := newCompany(t, "red", "blue")
	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#7", IdP: "corp", Subject: "7", Name: "Ada", Email: "ada@corp.example"}})
	b.usage.Period = usage.Periods()[0]
	b.usage.Groups = []usage.Group{{Names: usage.Names{User: "corp#7"}}}
	const nameless = `"user":"corp#7","calls"`
	for _, c := range []struct {
		role   wire.Role
		query  string
		status int
		says   string
	}{
		{wire.RoleAuditor, "by=user", http.StatusOK, `"userName":"Ada"`},
		{wire.RoleAuditor, "by=group,tool", http.StatusUnprocessableEntity, "count by user"},
		{wire.RoleViewer, "by=user&tool=red-a/get", http.StatusForbidden, "auditor"},
		{"red", "by=user&tool=red-a/get", http.StatusForbidden, "leave out the tool"},
		{"red", "user=corp%237&agent=red-a", http.StatusOK, "cannot look up whether that user exists"},
		{"red", "user=corp%23typo&agent=red-a", http.StatusOK, "cannot look up whether that user exists"},
		{"red", "by=user&upstream=red-*", http.StatusForbidden, "its own calls"},
		{"red", "user=Ada&agent=red-a", http.StatusForbidden, "cannot look up"},
		{wire.RoleAuditor, "group=staff", http.StatusNotFound, "no group"},
		{wire.RoleAuditor, "user=eve@corp.example", http.StatusNotFound, "no user"},
		{wire.RoleViewer, "by=agent,user", http.StatusForbidden, "auditor"},
		{wire.RoleViewer, "group=corp%23staff", http.StatusForbidden, "auditor"},
		{wire.RoleOperator, "user=corp%237", http.StatusForbidden, "auditor"},
		{"red", "by=user&upstream=red-a", http.StatusOK, nameless},
		{"red", "by=user&upstream=blue-a", http.StatusForbidden, "its own calls"},
		{"red", "by=group&upstream=red-a", http.StatusForbidden, "auditor"},
		{"red", "user=ada@corp.example&agent=red-a", http.StatusForbidden, "cannot look up"},
	} {
		b.wants(b.do(c.role, "GET", wire.PathUsage+"?"+c.query, ""), c.status, c.says)
	}
	b.wants(b.do(wire.RoleOwner, "DELETE", "/v1/users/corp%237?block=true", ""), http.StatusNoContent, "")
	b.wants(b.do(wire.RoleAuditor, "GET", wire.PathUsage+"?by=user", ""), http.StatusOK, nameless)
}

func TestGroupGivenByBothNameAndExternalIDIsListedOnce(t *testing.T) {
	b := newOffice(t)
	b.apply(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "eng", ExternalID: "00g1"}})
	got, want := lookup.MainGroupNames(b.store.Read(), []string{"corp#eng", "corp#staff", "corp#00g1"}), []string{"corp#eng", "corp#staff"}
	if !slices.Equal(got, want) {
		t.Errorf("got the groups %q, want %q", got, want)
	}
}

func TestAccessReviewIncludesUserDetails(t *testing.T) {
	b := newBench(t)
	provider := raftfsm.IdentityProvider{
		Name: "corp", Issuer: "https://corp.example", ClientID: "gw", GroupsClaim: "groups",
		Admins: &raftfsm.Admins{Operator: []string{"group:ops"}, Auditor: []string{"user:7"}},
	}
	b.apply(&raftfsm.PutIdentityProvider{Provider: provider})
	signIn := b.now.Add(-2 * time.Hour).UnixMilli()
	b.apply(&raftfsm.PutUser{User: raftfsm.User{
		ID: "corp#7", IdP: "corp", Subject: "7", Name: "Ada", Email: "a@corp.example",
		Groups: []string{"ops"}, LoginTime: signIn, GroupsTime: signIn,
	}})
	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#8", IdP: "corp", Subject: "8"}})
	b.usage.LastCalls = map[string]int64{"corp#7": b.now.Unix()}
	b.usage.Missing = map[string]string{"n2": "the node is down"}
	got := b.do(wire.RoleAuditor, "GET", wire.PathReach+"?of=users", "")
	for _, want := range []string{
		`"name":"Ada","addresses":["a@corp.example"],"status":"active","groups":["corp#ops"],"adminRoles":["operator","auditor"]`,
		`"lastSeen":"` + b.now.Format(time.RFC3339), `"lastSeenUncertain":"calls of node n2 are missing`, `"groupsUnknown":"no sign-in`,
	} {
		b.wants(got, http.StatusOK, want)
	}
}
