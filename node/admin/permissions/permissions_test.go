package permissions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type list = []string

func rules(name string, allow ...raftfsm.PolicyRule) raftfsm.Command {
	return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Rules: allow, Cedar: policy.RulesToCedar(allow)}}
}

func cedar(name, text string) raftfsm.Command {
	return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: text}}
}

func upstream(name string, tools ...string) []raftfsm.Command {
	put := &raftfsm.PutTools{Upstream: name}
	for _, tool := range tools {
		put.Tools = append(put.Tools, raftfsm.Tool{Name: tool, Digest: []byte("d")})
	}
	record := raftfsm.Upstream{Name: name, URL: "https://u.example", Grant: raftfsm.GrantNone}
	return []raftfsm.Command{&raftfsm.PutUpstream{Upstream: record}, put}
}

func agent(name string, roles ...string) raftfsm.Command {
	return &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: name, Roles: roles}}
}

// inspect returns an Inspector for a test state to which the given commands are applied. The state has the agents A and B in the role
// "desk", the agent C, the user "i#u", and the upstreams "crm", "hr" and "new".
func inspect(t testing.TB, commands ...raftfsm.Command) Inspector {
	s := statetest.New(t, "https://gateway.example")
	s.Must(slices.Concat(upstream("crm", "get", "put"), upstream("hr", "pay"), upstream("new"))...)
	s.Must(agent("A", "desk"), agent("B", "desk"), agent("C"), &raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "i", Issuer: "https://i.example", ClientID: "c",
	}}, &raftfsm.PutUser{User: raftfsm.User{ID: "i#u", IdP: "i", Subject: "u"}})
	s.Must(commands...)
	version, view := policy.New(s).Current()
	return Inspector{View: view, Policies: version, Now: time.Unix(1e9, 0)}
}

func summary(r wire.AccessReport) string {
	var parts []string
	for _, a := range r.Items {
		for _, item := range slices.Concat(a.Tools, a.Others) {
			parts = append(parts, fmt.Sprintf("%s%s %s/%s %s", a.Agent, a.User, a.Upstream, item.Name, item.Verdict))
			for _, g := range item.Guards {
				parts[len(parts)-1] += " +" + g.Name
			}
		}
	}
	return strings.Join(parts, "; ")
}

func TestAgentAccessReportListsToolsWithVerdictsRedactionsAndChecks(t *testing.T) {
	get := rules("p", raftfsm.PolicyRule{Roles: list{"desk"}, Tools: list{"crm/get"}})
	for name, c := range map[string]struct {
		commands []raftfsm.Command
		want     string
	}{
		"no policy": {nil, ""},
		"a shadow policy": {
			[]raftfsm.Command{&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: "permit (principal, action, resource);", Shadow: true}}},
			"",
		},
		"a redaction and a check": {[]raftfsm.Command{
			get,
			&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "mail", Tools: list{"get"}, Classes: list{"email"}, Action: "mask"}},
			&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "other", Agents: list{"B"}, Classes: list{"email"}, Action: "mask"}},
			&raftfsm.PutCheck{Check: raftfsm.Check{Name: "scan", URL: "https://c.example", Upstreams: list{"crm"}}},
		}, "A crm/get allowed +mail +scan"},
		"tools that were never listed": {
			[]raftfsm.Command{rules("p", raftfsm.PolicyRule{Agents: list{"A"}, Tools: list{"new/x", "crm/typo"}})},
			"A crm/unlisted tools unknown; A new/unlisted tools unknown",
		},
		"all but one tool": {
			[]raftfsm.Command{cedar("p", `permit (principal, action, resource in Upstream::"crm");`+policy.Forbid("A", "", "crm", "put"))},
			"A crm/get allowed; A crm/put denied; A crm/prompts and resources allowed",
		},
		"a pinned tool that changed": {[]raftfsm.Command{
			get,
			&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://u.example", Grant: raftfsm.GrantNone, Pin: true}},
			&raftfsm.PutTools{Upstream: "crm", Tools: []raftfsm.Tool{{Name: "get", Digest: []byte("other")}}},
		}, "A crm/get denied"},
	} {
		if got := summary(inspect(t, c.commands...).Of(wire.Grantee{Agent: "A"}, "", Page{})); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestReportOfWhoMayUseAnUpstreamIsPaginated(t *testing.T) {
	in := inspect(t, rules("p", raftfsm.PolicyRule{Roles: list{"desk"}, Users: list{"i#u"}, Groups: list{"i#g"}, Tools: list{"hr/*"}}))
	hr, _ := in.View.Upstream("hr")
	first, _ := in.At(t.Context(), hr, true, Page{Limit: 2})
	second, _ := in.At(t.Context(), hr, true, Page{Limit: 2, After: first.Next})
	if got, want := summary(first)+" | "+summary(second), "A hr/pay allowed; B hr/pay allowed | i#u hr/pay allowed"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if len(second.Permits) != 3 || !strings.Contains(fmt.Sprint(second.Notes), "groups are unverified") {
		t.Errorf("got the permits %v and the notes %q, want 3 permits and a note about groups", second.Permits, second.Notes)
	}
}

func TestAccessMatrixShowsThePermissionsThatMatchTheQuery(t *testing.T) {
	in := inspect(t, rules("p",
		raftfsm.PolicyRule{Roles: list{"desk"}, Tools: list{"crm/get"}}, raftfsm.PolicyRule{Agents: list{"B"}, Tools: list{"hr/*", "new/*"}}))
	calls := map[Pair]uint64{{"A", "crm"}: 2, {"B", "crm"}: 1}
	for _, c := range []struct {
		q    MatrixQuery
		want string
	}{
		{MatrixQuery{Calls: calls, IsComplete: true}, "[crm hr] A 1/2 denied B 1/2 1/1 unused; more: hr"},
		{MatrixQuery{Calls: calls}, "[crm hr] A 1/2 denied B 1/2 1/1; more: hr"},
		{MatrixQuery{Calls: calls, IsComplete: true, OnlyUnused: true}, "[hr new] B 1/1 unused unknown unused; more: "},
		{MatrixQuery{Upstream: "H"}, "[hr] B 1/1; more: "},
		{MatrixQuery{Rows: Page{Limit: 1}}, "[crm] A 1/2; more: A"},
		{MatrixQuery{Search: "b", Columns: Page{After: "hr"}}, "[new] B unknown; more: "},
	} {
		c.q.Columns.Limit = 2
		if c.q.Rows.Limit == 0 {
			c.q.Rows.Limit = 9
		}
		m, err := in.Matrix(t.Context(), c.q)
		got := fmt.Sprint(m.Upstreams)
		for _, row := range m.Rows {
			got += " " + row.Agent
			for _, cell := range row.Cells {
				if cell.Permitted > 0 {
					cell.Verdict = fmt.Sprintf("%d/%d", cell.Permitted, cell.Known)
				}
				if got += " " + cell.Verdict; cell.Unused {
					got += " unused"
				}
			}
		}
		if got += "; more: " + m.Next + m.NextUpstream; got != c.want || err != nil {
			t.Errorf("%+v: got %q, %v, want %q", c.q, got, err, c.want)
		}
	}
}

func TestAccessWithdrawalChoosesTheNarrowestChangeAndListsAffectedCallers(t *testing.T) {
	shared := rules("p", raftfsm.PolicyRule{Agents: list{"A", "C"}, Tools: list{"crm/get", "crm/put", "hr/pay"}})
	byRole := rules("q", raftfsm.PolicyRule{Roles: list{"desk"}, Tools: list{"crm/get"}})
	wildcard := rules("p", raftfsm.PolicyRule{Roles: list{"desk"}, Tools: list{"*/*"}})
	written := cedar("p", `permit (principal == Agent::"A", action, resource == Tool::"crm/get");
		permit (principal, action, resource) when { resource.name == "pay" && resource is Tool };`)
	for _, c := range []struct {
		policies             []raftfsm.Command
		target, method, want string
	}{
		{[]raftfsm.Command{shared}, "crm/get", "", "edit, 0 deleted: A crm[get]"},
		{[]raftfsm.Command{shared}, "crm/", "", "edit, 0 deleted: A crm[get put]"},
		{[]raftfsm.Command{shared, byRole}, "crm/get", "", "edit, 1 deleted: A crm[get] B crm[get]"},
		{[]raftfsm.Command{byRole}, "crm/get", wire.MethodForbid, "forbid, 0 deleted: A crm[get]"},
		{[]raftfsm.Command{wildcard}, "crm/get", "", "forbid, 0 deleted: A crm[get]"},
		{[]raftfsm.Command{wildcard}, "crm/", "", "forbid, 0 deleted: A crm[get put]"},
		{
			[]raftfsm.Command{wildcard},
			"crm/get", wire.MethodEdit,
			"edit, 1 deleted: A crm[get put] A hr[pay] A new[unlisted tools] B crm[get put] B hr[pay] B new[unlisted tools]",
		},
		{[]raftfsm.Command{written}, "crm/get", "", "edit, 0 deleted: A crm[get]"},
		{[]raftfsm.Command{written}, "hr/pay", "", "forbid, 0 deleted: A hr[pay]"},
		{[]raftfsm.Command{byRole}, "crm/put", "", "no policy permits crm/put to agent A, so there is no access to remove"},
	} {
		in, w := inspect(t, c.policies...), wire.Withdrawal{Holder: wire.Holder{Grantee: wire.Grantee{Agent: "A"}}, Method: c.method}
		w.Upstream, w.Tool, _ = strings.Cut(c.target, "/")
		plan, err := in.Plan(w)
		var losses []wire.AccessLoss
		if err == nil {
			losses, _, err = in.Losses(t.Context(), plan)
		}
		got := fmt.Sprintf("%s, %d deleted:", plan.Method, len(plan.Delete))
		for _, loss := range losses {
			got += fmt.Sprintf(" %s %s%v", loss.Agent, loss.Upstream, append(loss.Lost, loss.Changed...))
		}
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%+v: got %q, want %q", w, got, c.want)
		}
	}
}

func TestIncompleteListOfLostAccessIsMarkedAsIncomplete(t *testing.T) {
	in := inspect(t, rules("p", raftfsm.PolicyRule{Agents: list{"A"}, Tools: list{"crm/get"}}))
	plan, _ := in.Plan(wire.Withdrawal{Holder: wire.Holder{Grantee: wire.Grantee{Agent: "A"}}, Upstream: "crm"})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, notes, err := in.Losses(ctx, plan); err != nil || !strings.Contains(fmt.Sprint(notes), "incomplete") {
		t.Errorf("got the notes %q, %v, want one that the list is incomplete", notes, err)
	}
}

// BenchmarkMatrix measures the report of who may use what, for 1,000 agents and 1,000 upstreams of 20 tools. Each agent has its own policy,
// and one of 20 roles that may use 50 upstreams each. Every permission has been used, which is the worst case for the filter for unused
// permissions: it must examine all agents.
func BenchmarkMatrix(b *testing.B) {
	var commands []raftfsm.Command
	var tools []string
	for i := range 20 {
		tools = append(tools, fmt.Sprint("tool", i))
	}
	name := func(i int) string { return fmt.Sprintf("u%03d", i%1000) }
	calls, ofRole := map[Pair]uint64{}, map[int][]string{}
	for i := range 1000 {
		own := fmt.Sprintf("agent%03d", i)
		commands = append(commands, upstream(name(i), tools...)...)
		commands = append(commands, agent(own, fmt.Sprint("role", i%20)), rules(own, raftfsm.PolicyRule{
			Agents: list{own}, Tools: list{name(i) + "/tool1", name(i+7) + "/tool*"}, Arguments: []raftfsm.PolicyArgument{{Name: "n", Like: "a*"}},
		}))
		ofRole[i%20], calls[Pair{own, name(i + 7)}] = append(ofRole[i%20], name(i)+"/*"), 1
		for u := i % 20; u < 1000; u += 20 {
			calls[Pair{own, name(u)}] = 1
		}
	}
	for i, patterns := range ofRole {
		commands = append(commands, rules(fmt.Sprint("role", i), raftfsm.PolicyRule{Roles: list{fmt.Sprint("role", i)}, Tools: patterns}))
	}
	in := inspect(b, commands...)
	for name, q := range map[string]MatrixQuery{"first page": {}, "one upstream": {Upstream: "u999"}, "none unused": {OnlyUnused: true}} {
		q.Rows.Limit = 25
		q.Columns.Limit = 10
		q.Calls = calls
		q.IsComplete = true
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if m, err := in.Matrix(b.Context(), q); err != nil || q.OnlyUnused != (len(m.Rows) == 0) {
					b.Fatalf("got %d rows, %v", len(m.Rows), err)
				}
			}
		})
	}
}

// BenchmarkPreview previews a change that makes one user's calls need approval. There are 2,000 users, who may all use 200 tools.
func BenchmarkPreview(b *testing.B) {
	var tools []string
	for i := range 200 {
		tools = append(tools, fmt.Sprint("tool", i))
	}
	commands := append(upstream("big", tools...), rules("all", raftfsm.PolicyRule{EveryoneAt: list{"i"}, Tools: list{"big/tool*"}}))
	for i := range 2000 {
		commands = append(commands, &raftfsm.PutUser{User: raftfsm.User{ID: fmt.Sprint("i#", i), IdP: "i", Subject: fmt.Sprint(i)}})
	}
	in, who := inspect(b, commands...), Party{Holder: wire.Holder{Grantee: wire.Grantee{User: "i#u"}}}
	plan, err := in.Give(wire.Grant{Upstream: "big", Tools: list{"tool1"}, ApproverGroup: "g"}, who, Party{Holder: wire.Holder{Group: "i#g"}})
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if p, err := in.Preview(b.Context(), plan, strings.ToUpper); err != nil || !strings.Contains(fmt.Sprint(p.Caveats), "1988 more") {
			b.Fatalf("got %+v, %v, want a caveat that counts the others", p, err)
		}
	}
}

func TestCrowdAddsIDsToEqualNames(t *testing.T) {
	var c wire.Crowd
	for i, name := range (list{"Ann", "Ann", "Bob"}) {
		addToCrowd(&c, wire.NamedGrantee{Grantee: wire.Grantee{User: fmt.Sprint("i#", i)}, Name: name})
	}
	if got, want := c.Who(), "Ann (i#0), Ann (i#1) and Bob"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
