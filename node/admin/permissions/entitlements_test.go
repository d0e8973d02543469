package permissions

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// reviewAll returns a line for each entitlement on all pages, with only the years of its period. The year 1 stands for none.
func reviewAll(t testing.TB, in Inspector) (lines []string) {
	for after := ""; ; {
		page, err := in.Review(t.Context(), after)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range page.Callers {
			if len(c.Entitlements) == 0 {
				lines = append(lines, fmt.Sprintf("%s has %d caveat", c.User, len(c.Caveats)))
			}
			for _, e := range c.Entitlements {
				lines = append(lines, strings.TrimSpace(fmt.Sprintf("%s %s%v %s %d-%d %s", c.Agent+c.User, e.Upstream,
					slices.Concat(e.Tools, e.Others), e.Verdict, e.From.Year(), e.End.Year(), strings.Join(e.Conditions, "; "))))
			}
		}
		if page.Next == "" {
			return lines
		}
		after = page.Next
	}
}

func providerWithGroups() raftfsm.Command {
	return &raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "i", Issuer: "https://i.example", ClientID: "c", GroupsClaim: "groups",
	}}
}

func member(name string, signedIn time.Duration, groups ...string) raftfsm.Command {
	at := time.Unix(1e9, 0).Add(signedIn).UnixMilli()
	return &raftfsm.PutUser{Time: at, User: raftfsm.User{ID: "i#" + name, IdP: "i", Subject: name, Groups: groups, GroupsTime: at}}
}

func TestReviewSaysWhoMayUseWhichToolsUntilWhen(t *testing.T) {
	type commands = []raftfsm.Command
	const early, late = "2010-06-01", "2020-06-01"
	allow := func(tools, until string) raftfsm.PolicyRule {
		return raftfsm.PolicyRule{Agents: list{"A"}, Tools: list{tools}, Until: until}
	}
	limited := allow("crm/get", "")
	limited.Arguments = []raftfsm.PolicyArgument{{Name: "n", Like: "a*"}}
	for name, c := range map[string]struct {
		commands commands
		want     list // the beginnings of the lines
	}{
		"a rule that has ended": {commands{rules("p", allow("crm/*", "2000-01-01"))}, nil},
		"the latest permit counts": {
			commands{rules("p", allow("crm/*", early), allow("crm/get", late))},
			list{"A crm[get] allowed 1-2020", "A crm[put] allowed 1-2010"},
		},
		"a permit without an end wins": {commands{rules("p", allow("crm/*", ""), allow("crm/get", late))}, list{"A crm[get put] allowed 1-1"}},
		"a conditional permit does not prolong a full one": {
			commands{rules("p", allow("crm/get", early), limited)},
			list{"A crm[get] allowed 1-2010", "A crm[get] conditional 2010-1 when {"},
		},
		"a denial that ends": {
			commands{
				rules("p", allow("hr/*", late)),
				rules("q", raftfsm.PolicyRule{Deny: true, Agents: list{"A"}, Tools: list{"hr/*"}, Until: early}),
			},
			list{"A hr[pay] allowed 2010-2020"},
		},
		"tools that were never listed": {
			commands{rules("p", allow("new/x", late))},
			list{"A new[unlisted tools] unknown 1-2020 The server's tools have never been listed.; new/x"},
		},
		"a server that needs a user": {
			commands{
				&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "hr", URL: "https://u.example", Grant: raftfsm.GrantNone, ActAsUser: true}},
				rules("p", raftfsm.PolicyRule{Agents: list{"A"}, Users: list{"i#u"}, Tools: list{"hr/*"}}),
			},
			list{"A hr[pay] conditional 1-1 Agents may call hr only", "i#u hr[pay] allowed 1-1"},
		},
		"a suspended agent that offers self-service": {
			commands{
				&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", SelfServiceMillis: 1000}},
				&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.SuspendAgent, Subject: "A"}},
				rules("p", raftfsm.PolicyRule{Agents: list{"A"}, Users: list{"i#u"}, Tools: list{"hr/*"}}),
			},
			list{"A hr[pay] conditional 1-1 Agent A is suspended", "i#u hr[pay] allowed 1-1"},
		},
		"fresh, lapsed and unknown groups": {
			commands{
				providerWithGroups(), member("a", 0, "g"), member("b", -72*time.Hour, "g"), member("c", -72*time.Hour, "h"), member("d", 0, "h"),
				rules("p", raftfsm.PolicyRule{Groups: list{"i#g"}, Tools: list{"hr/*"}, Until: late}),
			},
			list{"i#a hr[pay] allowed 1-2020", "i#b hr[pay] unverified 1-2020", "i#c has 1 caveat", "i#u has 1 caveat"},
		},
	} {
		if got := reviewAll(t, inspect(t, c.commands...)); !slices.EqualFunc(got, c.want, strings.HasPrefix) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestReviewListsEachCallerOnceAcrossPages(t *testing.T) {
	const people = 2 * callersPerReview
	commands := []raftfsm.Command{rules("p", raftfsm.PolicyRule{EveryoneAt: list{"i"}, Tools: list{"hr/*"}})}
	for i := range people - 1 {
		commands = append(commands, member(fmt.Sprint(i), 0))
	}
	lines := reviewAll(t, inspect(t, commands...))
	if all, distinct := len(lines), len(sortedSet(lines)); all != people || distinct != people {
		t.Errorf("got %d lines, of which %d differ, want %d", all, distinct, people)
	}
}
