package credential

import (
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestExpiredUserClaimsAreRefreshedOnToolCallsButNotOnListRequests(t *testing.T) {
	for name, c := range map[string]struct {
		groupsClaim   string
		life          time.Duration
		isCall        bool
		wantRefreshes int
	}{
		"a call":                      {"groups", -time.Minute, true, 1},
		"a list":                      {"groups", -time.Minute, false, 0},
		"tokens that are still valid": {"groups", time.Minute, true, 0},
		"a provider without claims":   {"", -time.Minute, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := newFixture(t), newBothServers(t)
			f.must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
				Name: "corp", Issuer: s.URL, ClientID: "at corp", Scopes: []string{raftfsm.ScopeOffline}, GroupsClaim: c.groupsClaim,
			}})
			f.signIn(s, "s1", IdentityTokens{Access: crypto.SecretString("old")}, "refresh 1", time.Now().Add(time.Hour))
			f.clock.Add(int64(time.Hour - c.life))
			s.setTokenHandler(func(url.Values) (int, string) {
				return http.StatusOK, `{"access_token":"new","token_type":"Bearer","expires_in":7200,"refresh_token":"refresh 2"}`
			})
			signIn, _ := identityOf(f.store.Read(), ann)
			refreshed := f.store.Read().WatchCredential(signIn.ID)
			u := &raftfsm.Upstream{Name: "crm", Grant: raftfsm.GrantNone}
			find := f.LocalCredential
			if c.isCall {
				find = f.Credential
			}
			for range 3 {
				if _, err := find(t.Context(), u, ann); err != nil {
					t.Fatal(err)
				}
			}
			if asked := f.signInRenewals.asked.Len(); asked != c.wantRefreshes {
				t.Fatalf("the node asked for %d refreshes, want %d", asked, c.wantRefreshes)
			}
			if c.wantRefreshes > 0 {
				if err := refreshed.Wait(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			// Ask the leader for the refresh as another node would. That must cause no additional request to the identity provider, whether or not a
			// refresh was needed.
			if c.isCall {
				if err := f.Obtain(t.Context(), signIn.ID, signIn.Generation); err != nil {
					t.Fatal(err)
				}
			}
			if sent, _ := s.requests(); len(sent) != c.wantRefreshes {
				t.Errorf("the identity provider received %v, want %d refreshes", sent, c.wantRefreshes)
			}
		})
	}
}

func TestProvisionedUsersClaimsExpireOnlyIfTheirGroupsCameFromASignIn(t *testing.T) {
	f, s := newFixture(t), newBothServers(t)
	f.must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "corp", Issuer: s.URL, ClientID: "at corp", Scopes: []string{raftfsm.ScopeOffline}, GroupsClaim: "groups",
		ProvisioningHash: []byte("hash"),
	}})
	f.must(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "staff"}})
	f.signIn(s, "s1", IdentityTokens{Access: crypto.SecretString("old")}, "refresh 1", time.Now().Add(time.Hour))
	f.clock.Add(int64(2 * time.Hour))
	signIn, _ := identityOf(f.store.Read(), ann)
	for groupsTime, want := range map[int64]bool{0: false, 1: true} {
		f.must(&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann", GroupsTime: groupsTime}})
		if got := f.hasExpiredClaims(f.store.Read(), signIn); got != want {
			t.Errorf("with groups of the time %d, the claims have expired: %t, want %t", groupsTime, got, want)
		}
	}
}
