package raftfsm

import (
	"bytes"
	"testing"
)

func TestErasedUserStaysAnonymousAndBlocked(t *testing.T) {
	const name = "Annabel"
	for kind, account := range map[string]SCIMUser{
		"linked by subject": {ID: "ac", IdP: "corp", UserName: name + "-login", User: ann, Active: true},
		"matched by email":  {ID: "ac", IdP: "corp", UserName: name + "@corp.example", Active: true},
	} {
		t.Run(kind, func(t *testing.T) {
			r, user, connection := connected(t), userOf("corp", "ann"), connectInNewFlow("named", ann, 2, "second")
			user.Name, user.Email, user.Login, user.Claims = name, name+"@corp.example", name, map[string]string{"given_name": name}
			connection[2].(*ConnectCredential).Credential.Account = name
			r.must(&PutUser{User: user}, &PutSCIMUser{SCIMUser: account, MatchByName: true})
			r.must(connection...)
			archive, erase := restored(t, snapshotOf(t, r.State)), &EraseUser{Time: 150, User: ann}
			r.refuses(ErrConflict, erase)
			r.refuses(ErrNotFound, &EraseUser{User: "corp#nobody"})
			account.Active = false
			r.must(&PutSCIMUser{Time: 100, SCIMUser: account, MatchByName: true}, erase)
			for when, state := range map[string]*replica{"erasure": r, "restore": restoredOver(r, archive)} {
				signIn := annSignsIn(provider("corp", 0))
				signIn[2].(*PutSession).User = user
				state.must(signIn[:2]...)
				state.refuses(ErrRevoked, signIn[2])
				if bytes.Contains(snapshotOf(t, state.State), []byte(name)) {
					t.Errorf("the state holds the user's name after the %s", when)
				}
			}
		})
	}
}
