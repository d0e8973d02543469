package policy

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDenialQuotesUnmetConditions(t *testing.T) {
	for text, want := range map[string]string{
		`permit (principal, action, resource);`: "",
		`permit (principal, action, resource) when { context.arguments has limit && context.arguments.limit <= 5 };`: `when { limit <= 5 }`,
		`permit (principal in Role::"r", action == Action::"tools/call", resource) unless { context.era == "legacy" };`: `unless ` +
			`{ context.era == "legacy" }`,

		`permit (principal, action, resource) when { context.readOnly } when { context.arguments.to == "a b" };`: `when ` +
			`{ context.readOnly } when { to == "a b" }`,

		`permit (principal, action, resource) when { principal.email == "ceo@corp.example" };`:          "",
		`permit (principal, action, resource) when { context.onBehalfOf == User::"corp#ceo" };`:         "",
		`permit (principal, action, resource) when { context.headers.getTag("x-approval") == "4711" };`: "",
		`permit (principal, action, resource) when { context.network.isInRange(ip("10.7.0.0/16")) };`:   "",
	} {
		parsed, err := statements(&raftfsm.Policy{Name: "p", Cedar: text})
		if err != nil {
			t.Fatal(err)
		}
		if got := (&source{statement: parsed[0]}).condition(); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestForbidPolicyAppliesIfItsConditionNamesACedarEntityDirectly(t *testing.T) {
	forbid := func(condition string) *Engine {
		return New(newStore(t, map[string]string{
			"all": `permit (principal, action, resource);`, "f": `forbid (principal, action, resource) when { ` + condition + ` };`,
		}))
	}
	r := Request{Agent: "A", AgentIndex: 1, User: "corp#ann", Action: "tools/call", Upstream: "u", Item: "t"}
	e := forbid(`Headers::"request".getTag("x-tenant") == "other"`)
	for _, tenant := range []string{"own", "other"} {
		r.Headers = map[string]string{"x-tenant": tenant}
		if e.Check(r).Allowed != (tenant == "own") {
			t.Errorf("tenant %s: decision = %s, want only tenant \"own\" allowed", tenant, e.Check(r).Reason())
		}
	}
	r.GroupsUnknown = "too many"
	if forbid(`User::"corp#ann" in Group::"corp#temps"`).Check(r).Allowed {
		t.Error("a forbid on a group was skipped although the user's groups are unknown")
	}
}

// The method of an MCP extension is a valid policy action if the cluster's settings list it.
func TestPoliciesMayNameOnlyConfiguredMCPExtensionMethodsAsActions(t *testing.T) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	const text = `permit (principal, action == Action::"acme/search", resource == Upstream::"u") when { context.era == "modern" };`
	if _, err := Validate(state.Read(), "p", text); err == nil || !strings.Contains(err.Error(), "there is no action") {
		t.Errorf("Validate with an unlisted method = %v, want \"there is no action\"", err)
	}
	data, err := raftfsm.Encode(
		&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: "default", Methods: map[string][]string{"u": {"acme/search"}}}},
		raftfsm.RequestID{},
	)
	if err != nil {
		t.Fatal(err)
	}
	if res, err := state.Apply(1, data); err != nil || res.Err != nil {
		t.Fatalf("apply: err = %v, result error = %v", err, res.Err)
	}
	if _, err := Validate(state.Read(), "p", text); err != nil {
		t.Errorf("Validate refused a listed method: %v", err)
	}
	if _, err := Validate(state.Read(), "p", strings.Replace(text, "Upstream::", "Tool::", 1)); err == nil {
		t.Error("Validate accepted an extension method as an action on a tool")
	}
}
