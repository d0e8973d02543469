package references

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRestrictionOnAnUnknownGroupIsReported(t *testing.T) {
	provider := func(claim string, hash []byte) raftfsm.Command {
		return &raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
			Name: "corp", Issuer: "https://corp.example", GroupsClaim: claim, ProvisioningHash: hash,
		}}
	}
	signIn := func(group string) raftfsm.Command {
		return &raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann", Groups: []string{group}}}
	}
	group := func(name, id string) raftfsm.Command {
		return &raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: name, ExternalID: id}}
	}
	account := &raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "ann", Active: true}}
	claim, both, scim := provider("groups", nil), provider("groups", []byte("hash")), provider("", []byte("hash"))
	type commands = []raftfsm.Command
	for name, c := range map[string]struct {
		commands        commands
		warnings, notes int
	}{
		"nobody has signed in":     {commands: commands{claim}},
		"a member has":             {commands: commands{claim, signIn("temps")}},
		"only others have":         {commands: commands{claim, signIn("staff")}, notes: 4},
		"SCIM has no groups yet":   {commands: commands{both, signIn("temps"), account}},
		"SCIM has other groups":    {commands: commands{both, signIn("temps"), group("staff", "1")}, warnings: 4, notes: 2},
		"SCIM has the name":        {commands: commands{both, group("temps", "1")}},
		"SCIM has the id":          {commands: commands{both, group("Temporary staff", "temps")}},
		"SCIM has users, no claim": {commands: commands{scim, account}, warnings: 4},
	} {
		state := newState(t)
		apply(t, state, c.commands...)
		view := apply(t, state,
			&raftfsm.PutRole{Role: raftfsm.Role{Name: "temps", Groups: []string{"corp#temps"}}},
			&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: `forbid (principal in Group::"corp#temps", action, resource);
				forbid (principal in Role::"temps", action, resource); permit (principal in Group::"corp#temps", action, resource);`}},
			&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "r", Groups: []string{"corp#temps"}}},
			&raftfsm.PutCheck{Check: raftfsm.Check{Name: "c", Groups: []string{"corp#temps"}}},
		)
		found, notes := Check(t.Context(), view), 0
		for _, w := range found {
			if w.IsNote {
				notes++
			}
		}
		if notes != c.notes || len(found)-notes != c.warnings {
			t.Errorf("%s: got %v, want %d warnings and %d notes", name, found, c.warnings, c.notes)
		}
	}
}

func TestRestrictionOnTheParentOfAKnownGroupIsNotReported(t *testing.T) {
	provider := raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", GroupsClaim: "groups", ProvisioningHash: []byte("hash")}
	for _, source := range []raftfsm.Command{
		&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann", Groups: []string{"/temps/acme"}}},
		&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "/temps/acme"}},
	} {
		view := apply(t, newState(t), &raftfsm.PutIdentityProvider{Provider: provider}, source,
			&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "r", Groups: []string{"corp#/temps"}}})
		if found := Check(t.Context(), view); len(found) > 0 {
			t.Errorf("after %T: got %v, want no warning", source, found)
		}
	}
}
