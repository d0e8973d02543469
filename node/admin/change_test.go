package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	plainUpstream = `{"url":"https://u.example"}`
	keyedUpstream = `{"url":"https://u.example","credential":{"grant":"static","header":{"name":"X","value":"canary"}}}`
)

// changeBody returns the JSON body of a request that applies the given resource documents. `members` is extra JSON for the body, and must
// be empty or end with a comma, as in `"strict":true,`.
func changeBody(members string, documents ...string) string {
	return `{` + members + `"documents":[` + strings.Join(documents, ",") + `]}`
}

func (b *bench) change(role wire.Role, path, body string) (out wire.ChangeAnswer) {
	b.t.Helper()
	got := b.do(role, http.MethodPost, path, body)
	if err := json.Unmarshal([]byte(got.body), &out); err != nil || got.StatusCode != http.StatusOK {
		b.t.Fatalf("POST %s: got %d %s, want 200", path, got.StatusCode, got.body)
	}
	return out
}

func manyPolicies() (documents []string) {
	spec := `{"cedar":"forbid (principal, action, resource); //` + strings.Repeat("x", 50_000) + `"}`
	for i := range 25 {
		documents = append(documents, document(fmt.Sprint("/v1/policies/p", i), spec))
	}
	return documents
}

func TestLargeConfigChangeTakesEffectAtomically(t *testing.T) {
	b := newBench(t)
	b.put("/v1/policies/pruned", `{"cedar":"permit (principal, action, resource);"}`)
	before := b.store.Read().Index()
	answer := b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"prune":true,`, manyPolicies()...))
	v := b.store.Read()
	if last := answer.Items[25]; last.Name != "pruned" || last.Outcome != wire.Deleted || v.Index() < before+3 || v.HasStagedParts() {
		t.Errorf("got %+v after %d log entries, want the pruned policy after several staged parts", last, v.Index()-before)
	}
	for p := range v.Policies() {
		if p.ModifyIndex != v.Index() {
			t.Errorf("policy %s was written at index %d, want %d", p.Name, p.ModifyIndex, v.Index())
		}
	}
}

func TestRefusedConfigChangeLeavesAllResourcesUnchanged(t *testing.T) {
	agent := document("/v1/agents/A", `{"clients":["spiffe://c"]}`)
	for name, c := range map[string]struct {
		role   wire.Role
		body   string
		status int
		want   string
	}{
		"invalid document": {
			wire.RoleOwner, changeBody("", agent, document("/v1/policies/p", `{"cedar":"?"}`)), 422, "body.documents.1.spec.cedar",
		},
		"role too low":     {wire.RoleOperator, changeBody("", agent, document("/v1/roles/r", `{}`)), 403, "role/r was refused"},
		"owner-only field": {wire.RoleSecurity, changeBody("", agent, document("/v1/clusters/default", `{"podVoters":5}`)), 403, "only owners"},
		"shared client":    {wire.RoleOwner, changeBody("", agent, document("/v1/agents/B", `{"clients":["spiffe://c"]}`)), 422, "another agent"},
		"duplicate":        {wire.RoleOwner, changeBody("", agent, agent), 422, "appears twice"},
		"unknown kind":     {wire.RoleOwner, changeBody("", agent, `{"kind":"Thing"}`), 422, "body.documents.1"},
		"strict": {
			wire.RoleOwner, changeBody(`"strict":true,`, agent, document("/v1/redactions/r", `{"upstreams":["none"],"classes":["email"]}`)),
			422, "redaction/r: ",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			before := b.store.Read().Index()
			b.wants(b.do(c.role, http.MethodPost, wire.PathChanges, c.body), c.status, c.want)
			if got := b.store.Read().Index(); got != before {
				t.Errorf("the log grew from %d to %d, want no write", before, got)
			}
		})
	}
}

func TestConfigChangeIsRecomputedAfterAConflictingWrite(t *testing.T) {
	b := newBench(t)
	b.store.before = func() { b.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p3"}}) }
	if item := b.change(wire.RoleOwner, wire.PathChanges, changeBody("", manyPolicies()...)).Items[3]; item.Outcome != wire.Changed {
		t.Errorf("got %+v, want the policy that another writer created to be replaced", item)
	}
}

func TestOAuthClientIDOrIssuerCanMoveToAnotherResourceInOneConfigChange(t *testing.T) {
	b := newBench(t)
	const provider = `{"issuer":"https://idp.example","clientID":"c"}`
	b.put("/v1/identityproviders/old", provider)
	b.put("/v1/agents/B", `{"clients":["c"]}`)
	b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"prune":true,`,
		document("/v1/agents/A", `{"clients":["c"]}`), document("/v1/agents/B", `{}`), document("/v1/identityproviders/new", provider)))
	if agent, ok := b.store.Read().AgentOfClient("c"); !ok || agent.Name != "A" {
		t.Errorf("the client belongs to %+v, want agent A", agent)
	}
}

func TestAtomicConfigChangeIsRefusedWhileANodeRunsAnOldVersion(t *testing.T) {
	b := newBenchAt(t, raftfsm.OldestLevel)
	n, _ := b.store.Read().Node("n1")
	old := *n
	old.Level = 8
	b.apply(&raftfsm.PutNode{Node: old})
	body := changeBody("", document("/v1/agents/A", `{}`))
	for _, query := range []string{"", "?dryRun=true"} {
		b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges+query, body), http.StatusConflict, "node n1 runs version")
	}
}

func TestViewerCanPreviewTheWarningsAndDeletionsOfAConfigChange(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", keyedUpstream)
	b.put("/v1/agents/A", `{}`)
	b.put("/v1/redactions/left", `{"upstreams":["u"],"classes":["email"]}`)
	b.issue(`{"agent":"A"}`)
	answer := b.change(wire.RoleViewer, wire.PathChanges+"?dryRun=true&preview=true", changeBody(`"prune":true,`,
		document("/v1/policies/p", `{"allow":[{"agents":["B"],"tools":["w/*"]}]}`), document("/v1/agents/B", `{}`),
		document("/v1/upstreams/w", keyedUpstream)))
	if got := answer.AllWarnings(); len(got) != 1 || !strings.HasPrefix(got[0], "redaction/left: ") {
		t.Errorf("got the warnings %q, want only one about the redaction that is left behind", got)
	}
	if got, want := fmt.Sprint(answer.Items[3].Destroys, answer.Items[4].Destroys), "[1 gateway token] [1 stored secret]"; got != want {
		t.Errorf("the deletions destroy %s, want %s", got, want)
	}
	if len(answer.Unexamined) != 1 || !strings.Contains(answer.Unexamined[0], "security") {
		t.Errorf("got %q, want to be told that calls are examined only for the role security", answer.Unexamined)
	}
}

func TestDryRunReportsHowManyAccountsAnUpstreamChangeWouldDisconnect(t *testing.T) {
	b := newBench(t)
	b.connect("refresh-token")
	names := slices.Collect(b.store.Read().Upstreams())
	answer := b.change(wire.RoleOwner, wire.PathChanges+"?dryRun=true",
		changeBody("", document("/v1/upstreams/"+names[0].Name, plainUpstream)))
	if got := answer.Items[0].Destroys; !slices.Contains(got, "1 connected account after 7 days") {
		t.Errorf("the new URL destroys %q, want the connected account", got)
	}
}

func TestDryRunReportsPastCallsThatTheNewConfigMightDeny(t *testing.T) {
	limit := func(most int) string {
		return fmt.Sprintf(`{"allow":[{"roles":["r"],"tools":["u/read"],"arguments":{"n":{"max":%d}}}]}`, most)
	}
	for name, c := range map[string]struct {
		arguments, body, then string
		hasGap                bool
	}{
		"lower limit":            {`{"n":50}`, changeBody("", document("/v1/policies/p", limit(7))), "denied", false},
		"limit that still holds": {`{"n":50}`, changeBody("", document("/v1/policies/p", limit(50))), "", false},
		"arguments not recorded": {
			"", changeBody("", document("/v1/policies/p", limit(7))), "depends on the arguments under changed rules", true,
		},
		"unrelated role":        {"", changeBody("", document("/v1/roles/other", `{}`)), "", false},
		"role loses its member": {"", changeBody("", document("/v1/roles/r", `{}`)), "denied", false},
		"agent deleted":         {"", `{"delete":[{"kind":"Agent","name":"A"}]}`, "denied", false},
		"new redaction":         {"", changeBody("", document("/v1/redactions/m", `{"classes":["email"]}`)), "", true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document("/v1/upstreams/u", plainUpstream), document("/v1/agents/A", `{}`),
				document("/v1/roles/r", `{"agents":["A"]}`), document("/v1/policies/p", limit(100))))
			call := audit.Record{
				Time: b.now.Add(-time.Hour), Kind: auditrecord.KindUse, Agent: "A", Upstream: "u", Method: "tools/call", Item: "read", Era: "modern",
				ArgumentsSHA256: auditrecord.Digest{1}, Arguments: json.RawMessage(c.arguments),
			}
			if err := b.audit.Append(t.Context(), call); err != nil {
				t.Fatal(err)
			}
			answer, then := b.change(wire.RoleOwner, wire.PathChanges+"?dryRun=true&preview=true", c.body), ""
			for _, changed := range answer.Calls {
				then += changed.Then
			}
			if then != c.then || (len(answer.Unexamined) > 0) != c.hasGap {
				t.Errorf("got the decision %q and the gaps %q, want %q and a gap: %t", then, answer.Unexamined, c.then, c.hasGap)
			}
		})
	}
}

func TestDryRunCountsAnApprovedCallOnce(t *testing.T) {
	rule := func(limit int) string {
		return fmt.Sprintf(`{"allow":[{"agents":["A"],"tools":["u/pay"],"approval":{"by":"user","unless":{"n":{"max":%d}}}}]}`, limit)
	}
	b := newBench(t)
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document("/v1/upstreams/u", plainUpstream), document("/v1/agents/A", `{}`),
		document("/v1/policies/p", rule(10))))
	for decision, arguments := range map[string]string{auditrecord.Asked: "", auditrecord.Allowed: `{"n":50}`} {
		if err := b.audit.Append(t.Context(), audit.Record{
			Time: b.now.Add(-time.Hour), Kind: auditrecord.KindUse, Agent: "A", Upstream: "u", Method: "tools/call", Item: "pay", Era: "modern",
			Decision: decision, Approval: "ap-1", ArgumentsSHA256: auditrecord.Digest{1}, Arguments: json.RawMessage(arguments),
		}); err != nil {
			t.Fatal(err)
		}
	}
	got := b.change(wire.RoleOwner, wire.PathChanges+"?dryRun=true&preview=true", changeBody("", document("/v1/policies/p", rule(50)))).Calls
	want := wire.CallChange{
		Agent: "A", Upstream: "u", Method: "tools/call", Item: "pay", Times: 1, Now: "needs confirmation by the user", Then: "allowed",
	}
	if !slices.Equal(got, []wire.CallChange{want}) {
		t.Errorf("got the calls %+v, want only %+v", got, want)
	}
}

func TestPolicyCanBeReadEditedAndWritten(t *testing.T) {
	b := newBench(t)
	b.put("/v1/policies/p", `{"allow":[{"agents":["A"],"tools":["u/t"],"arguments":{"n":{"max":100}}}]}`)
	read := b.do(wire.RoleOwner, http.MethodGet, "/v1/policies/p", "").body
	b.wants(b.do(wire.RoleOwner, http.MethodPut, "/v1/policies/p", strings.Replace(read, "permit", "forbid", 1)), 422, "differs")
	b.wants(b.do(wire.RoleOwner, http.MethodPut, "/v1/policies/p", strings.Replace(read, `"max":100`, `"max":5`, 1)), 200, `"changed"`)
}

func TestConfiguringAnExternalScannerRequiresTheSecurityRole(t *testing.T) {
	const path = "/v1/checks/scan"
	b, body := newBench(t), document(path, `{"url":"https://scanner.example"}`)
	b.wants(b.do(wire.RoleOperator, http.MethodPut, path, body), http.StatusForbidden, "security")
	b.wants(b.do(wire.RoleSecurity, http.MethodPut, path, body), http.StatusCreated, `"onError":"deny"`)
	b.wants(b.do(wire.RoleOperator, http.MethodDelete, path, ""), http.StatusForbidden, "security")
}

func TestLimitOfZeroIsRefusedInStrictModeAndOtherwiseGetsAWarning(t *testing.T) {
	b := newBench(t)
	const spec, warning = `{"limits":{"atOnce":0}}`, "spec.limits.atOnce: is 0, which means no limit"
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(`"strict":true,`, document("/v1/agents/A", spec))), 422,
		warning)
	b.wants(b.put("/v1/agents/A", spec), http.StatusCreated, warning)
}

func TestConcurrentConfigChangesAreNotInterleaved(t *testing.T) {
	agent := func(name, role string) string { return document("/v1/agents/"+name, `{"roles":["`+role+`"]}`) }
	addZ := changeBody("", agent("Z", "payer"))
	for name, c := range map[string]struct {
		members, meanwhile, want string
		large                    bool
	}{
		"an unchanged document is changed": {"", changeBody("", agent("X", "idle"), agent("Y", "payer")), "X:payer Y:idle", false},
		"while parts are staged":           {"", changeBody("", agent("Y", "payer")), "X:payer Y:idle", true},
		"an unchanged document is deleted": {"", changeBody(`"delete":[{"kind":"Agent","name":"Y"}],`), "X:payer Y:idle", false},
		"a pruned kind grows":              {`"prune":true,`, addZ, "X:payer Y:idle", false},
		"a resource to delete appears":     {`"delete":[{"kind":"Agent","name":"Z"}],`, addZ, "X:payer Y:idle", false},
		"an unrelated resource appears":    {"", changeBody("", agent("Z", "other")), "X:payer Y:idle Z:other", false},
	} {
		b := newBench(t)
		b.change(wire.RoleOwner, wire.PathChanges, changeBody("", agent("X", "idle"), agent("Y", "idle")))
		documents := []string{agent("X", "payer"), agent("Y", "idle")}
		if c.large {
			documents = append(documents, manyPolicies()...)
		}
		before := b.store.Read().Index()
		b.store.before = func() { b.change(wire.RoleOwner, wire.PathChanges, c.meanwhile) }
		b.change(wire.RoleOwner, wire.PathChanges, changeBody(c.members, documents...))
		var got []string
		for a := range b.store.Read().Agents() {
			got = append(got, a.Name+":"+a.Roles[0])
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: the agents are %q, want %s", name, got, c.want)
		}
		if entries := b.store.Read().Index() - before; len(got) == 3 && entries != 2 {
			t.Errorf("%s: the two changes took %d log entries, want no conflict", name, entries)
		}
	}
}
