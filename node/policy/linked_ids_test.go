package policy

import (
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	isAnn  = `principal == User::"corp#ann"`
	isNick = `principal == User::"corp#nick"`
	isTemp = `principal in Role::"temps"`
)

func forbidScope(principal string) string { return `forbid (` + principal + `, action, resource);` }

func storeWithTemp(t *testing.T, cedar string) Source {
	s := newStore(t, map[string]string{"p": cedar})
	s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "temps", Users: []string{"corp#nick"}}})
	return s
}

func TestLinkedIDRestrictsButNeverPermits(t *testing.T) {
	forAgent := permitEverybody + `forbid (principal is Agent, action, resource) when { context.onBehalfOf == User::"corp#nick" };`
	for name, c := range map[string]struct{ cedar, unlinked, linked string }{
		"a scope":                  {permitEverybody + forbidScope(isNick), policytext.Allowed, policytext.Denied},
		"a role":                   {permitEverybody + forbidScope(isTemp), policytext.Allowed, policytext.Denied},
		"an approval":              {permitEverybody + `@approval("leads") ` + forbidScope(isNick), policytext.Allowed, policytext.AfterApproval},
		"a condition":              {forbidWhen(isNick), policytext.Allowed, policytext.Denied},
		"mirrored":                 {forbidWhen(`User::"corp#nick" == principal`), policytext.Allowed, policytext.Denied},
		"a list":                   {forbidWhen(`principal in [User::"corp#x", User::"corp#nick"]`), policytext.Allowed, policytext.Denied},
		"a set":                    {forbidWhen(`[User::"corp#nick"].contains(principal)`), policytext.Allowed, policytext.Denied},
		"two sets":                 {forbidWhen(`[principal].containsAny([User::"corp#nick"])`), policytext.Allowed, policytext.Denied},
		"a branch":                 {forbidWhen(`if ` + isNick + ` then true else false`), policytext.Allowed, policytext.Denied},
		"a subject":                {forbidWhen(`principal.subject == "nick"`), policytext.Allowed, policytext.Denied},
		"a pattern":                {forbidWhen(`principal.subject like "ni*"`), policytext.Allowed, policytext.Denied},
		"the agent's user":         {forAgent, policytext.Allowed, policytext.Denied},
		"excepted from a permit":   {permitWhen(`principal != User::"corp#nick"`), policytext.Allowed, policytext.Denied},
		"excepted through a role":  {permitWhen(`!(` + isTemp + `)`), policytext.Allowed, policytext.Denied},
		"a third id is exempt":     {forbidWhen(isNick + ` && principal != User::"corp#boss"`), policytext.Allowed, policytext.Denied},
		"the other id's permit":    {permitAgents + `permit (` + isNick + `, action, resource);`, policytext.Denied, policytext.Denied},
		"the other id's role":      {permitWhen(isTemp), policytext.Denied, policytext.Denied},
		"the other id's exemption": {forbidWhen(`!(` + isNick + `)`), policytext.Denied, policytext.Denied},
		"her own permit":           {permitWhen(isAnn), policytext.Allowed, policytext.Allowed},
		"her own exemption":        {forbidWhen(`principal != User::"corp#ann"`), policytext.Allowed, policytext.Allowed},
		"her own subject":          {forbidWhen(`principal.subject != "ann"`), policytext.Allowed, policytext.Allowed},
	} {
		t.Run(name, func(t *testing.T) {
			e := New(storeWithTemp(t, c.cedar))
			version, _ := e.Current()
			links := &person.Doubts{LinkedIDs: []string{"corp#boss", "corp#nick"}}
			// The link comes and goes, so that each result meets the cached ones of the other state.
			for _, doubts := range []*person.Doubts{nil, links, {LinkedIDs: []string{"corp#boss"}}, links, nil} {
				r, want := callWith(person.Facts{Doubts: doubts}), c.unlinked
				if doubts == links {
					want = c.linked
				}
				if d := e.Check(r); d.Allowed != (want == policytext.Allowed) || d.NeedsApproval() != (want == policytext.AfterApproval) {
					t.Errorf("with the links %v, the call is %s, want %s", doubts.IDs(), d.Summary(), want)
				}
				if got := version.Survey(r).Outlook(r.Action, r.Upstream, r.Item).Verdict; got != want {
					t.Errorf("with the links %v, the outlook is %s, want %s", doubts.IDs(), got, want)
				}
				for question, got := range map[string]bool{"MayList": e.MayList(r), "MayUse": e.MayUse(r), "MayUseSoon": e.MayUseSoon(r)} {
					if got != (want != policytext.Denied) {
						t.Errorf("with the links %v, %s = %t for a call that is %s", doubts.IDs(), question, got, want)
					}
				}
			}
		})
	}
}

func TestForbidOfALinkedIDDeniesWhileItsGroupsAreUnknown(t *testing.T) {
	e := New(storeWithTemp(t, permitEverybody+`forbid (`+isNick+`, action, resource) when { principal in Group::"corp#g" };`))
	facts := person.Facts{GroupsUnknown: "not provisioned", Doubts: &person.Doubts{LinkedIDs: []string{"corp#nick"}}}
	if e.Check(callWith(facts)).Allowed {
		t.Error("the call is allowed, want a denial")
	}
}

func TestRestrictedUsersOmitsThoseWhomAPolicyFavours(t *testing.T) {
	for cedar, want := range map[string]bool{
		forbidScope(isNick): true, forbidScope(isTemp): true, permitWhen(`principal != User::"corp#nick"`): true,
		`permit (principal, action, resource) unless { ` + isTemp + ` };`: true,
		permitWhen(isNick): false, forbidWhen(`!(` + isTemp + `)`): false,
	} {
		view := storeWithTemp(t, cedar).Read()
		p, _ := view.Policy("p")
		if got := RestrictedUsers(view, p, time.Now()); slices.Contains(got, "corp#nick") != want {
			t.Errorf("%s restricts %v, want corp#nick among them: %t", cedar, got, want)
		}
	}
}
