package raftfsm

import (
	"slices"
	"testing"
)

// dora is the id of a user whose SCIM record does not contain her OpenID subject, so that it can be matched to her only by name.
const dora = "corp#0a21f0f2"

// nicknamed returns a SCIM user whose external id is the mail nickname, as Microsoft Entra provisions it by default.
func nicknamed(id string, active bool) *PutSCIMUser {
	return &PutSCIMUser{Time: 60, MatchByName: true, SCIMUser: SCIMUser{
		ID: id, IdP: "corp", UserName: id + "@corp.example", ExternalID: "nick-" + id, User: "corp#nick-" + id,
		Emails: []string{"Dora@corp.example"}, Active: active,
	}}
}

func signInDora(n byte) []Command {
	flow := "flow of dora " + string('0'+n)
	c := session("s-dora-"+string('0'+n), 80+n, flow, "c-dora")
	c.Session.User, c.MatchByName = dora, true
	c.User = User{ID: dora, IdP: "corp", Subject: "0a21f0f2", Email: "dora@corp.example", Login: "dora@corp.example"}
	return []Command{loginFlow(flow, "corp"), take(flow, "c-dora"), c}
}

// A SCIM record that shares only an email address or login name with a user can block that user, but can never grant access.
func TestInactiveSCIMRecordBlocksTheUserWithTheSameEmailOrLogin(t *testing.T) {
	own := func(active bool) Command {
		return &PutSCIMUser{Time: 60, MatchByName: true, SCIMUser: SCIMUser{
			ID: "own", IdP: "corp", UserName: "d@corp.example", User: dora, Active: active,
		}}
	}
	elsewhere := nicknamed("dora", false)
	elsewhere.SCIMUser.IdP, elsewhere.SCIMUser.User = "other", "other#dora"
	asBefore := nicknamed("dora", false)
	asBefore.MatchByName = false
	in := signInDora(1)
	for name, c := range map[string]struct {
		do  []Command
		out bool
	}{
		"deactivated":               {[]Command{nicknamed("dora", true), nicknamed("dora", false)}, true},
		"provisioned as inactive":   {[]Command{nicknamed("dora", false)}, true},
		"active again":              {[]Command{nicknamed("dora", false), nicknamed("dora", true)}, false},
		"of another provider":       {[]Command{elsewhere}, false},
		"by an older version":       {[]Command{asBefore}, false},
		"has an account of her own": {[]Command{own(true), nicknamed("dora", true), nicknamed("dora", false)}, false},
		"gets one afterwards":       {[]Command{nicknamed("dora", false), own(true)}, false},
		"her own is inactive":       {[]Command{own(false), nicknamed("dora", false), nicknamed("dora", true)}, true},
		"her own becomes so later":  {[]Command{nicknamed("dora", false), own(true), own(false), nicknamed("dora", true)}, true},
		"another one is active":     {[]Command{nicknamed("newcomer", true), nicknamed("dora", true), nicknamed("dora", false)}, false},
		"barred, account deleted": {
			[]Command{nicknamed("dora", false), &DeleteSCIMUser{Time: 70, ID: "dora"}, nicknamed("again", true)}, true,
		},
		"barred and let in by an operator": {[]Command{nicknamed("dora", false), &PutAccess{Time: 70, User: dora}}, false},
		"barred without any account":       {[]Command{&PutAccess{Time: 70, User: dora, Barred: true}, nicknamed("dora", true)}, true},
		"let in, and deactivated once more": {
			[]Command{nicknamed("dora", false), &PutAccess{Time: 70, User: dora}, nicknamed("dora", true), nicknamed("dora", false)}, true,
		},
		"the account was inactive before her": {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := fuzzed(t)
			r.must(in...)
			r.must(c.do...)
			u, _ := r.Read().User(dora)
			if u.Disabled != c.out || (c.out && u.RevokedIndex == 0) {
				t.Fatalf("the user is %+v, want disabled %t", u, c.out)
			}
			if c.out {
				checkNoAccess(t, r.Read(), dora)
				again := signInDora(2)
				r.must(again[:2]...)
				r.refuses(ErrRevoked, again[2])
			}
		})
	}
}

// The test also gives the departed user's email address to a new employee. That employee must not be blocked, nor be revoked when the
// departed user's SCIM record is deleted.
func TestInactiveSCIMUserBlocksUserWhoNeverSignedIn(t *testing.T) {
	r := fuzzed(t)
	r.must(nicknamed("dora", true), nicknamed("dora", false))
	first := signInDora(1)
	r.must(first[:2]...)
	r.refuses(ErrRevoked, first[2])
	if a, barred := r.Read().BlockingSCIMUser(&first[2].(*PutSession).User); !barred || a.ID != "dora" {
		t.Errorf("BlockingAccount = %+v, want the account dora", a)
	}
	r.must(nicknamed("newcomer", true), first[2])
	if got := r.Read().AffectedUsers(&nicknamed("dora", false).SCIMUser); slices.Contains(got, dora) {
		t.Errorf("the old account affects %q, want the new user excluded", got)
	}
	r.must(nicknamed("dora", false), &DeleteSCIMUser{Time: 70, ID: "dora"})
	if u, _ := r.Read().User(dora); u.Disabled || u.RevokedIndex != 0 {
		t.Errorf("the new user was disabled or revoked: %+v", u)
	}

	r = fuzzed(t)
	r.must(nicknamed("dora", false), &PutAccess{Time: 70, User: dora})
	r.must(first...)
	r.refuses(ErrConflict, &PutAccess{Time: 70, User: ann, Barred: true}) // An operator cannot block ann while her SCIM user is active.
	r.refuses(ErrNotFound, &PutAccess{Time: 70, User: "nowhere#x"})
}

func TestRevokedUpstreamStaysStoppedUntilAnOperatorReadmitsIt(t *testing.T) {
	// In this fixture, the upstream "ledger" is already stopped by a revocation.
	r := fuzzed(t)
	stopped := func(want SubjectKind, upstream string) {
		t.Helper()
		if got, is := r.Read().Stopped(upstream); is != (want != "") || got != want {
			t.Errorf("%s is stopped by %q, want %q", upstream, got, want)
		}
	}
	everything := &Revoke{Time: 90, Revocation: Revocation{
		ID: "all", Kind: RevokeEverything, Subject: Everything, Origin: "node-a", OriginIndex: r.Applied(),
	}}
	stopped(RevokeUpstream, "ledger")
	stopped("", "crm")
	r.must(everything)
	stopped(RevokeEverything, "ledger")
	stopped(RevokeEverything, "crm")
	r.must(&Admit{Time: 91, Kind: RevokeEverything, Subject: Everything})
	stopped(RevokeUpstream, "ledger")
	stopped("", "crm")
	// A node that was partitioned delivers its copy of the emergency stop only after the stop was lifted. The copy must have no effect.
	late := *everything
	late.Revocation.ID = "late"
	r.must(&late)
	stopped("", "crm")
	r.must(&Admit{Time: 92, Kind: RevokeUpstream, Subject: "ledger"})
	stopped("", "ledger")
	r.refuses(ErrNotFound, &Admit{Time: 93, Kind: RevokeUpstream, Subject: "ledger"})
	r.refuses(ErrNotFound, &Revoke{Time: 93, Revocation: Revocation{ID: "r9", Kind: RevokeUpstream, Subject: "nothing"}})
	pending := PendingSubjects{{RevokeUpstream, "crm"}: {}}
	if _, is := r.Read().With(&pending).Stopped("crm"); !is {
		t.Error("Stopped ignores a pending revocation")
	}
}
