package identity

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestWritesForAnotherUserDoNotInvalidateCachedGroups(t *testing.T) {
	signIn := func(name string) raftfsm.Command {
		return &raftfsm.PutUser{User: raftfsm.User{
			ID: "corp#" + name, IdP: "corp", Subject: name, Groups: []string{"staff"}, GroupsTime: time.Now().UnixMilli(),
		}}
	}
	for source, arrive := range map[string]func(s *store, name string){
		"the sign-in": func(s *store, name string) { s.do(signIn(name)) },
		"SCIM": func(s *store, name string) {
			s.do(signIn(name))
			s.do(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "staff"}})
			s.do(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: name, IdP: "corp", UserName: name, User: "corp#" + name, Active: true}})
			s.do(&raftfsm.PutMembers{Group: "g", Add: []string{name}})
		},
	} {
		s := newStore(t)
		s.do(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
			Name: "corp", Issuer: "https://corp", GroupsClaim: "groups", ProvisioningHash: make([]byte, 32),
		}})
		arrive(s, "ann")
		a := New(Config{State: s})
		token := s.issueFor("t", "corp#ann")
		before := a.mustAuthenticate(t, token).Groups
		arrive(s, "bob")
		s.do(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUser, Subject: "corp#bob"}})
		if after := a.mustAuthenticate(t, token).Groups; len(after) != 1 || &after[0] != &before[0] {
			t.Errorf("groups from %s are %q at %p after a colleague came and left, want %q at %p", source, after, after, before, before)
		}
	}
}

// The token claims a group in which SCIM does not list the user. The user must count as a possible member, but not as a confirmed one.
func TestUnconfirmedGroupClaimMatchesTheGroupsIDAndItsCurrentAndFormerNames(t *testing.T) {
	s, a := provisionedCompany(t)
	header := token(t, map[string]string{"sub": "ann", "groups": "7"})
	for _, name := range []string{"temps", "agency"} {
		s.do(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "outer", IdP: "corp", Name: name, ExternalID: "7"}, KeepNames: []string{"temps"}})
		c, err := a.Authenticate(t.Context(), header, "/mcp/x")
		if err != nil {
			t.Fatal(err)
		}
		if !c.MayBeIn("corp#7") || !c.MayBeIn("corp#temps") || !c.MayBeIn("corp#"+name) || len(c.Groups) != 1 {
			t.Errorf("named %s: got the groups %q and the doubts %+v, want only inner, and the other names in doubt", name, c.Groups, c.Doubts)
		}
	}
}
