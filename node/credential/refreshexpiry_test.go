package credential

import (
	"net/http"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRefreshTokenLifetimeDeterminesTheRefreshSchedule(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpAccounts(a)
	a.setTokenHandler(respondWith(http.StatusOK,
		`{"access_token":"at","expires_in":86400,"refresh_token":"rt","refresh_token_expires_in":1000}`))
	account := f.connect()
	refreshed, failure := endpoint{f.Manager}.Refresh(t.Context(), account, crypto.SecretString("rt"))
	if failure != nil {
		t.Fatal(failure.Reason)
	}
	signIn, err := f.Identity(SignIn{
		User: ann, Provider: &raftfsm.IdentityProvider{Name: "corp", Scopes: []string{raftfsm.ScopeOffline}},
		Tokens:  IdentityTokens{Access: crypto.SecretString("at")},
		Refresh: crypto.SecretString("other"), RefreshExpires: time.Now().Add(1000 * time.Second),
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, at := range map[string]time.Time{
		"the refresh of a new account":    time.UnixMilli(account.RefreshTime),
		"the refresh of a new sign-in":    time.UnixMilli(signIn.Credential.RefreshTime),
		"the window of a new account":     time.Now().Add(time.Duration(account.RenewalWindow) * time.Millisecond),
		"the window of a new sign-in":     time.Now().Add(time.Duration(signIn.Credential.RenewalWindow) * time.Millisecond),
		"the expiry of a refreshed token": refreshed.RefreshExpires,
	} {
		if left := time.Until(at); left < 500*time.Second || left > 1000*time.Second {
			t.Errorf("%s is in %s, want it late in the refresh token's 1000 seconds", name, left)
		}
	}
}
