package credential

import (
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newOfflineSignIn signs ann in at a provider that answers each refresh with the given fields beside the access token "new".
func newOfflineSignIn(t *testing.T, fields string) (*fixture, *bothServers) {
	f, s := newFixture(t), newBothServers(t)
	f.must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "corp", Issuer: s.URL, ClientID: "at corp", Scopes: []string{raftfsm.ScopeOffline},
	}})
	expires := time.Now().Add(time.Hour)
	f.signIn(s, "s1", IdentityTokens{crypto.SecretString("old"), idToken(expires)}, "refresh 1", expires)
	s.setTokenHandler(func(form url.Values) (int, string) {
		if form.Get("grant_type") != "refresh_token" {
			return http.StatusOK, `{"access_token":"for-` + form.Get("subject_token") + `","token_type":"Bearer","expires_in":3600}`
		}
		return http.StatusOK, `{"access_token":"new","token_type":"Bearer","expires_in":3600,` + fields + `}`
	})
	return f, s
}

const rotatedTokens = `"refresh_token":"refresh 2","id_token":"new id"`

// refreshSignIn refreshes ann's sign-in, and returns its new record.
func (f *fixture) refreshSignIn() *raftfsm.Credential {
	f.t.Helper()
	c, _ := identityOf(f.store.Read(), ann)
	if err := f.refresh.Renew(f.t.Context(), c.ID, c.Generation); err != nil {
		f.t.Fatal(err)
	}
	c, _ = identityOf(f.store.Read(), ann)
	return c
}

// mustOpen checks which tokens of a sign-in a node finds.
func (f *fixture) mustOpen(m *Manager, c *raftfsm.Credential, want ...string) {
	f.t.Helper()
	access, id, err := SignIns{m}.Open(c)
	if got := []string{access.ExposeString(), id.ExposeString()}; err != nil || !slices.Equal(got, want) {
		f.t.Fatalf("got the tokens %q (error %v), want %q", got, err, want)
	}
}

func TestSignInTokensStayInMemoryUntilTheyAreReleased(t *testing.T) {
	f, _ := newOfflineSignIn(t, rotatedTokens)
	other := f.manager(relation{f})
	first, _ := identityOf(f.store.Read(), ann)
	f.mustOpen(other, first, "", "")

	second := f.refreshSignIn()
	if second.ExpireTime == 0 {
		t.Error("the sign-in has no expiry, without which no call renews its claims")
	}
	f.mustOpen(other, second, "", "")
	f.mustOpen(f.Manager, second, "new", "new id")
	SignIns{f.Manager}.Release(first)
	f.mustOpen(f.Manager, second, "new", "new id")
	SignIns{f.Manager}.Release(second)
	f.mustOpen(f.Manager, second, "", "")

	third := f.refreshSignIn()
	SignIns{f.Manager}.ReleaseAll()
	f.mustOpen(f.Manager, third, "", "")
}

func TestFirstExchangeRefreshesASignInWithoutStoredTokens(t *testing.T) {
	f, s := newOfflineSignIn(t, rotatedTokens)
	f.must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantTokenExchange, TokenURL: s.URL + "/token", ClientID: "gateway",
		ClientAuth: raftfsm.ClientAuthNone,
	}})
	u, _ := f.store.Read().Upstream("crm")
	got, err := f.Credential(t.Context(), u, ann)
	if asked, _ := s.requests(); err != nil || sent(got) != "Bearer for-new" || len(asked) != 2 {
		t.Fatalf("got %q (error %v) after the requests %v, want one refresh and the exchange of its token", sent(got), err, asked)
	}
	c, _ := identityOf(f.store.Read(), ann)
	f.mustOpen(f.manager(relation{f}), c, "new", "new id")
}

func TestSignInTokensAreStoredIfTheyCannotBeReplacedOrAnOldNodeExpectsThem(t *testing.T) {
	level := raftfsm.FeatureSlimSignIns.Level()
	for name, c := range map[string]struct {
		level               uint16
		isRefreshable, want bool
	}{
		"normally":                {level, true, false},
		"without a refresh token": {level, false, true},
		"during the upgrade":      {level - 1, true, true},
	} {
		view := statetest.NewAt(t, c.level, "https://gateway.example").Read()
		if got := mustStoreSignInTokens(view, c.isRefreshable); got != c.want {
			t.Errorf("%s: the tokens are stored: %t, want %t", name, got, c.want)
		}
	}
}
