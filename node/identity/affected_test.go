package identity

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCallerKnowsWhichRevocationsMayAffectIt(t *testing.T) {
	editor := Caller{verified: &verifiedToken{id: "t", origins: []string{"grant"}, session: "corp#s", agent: "A", user: "corp#ann"}}
	inDoubt := []Caller{{}, {verified: &verifiedToken{provider: "corp"}}, {verified: &verifiedToken{act: []string{"A", "B"}}}}
	for _, test := range []struct {
		kind       raftfsm.SubjectKind
		own, other string
	}{
		{raftfsm.RevokeUser, "corp#ann", "corp#bob"},
		{raftfsm.RevokeToken, "t", "other"},
		{raftfsm.RevokeToken, "grant", "other"},
		{raftfsm.RevokeAgent, "A", "C"},
		{raftfsm.RevokeSession, "corp#s", "corp#other"},
		{raftfsm.RevokeCredential, raftfsm.CredentialID("@corp", raftfsm.UserSubject("corp#ann")), "crm:gateway"},
	} {
		own, other := raftfsm.Subject{Kind: test.kind, ID: test.own}, raftfsm.Subject{Kind: test.kind, ID: test.other}
		if !editor.MayBeAffectedBy(own) || editor.MayBeAffectedBy(other) {
			t.Errorf("%v affects the caller: %t, and %v: %t; want only the first", own, editor.MayBeAffectedBy(own), other,
				editor.MayBeAffectedBy(other))
		}
		for i, c := range inDoubt {
			if !c.MayBeAffectedBy(other) {
				t.Errorf("caller %d, whose dependencies are not known, is not affected by %v", i, other)
			}
		}
	}
	if !editor.MayBeAffectedBy(raftfsm.Subject{Kind: raftfsm.RevokeEverything}) {
		t.Error("an emergency stop does not affect the caller")
	}
	editor.verified.traded.Email = "ann@corp.example"
	if !editor.MayBeAffectedBy(raftfsm.Subject{Kind: raftfsm.RevokeUser, ID: "corp#nickname"}) {
		t.Error("a traded token with an address is not affected by the revocation of another id")
	}
}
