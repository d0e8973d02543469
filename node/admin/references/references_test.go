package references

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func apply(t *testing.T, state *raftfsm.State, commands ...raftfsm.Command) raftfsm.View {
	t.Helper()
	for _, command := range commands {
		data, _ := raftfsm.Encode(command, raftfsm.RequestID{})
		if result, err := state.Apply(state.Applied()+1, data); err != nil || result.Err != nil {
			t.Fatalf("apply %T: %v, %v", command, err, result.Err)
		}
	}
	return state.Read()
}

// newState returns a state with two upstreams: "crm", whose tool list is stored, and "mail", whose tool list is not known yet.
func newState(t *testing.T) *raftfsm.State {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	var tools []raftfsm.Tool
	for _, name := range []string{"erase", "files/read", "get,put", "git__push", "lookup"} {
		tools = append(tools, raftfsm.Tool{Name: name, Digest: []byte("d")})
	}
	tools[len(tools)-1].InputSchema = []byte(`{"properties":{"opts.env":{"type":"string"}}}`)
	apply(t, state,
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://crm.example", Labels: map[string]string{"tier": "1"}}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "mail", Grant: raftfsm.GrantNone}},
		&raftfsm.PutTools{Upstream: "crm", Tools: tools},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "a", Roles: []string{"support"}}},
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example"}},
	)
	return state
}

func TestReferencesToUnknownResourcesOrToolsGetAWarning(t *testing.T) {
	view := newState(t).Read()
	forbid := func(scope string) string { return fmt.Sprintf(`{cedar: 'forbid %s;'}`, scope) }
	for _, c := range []struct{ kind, spec, want string }{
		{"Redaction", `{upstreams: [crm], tools: [lookup, crm/lookup, crm__lookup, "look*", "*", files/read], classes: [email]}`, ""},
		{"Redaction", `{tools: [mail/any, any], agents: [a, interactive], groups: ["corp#x"], classes: [email]}`, ""},
		{"Redaction", `{upstreams: [cmr], tools: [lookup], classes: [email]}`, "spec.upstreams.0: there is no server cmr"},
		{"Redaction", `{tools: ["get, list"], classes: [email]}`, `spec.tools.0: "get, list" has a comma`},
		{"Redaction", `{tools: ["get,put"], groups: ["corp#CN=a,OU=b"], classes: [email]}`, ""},
		{"Policy", `{deny: [{everyone: true, tools: ["mail/send,mail/post"]}]}`, "has a comma"},
		{"Policy", `{allow: [{agents: [a], resources: ["mail/x:a,b"]}, {agents: [a], tools: [mail/x], arguments: {to: {in: ["a,b"]}}}]}`, ""},
		{"Redaction", `{agents: [b], classes: [email]}`, "there is no agent b"},
		{"Redaction", `{groups: ["crop#x"], classes: [email]}`, "there is no identity provider crop"},
		{"Redaction", `{tools: [crm/lokup], classes: [email]}`, "matches crm/lokup"},
		{"Redaction", `{tools: [cmr/lookup], classes: [email]}`, "there is no server cmr"},
		{"Redaction", `{tools: [cmr__lookup], classes: [email]}`, "there is no server cmr"},
		{"Redaction", `{tools: [git__push, "git__*", "files/*", mail/git__pull], classes: [email]}`, ""},
		{"Redaction", `{upstreams: [mail], tools: [crm/lookup], classes: [email]}`, "not a tool of the servers"},
		{"Upstream", `{url: "https://c.example", toolLimits: {crm/lokup: {atOnce: 1}}}`, "spec.toolLimits.crm/lokup: no tool"},
		{"Upstream", `{url: "https://c.example", toolLimits: {lookup: {}}}`, "limits nothing"},
		{"Check", `{url: "https://c.example", tools: [crm/lokup], approver: user}`, "matches crm/lokup"},
		{"Check", `{url: "https://c.example", approver: support}`, "spec.approver: there is no role support"},
		{"Policy", `{cedar: '@approval("leads") forbid (principal, action, resource);'}`, "crm:1:11: there is no role leads"},
		{"Role", `{agents: [a, b]}`, "spec.agents.1: there is no agent b"},
		{"Agent", `{pinnedTools: ["crm/x*"]}`, "matches crm/x*"},
		{"Toolset", `{include: [{tools: [crm/lookup]}], items: [{tool: crm__erase}, {prompt: mail/x}]}`, ""},
		{"Toolset", `{include: [{upstream: "x*"}]}`, "x* matches no server"},
		{"Policy", `{allow: [{roles: [support], tools: ["*/lookup", mail/x]}]}`, ""},
		{"Policy", `{allow: [{roles: [suport], tools: [crm/lookup]}]}`, "there is no role suport"},
		{"Policy", `{allow: [{agents: [a], tools: ["crm/x*"]}]}`, "spec.allow.0.tools.0: no tool"},
		{"Policy", `{allow: [{agents: [a], tools: [crm/lookup], arguments: {n: {min: 1, max: null}}}]}`, "n.max: is empty"},
		{"Policy", `{allow: [{agents: [a], tools: [crm/lookup], arguments: {n: {min: 1, max: 0.5}}}]}`, "permits no value"},
		{"Policy", `{deny: [{everyone: true, tools: [crm/lookup], unless: {limt: {max: 5}}}]}`, "unless.limt: is not an argument"},
		{"Policy", `{deny: [{everyone: true, tools: [crm/erase, mail/x], unless: {limit: {max: 5}}}]}`, ""},
		{"Policy", `{allow: [{agents: [a], tools: [crm/erase], arguments: {opts.env: {in: [dev]}}}]}`, `context.arguments["opts"]["env"]`},
		{"Policy", `{allow: [{agents: [a], tools: ["crm/look*"], arguments: {opts.env: {in: [dev]}}}]}`, ""},
		{"Upstream", `{url: "https://c.example/fc-0a1b2c3d4e5f60718293a4b5c6d7e8f9/mcp"}`, "write the path as /{key}/mcp"},
		{"Upstream", `{url: "https://c.example/{key}/mcp"}`, "has {key}, which is sent as it is"},
		{"Policy", `{allow: [{agents: [a], tools: [crm/erase], arguments: {opts.rate: {max: 0.75}}}]}`, "use an external check"},
		{"Policy", `{allow: [{agents: [a], tools: [crm/erase], arguments: {items.0.id: {in: [a]}}}]}`, "use an external check"},
		{"Policy", forbid(`(principal in Group::"corp#x", action, resource in Label::"tier=1")`), ""},
		{"Policy", forbid(`(principal, action, resource == Tool::"crm/erace")`), "crm:1:46: no tool that has been listed"},
		{"Policy", forbid(`(principal, action, resource == Tool::"crm__erase")`), `write Tool::"crm/erase"`},
		{"Policy", forbid(`(principal, action, resource == Tool::"crm/era*")`), "no wildcard"},
		{"Policy", forbid(`(principal, action, resource == Prompt::"cmr/x")`), "there is no server cmr"},
		{"Policy", forbid(`(principal, action, resource in Label::"tier=2")`), "no server has the label tier=2"},
		{"Policy", forbid(`(principal, action, resource) unless { principal in [Agent::"a", Agent::"b"] }`), "there is no agent b"},
		{
			"Policy", forbid(`(principal, action == Action::"tools/call", resource in Upstream::"crm") when { resource.name like "del*" }`),
			"matches crm/del*",
		},
	} {
		text := fmt.Sprintf("{apiVersion: sallyport/v1, kind: %s, metadata: {name: crm}, spec: %s}", c.kind, c.spec)
		documents, err := manifest.ParseYAML("f", []byte(text))
		if err != nil {
			t.Fatalf("%s: %v", c.spec, err)
		}
		got := Of(t.Context(), view, documents[0].Resource)
		if len(got) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got the warnings %v, want %q", c.spec, got, c.want)
		}
	}
}

func TestChangeGetsWarningsOnlyAboutResourcesThatItWritesOrBreaks(t *testing.T) {
	state := newState(t)
	redaction := func(name, upstream string) raftfsm.Command {
		return &raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: name, Upstreams: []string{upstream}}}
	}
	before := apply(t, state, redaction("left", "crm"), redaction("old", "x"), redaction("written", "x"))
	after := apply(t, state, &raftfsm.DeleteUpstream{Name: "crm"})
	var got []string
	for _, w := range OfChange(t.Context(), before, after, func(_ manifest.Kind, name string) bool { return name == "written" }) {
		got = append(got, w.Name)
	}
	if want := []string{"left", "written"}; !slices.Equal(got, want) || len(Check(t.Context(), after)) != 3 {
		t.Errorf("got warnings about %v, want %v; the state has %v, want 3", got, want, Check(t.Context(), after))
	}
}

func TestCheckForDanglingReferencesIsSkippedIfAChangeRemovesNothing(t *testing.T) {
	const cedar = `permit (principal, action, resource in Label::"tier=1")
		when { principal in [Agent::"a", Role::"support", Role::"empty", Group::"corp#x"] };`
	for name, c := range map[string]struct {
		change raftfsm.Command
		want   string
	}{
		"new policy":       {&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "new", Cedar: cedar}}, ""},
		"new agent":        {&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "b"}}, ""},
		"deleted agent":    {&raftfsm.DeleteAgent{Name: "a", RevocationID: "r"}, "there is no agent a"},
		"agent's role":     {&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "a"}}, "there is no role support"},
		"deleted role":     {&raftfsm.DeleteRole{Name: "empty"}, "there is no role empty"},
		"deleted provider": {&raftfsm.DeleteIdentityProvider{Name: "corp"}, "there is no identity provider corp"},
		"upstream's label": {&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", Grant: raftfsm.GrantNone}}, "has the label tier=1"},
	} {
		state := newState(t)
		before := apply(t, state,
			&raftfsm.PutRole{Role: raftfsm.Role{Name: "empty"}}, &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: cedar}})
		after := apply(t, state, c.change)
		got := OfChange(t.Context(), before, after, func(manifest.Kind, string) bool { return false })
		isSkipped := newIndex(after).keepsNamesOf(before)
		if isSkipped != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got the warnings %v (check skipped: %t), want %q", name, got, isSkipped, c.want)
		}
	}
}

func TestAPolicyGetsAWarningWhenItsApproversChange(t *testing.T) {
	for want, role := range map[string]raftfsm.Role{
		"is not protected":       {Name: "leads", Users: []string{"corp#lee"}},
		"has no users or groups": {Name: "leads", Protected: true},
	} {
		state := newState(t)
		before := apply(t, state, &raftfsm.PutRole{Role: raftfsm.Role{Name: "leads", Users: []string{"corp#lee"}, Protected: true}},
			&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: `@approval("leads") forbid (principal, action, resource);`}})
		after := apply(t, state, &raftfsm.PutRole{Role: role})
		got := OfChange(t.Context(), before, after, func(kind manifest.Kind, _ string) bool { return kind == manifest.KindRole })
		if len(got) != 1 || !strings.Contains(got[0].Message, want) {
			t.Errorf("got the warnings %v, want one that the role %s", got, want)
		}
	}
}

func TestARedactionThatLosesItsUpstreamGetsAWarning(t *testing.T) {
	for tool, deleted := range map[string][]string{"crm/lookup": {"crm"}, "crm__lookup": {"crm"}, "lookup": {"crm", "mail"}} {
		state := newState(t)
		before := apply(t, state, &raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "r", Tools: []string{tool}}})
		for _, name := range deleted {
			apply(t, state, &raftfsm.DeleteUpstream{Name: name})
		}
		got := OfChange(t.Context(), before, state.Read(), func(manifest.Kind, string) bool { return false })
		if len(got) != 1 || !strings.Contains(got[0].Message, "there is no server") {
			t.Errorf("%s: got the warnings %v, want one about the missing upstream", tool, got)
		}
	}
}

func TestConfigChangeReportsToolNamesThatItCouldNotVerify(t *testing.T) {
	for tool, want := range map[string]int{"mail/send": 1, "mail/*": 0, "crm/lookup": 0} {
		state := newState(t)
		before := state.Read()
		after := apply(t, state, &raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "r", Tools: []string{tool}}})
		got := OfChange(t.Context(), before, after, func(manifest.Kind, string) bool { return true })
		if len(got) != want || (want > 0 && !got[0].IsNote) {
			t.Errorf("%s: got %v, want %d notes", tool, got, want)
		}
	}
}

func TestCheckForDanglingReferencesReportsWhenItStopsEarly(t *testing.T) {
	view := newState(t).Read()
	for _, c := range []struct {
		pattern           string
		repeats, warnings int
	}{{"none", 1000, maxWarnings + 1}, {"look*", maxSteps, 1}} {
		choice := manifest.ToolsetChoice{Upstream: "crm", Tools: slices.Repeat([]string{c.pattern}, c.repeats)}
		got := Of(t.Context(), view, &manifest.Toolset{Spec: manifest.ToolsetSpec{Include: []manifest.ToolsetChoice{choice}}})
		if len(got) != c.warnings || !strings.Contains(got[len(got)-1].Message, "not checked") {
			t.Errorf("%s: got %d warnings, want %d that end with a notice", c.pattern, len(got), c.warnings)
		}
	}
}

func TestAdminIsWarnedThatIdentityAssertionsLimitHowLongACutOffNodeCanServe(t *testing.T) {
	const hour = 3_600_000
	upstream := func(u raftfsm.Upstream) raftfsm.Command {
		u.Name, u.Grant = "crm", raftfsm.GrantNone
		return &raftfsm.PutUpstream{Upstream: u}
	}
	check := func(c raftfsm.Check) raftfsm.Command { c.Name = "scan"; return &raftfsm.PutCheck{Check: c} }
	lenient := &raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, StaleMillis: hour}}
	stale, asserted := upstream(raftfsm.Upstream{StaleMillis: hour}), raftfsm.Assertion{Enabled: true}
	for name, c := range map[string]struct {
		commands []raftfsm.Command
		// noted names the resources that must get an informational warning, separated by spaces.
		noted string
	}{
		"assertions":     {[]raftfsm.Command{upstream(raftfsm.Upstream{StaleMillis: hour, Assertion: asserted})}, "crm"},
		"check":          {[]raftfsm.Command{stale, check(raftfsm.Check{})}, "crm scan"},
		"inherited":      {[]raftfsm.Command{lenient, check(raftfsm.Check{Tools: []string{"crm/*"}})}, "default crm scan"},
		"no allowance":   {[]raftfsm.Command{upstream(raftfsm.Upstream{Assertion: asserted}), check(raftfsm.Check{})}, ""},
		"shadow":         {[]raftfsm.Command{stale, check(raftfsm.Check{Shadow: true})}, ""},
		"other upstream": {[]raftfsm.Command{stale, check(raftfsm.Check{Upstreams: []string{"mail"}})}, ""},
	} {
		state := newState(t)
		var noted []string
		for _, w := range OfChange(t.Context(), state.Read(), apply(t, state, c.commands...), func(manifest.Kind, string) bool { return true }) {
			if w.IsNote && strings.Contains(w.Message, "limit the onStale allowance of crm:") {
				noted = append(noted, w.Name)
			}
		}
		if got := strings.Join(noted, " "); got != c.noted {
			t.Errorf("%s: the notes are about %q, want %q", name, got, c.noted)
		}
	}
}

func TestCheckOfASelectionHasItsWarningsAndReadsNoOtherResource(t *testing.T) {
	state := newState(t)
	for i := range 50 {
		forbid := fmt.Sprintf(`forbid (principal, action, resource in Upstream::"gone%d");`, i)
		apply(t, state, &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: fmt.Sprint("p", i), Cedar: forbid}})
	}
	view := apply(t, state, &raftfsm.PutRole{Role: raftfsm.Role{Name: "p7", Agents: []string{"gone"}}})
	all := Check(t.Context(), view)
	for s, count := range map[Selection]int{
		{Kind: manifest.KindPolicy}: 50, {Name: "p7"}: 2, {Kind: manifest.KindPolicy, Name: "p7"}: 1, {Name: "absent"}: 0, {Kind: "Other"}: 0,
	} {
		want := slices.DeleteFunc(slices.Clone(all), func(w Warning) bool { return !s.Has(w.Kind, w.Name) })
		if got := CheckSelected(t.Context(), view, s); !slices.Equal(got, want) || len(got) != count {
			t.Errorf("%+v: got %v, want %d warnings: %v", s, got, count, want)
		}
	}
	reads := view.CountReads()
	CheckSelected(t.Context(), view, Selection{Kind: manifest.KindPolicy, Name: "p7"})
	for table, count := range reads() {
		if count >= 50 {
			t.Errorf("checking one policy has read %d records of %s", count, table)
		}
	}
}
