package references

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func putCedar(name, text string) raftfsm.Command {
	return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: text}}
}

func putRule(name, agents, tool string, r raftfsm.PolicyRule) raftfsm.Command {
	r.Agents = strings.Fields(agents)
	r.Tools = []string{tool}
	rules := []raftfsm.PolicyRule{r}
	return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Rules: rules, Cedar: policy.RulesToCedar(rules)}}
}

func putMask(name, class string, agents ...string) raftfsm.Command {
	return &raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: name, Agents: agents, Classes: []string{class}}}
}

func putScripts() raftfsm.Command {
	return &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Scripts", SelfServiceMillis: 60_000}}
}

func putAppOf(client string) raftfsm.Command {
	return &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "App", Clients: []string{client}}}
}

// countGapWarnings applies a command as a pipeline would that has all resources in its files.
func countGapWarnings(t *testing.T, state *raftfsm.State, c raftfsm.Command) (warnings, notes int) {
	t.Helper()
	before := state.Read()
	for _, w := range OfChange(t.Context(), before, apply(t, state, c), func(manifest.Kind, string) bool { return true }) {
		switch {
		case !strings.Contains(w.Message, "create for agent Scripts"):
		case w.IsNote:
			notes++
		default:
			warnings++
		}
	}
	return warnings, notes
}

func TestOnlyTheEditThatLetsOwnTokensEscapeAGuardWarns(t *testing.T) {
	type commands = []raftfsm.Command
	deny := raftfsm.PolicyRule{Deny: true}
	ask := raftfsm.PolicyRule{Approval: &raftfsm.PolicyApproval{By: "user"}}
	role := func(agents ...string) raftfsm.Command {
		return &raftfsm.PutRole{Role: raftfsm.Role{Name: "apps", Agents: agents}}
	}
	check := func(isShadow bool, agents ...string) raftfsm.Command {
		return &raftfsm.PutCheck{Check: raftfsm.Check{Name: "g", URL: "https://c.example", Agents: agents, Shadow: isShadow}}
	}
	forbidWhen := func(condition string) raftfsm.Command {
		return putCedar("g", `forbid (principal is Agent, action, resource in Upstream::"crm") when { `+condition+` };`)
	}
	mask := putMask("g", "email", "interactive")
	denial := putRule("g", "interactive", "crm/era*", deny)
	approval := putRule("g", "interactive", "mail/*", ask)
	permit := putRule("p", "Scripts", "mail/list_*", raftfsm.PolicyRule{})
	// A gap needs all of its causes. Each of the remedies closes it, and none of the futile edits does.
	for name, c := range map[string]struct{ causes, remedies, futile commands }{
		"redaction": {
			commands{mask},
			commands{putMask("g", "email", "interactive", "Scripts"), putMask("g", "email"), putMask("h", "email", "Scripts")},
			commands{putMask("h", "phone", "Scripts"), putMask("g", "email", "interactive", "a")},
		},
		"check": {commands{check(false, "interactive")}, commands{check(false, "interactive", "Scripts"), check(true, "interactive")}, nil},
		"chosen client": {
			commands{putAppOf("https://app.example/client.json"), putMask("g", "email", "App")}, commands{putAppOf("corp#bot")}, nil,
		},
		"denial": {
			commands{denial},
			commands{
				putRule("g", "interactive Scripts", "crm/era*", deny), putRule("h", "Scripts", "crm/*", deny),
				putRule("g", "interactive", "crm/era*", raftfsm.PolicyRule{Deny: true, Until: "2020-01-01"}),
			},
			commands{
				putRule("h", "Scripts", "crm/erase", deny), putRule("h", "Scripts", "crm/era*", ask),
				putRule("h", "Scripts", "crm/era*", raftfsm.PolicyRule{Deny: true, Until: "2200-01-01"}),
			},
		},
		"approval": {
			commands{approval, permit},
			commands{
				putRule("g", "interactive Scripts", "mail/*", ask), putRule("p", "Scripts", "mail/list_*", ask),
				putRule("g", "interactive", "mail/send", ask),
			},
			nil,
		},
		"role": {
			commands{role("interactive"), putCedar("g", `@approval("user") forbid (principal in Role::"apps", action, resource);`)},
			commands{role("interactive", "Scripts")},
			nil,
		},
		"condition": {
			commands{forbidWhen(`context.destructive && principal == Agent::"interactive"`)},
			commands{
				forbidWhen(`context.destructive && principal in [Agent::"interactive", Agent::"Scripts"]`),
				forbidWhen(`principal.getTag("missing") == "x"`), forbidWhen(`context.destructive`),
			},
			nil,
		},
	} {
		causes := append(c.causes, putScripts())
		for last := range causes {
			for i, next := range slices.Concat(c.remedies, c.futile) {
				t.Run(fmt.Sprintf("%s, cause %d, edit %d", name, last, i), func(t *testing.T) {
					state := newState(t)
					apply(t, state, slices.Concat(causes[:last], causes[last+1:])...)
					if got, _ := countGapWarnings(t, state, causes[last]); got != 1 {
						t.Errorf("the edit that opens the gap gets %d warnings, want 1", got)
					}
					if warnings, notes := countGapWarnings(t, state, putMask("unrelated", "card", "a")); warnings+notes != 0 {
						t.Errorf("an unrelated edit gets %d warnings and %d notes, want none", warnings, notes)
					}
					if got, _ := countGapWarnings(t, state, next); got != 0 {
						t.Errorf("the next edit gets %d warnings, want none", got)
					}
					if got, want := len(OwnTokenGaps(state.Read())) == 0, i < len(c.remedies); got != want {
						t.Errorf("the gap is closed = %t, want %t", got, want)
					}
				})
			}
		}
	}
}

func TestSelfServiceBesideChosenClientsGetsOnlyANote(t *testing.T) {
	state := newState(t)
	apply(t, state, putAppOf("unused"),
		putCedar("chosen", `forbid (principal == Agent::"interactive", action, resource);`))
	warnings, notes := countGapWarnings(t, state, putScripts())
	if gaps := OwnTokenGaps(state.Read()); warnings != 0 || notes != 1 || len(gaps) != 0 {
		t.Errorf("got %d warnings, %d notes and %d gaps, want only one note", warnings, notes, len(gaps))
	}
	if got, _ := countGapWarnings(t, state, putMask("g", "email", "App")); got != 1 {
		t.Errorf("a redaction for the chosen client gets %d warnings, want 1", got)
	}
}
