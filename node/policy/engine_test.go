package policy

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// failer is the part of testing.TB that rapid.T has too.
type failer interface {
	Helper()
	Fatal(...any)
}

type store struct {
	*raftfsm.State
	t    failer
	next uint64
}

func newStore(t failer, policies map[string]string) *store {
	t.Helper()
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	s := &store{State: state, t: t}
	for name, text := range policies {
		s.put(name, text)
	}
	return s
}

func (s *store) put(name, text string) {
	s.t.Helper()
	s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: text}})
}

func (s *store) apply(c raftfsm.Command) {
	s.t.Helper()
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		s.t.Fatal(err)
	}
	s.next++
	if res, err := s.Apply(s.next, data); err != nil || res.Err != nil {
		s.t.Fatal("apply the command:", err, res.Err)
	}
}

const (
	ledger = `permit (principal in Role::"finance", action == Action::"tools/call", ` +
		`resource == Tool::"accounting/query_ledger") when { context.arguments has limit && context.arguments.limit <= 1000 };`
	noHuge  = `forbid (principal, action, resource) when { context.arguments.amount > 100 };`
	reading = `permit (principal == Agent::"A", action in [Action::"resources/read", Action::"prompts/get"], resource in Upstream::"docs");`
)

func TestCheckAllowsOrDeniesCallsAndGivesTheReason(t *testing.T) {
	for _, c := range []struct {
		name     string
		policies map[string]string
		r        Request
		allowed  bool
		says     string
	}{
		{"no policy", nil, Request{Agent: "A", Action: "tools/call", Upstream: "accounting", Item: "x"}, false, "no policy permits it"},
		{"within the limit", map[string]string{"l": ledger}, finance(`{"limit":1000}`), true, ""},
		{"written otherwise", map[string]string{"l": ledger}, finance(`{"limit":1.0e3}`), true, ""},
		{
			"over the limit",
			map[string]string{"l": ledger},
			finance(`{"limit":1001}`), false,
			"no policy permits it: the conditions of l do not hold",
		},
		{"fraction", map[string]string{"l": ledger}, finance(`{"limit":1.5}`), false, "no policy permits it"},
		{"null", map[string]string{"l": ledger}, finance(`{"limit":null}`), false, "no policy permits it"},
		{"string", map[string]string{"l": ledger}, finance(`{"limit":"1"}`), false, "no policy permits it"},
		{"beyond int64", map[string]string{"l": ledger}, finance(`{"limit":1e30}`), false, "no policy permits it"},
		{"absurd exponent", map[string]string{"l": ledger}, finance(`{"limit":1e999999999}`), false, "cannot be compared exactly"},
		{"no arguments", map[string]string{"l": ledger}, finance(``), false, "no policy permits it"},
		{"other case", map[string]string{"l": ledger}, finance(`{"limit":1,"Limit":5000}`), false, "differs only in case"},
		{"other case in what no policy reads", map[string]string{"l": ledger}, finance(`{"limit":1,"x":[{"LIMIT":5000}]}`), true, ""},
		{
			"other case, further down",
			map[string]string{
				"l": ledger, "n": `forbid (principal, action, resource) when { context.arguments has x && context.arguments.x has limit };`,
			},
			finance(`{"limit":1,"x":{"LIMIT":5000}}`), false, "differs only in case",
		},
		{
			"other case, as Unicode folds",
			map[string]string{
				"l": ledger, "k": `forbid (principal, action, resource) when { context.arguments has scope && context.arguments.scope == "private" };`,
			},
			finance("{\"limit\":1,\"\u017fcope\":\"private\"}"), false, "differs only in case",
		},
		{
			"two spellings that policies read",
			map[string]string{
				"l": ledger, "m": `forbid (principal, action, resource) when { context.arguments has Limit && context.arguments.Limit > 9999 };`,
			},
			finance(`{"limit":1,"Limit":5000}`), false, "differ only in case",
		},
		{
			"a name that policies read of something else",
			map[string]string{"l": ledger, "n": `forbid (principal, action, resource) when { resource.name == "x" };`},
			finance(`{"limit":1,"Name":"x"}`), true, "",
		},
		{"a spelling of a policy that only reports", map[string]string{"l": ledger}, finance(`{"limit":1,"Amount":5}`), true, ""},
		{
			"integral for those who calculate in binary",
			map[string]string{"l": ledger, "s": `forbid (principal, action, resource) when { context.arguments.account == 7 };`},
			finance(`{"limit":1,"account":7.00000000000000000001}`), false, "cannot be compared exactly",
		},
		{
			"a fraction",
			map[string]string{"l": ledger, "s": `forbid (principal, action, resource) when { context.arguments.account == 7 };`},
			finance(`{"limit":1,"account":7.5}`), true, "",
		},
		{
			"a long list that no policy reads",
			map[string]string{"l": ledger},
			finance(`{"limit":1,"ids":[` + strings.Repeat("1,", 2*maxItems) + `1]}`), true, "",
		},
		{
			"a long list that one reads",
			map[string]string{
				"l": ledger, "s": `forbid (principal, action, resource) when { context.arguments has ids && context.arguments.ids.contains(7) };`,
			},
			finance(`{"limit":1,"ids":[` + strings.Repeat("1,", 2*maxItems) + `1]}`), false, "lists with more than",
		},
		{
			"arguments as a whole",
			map[string]string{"l": `permit (principal, action, resource) when { context.arguments == {limit: 1, x: 2} };`},
			finance(`{"limit":1,"x":2}`), true, "",
		},
		{
			"over the limit of one of two",
			map[string]string{"l": ledger, "m": reading + ledger},
			finance(`{"limit":1001}`), false,
			"the conditions of l, m#2 do not hold",
		},
		{
			"another tool than those of a rule",
			map[string]string{
				"l": `permit (principal, action, resource) when { resource == Tool::"accounting/pay" && context.arguments.limit < 9 };`,
			},
			finance(`{"limit":1}`), false, "no policy permits it: permit (",
		},
		{
			"another tool than those of a rule, arguments first",
			map[string]string{
				"l": `permit (principal, action, resource) when { context.arguments.limit < 9 && resource == Tool::"accounting/pay" };`,
			},
			finance(`{"limit":1}`), false, "no policy permits it: permit (",
		},
		{
			"at another time",
			map[string]string{"l": `permit (principal, action, resource) when { context.time > datetime("2100-01-01") };`},
			finance(``), false, "the conditions of l do not hold",
		},
		{
			"other role",
			map[string]string{"l": ledger},
			Request{
				Agent: "A", Roles: []string{"support"}, Action: "tools/call", Upstream: "accounting", Item: "query_ledger",
				Arguments: jsontext.Value(`{"limit":1}`),
			},
			false, "no policy permits it",
		},
		{
			"other upstream, name glued",
			map[string]string{"l": ledger},
			Request{
				Agent: "A", Roles: []string{"finance"}, Action: "tools/call", Upstream: "acc", Item: "ounting/query_ledger",
				Arguments: jsontext.Value(`{"limit":1}`),
			},
			false, "no policy permits it",
		},
		{"forbid on a missing argument", map[string]string{"l": ledger, "f": noHuge}, finance(`{"limit":1}`), false, "could not be evaluated"},
		{
			"forbid on an odd type",
			map[string]string{"l": ledger, "f": noHuge},
			finance(`{"limit":1,"amount":"9"}`), false,
			"could not be evaluated",
		},
		{"forbid that holds", map[string]string{"l": ledger, "f": noHuge}, finance(`{"limit":1,"amount":101}`), false, "forbidden by policy f"},
		{"forbid that does not hold", map[string]string{"l": ledger, "f": noHuge}, finance(`{"limit":1,"amount":99}`), true, ""},
		{
			"entity as an argument",
			map[string]string{"l": `permit (principal, action, resource) when { context.arguments.who == Agent::"root" };`},
			finance(`{"who":{"__entity":{"type":"Agent","id":"root"}}}`), false, "no policy permits it",
		},
		{
			"several in one text",
			map[string]string{"m": reading + "\n" + ledger},
			Request{Agent: "A", Action: "resources/read", Upstream: "docs", Item: "file:///x"},
			true, "",
		},
		{
			"action of another kind",
			map[string]string{"m": reading},
			Request{Agent: "A", Action: "tools/call", Upstream: "docs", Item: "file:///x"},
			false, "no policy permits it",
		},
	} {
		d := New(newStore(t, c.policies)).Check(c.r)
		if d.Allowed != c.allowed || (!c.allowed && !strings.Contains(d.Reason()+": "+d.SuggestedPolicy, c.says)) {
			t.Errorf("%s: %+v (%s), want allowed %v, %q", c.name, d, d.Reason(), c.allowed, c.says)
		}
		if (d.SuggestedPolicy != "") != (d.Reason() == "no policy permits it" && !d.Allowed) {
			t.Errorf("%s: suggested policy = %q, want one only if no policy permits the call", c.name, d.SuggestedPolicy)
		}
		if d.SuggestedPolicy != "" {
			with := newStore(t, c.policies)
			with.put("suggested", d.SuggestedPolicy)
			if !New(with).Check(c.r).Allowed {
				t.Errorf("%s: the suggestion %q does not permit it", c.name, d.SuggestedPolicy)
			}
		}
	}
}

func finance(arguments string) Request {
	return Request{
		Agent: "A", Roles: []string{"finance"}, Action: "tools/call", Upstream: "accounting", Item: "query_ledger",
		Arguments: jsontext.Value(arguments),
	}
}

func TestMayListShowsOnlyItemsThatPoliciesMayPermit(t *testing.T) {
	r := finance("")
	for _, c := range []struct {
		name     string
		policies map[string]string
		listed   bool
	}{
		{"no policy", nil, false},
		{"permit that depends on arguments", map[string]string{"l": ledger}, true},
		{"permit for others", map[string]string{"l": strings.ReplaceAll(ledger, "finance", "support")}, false},
		{"forbid that depends on arguments", map[string]string{"l": ledger, "f": noHuge}, true},
		{"forbid that always holds", map[string]string{"l": ledger, "f": `forbid (principal, action, resource);`}, false},
		{
			"forbid that always fails",
			map[string]string{"l": ledger, "f": `forbid (principal, action, resource) when { principal.team == "x" };`},
			false,
		},
		{"permit that always fails", map[string]string{"l": `permit (principal, action, resource) when { principal.team == "x" };`}, false},
		{
			"permit under a false condition",
			map[string]string{"l": `permit (principal, action, resource) when { context.arguments.a == 1 } unless { true };`},
			false,
		},
		{
			"permit that no arguments satisfy",
			map[string]string{"l": `permit (principal, action, resource) when { context.arguments.a == 1 && context.era == "modern" };`},
			false,
		},
		{
			"forbid that fails with some arguments",
			map[string]string{
				"l": ledger, "f": `forbid (principal, action, resource) when { context.arguments has a } when { principal.team == "x" };`,
			},
			true,
		},
		{
			"forbid that fails or holds",
			map[string]string{"l": ledger, "f": `forbid (principal, action, resource) when { context.arguments.a == 1 || true };`},
			false,
		},
		{"forbid for others", map[string]string{"l": ledger, "f": `forbid (principal in Role::"x", action, resource);`}, true},
	} {
		if got := New(newStore(t, c.policies)).MayList(r); got != c.listed {
			t.Errorf("%s: listed %v, want %v", c.name, got, c.listed)
		}
	}
}

func TestPoliciesTakeEffectAtOnce(t *testing.T) {
	s := newStore(t, nil)
	e := New(s)
	if e.Check(finance(`{"limit":1}`)).Allowed {
		t.Fatal("the call is allowed without any policy")
	}
	s.put("l", ledger)
	if !e.Check(finance(`{"limit":1}`)).Allowed {
		t.Fatal("a policy that was applied has no effect on the next request")
	}
	s.put("broken", "this is not Cedar")
	if d := e.Check(finance(`{"limit":1}`)); d.Allowed || !strings.Contains(d.Reason(), "broken") {
		t.Fatalf("decision with an unparsable stored policy = %+v, want a denial that names it", d)
	}
	if e.MayList(finance("")) {
		t.Fatal("MayList is true although a stored policy is unparsable")
	}
}

func FuzzArguments(f *testing.F) {
	f.Add(`{"limit":1,"a":[1.5,null,{"b":"c"}]}`)
	e := New(newStore(f, map[string]string{"l": ledger, "f": noHuge}))
	f.Fuzz(func(t *testing.T, arguments string) {
		d := e.Check(finance(arguments))
		if d.Allowed && !jsontext.Value(arguments).IsValid() {
			t.Fatalf("a call with invalid JSON arguments is allowed: %q", arguments)
		}
	})
}

func TestConditionsReadTheRequestContext(t *testing.T) {
	s := newStore(t, nil)
	s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "crm", Labels: map[string]string{"team": "sales"}, Grant: raftfsm.GrantNone,
	}})
	s.apply(&raftfsm.PutTools{Upstream: "crm", Tools: []raftfsm.Tool{{Name: "get", Digest: []byte("d"), ReadOnly: true}}})
	r := Request{
		Agent: "A", AgentIndex: 1, Labels: map[string]string{"owner": "ada"}, User: "corp#ann",
		Facts:  person.Facts{Email: "ann@corp.example", Claims: map[string]string{"department": "sales"}},
		Action: "tools/call", Upstream: "crm", Item: "get", Era: "modern", Network: netip.MustParseAddr("10.1.2.3"),
		Time: time.Date(2026, 12, 17, 9, 0, 0, 0, time.UTC),
	}
	e := New(s)
	s.put("agent", `permit (principal == Agent::"A", action, resource);`)
	for condition, holds := range map[string]bool{
		`resource in Label::"team=sales"`:                                  true,
		`resource in Label::"team=finance"`:                                false,
		`resource.name like "g*"`:                                          true,
		`context.readOnly && !context.destructive`:                         true,
		`context.era == "legacy"`:                                          false,
		`context.network.isInRange(ip("10.0.0.0/8"))`:                      true,
		`context.network.isInRange(ip("192.168.0.0/16"))`:                  false,
		`context.time < datetime("2026-12-18")`:                            true,
		`context.time.toTime() > duration("10h")`:                          false,
		`context has onBehalfOf && context.onBehalfOf == User::"corp#ann"`: true,
		`principal.getTag("department") == "sales"`:                        true,
		`principal.idp == "corp" && principal.email like "*@corp.example"`: true,
	} {
		s.put("user", `permit (principal is User, action, resource) when { `+condition+` };`)
		if _, err := Validate(s.Read(), "user", `permit (principal is User, action, resource) when { `+condition+` };`); err != nil &&
			!strings.Contains(condition, "getTag") {
			t.Errorf("Validate refused the condition %s: %v", condition, err)
		}
		// Check twice, because the second decision may come from the engine's cache and must be the same.
		for range 2 {
			if d := e.Check(r); d.Allowed != holds {
				t.Errorf("condition %s: got %+v, want Allowed = %t", condition, d, holds)
			}
		}
		if e.MayList(r) != holds {
			t.Errorf("condition %s: MayList = %v, want the opposite", condition, !holds)
		}
	}
	r.Item = "unseen"
	s.put("user", `permit (principal is User, action, resource) when { context.destructive && !context.readOnly };`)
	if !e.Check(r).Allowed {
		t.Error("a tool without a known definition does not get the most cautious annotations")
	}
}

func TestPoliciesInShadowModeReportDecisionsWithoutEnforcingThem(t *testing.T) {
	s := newStore(t, map[string]string{"all": `permit (principal, action, resource);`})
	e := New(s)
	r := Request{Agent: "A", AgentIndex: 1, Action: "tools/call", Upstream: "crm", Item: "get"}
	shadow := func(text string) {
		s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "next", Cedar: text, Shadow: true}})
	}
	for text, says := range map[string]string{
		`forbid (principal, action, resource == Tool::"crm/get");`:   "would be denied: forbidden by policy next",
		`forbid (principal, action, resource == Tool::"crm/other");`: "",
		`permit (principal, action, resource);`:                      "",
		`this is not Cedar`:                                          "",
	} {
		shadow(text)
		if d := e.Check(r); !d.Allowed || d.Shadow != says || !e.MayList(r) || !e.MayUse(r) {
			t.Errorf("%s: %+v, want %q", text, d, says)
		}
	}
	shadow(`forbid (principal in Group::"corp#temps", action, resource);`)
	unknown := r
	unknown.User, unknown.GroupsUnknown = "corp#ann", "too many"
	if d := e.Check(unknown); !d.Allowed || !e.MayList(unknown) || !strings.Contains(d.Shadow, "next: the groups of user corp#ann are not") {
		t.Errorf("shadow forbid with unknown groups: decision = %+v, want allowed, with a shadow note", d)
	}
	s.apply(&raftfsm.DeletePolicy{Name: "all"})
	shadow(`permit (principal, action, resource);`)
	if d := e.Check(r); d.Allowed || d.Shadow != "would be allowed by next" || e.MayList(r) || e.MayUse(r) {
		t.Errorf("shadow permit: decision = %+v, want denied, with \"would be allowed by next\"", d)
	}
}

func TestRulesTranslateToEquivalentCedar(t *testing.T) {
	most := int64(1000)
	text := RulesToCedar([]raftfsm.PolicyRule{
		{
			Agents: []string{"A"}, Roles: []string{"r"}, Tools: []string{"crm/get"},
			Arguments: []raftfsm.PolicyArgument{{Name: "limit", Max: &most}, {Name: "of \"x\"", OneOf: []string{"a", "b"}, Like: "a*"}},
		},
		{
			Groups: []string{"corp#staff"}, Users: []string{"corp#ann"}, Tools: []string{"crm/*", "docs/read_*", "docs/find"},
			Prompts: []string{"docs/*"}, Resources: []string{"docs/file:///*"},
		},
	})
	s := newStore(t, map[string]string{
		"rules": text, "users": `permit (principal == User::"corp#bob", action, resource);`,
		"b": `permit (principal == Agent::"B", action, resource);`,
	})
	if _, err := Validate(s.Read(), "rules", text); err != nil {
		t.Fatalf("the translated rules are invalid: %v\n%s", err, text)
	}
	e := New(s)
	for _, c := range []struct {
		agent, user    string
		action, at, id string
		arguments      string
		allowed        bool
	}{
		{"A", "", "tools/call", "crm", "get", `{"limit":1000,"of \"x\"":"a"}`, true},
		{"A", "", "tools/call", "crm", "get", `{"limit":1001,"of \"x\"":"a"}`, false},
		{"A", "", "tools/call", "crm", "get", `{"limit":1000,"of \"x\"":"b"}`, false},
		{"A", "", "tools/call", "crm", "get", `{"limit":1000}`, false},
		{"A", "", "tools/call", "crm", "put", `{}`, false},
		{"B", "corp#ann", "tools/call", "crm", "put", `{}`, true},
		{"B", "corp#ann", "tools/call", "docs", "read_all", `{}`, true},
		{"B", "corp#ann", "tools/call", "docs", "find", `{}`, true},
		{"B", "corp#ann", "tools/call", "docs", "write", `{}`, false},
		{"B", "corp#ann", "prompts/get", "docs", "x", ``, true},
		{"B", "corp#ann", "resources/read", "docs", "file:///x", ``, true},
		{"B", "corp#ann", "resources/read", "docs", "http://x", ``, false},
	} {
		d := e.Check(Request{
			Agent: c.agent, User: c.user, Roles: nil, Action: c.action, Upstream: c.at, Item: c.id, Arguments: jsontext.Value(c.arguments),
		})
		if d.Allowed != c.allowed {
			t.Errorf("case %+v: decision = %+v, want the opposite\n%s", c, d, text)
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	s := newStore(b, nil)
	for i := range 1000 {
		s.put(fmt.Sprint("p", i), fmt.Sprintf(`permit (principal in Role::"role%d", action == Action::"tools/call", `+
			`resource in Upstream::"u%d") when { context.arguments has n && context.arguments.n < 10 };`, i, i%10))
	}
	s.put("plain", `permit (principal in Role::"finance", action == Action::"tools/call", resource == Tool::"accounting/query_ledger");`)
	for name, index := range map[string]uint64{"remembered": 1, "decided": 0} {
		r := finance(`{"limit":1}`)
		r.AgentIndex = index
		b.Run(name, func(b *testing.B) {
			e := New(s)
			b.ReportAllocs()
			for b.Loop() {
				if !e.Check(r).Allowed {
					b.Fatal("the benchmark's call is denied")
				}
			}
		})
	}
}
