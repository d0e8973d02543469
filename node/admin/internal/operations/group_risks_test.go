package operations

import (
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDoctorWarnsIfRulesNameGroupsAndNoUserHasAny(t *testing.T) {
	type commands = []raftfsm.Command
	signIn := func(name string, groups ...string) raftfsm.Command {
		return &raftfsm.PutUser{User: raftfsm.User{ID: "corp#" + name, IdP: "corp", Subject: name, LoginTime: 1, Groups: groups}}
	}
	forbid := func(group string) raftfsm.Command {
		return &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: `forbid (principal in Group::"` + group + `", action, resource);`}}
	}
	rule, ann, bob, bobLeft := forbid("corp#temps"), signIn("ann"), signIn("bob", "staff"), &raftfsm.PutAccess{User: "corp#bob", Barred: true}
	for name, c := range map[string]struct {
		do   commands
		want bool
	}{
		"a forgotten mapper":       {commands{rule, ann}, true},
		"only a leaver has groups": {commands{rule, ann, bob, bobLeft}, true},
		"one user has a group":     {commands{rule, ann, bob}, false},
		"nobody has signed in":     {commands{rule}, false},
		"everybody has left":       {commands{rule, bob, bobLeft}, false},
		"another provider's group": {commands{forbid("corp2#temps"), ann}, false},
	} {
		s := newState(t, raftfsm.Level)
		p := raftfsm.IdentityProvider{Name: "corp", GroupsClaim: "groups", MissingGroupsAreEmpty: true}
		s.Must(&raftfsm.PutIdentityProvider{Provider: p})
		for _, command := range c.do {
			s.Must(command)
		}
		risks := findRisks(t.Context(), s.Read(), nil, nil, nil, nil)
		if slices.ContainsFunc(risks, func(r wire.Risk) bool { return strings.Contains(r.Message, "none of its users has any") }) != c.want {
			t.Errorf("%s: got the risks %+v, want the warning: %t", name, risks, c.want)
		}
	}
}
