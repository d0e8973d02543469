package policy

import (
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	permitAll = `permit (principal, action, resource);`
	askLarge  = `@approval("leads") forbid (principal, action, resource) when { context.arguments.amount > 500 };`
	askAlways = `@approval("user") forbid (principal, action, resource);`
)

func payment(arguments string) Request {
	return Request{Agent: "A", AgentIndex: 1, Action: "tools/call", Upstream: "bank", Item: "pay", Arguments: jsontext.Value(arguments)}
}

func TestForbidWithAnApprovalAnnotationRequiresApproval(t *testing.T) {
	large := payment(`{"amount":501}`)
	with := func(change func(*Request)) Request { r := large; change(&r); return r }
	forUser := with(func(r *Request) { r.User = "corp#ann" })
	type policies = map[string]string
	for name, c := range map[string]struct {
		policies  policies
		r         Request
		approvers []string
		// reason is text that the explanation of the denial must contain, or empty if the call must be allowed.
		reason   string
		isHidden bool
	}{
		"below the limit": {policies: policies{"p": permitAll, "a": askLarge}, r: payment(`{"amount":500}`)},
		"above the limit": {
			policies{"p": permitAll, "a": askLarge},
			large,
			[]string{"leads"},
			"policy a requires approval by role leads",
			false,
		},
		"without arguments": {policies{"p": permitAll, "a": askAlways}, large, []string{"user"}, "confirmation by the user", false},
		"several forbids, two principals": {
			policies{"p": permitAll, "a": askAlways, "b": askLarge, "c": askLarge},
			forUser,
			[]string{"leads", "user"},
			"policy a, b, c requires",
			false,
		},
		"no permit":      {policies{"a": askLarge}, large, nil, "no policy permits it", true},
		"a plain forbid": {policies{"p": permitAll, "a": askLarge, "f": noHuge}, large, nil, "forbidden by policy f", false},
		"evaluation fails": {
			policies{"p": permitAll, "a": askLarge, "b": askAlways},
			payment(`{"amount":"1"}`), nil, "could not be evaluated",
			false,
		},
		"evaluation always fails": {
			policies{"p": permitAll, "a": `@approval("leads") forbid (principal, action, resource) when { context.nothing };`},
			large, nil, "could not be evaluated", true,
		},
		"no approver": {policies{"p": permitAll, "a": `@approval("") forbid (principal, action, resource);`}, large, nil, "forbidden", true},
		"a prompt":    {policies{"p": permitAll, "a": askAlways}, with(func(r *Request) { r.Action = "prompts/get" }), nil, "forbidden", true},
		"the user has no permit": {
			policies{
				"p": `permit (principal is Agent, action, resource);`,
				"a": `@approval("leads") forbid (principal is Agent, action, resource);`,
			},
			forUser, nil, "no policy permits it to user corp#ann", true,
		},
		"the interactive agent needs no permit": {
			policies{"p": `permit (principal is User, action, resource);`, "a": askLarge},
			with(func(r *Request) { r.Agent, r.User = raftfsm.AgentInteractive, "corp#ann" }),
			[]string{"leads"},
			"requires approval", false,
		},
		"unknown groups": {
			policies{"p": permitAll, "a": `@approval("leads") forbid (principal in Group::"corp#interns", action, resource);`},
			with(func(r *Request) { r.User, r.GroupsUnknown = "corp#ann", "expired" }), nil, "are not known", true,
		},
	} {
		e := New(newStore(t, c.policies))
		// Check twice, because the second decision may come from the engine's cache and must be the same.
		for range 2 {
			d := e.Check(c.r)
			if d.Allowed != (c.reason == "") || !slices.Equal(d.Approvers, c.approvers) || !strings.Contains(d.Reason(), c.reason) {
				t.Errorf("%s: got %+v (%s), want the approvers %v and the reason %q", name, d, d.Reason(), c.approvers, c.reason)
			}
			if got := e.MayList(c.r); got == c.isHidden {
				t.Errorf("%s: MayList = %v, want %v", name, got, !c.isHidden)
			}
		}
		if !c.isHidden && !e.MayUse(c.r) {
			t.Errorf("%s: MayUse = false, want true", name)
		}
	}
}

func TestPoliciesInShadowModeReportCallsThatWouldNeedApproval(t *testing.T) {
	for _, c := range []struct{ enforced, shadow, want string }{
		{permitAll, askLarge, "would need approval by role leads: policy trial"},
		{permitAll + askAlways, askLarge, "would need approval by role leads and confirmation by the user: policy p#2, trial"},
		{permitAll + askLarge, askLarge, ""},
		{permitAll + askLarge, noHuge, "would be denied: forbidden by policy trial"},
		{askLarge, permitAll, "would need approval by role leads: policy p"},
	} {
		s := newStore(t, map[string]string{"p": c.enforced})
		s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "trial", Cedar: c.shadow, Shadow: true}})
		if got := New(s).Check(payment(`{"amount":501}`)).Shadow; got != c.want {
			t.Errorf("%s with the shadow policy %s: Shadow = %q, want %q", c.enforced, c.shadow, got, c.want)
		}
	}
}

func TestRulesRequireApprovalOnlyForMatchingCalls(t *testing.T) {
	rule := func(approval *raftfsm.PolicyApproval, arguments ...raftfsm.PolicyArgument) raftfsm.PolicyRule {
		return raftfsm.PolicyRule{Agents: []string{"A"}, Tools: []string{"bank/pay"}, Arguments: arguments, Approval: approval}
	}
	upTo := func(limit int64) raftfsm.PolicyArgument { return raftfsm.PolicyArgument{Name: "amount", Max: &limit} }
	for name, c := range map[string]struct {
		rules []raftfsm.PolicyRule
		want  map[string]string
	}{
		"above 500": {
			[]raftfsm.PolicyRule{rule(&raftfsm.PolicyApproval{By: "leads", Unless: []raftfsm.PolicyArgument{upTo(500)}})},
			map[string]string{
				`{"amount":500}`: "allow", `{"amount":12.5}`: "allow", `{"amount":500.00001}`: "ask", `{"amount":1e30}`: "ask",
				`{"amount":"1"}`: "ask", `{}`: "ask", `{"amount":1,"Amount":900}`: "deny",
			},
		},
		"only the calls that the rule permits": {
			[]raftfsm.PolicyRule{
				rule(nil, upTo(500)),
				rule(&raftfsm.PolicyApproval{By: "leads"}, raftfsm.PolicyArgument{Name: "amount", Min: new(int64(501)), Max: new(int64(900))}),
			},
			map[string]string{`{"amount":500}`: "allow", `{"amount":501}`: "ask", `{"amount":901}`: "deny"},
		},
	} {
		text := RulesToCedar(c.rules)
		s := newStore(t, map[string]string{"p": text})
		if _, err := Validate(s.Read(), "p", text); err != nil {
			t.Errorf("%s: Validate refuses %s: %v", name, text, err)
		}
		older := newStore(t, map[string]string{"p": strings.ReplaceAll(text, "@approval", "@unknown")})
		for arguments, want := range c.want {
			got, d := "deny", New(s).Check(payment(arguments))
			if d.Allowed {
				got = "allow"
			} else if d.NeedsApproval() {
				got = "ask"
			}
			if got != want {
				t.Errorf("%s: %s gives %s (%s), want %s", name, arguments, got, d.Reason(), want)
			}
			if got := New(older).Check(payment(arguments)).Allowed; got != d.Allowed {
				t.Errorf("%s: %s gives Allowed = %v at a node that does not know approvals, want %v", name, arguments, got, d.Allowed)
			}
		}
	}
}

func TestValidateRefusesApprovalAnnotationsThatCannotTakeEffect(t *testing.T) {
	for text, want := range map[string]string{
		`@approval("leads") ` + permitAll:                                                   "p:1:1: @approval has no effect on a permit",
		`@approval("two words") forbid (principal, action, resource);`:                      "names no approver",
		`@approval("leads") forbid (principal, action == Action::"prompts/get", resource);`: "would deny prompts/get",
	} {
		if _, err := Validate(newStore(t, nil).Read(), "p", text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Validate(%s) = %v, want an error with %q", text, err, want)
		}
	}
}

func TestApproversAreDescribedByTheGroupThatTheirRoleStandsFor(t *testing.T) {
	for role, want := range map[string]string{
		"approvers-support-1e8d6c":       "approval by the group support",
		"docs-approvers-it-leads-00ff00": "approval by the group it-leads",
		"approvers-support":              "approval by role approvers-support",
	} {
		if got := policytext.DescribeApprovers([]string{role}); got != want {
			t.Errorf("the role %s is described as %q, want %q", role, got, want)
		}
	}
}
