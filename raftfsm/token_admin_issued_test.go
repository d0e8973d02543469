package raftfsm

import "testing"

func TestPurgeKeepsAnExpiredAdminTokenThatIssuedAStillValidToken(t *testing.T) {
	raise, purge := &RaiseLevel{Time: 1, Level: Level12}, &Purge{ExpiredBefore: 200}
	revoke := &Revoke{Revocation: Revocation{ID: "r", Kind: RevokeToken, Subject: "long"}}
	for name, c := range map[string]struct {
		do   []Command
		want int
	}{
		"before a purge":      {nil, 3},
		"with a valid token":  {[]Command{raise, purge}, 2},
		"after a revocation":  {[]Command{raise, revoke, purge}, 0},
		"after the retention": {[]Command{raise, &Purge{ExpiredBefore: 200 + issuerRetention.Milliseconds()}}, 0},
		"during an upgrade":   {[]Command{purge}, 0},
	} {
		r := populated(t)
		r.must(
			&PutAdminToken{Token: AdminToken{ID: "short", Role: "owner", Hash: hashOf(20), IssuedBy: "a1", ExpireTime: 100}},
			&PutAdminToken{Token: AdminToken{ID: "unused", Role: "owner", Hash: hashOf(21), IssuedBy: "a1", ExpireTime: 100}},
			&PutAdminToken{Token: AdminToken{ID: "long", Role: "owner", Hash: hashOf(22), IssuedBy: "short"}},
		)
		r.must(c.do...)
		if got := len(r.Read().AdminTokensIssuedWith("a1")); got != c.want {
			t.Errorf("%s: %d tokens derive from the first, want %d", name, got, c.want)
		}
	}
}
