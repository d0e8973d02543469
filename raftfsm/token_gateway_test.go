package raftfsm

import (
	"slices"
	"testing"
)

// rotateToken returns a command that replaces a token. The old token expires at time 200, and the new one at 900.
func rotateToken(old, id string, h byte) *RotateGatewayToken {
	return &RotateGatewayToken{Time: 100, Old: old, EndTime: 200, ID: id, Hash: hashOf(h), ExpireTime: 900}
}

// owned returns a state in which the user ann owns the agent "FinanceAgent", and that agent's token "t2" was issued for the user bob.
func owned(t testing.TB) *replica {
	r := signedIn(t)
	issue := token("t2", "FinanceAgent", 2)
	issue.Token.User = bob
	issue.Token.Name = "laptop"
	issue.Token.Upstreams = []string{"ledger"}
	issue.Token.ExpireTime = 500
	r.must(&PutAgent{Time: 2, Agent: Agent{Name: "FinanceAgent", Owner: ann}}, issue)
	return r
}

func TestGatewayTokenCanBeRotatedOnlyOnceAndOnlyWhileValid(t *testing.T) {
	revoke := func(kind SubjectKind, subject string) []Command {
		return []Command{&Revoke{Time: 50, Revocation: Revocation{ID: "r2", Kind: kind, Subject: subject}}}
	}
	late := rotateToken("t2", "t3", 3)
	late.Time = 500
	runAttempts(t, owned, []attempt{
		{"a token", nil, rotateToken("t2", "t3", 3), nil},
		{"the new one too", []Command{rotateToken("t2", "t3", 3)}, rotateToken("t3", "t4", 4), nil},
		{"one that is replaced", []Command{rotateToken("t2", "t3", 3)}, rotateToken("t2", "t4", 4), ErrConflict},
		{"one that is not there", nil, rotateToken("none", "t3", 3), ErrNotFound},
		{"by itself", nil, rotateToken("t2", "t2", 3), ErrExists},
		{"one that has expired", nil, late, ErrExpired},
		{"a revoked one", revoke(RevokeToken, "t2"), rotateToken("t2", "t3", 3), ErrRevoked},
		{"one of a revoked agent", revoke(RevokeAgent, "FinanceAgent"), rotateToken("t2", "t3", 3), ErrRevoked},
		{"one for a revoked user", revoke(RevokeUser, bob), rotateToken("t2", "t3", 3), ErrRevoked},
	})
	r := owned(t)
	r.must(rotateToken("t2", "t3", 3))
	old, _ := r.Read().GatewayToken("t2")
	next, _ := r.Read().GatewayToken("t3")
	if old.ExpireTime != 200 || old.ReplacedBy != "t3" || next.ExpireTime != 900 || next.Agent != old.Agent || next.User != bob ||
		next.Name != "laptop" ||
		!slices.Equal(next.Upstreams, old.Upstreams) {
		t.Errorf("new token = %+v, old token = %+v; want the same scope, and the old one replaced and expiring at 200", next, old)
	}
}

func TestLastUseOfAGatewayTokenNeverMovesBackwards(t *testing.T) {
	r := owned(t)
	r.must(
		&UseGatewayTokens{Uses: []TokenUse{{"none", 70}, {"t2", 70}}},
		// This report of a use at time 60 arrives late, and must not overwrite the use at time 70.
		&UseGatewayTokens{Uses: []TokenUse{{"t2", 60}}},
	)
	if x, _ := r.Read().GatewayToken("t2"); x.UseTime != 70 {
		t.Errorf("UseTime = %d, want 70", x.UseTime)
	}
}

// An owner who leaves may keep copies of the agent's tokens. Those tokens are marked, so that the next owner knows which to replace.
func TestTokensOfAnAgentAreMarkedAsExposedWhenItsOwnerLeaves(t *testing.T) {
	for name, c := range map[string]struct {
		commands []Command
		left     int64
		seen     string
	}{
		"stays":                   {nil, 0, ""},
		"signs out":               {[]Command{&EndSession{ID: "s1"}}, 0, ""},
		"another user is revoked": {[]Command{&Revoke{Time: 70, Revocation: Revocation{ID: "r2", Kind: RevokeUser, Subject: bob}}}, 0, ""},
		"is revoked":              {[]Command{&Revoke{Time: 70, Revocation: Revocation{ID: "r2", Kind: RevokeUser, Subject: ann}}}, 70, ann},
		"is deactivated":          {[]Command{scimUser("ac", ann, true), scimUser("ac", ann, false)}, 60, ann},
		"is deactivated and back": {[]Command{scimUser("ac", ann, true), scimUser("ac", ann, false), scimUser("ac", ann, true)}, 0, ann},
		"has left before the token": {
			[]Command{scimUser("ac", ann, true), scimUser("ac", ann, false), rotateToken("t2", "t3", 3), revokeToken("t2")}, 60, "",
		},
		"is followed by another": {
			[]Command{scimUser("ac", ann, true), scimUser("ac", ann, false), &PutAgent{Time: 80, Agent: Agent{Name: "FinanceAgent", Owner: bob}}},
			0,
			ann,
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := owned(t)
			r.must(c.commands...)
			v := r.Read()
			a, _ := v.Agent("FinanceAgent")
			if left := v.OwnerLeft(a); left != c.left {
				t.Errorf("the owner left at %d, want %d", left, c.left)
			}
			for x := range v.GatewayTokens() {
				if x.Agent == a.Name && x.ID != "t1" && x.RevokedIndex == 0 && x.SeenBy != c.seen {
					t.Errorf("token %s was seen by %q, want %q", x.ID, x.SeenBy, c.seen)
				}
			}
		})
	}
}

func revokeToken(id string) *Revoke {
	return &Revoke{Time: 90, Revocation: Revocation{ID: "end " + id, Kind: RevokeToken, Subject: id}}
}

// After the backup, a token's lifetime is shortened by a rotation, and the token is flagged because its agent's owner has left. Restoring
// the backup must undo neither change.
func TestRestoreKeepsTheCurrentRotationStateOfAToken(t *testing.T) {
	r := owned(t)
	archive := snapshotOf(t, r.State)
	r.must(
		&UseGatewayTokens{Uses: []TokenUse{{"t2", 70}}}, &Revoke{Time: 70, Revocation: Revocation{ID: "r2", Kind: RevokeUser, Subject: ann}},
		rotateToken("t2", "t3", 3),
	)
	v := restore(t, r, archive, true).Read()
	x, _ := v.GatewayToken("t2")
	if !usable(v, "t2") || x.ExpireTime != 200 || x.SeenBy != ann || x.UseTime != 70 || x.ReplacedBy != "t3" || x.Name != "laptop" {
		t.Errorf("token %+v, want it usable, with the expiry, SeenBy, UseTime and ReplacedBy of the current state", x)
	}
	if a, _ := v.Agent("FinanceAgent"); a.Owner != ann || v.OwnerLeft(a) != 70 {
		t.Errorf("agent = %+v with OwnerLeft = %d, want owner ann and 70", a, v.OwnerLeft(a))
	}
}
