package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestPolicyCheckExplainsWhyAnAllowedCallWouldStillFail(t *testing.T) {
	b := newOffice(t, ada())
	b.put("/v1/upstreams/notes", `{"url":"https://notes.example/mcp","userData":true,"credential":{"grant":"authorization_code"}}`)
	b.put("/v1/upstreams/wiki", `{"url":"https://wiki.example/mcp"}`)
	b.put("/v1/policies/p", `{"allow":[{"users":["corp#00u7"],"tools":["notes/*","wiki/*","gone/*"]}]}`)
	wants := func(upstream, obstacle string) {
		t.Helper()
		question := `{"agent":"interactive","user":"ada.e","item":"t","upstream":"` + upstream + `"}`
		got := b.do(wire.RoleAuditor, "POST", wire.PathPolicyCheck, question)
		b.wants(got, http.StatusOK, `"allowed":true`)
		if _, found, _ := strings.Cut(got.body, `"obstacles"`); !strings.Contains(found, obstacle) || (obstacle == "" && found != "") {
			t.Errorf("the obstacles at %s are %s, want %q", upstream, found, obstacle)
		}
	}
	wants("notes", "/connect/notes")
	wants("gone", "There is no server gone")
	b.do(wire.RoleOwner, "POST", wire.PathRevocations, `{"kind":"upstream","id":"notes"}`)
	wants("notes", "stopped the use of server notes")
	wants("wiki", "")
	b.do(wire.RoleOwner, "POST", wire.PathRevocations, `{"kind":"user","id":"ada.e"}`)
	wants("wiki", "access was revoked")
}

func TestPolicyCheckGivesOnlyTheReasonsThatApplyToTheCall(t *testing.T) {
	b := newOffice(t, ada(), raftfsm.User{Subject: "barred"})
	b.apply(&raftfsm.PutAccess{User: "corp#barred", Barred: true})
	b.put("/v1/upstreams/notes", `{"url":"https://notes.example/mcp","userData":true,"credential":{"grant":"authorization_code"}}`)
	b.put("/v1/upstreams/desk", `{"url":"https://desk.example/mcp","actAsUser":true}`)
	b.put("/v1/upstreams/wiki", `{"url":"https://wiki.example/mcp"}`)
	b.apply(&raftfsm.PutTools{Upstream: "wiki", Tools: []raftfsm.Tool{{Name: "read", Digest: []byte{1}}}})
	b.put("/v1/policies/p", `{"allow":[{"agents":["A"],"groups":["corp#sales"],"users":["corp#new"],"tools":["notes/*","desk/*","wiki/*"]}]}`)
	b.put("/v1/policies/temps", `{"cedar":"forbid (principal in Group::\"corp#temps\", action, resource in Upstream::\"wiki\");"}`)
	b.put("/v1/policies/eve", `{"cedar":"forbid (principal == User::\"corp#eve\", action, resource);"}`)
	const agent, user = `"agent":"A"`, `"agent":"interactive","user":`
	for _, c := range []struct{ caller, upstream, tool, says, omits string }{
		{user + `"corp#new"`, "wiki", "read", "temps: the groups of user", `"policies"`},
		{user + `"corp#eve"`, "wiki", "read", `"policies":["eve"]`, "missingGr"},
		{user + `"corp#barred"`, "notes", "read", `"kind":"access"`, "missingGr"},
		{user + `"corp#barred"`, "notes", "read", `"allowed":false`, "/connect/"},
		{user + `"ada.e","groups":["sales"]`, "wiki", "read", `"allowed":true`, `"note"`},
		{agent, "wiki", "raed", "wiki has listed no tool", "obstacles"},
		{agent, "notes", "read", "acts for a user", `"allowed":false`},
		{agent, "desk", "read", "acts for a user", `"note"`},
		{agent, "gone", "read", "There is no server gone", "missingGrant"},
	} {
		question := `{` + c.caller + `,"upstream":"` + c.upstream + `","item":"` + c.tool + `"}`
		got := b.do(wire.RoleAuditor, "POST", wire.PathPolicyCheck, question).body
		if !strings.Contains(got, c.says) || strings.Contains(got, c.omits) {
			t.Errorf("%s: got %s, want %s and no %s", question, got, c.says, c.omits)
		}
	}
}

func TestPolicyCheckSuggestsAnAllowRuleIfOneCanExpressTheCall(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	const agent, user = `"agent":"A",`, `"agent":"interactive","user":"corp#ann",`
	for _, c := range []struct{ call, rule string }{
		{agent + `"action":"prompts/get","item":"summary"`, `{"agents":["A"],"prompts":["desk/summary"]}`},
		{user + `"action":"resources/read","item":"file:///a?b=c"`, `{"users":["corp#ann"],"resources":["desk/file:///a?b=c"]}`},
		// No allow rule must be suggested for a prompt named "a*", because a rule would treat the * as a wildcard.
		{agent + `"action":"prompts/get","item":"a*"`, ""},
	} {
		check := func() answer {
			return b.do(wire.RoleAuditor, "POST", wire.PathPolicyCheck, `{"upstream":"desk",`+c.call+`}`)
		}
		if c.rule == "" {
			if got := check().body; strings.Contains(got, "missingRule") || !strings.Contains(got, `"missing":"permit`) {
				t.Errorf("%s: got %s, want only Cedar suggested", c.call, got)
			}
			continue
		}
		b.wants(check(), http.StatusOK, `"missingRule":`+c.rule)
		b.put("/v1/policies/suggested", `{"allow":[`+c.rule+`]}`)
		b.wants(check(), http.StatusOK, `"allowed":true`)
	}
}
