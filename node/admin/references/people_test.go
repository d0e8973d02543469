package references

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func corpWithSCIM(owners ...string) *raftfsm.PutIdentityProvider {
	return &raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "corp", Issuer: "https://corp.example", GroupsClaim: "groups", ProvisioningHash: []byte("hash"),
		Admins: &raftfsm.Admins{Owner: owners},
	}}
}

func TestRulesThatMatchNoUserAreReported(t *testing.T) {
	type commands = []raftfsm.Command
	rule := func(effect, who string) raftfsm.Command {
		return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "x", Cedar: effect + " (principal in " + who + ", action, resource);"}}
	}
	user := func(name string, isVerified bool) raftfsm.Command {
		return &raftfsm.PutUser{User: raftfsm.User{
			ID: "corp#" + name, IdP: "corp", Subject: name, Email: name + "@corp", EmailVerified: isVerified, LoginTime: 1, Groups: []string{"it"},
		}}
	}
	account := func(isActive bool) raftfsm.Command {
		return &raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "cy@corp", User: "corp#cy", Active: isActive}}
	}
	group := func(name string) raftfsm.Command {
		return &raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: name, ExternalID: "7"}, KeepNames: []string{"temps"}}
	}
	role := func(users, groups string) raftfsm.Command {
		return &raftfsm.PutRole{Role: raftfsm.Role{Name: "x", Users: strings.Fields(users), Groups: strings.Fields(groups), Protected: true}}
	}
	temps, joins := group("temps"), &raftfsm.PutMembers{Group: "g", Add: []string{"ac"}}
	renamed, deleted := group("agency"), &raftfsm.DeleteGroup{ID: "g", Remember: true, KeepNames: []string{"temps"}}
	forbid, permit := rule("forbid", `Group::"corp#temps"`), rule("permit", `Group::"corp#temps"`)
	approval := rule(`@approval("x") forbid`, `Agent::"a"`)
	team := &raftfsm.PutTeam{Team: raftfsm.Team{Name: "t", Admins: []string{"corp#group:temps"}}}
	owner := func(owns ...raftfsm.NamePattern) raftfsm.Command {
		return &raftfsm.PutTeam{Team: raftfsm.Team{Name: "t", Owns: owns}}
	}
	byRole, byAddress := rule("forbid", `Role::"x"`), rule("forbid", `User::"corp#ann@corp"`)
	suspend := func(id string) raftfsm.Command {
		return &raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: id, Kind: raftfsm.RevokeUser, Subject: id, Suspends: true}}
	}
	noAnn, noBob := suspend("corp#ann"), suspend("corp#bob")
	newID := &raftfsm.PutUser{User: raftfsm.User{ID: "corp#42", IdP: "corp", Subject: "42", Sub: "ann", LoginTime: 2}}
	onlySCIM := corpWithSCIM("group:it")
	onlySCIM.Provider.GroupsClaim = ""
	const warning, risk, note = "warning", "note and risk", "note"
	for name, c := range map[string]struct {
		// commands are applied in order. The last one is the change whose warnings are checked, and the others set up the state.
		commands       commands
		written        manifest.Kind
		severity, text string
	}{
		"a verified address":     {commands{rule("forbid", `User::"corp#Ann@corp"`)}, "Policy", warning, "write corp#ann"},
		"a SCIM userName":        {commands{rule("forbid", `User::"corp#cy@corp"`)}, "Policy", warning, "write corp#cy"},
		"an unverified address":  {commands{rule("forbid", `User::"corp#bob@corp"`)}, "Policy", risk, "you mean corp#bob"},
		"an id like an address":  {commands{user("ann@corp", true), rule("forbid", `User::"corp#ann@corp"`)}, "Policy", "", ""},
		"an address in a role":   {commands{byRole, role("corp#bob corp#ann@corp", "")}, "", warning, "write corp#ann"},
		"a renamed forbid":       {commands{temps, renamed, forbid}, "Policy", warning, "write corp#agency or corp#7"},
		"a renamed permit":       {commands{temps, renamed, permit}, "Policy", risk, "write corp#agency or corp#7"},
		"a deleted group":        {commands{temps, joins, deleted, forbid}, "Policy", warning, "has been deleted"},
		"a permit's typo":        {commands{group("staff"), permit}, "Policy", note, "no group corp#temps"},
		"a claimed permit":       {commands{temps, rule("permit", `Group::"corp#it"`)}, "Policy", risk, "corp#it is only in users' claims"},
		"a claimed role":         {commands{temps, role("", "corp#it")}, "Role", risk, "corp#it is only in users' claims"},
		"a provisioned claim":    {commands{group("it"), role("", "corp#it")}, "Role", "", ""},
		"admins by name":         {commands{temps, corpWithSCIM("group:temps")}, "IdentityProvider", risk, "write group:7"},
		"admins by id":           {commands{temps, corpWithSCIM("group:g", "group:7", "user:temps")}, "IdentityProvider", "", ""},
		"admins by claim":        {commands{corpWithSCIM("group:it")}, "IdentityProvider", risk, "the groups claim gives none"},
		"a team by name":         {commands{temps, team}, "Team", risk, "write corp#group:7"},
		"an approver":            {commands{temps, joins, role("", "corp#temps"), approval}, "Policy", "", ""},
		"an approver who is new": {commands{role("corp#dee", ""), approval}, "Policy", "", ""},
		"the approver has left":  {commands{temps, joins, account(false), role("", "corp#temps"), approval}, "Policy", risk, "no known member"},
		"a leaver gets the role": {commands{account(false), approval, role("corp#cy", "")}, "Role", risk, "no known member"},
		"a suspended approver":   {commands{noAnn, role("corp#ann", ""), approval}, "Policy", risk, "no known member"},
		"a suspended alias":      {commands{noAnn, newID, role("corp#42", ""), approval}, "Policy", risk, "no known member"},
		"one claimant is left":   {commands{noAnn, role("", "corp#it"), approval}, "Policy", "", ""},
		"no claimant is left":    {commands{noAnn, noBob, role("", "corp#it"), approval}, "Policy", risk, "no known member"},
		"SCIM replaces a claim":  {commands{onlySCIM}, "IdentityProvider", risk, "the groups claim gives none"},
		"a permit's address":     {commands{rule("permit", `User::"corp#ann@corp"`)}, "Policy", note, "write corp#ann"},
		"a role's address":       {commands{role("corp#ann@corp", "")}, "Role", note, "write corp#ann"},
		"a role's former name":   {commands{temps, renamed, byRole, role("corp#ann", "corp#temps")}, "", warning, "has been renamed"},
		"a team's forbid":        {commands{owner("policy/x"), byAddress}, "Policy", risk, "ask an administrator"},
		"a team's role":          {commands{owner("role/x"), role("corp#ann@corp", ""), byRole}, "Policy", risk, "ask an administrator"},
		"a former id":            {commands{newID, rule("forbid", `User::"corp#ann"`)}, "Policy", "", ""},
		"both ids":               {commands{newID, role("corp#ann corp#42", ""), byRole}, "Policy", "", ""},
	} {
		state, last := newState(t), len(c.commands)-1
		apply(t, state, corpWithSCIM(), user("ann", true), user("bob", false), account(true))
		before, after := apply(t, state, c.commands[:last]...), apply(t, state, c.commands[last])
		found := OfChange(t.Context(), before, after, func(k manifest.Kind, _ string) bool { return k == c.written })
		severity := note
		switch {
		case len(found) == 0:
			severity = ""
		case !found[0].IsNote:
			severity = warning
		case slices.Contains(Check(t.Context(), after), found[0]):
			severity = risk
		}
		if severity != c.severity || len(found) > 1 || (len(found) == 1 && !strings.Contains(found[0].Message, c.text)) {
			t.Errorf("%s: got %v as %q, want %q as %q", name, found, severity, c.text, c.severity)
		}
	}
}

func TestTruncatedListOfInformationalWarningsStaysInformational(t *testing.T) {
	var owners []string
	for i := range maxWarnings + 1 {
		owners = append(owners, fmt.Sprint("group:", i))
	}
	view := apply(t, newState(t), corpWithSCIM(owners...), &raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "staff"}})
	if found := Check(t.Context(), view); len(found) != maxWarnings || !found[len(found)-1].IsNote {
		t.Errorf("got %v, want %d notes", found, maxWarnings)
	}
}

func TestConfigCheckReadsAGroupOnceEvenIfManyApproverRolesUseIt(t *testing.T) {
	readsWith := func(roles int) int {
		state := newState(t)
		view := apply(t, state, corpWithSCIM(), &raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "all"}},
			&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "a", IdP: "corp", UserName: "ann", User: "corp#ann", Active: true}},
			&raftfsm.PutMembers{Group: "g", Add: []string{"a"}})
		for i := range roles {
			name := fmt.Sprint("r", i)
			cedar := `@approval("` + name + `") forbid (principal, action, resource);`
			view = apply(t, state, &raftfsm.PutRole{Role: raftfsm.Role{Name: name, Groups: []string{"corp#all"}, Protected: true}},
				&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: cedar}})
		}
		reads := view.CountReads()
		Check(t.Context(), view)
		return reads()["accounts"]
	}
	if one, many := readsWith(1), readsWith(5); one == 0 || many != one {
		t.Errorf("the check reads %d accounts with one role and %d with five, want the same number above zero", one, many)
	}
}

func TestRuleForEveryoneAtAuth0WarnsOfSignUps(t *testing.T) {
	rules := []raftfsm.PolicyRule{{EveryoneAt: []string{"corp"}}}
	for issuer, want := range map[string]bool{"https://corp.eu.auth0.com/": true, "https://notauth0.com/": false} {
		state := newState(t)
		before := apply(t, state, &raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: issuer, ClientID: "c"}})
		after := apply(t, state, &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "x", Rules: rules}})
		found := OfChange(t.Context(), before, after, func(k manifest.Kind, _ string) bool { return k == manifest.KindPolicy })
		if got := slices.ContainsFunc(found, func(w Warning) bool { return w.IsNote && strings.Contains(w.Message, "sign up") }); got != want {
			t.Errorf("%s: got %v, want a note about sign-ups: %t", issuer, found, want)
		}
	}
}
