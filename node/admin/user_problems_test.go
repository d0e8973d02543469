package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestProblemReportForAUserShowsARareDenialDespiteManyRepeatedOnes(t *testing.T) {
	b := newOffice(t, ada())
	b.put("/v1/policies/p", `{"allow":[{"groups":["corp#finance"],"tools":["ledger/*"]}]}`)
	call := audit.Record{Time: b.now, Agent: raftfsm.AgentInteractive, User: "corp#00u7", Method: "tools/call"}
	record := func(r audit.Record, upstream, item string) {
		call.Time = call.Time.Add(time.Second)
		r.Time, r.ID = call.Time, fmt.Sprint(call.Time.Unix())
		r.Upstream, r.Item = upstream, item
		if err := b.audit.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	denial, failure := call, call
	denial.Kind, denial.Decision = auditrecord.KindUse, auditrecord.Denied
	denial.Reason = "no policy permits it"
	failure.Kind, failure.Status = auditrecord.KindOutcome, "upstream_error"
	failure.Error = "connection refused"
	record(denial, "ledger", "read")
	record(failure, "wiki", "search")
	for range 200 {
		record(denial, "crm", "purge")
	}
	denial.Reason = "300 more refused calls are not recorded one by one"
	record(denial, "crm", "purge")

	var found wire.UserProblems
	b.read("/v1/users/ada.e/problems", &found)
	var got []string
	for _, c := range found.Calls {
		got = append(got, fmt.Sprint(c.Latest.Caller, ": ", c.Latest.Item, " ", c.Count, " ", c.Latest.Explanation(), " ", c.MissingGroups))
	}
	want := "Ada Erdős: purge 500 no policy permits it []; Ada Erdős: search 1 connection refused []; " +
		"Ada Erdős: read 1 no policy permits it [corp#finance]"
	if strings.Join(got, "; ") != want {
		t.Errorf("the calls are %q, want %q", got, want)
	}

	for _, role := range []wire.Role{wire.RoleViewer, wire.RoleOperator} {
		problems := b.do(role, "GET", "/v1/users/ada.e/problems", "")
		b.wants(problems, http.StatusOK, "shown only to the roles")
		text := problems.body + b.do(role, "GET", "/v1/users/ada.e", "").body
		if strings.Contains(text, "purge") || strings.Contains(text, "staff") {
			t.Errorf("the role %s sees the user's calls or groups: %s", role, text)
		}
	}
	b.wants(b.do(wire.RoleAuditor, "GET", "/v1/users/ada.e", ""), http.StatusOK, `"names":["corp#staff"],"source":"claim"`)
}

func TestProblemReportForAUserExplainsWhatBlocksTheirAccess(t *testing.T) {
	b := newOffice(t, ada())
	wants := func(text string) {
		t.Helper()
		b.wants(b.do(wire.RoleAuditor, "GET", "/v1/users/ada.e/problems", ""), http.StatusOK, text)
	}
	wants(`"findings":[]`)

	b.put("/v1/upstreams/notes", `{"url":"https://notes.example/mcp","userData":true,"credential":{"grant":"authorization_code"}}`)
	b.put("/v1/policies/p", `{"allow":[{"groups":["corp#staff"],"tools":["notes/*"]}]}`)
	wants(`"notConnected":["notes"]`)

	notes, _ := b.store.Read().Upstream("notes")
	b.apply(&raftfsm.PutApproval{Arguments: []byte("sealed"), Approval: raftfsm.Approval{
		ID: "r1", Agent: "A", User: "corp#00u7", Upstream: "notes", UpstreamIndex: notes.ConfigurationIndex(), Tool: "share",
		Approvers: []string{"leads"}, State: raftfsm.ApprovalPending, ExpireTime: b.now.Add(time.Hour).UnixMilli(),
	}})
	wants("A call of notes/share waits for approval by a member of leads")

	b.do(wire.RoleOwner, "POST", wire.PathRevocations, `{"kind":"upstream","id":"notes"}`)
	wants("stopped the use of server notes")

	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#00u7", IdP: "corp", Subject: "00u7", Login: "ada.e", GroupsProblem: "too many"}})
	wants("groups are unverified: too many")

	b.do(wire.RoleOwner, "POST", wire.PathRevocations, `{"kind":"user","id":"ada.e"}`)
	wants("access was revoked")

	b.apply(&raftfsm.PutAccess{User: "corp#00u7", Barred: true})
	wants("has suspended the user")
}

func TestAuditSearchForActivityDistinguishesUsersWithTheSameName(t *testing.T) {
	b := newOffice(t, raftfsm.User{Subject: "1", Name: "Kim"}, raftfsm.User{Subject: "2", Name: "Kim"})
	for i, r := range []audit.Record{
		{User: "corp#1", Method: "tools/list", Decision: auditrecord.Allowed},
		{User: "corp#1", Method: "tools/call", Decision: auditrecord.Allowed},
		{User: "corp#2", Method: "tools/list", Decision: auditrecord.Denied},
	} {
		r.ID, r.Kind = fmt.Sprint(i), auditrecord.KindUse
		r.Agent = raftfsm.AgentInteractive
		if err := b.audit.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	var list wire.AuditList
	b.read(wire.PathAudit+"?agent=interactive&only=activity", &list)
	var got []string
	for _, r := range list.Records {
		got = append(got, r.Caller+" "+r.Method)
	}
	if want := "Kim (corp#1) tools/call, Kim (corp#2) tools/list"; strings.Join(got, ", ") != want {
		t.Errorf("the search found %q, want %q", got, want)
	}
}
