package policy

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestValidateAcceptsValidPoliciesAndExplainsInvalidOnes(t *testing.T) {
	s := newStore(t, nil)
	s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "accounting", Grant: raftfsm.GrantNone}})
	s.apply(&raftfsm.PutTools{Upstream: "accounting", Tools: []raftfsm.Tool{{Name: "pay", Digest: []byte("d"), InputSchema: []byte(
		`{"type":"object","properties":{"to":{"type":"string"},"amount":{"type":"number"},"tags":{"type":"array","items":{"type":"string"}},` +
			`"odd":{"anyOf":[]},"deep":{"type":"object","properties":{"on":{"type":"boolean"}}}},` +
			`"required":["to"],"additionalProperties":false}`)}}})
	pay := func(condition string) string {
		return `permit (principal, action == Action::"tools/call", resource == Tool::"accounting/pay") when { ` + condition + ` };`
	}
	for text, says := range map[string]string{
		ledger + noHuge + reading: "",
		pay(
			`context.arguments.to == "ada" && context.arguments.tags.contains("x") && context.arguments.odd == 1 && context.arguments.deep.on`,
		): "",
		pay(
			`context.arguments has amount && context.arguments.amount < 100`,
		): "",
		pay(`context.arguments.amount < "100"`):                                "p:1:1: unexpected type",
		pay(`context.arguments.amuont < 100`):                                  "has no argument `amuont`: it has amount, deep",
		pay(`context.arguments has amuont`):                                    "has no argument",
		pay(`context.ear == "modern"`):                                         "`ear`",
		pay("\n context.arguments.deep.off"):                                   "p:2:25: ",
		`permit (principal, action, resource) when { principal.team == "x" };`: "`team`",
		`permit (principal, action, resource in Label::"team=finance") when { principal.hasTag("team") && principal.getTag("team") == ` +
			`"finance" };`: "",
		`permit (principal, action == Action::"tools/call", resource) when { context.readOnly && context.time > datetime("2026-01-01") };`: "",
		`forbid (principal, action, resource) unless { context.network.isInRange(ip("10.0.0.0/8")) || context.era == "modern" };`:          "",

		`permit (principal, action == Action::"prompts/get", resource is Tool);`: "unable to find an applicable action",
		"permit (principal, action": `p:1:26: expected ",", not the end of the text`,
		"permit (principal, action, resource) when { context.arguments.n < };": `expected a value near ";"`,
		"": "no policy",
		"permit (principal, action == Action::\"tools/cal\", resource);":                   `no action "tools/cal"`,
		"permit (principal, action in [Action::\"tools/call\", Action::\"x\"], resource);": `no action "x"`,
		"\nforbid (principal is Agnet, action, resource);":                                 `p:2:1: there is no entity type "Agnet"`,
		"permit (principal, action, resource) when { resource in Upstraem::\"x\" };":       `no entity type "Upstraem"`,
		"permit (principal, action, resource);" + strings.Repeat(" ", MaxBytes):            "more than",
	} {
		_, err := Validate(s.Read(), "p", text)
		if (err == nil) != (says == "") || (err != nil && !strings.Contains(err.Error(), says)) {
			t.Errorf("%.60q: %v, want %q", text, err, says)
		}
	}
}

func TestValidateWarnsAboutLikelyMistakes(t *testing.T) {
	s := newStore(t, nil)
	s.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"finance"}}})
	s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", Grant: raftfsm.GrantNone}})
	s.apply(&raftfsm.PutTools{Upstream: "u", Tools: []raftfsm.Tool{{
		Name: "t", Digest: []byte("d"),
		InputSchema: []byte(`{"properties":{"n":{"type":"integer"},"must":{"type":"integer"}},"required":["must"]}`),
	}}})
	for text, says := range map[string]string{
		`permit (principal, action, resource == Tool::"u/t") when { context.arguments has n && context.arguments.n < 3 };`: "",

		`permit (principal, action, resource == Tool::"u/t") when { context.arguments.must < 3 };`: "",
		`permit (principal, action, resource == Tool::"u/t") when { context.arguments.n < 3 };`: "does not permit calls that " +
			"leave the argument out",
		`forbid (principal, action, resource == Tool::"u/t") when { context.arguments.n < 3 };`: "denies every call that " +
			"leaves the argument out",
		`permit (principal, action, resource == Tool::"u/new") when { context.arguments.n < 3 };`: "note: has not seen the tool u/new",
		`permit (principal, action, resource in Upstream::"u") when { context.arguments.n < 3 };`: "note: not about a single tool",

		`forbid (principal == Agent::"A", action, resource) unless { principal in Role::"finance" };`:        "",
		`permit (principal == Agent::"interactive", action, resource) when { resource in [Upstream::"u"] };`: "",
	} {
		found, err := Validate(s.Read(), "p", text)
		warnings := found.Warnings
		if strings.HasPrefix(says, "note: ") {
			warnings, says = found.Notes, strings.TrimPrefix(says, "note: ")
		}
		if err != nil || len(found.Warnings)+len(found.Notes) != min(len(says), 1) || !strings.Contains(strings.Join(warnings, "\n"), says) {
			t.Errorf("%s: warnings %q, error %v; want %q", text, warnings, err, says)
		}
	}
}
