package credential

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnBehalfTokenInUseIsRenewedBeforeItExpires(t *testing.T) {
	f, s := newFixture(t), newBothServers(t)
	release := make(chan struct{}, 1)
	s.setTokenHandler(func(url.Values) (int, string) {
		<-release
		return http.StatusOK, `{"access_token":"for-crm","token_type":"Bearer","expires_in":3600,` +
			`"issued_token_type":"urn:ietf:params:oauth:token-type:access_token"}`
	})
	defer close(release)
	u, id := f.putOnBehalfUpstream(s, raftfsm.GrantTokenExchange, nil), raftfsm.CredentialID("crm", raftfsm.UserSubject(ann))
	f.signIn(s, "first", IdentityTokens{Access: crypto.SecretString("of ann")}, "", time.Now().Add(24*time.Hour))
	release <- struct{}{}
	if err := f.obtain(t.Context(), u, id, 0); err != nil {
		t.Fatal(err)
	}
	f.clock.Add(int64(50 * time.Minute))
	// The authorization server is holding back the renewed token. The call must get the current token (generation 1) without waiting.
	if got, err := f.Credential(t.Context(), u, ann); err != nil || got.Generation != 1 {
		t.Fatalf("got generation %d (%v), want 1 without waiting for the renewal", got.Generation, err)
	}
	release <- struct{}{}
	renewed := f.waitForGeneration(id, 2)
	if _, planned := f.renewals.planned.Get(renewalKeyOf(renewed)); planned {
		t.Error("the renewal of a token that no call has used is planned")
	}
}

func TestOnlyACallKeepsAnAccountAwake(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	a.setTokenHandler(respondWith(http.StatusOK,
		`{"access_token":"at","expires_in":3600,"refresh_token":"rt","refresh_token_expires_in":7776000}`))
	account := f.connect()
	u, _ := f.store.Read().Upstream(account.Upstream)
	if _, err := f.LocalCredential(t.Context(), u, account.User()); err != nil || f.renewals.planned.Len() != 0 {
		t.Fatalf("a list has planned %d renewals (error %v), want none", f.renewals.planned.Len(), err)
	}
	f.clock.Add(int64(50 * time.Minute))
	if got, err := f.Credential(t.Context(), u, account.User()); err != nil || got.Generation != account.Generation {
		t.Fatalf("got generation %d (%v), want %d without waiting for the renewal", got.Generation, err, account.Generation)
	}
	f.waitForGeneration(account.ID, account.Generation+1)
}

// waitForGeneration waits until a credential has been renewed.
func (f *fixture) waitForGeneration(id string, want uint64) *raftfsm.Credential {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	for {
		view := f.store.Read()
		c, _ := view.Credential(id)
		if c.Generation == want {
			return c
		}
		if view.WatchCredential(id).Wait(ctx) != nil {
			f.t.Fatalf("the token is still in generation %d, want %d", c.Generation, want)
		}
	}
}

func TestProviderOutageFailsOnlyTheGrantsThatNeedIt(t *testing.T) {
	for name, test := range map[string]struct {
		grant         raftfsm.Grant
		signInExpires time.Duration
		needsProvider bool
	}{
		"exchange of a current sign-in":  {raftfsm.GrantTokenExchange, time.Hour, false},
		"exchange of an expired sign-in": {raftfsm.GrantTokenExchange, -time.Minute, true},
		"identity assertion":             {raftfsm.GrantIDJAG, time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			provider := newBothServers(t)
			server := newBothServers(t)
			server.setTokenHandler(func(url.Values) (int, string) {
				return http.StatusOK, `{"access_token":"issued","token_type":"Bearer","expires_in":600}`
			})
			u := f.putOnBehalfUpstream(server, test.grant, func(u *raftfsm.Upstream) { u.Audience = "https://as.example" })
			expires := time.Now().Add(test.signInExpires)
			f.signIn(provider, "s1", IdentityTokens{crypto.SecretString("ann's"), idToken(expires)}, "refresh 1", expires)
			provider.Close()
			// While the identity provider is down, the error must not be ErrConnect, which would ask the user for a sign-in that cannot succeed.
			if _, err := f.Credential(t.Context(), u, ann); (err != nil) != test.needsProvider || errors.Is(err, ErrConnect) {
				t.Errorf("Credential = %v, want a failure: %t, and never ErrConnect", err, test.needsProvider)
			}
		})
	}
}
