package credential

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// idTokenOf returns an ID token with only a subject and a fake signature. That suffices, because the signature of a token that comes
// directly from the token endpoint is not verified.
func idTokenOf(subject string) string {
	part := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	return part(`{"alg":"RS256"}`) + "." + part(fmt.Sprintf(`{"sub":%q}`, subject)) + "." + part("signature")
}

// When the user reconnects an account, the authorization server issues no new refresh token. The gateway keeps the previous one, unless it
// belongs to another account or may already have been used up.
func TestReconnectingKeepsTheRefreshToken(t *testing.T) {
	answer := func(subject, more string) string {
		if subject != "" {
			more += `,"id_token":"` + idTokenOf(subject) + `"`
		}
		return `{"access_token":"t","token_type":"Bearer","expires_in":3600` + more + `}`
	}
	for name, c := range map[string]struct {
		first, second string // the subject in the ID token when the user first connects, and when they reconnect
		reuse         string
		meanwhile     func(*fixture, *raftfsm.Credential)
		lost          bool
	}{
		"nobody is named":        {},
		"the same account":       {first: "ann", second: "ann"},
		"another account":        {first: "ann", second: "ben", lost: true},
		"one is not named":       {first: "ann"},
		"under way":              {meanwhile: underWay, lost: true},
		"recovered":              {meanwhile: recovered, lost: true},
		"recovered, not rotated": {meanwhile: recovered, reuse: "non-rotating"},
		"under way, not rotated": {meanwhile: underWay, reuse: "non-rotating"},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			u := *f.setUpAccounts(a)
			u.Reuse = c.reuse
			f.putOAuthCRM(u)
			a.setTokenHandler(respondWith(200, answer(c.first, `,"refresh_token":"first"`)))
			before := f.connect()
			if c.meanwhile != nil {
				c.meanwhile(f, before)
			}
			a.setTokenHandler(respondWith(200, answer(c.second, "")))
			now := f.connect()
			if now.Generation != before.Generation+1 || (len(now.RefreshHash) == 0) != c.lost || (now.RefreshTime == 0) != c.lost {
				t.Fatalf("credential %+v became %+v, want the next generation with refresh token lost = %v", before, now, c.lost)
			}
			if c.lost {
				return
			}
			sealed, _ := f.store.Read().Secret(raftfsm.RefreshSecret(now.ID, now.Generation))
			if token, err := f.sealing.open(sealed); err != nil || token.ExposeString() != "first" {
				t.Errorf("the stored refresh token is not the first one (err %v)", err)
			}
		})
	}
}

func recovered(f *fixture, c *raftfsm.Credential) {
	f.apply(&raftfsm.Barrier{Recovered: c.ModifyIndex})
}

func underWay(f *fixture, c *raftfsm.Credential) {
	f.apply(&raftfsm.BeginRefresh{Time: 1, Credential: c.ID, Generation: c.Generation, Attempt: "a1", Node: "n2", Deadline: 2})
}
