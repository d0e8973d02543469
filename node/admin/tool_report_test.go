package admin

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (b *bench) toolReport(role wire.Role, query string) (r wire.ToolReport) {
	b.t.Helper()
	got := b.do(role, http.MethodGet, wire.PathToolReport+"?tool="+query, "")
	b.wants(got, http.StatusOK, "")
	if err := json.Unmarshal([]byte(got.body), &r); err != nil {
		b.t.Fatal(err)
	}
	return r
}

// newReportBench is newHelpDesk with usage totals that are empty.
func newReportBench(t *testing.T) *bench {
	b := newHelpDesk(t, raftfsm.Level)
	b.usage.Period = usage.Periods()[0]
	return b
}

func TestToolReportListsExactlyTheCallersWhomThePoliciesAdmit(t *testing.T) {
	b := newReportBench(t)
	for i, change := range []func() answer{
		func() answer { return b.give(wire.RoleOwner, `"role":"bots",`+wholeServer) },
		func() answer { return b.give(wire.RoleOwner, `"group":"leads","tools":["get_*"]`) },
		func() answer {
			return b.give(wire.RoleOwner, `"group":"sales","tools":["refund"],"approverGroup":"leads"`)
		},
		func() answer { return b.removeAccess(wire.RoleOwner, `"agent":"B","tool":"refund"`) },
		func() answer { return b.switchDeskTool("off", "refund") },
	} {
		b.wants(change(), http.StatusOK, "")
		for _, tool := range []string{"get_a", "refund"} {
			got := map[possibleCall]string{}
			for _, a := range b.toolReport(wire.RoleAuditor, "desk/"+tool).Access.Items {
				got[possibleCall{a.Agent + a.User, "desk", tool}] = a.Tools[0].Verdict
			}
			want := b.decisions()
			maps.DeleteFunc(want, func(c possibleCall, verdict string) bool {
				return c.upstream != "desk" || c.item != tool || verdict == policytext.Denied
			})
			if !maps.Equal(got, want) {
				t.Errorf("after change %d, the report has %v, want %v", i, got, want)
			}
		}
	}
	var holders []string
	for _, permit := range b.toolReport(wire.RoleViewer, "desk/refund").Access.Permits {
		holders = append(holders, permit.Holder)
	}
	slices.Sort(holders)
	if want := []string{"group corp#sales", "role bots"}; !slices.Equal(holders, want) {
		t.Errorf("the permits of desk/refund are for %q, want %q", holders, want)
	}
}

func TestToolReportExplainsWhatARoleMayNotRead(t *testing.T) {
	b := newReportBench(t)
	b.give(wire.RoleOwner, `"group":"sales",`+wholeServer)
	for _, team := range []string{"desk", "wiki"} {
		b.put("/v1/teams/"+team, `{"owns":["`+team+`*"],"urls":["https://`+team+`.example"]}`)
		b.tokens[wire.Role(team)] = b.mustIssue(wire.RoleOwner, "/v1/admin-tokens", `{"role":"team","team":"`+team+`"}`).Text
	}
	for _, tool := range []string{"refund", "get_a"} {
		err := b.audit.Append(t.Context(), audit.Record{
			Kind: auditrecord.KindOutcome, ID: tool, Time: b.now, Agent: "A", Method: "tools/call", Upstream: "desk", Item: tool,
			Status: "error", Refusal: "private",
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	type sight struct{ users, failures, refusal bool }
	for role, want := range map[wire.Role]sight{
		wire.RoleViewer: {}, wire.RoleOperator: {}, wire.RoleAuditor: {true, true, true}, "desk": {failures: true}, "wiki": {},
	} {
		r := b.toolReport(role, "desk/refund")
		got := sight{users: len(r.Access.Items) > 0, failures: r.Failures != nil && len(r.Failures.Records) == 1}
		got.refusal = got.failures && r.Failures.Records[0].Refusal != ""
		if got != want {
			t.Errorf("%s sees %+v, want %+v", role, got, want)
		}
		explainsUsers := strings.Contains(strings.Join(r.Access.Notes, " "), "Users are left out")
		if explainsUsers == want.users || (r.Gaps.Failures != "") == want.failures {
			t.Errorf("%s gets the notes %q and the gaps %+v, want an explanation of exactly the hidden parts", role, r.Access.Notes, r.Gaps)
		}
	}
}

func TestToolReportHasNoZeroThatMayBeFalse(t *testing.T) {
	b := newReportBench(t)
	for _, c := range []struct {
		tool, gap    string
		missing      map[string]string
		isIncomplete bool
	}{
		{tool: "desk/refund"},
		{tool: "desk/refund", missing: map[string]string{"n2": "it is down"}, gap: "n2"},
		{tool: "desk/refund", isIncomplete: true, gap: "too many names"},
		{tool: "desk/refnud", gap: "no listed tool"},
		{tool: "gone/refund", gap: "no listed tool"},
		{tool: "desk/*", gap: "pattern"},
	} {
		b.usage.Missing = c.missing
		b.usage.Incomplete = c.isIncomplete
		if r := b.toolReport(wire.RoleViewer, c.tool); (r.Usage == nil) != (c.gap != "") || !strings.Contains(r.Gaps.Usage, c.gap) {
			t.Errorf("%+v: got the usage %+v and the gap %q", c, r.Usage, r.Gaps.Usage)
		}
	}
}

func TestToolReportAdmitsNobodyToAToolThatThePinHolds(t *testing.T) {
	b := newReportBench(t)
	b.give(wire.RoleOwner, `"role":"bots",`+wholeServer)
	b.put("/v1/upstreams/desk", `{"url":"https://desk.example","pin":true}`)
	b.apply(&raftfsm.PutTools{Upstream: "desk", Tools: []raftfsm.Tool{{Name: "refund", Digest: []byte("other")}}})
	if got := b.toolReport(wire.RoleOwner, "desk/refund").Access; len(got.Items) > 0 || !strings.Contains(got.Notes[0], "is accepted") {
		t.Errorf("got %d callers and the notes %q, want none until the definition is accepted", len(got.Items), got.Notes)
	}
}
