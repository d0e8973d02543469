package policy

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDenyRulesOverrideRulesThatAllowAllUsersOfAProvider(t *testing.T) {
	state := statetest.New(t, "https://gateway.example")
	names := strings.Fields
	wiki, all := names("wiki/*"), names("*/*")
	for name, rules := range map[string][]raftfsm.PolicyRule{
		"everyone": {
			{EveryoneAt: names("corp"), Tools: names("wiki/* crm/*"), Prompts: wiki},
			{EveryoneAt: names("google"), HostedDomain: "corp.example", Tools: wiki},
		},
		"except": {
			{Deny: true, Users: names("corp#ada"), Tools: wiki, Prompts: wiki, Resources: wiki},
			{Deny: true, Users: names("corp#eve"), Tools: all, Prompts: all, Resources: all},
			{Deny: true, Groups: names("corp#temps"), Tools: names("wiki/delete_*")},
			{Deny: true, Users: names("corp#sam"), Tools: wiki, Until: "2001-01-01"},
		},
	} {
		if _, err := Validate(state.Read(), name, RulesToCedar(rules)); err != nil {
			t.Fatal(err)
		}
		state.Must(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Rules: rules, Cedar: RulesToCedar(rules)}})
	}
	state.Must(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "custom", Cedar: `permit (principal, action == Action::"x/sync", resource);`}})
	engine, unknown := New(state), person.Facts{GroupsUnknown: "the claim is missing"}
	domain := func(name string) person.Facts { return person.Facts{Claims: map[string]string{"hd": name}} }
	for _, c := range []struct {
		user  string
		facts person.Facts
		call  string
		want  bool
	}{
		{"corp#sam", person.Facts{}, "tools/call wiki search", true},
		{"corp#kim", person.Facts{}, "tools/call wiki search", true},
		{"corp2#kim", person.Facts{}, "tools/call wiki search", false},
		{"", person.Facts{}, "tools/call wiki search", false},
		{"corp#sam", unknown, "tools/call wiki search", true},
		{"corp#sam", unknown, "tools/call wiki delete_page", false},
		{"corp#sam", person.Facts{Groups: names("corp#temps")}, "tools/call wiki delete_page", false},
		{"corp#sam", person.Facts{}, "x/sync wiki -", true},
		{"corp#ada", person.Facts{}, "x/sync wiki -", false},
		{"corp#eve", person.Facts{}, "x/sync wiki -", false},
		{"corp#eve", person.Facts{}, "tools/call crm search", false},
		{"corp#ada", person.Facts{}, "prompts/get wiki summary", false},
		{"corp#ada", person.Facts{}, "tools/call crm search", true},
		{"google#1", domain("corp.example"), "tools/call wiki search", true},
		{"google#2", domain("other.example"), "tools/call wiki search", false},
		{"google#3", person.Facts{}, "tools/call wiki search", false},
	} {
		r, call := NewRequest(&raftfsm.Agent{Name: raftfsm.AgentInteractive}, time.Unix(1e9, 0)), names(c.call)
		r.User, r.Facts = c.user, c.facts
		r.Action, r.Upstream, r.Item = call[0], call[1], call[2]
		if allowed, listed := engine.Check(r).Allowed, engine.MayList(r); allowed != c.want || listed != c.want {
			t.Errorf("%s by %q with %+v: allowed %t and listed %t, want %t", c.call, c.user, c.facts, allowed, listed, c.want)
		}
	}
}
