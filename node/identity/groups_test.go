package identity

import (
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestGroupsComeFromTheClaimUntilSCIMSuppliesThem(t *testing.T) {
	const id, unprovisioned = "0a21f0f2-0000-4000-8000-000000000001", "0a21f0f2-0000-4000-8000-000000000002"
	s := newStore(t)
	provider := raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp", GroupsClaim: "groups", ProvisioningHash: make([]byte, 32)}
	group := func(key, name, external string) raftfsm.Command {
		return &raftfsm.PutGroup{Group: raftfsm.Group{ID: key, IdP: "corp", Name: name, ExternalID: external}}
	}
	join := func(key string) raftfsm.Command { return &raftfsm.PutMembers{Group: key, Add: []string{"ac"}} }
	// All steps of the test share one cache of group memberships, so a step fails if its change leaves stale groups in the cache.
	var cache groupsCache
	type commands = []raftfsm.Command
	for _, step := range []struct {
		name     string
		commands commands
		want     []string
	}{
		{"nothing is provisioned", commands{&raftfsm.PutIdentityProvider{Provider: provider}}, []string{id}},
		{"only users are", commands{
			&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "ann", User: ann, Active: true}},
		}, []string{id}},
		{"the group is", commands{group("g", "Contractors", id), join("g")}, []string{"Contractors", id}},
		{"the group is renamed", commands{group("g", "Externals", id)}, []string{"Externals", id}},
		{"the user is removed", commands{&raftfsm.PutMembers{Group: "g", Remove: []string{"ac"}}}, nil},
		{"the last group is deleted", commands{join("g"), &raftfsm.DeleteGroup{ID: "g", Remember: true}}, nil},
		{"the provider is applied again", commands{&raftfsm.PutIdentityProvider{Provider: provider}}, nil},
		{"a name is another group's id", commands{group("g", "Admins", "00g1"), group("own", "00g1", "00g2"), join("own")}, []string{"00g2"}},
		{"a name could be such an id", commands{group("own", unprovisioned, "00g2")}, []string{"00g2"}},
		{"the provider sends ids as names", commands{group("own", unprovisioned, "")}, []string{unprovisioned}},
		{"and as ids too", commands{group("own", unprovisioned, unprovisioned)}, []string{unprovisioned}},
	} {
		for _, c := range step.commands {
			s.do(c)
		}
		p, _ := s.Read().IdentityProvider("corp")
		known := sources{s.Read(), p, &raftfsm.User{ID: ann}, userClaims{groups: GroupsClaim{Names: []string{id}, Known: true}}, &cache}
		facts := known.resolve(time.Now())
		got, unknown := facts.Groups, facts.GroupsUnknown
		if want := qualifyGroups("corp", step.want); !slices.Equal(got, want) || unknown != "" {
			t.Errorf("%s: groups = %q (unknown: %q), want %q", step.name, got, unknown, want)
		}
	}
}
