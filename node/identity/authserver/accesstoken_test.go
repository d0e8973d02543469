package authserver

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// currentKey returns the current key for signing access tokens.
func (f *fixture) currentKey() *jose.JSONWebKey {
	f.t.Helper()
	key, err := f.keys.Current(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	return key
}

func TestAccessTokenLifetimeFollowsTheSettings(t *testing.T) {
	f := newFixture(t)
	provider, _ := f.state.Read().IdentityProvider("corp")
	told, untold := *provider, *provider
	told.ProvisioningHash = []byte("h")
	f.state.Must(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "alice", User: "corp#alice", Active: true}})
	f.put("brief", Subject{User: "corp#alice", Expires: f.time().Add(5 * time.Minute)})
	for name, test := range map[string]struct {
		life                time.Duration
		provider            raftfsm.IdentityProvider
		app, agent, subject time.Duration
	}{
		"not given":                  {0, told, time.Hour, 10 * time.Minute, 5 * time.Minute},
		"not given, nobody tells":    {0, untold, time.Hour, 10 * time.Minute, 5 * time.Minute},
		"short":                      {time.Minute, told, time.Minute, time.Minute, time.Minute},
		"a day, leavers are told of": {24 * time.Hour, told, 24 * time.Hour, time.Hour, 5 * time.Minute},
		"a day, nobody tells":        {24 * time.Hour, untold, time.Hour, time.Hour, 5 * time.Minute},
	} {
		f.settings(func(s *raftfsm.Settings) { s.AccessTokenMillis = test.life.Milliseconds() })
		f.state.Must(&raftfsm.PutIdentityProvider{Provider: test.provider})
		app := f.redeem(f.approve(nil), nil).wants(t, "")
		agent := f.postToken(map[string]string{
			"grant_type": grantCredentials, "client_id": "FinanceAgent", "client_secret": f.agent,
		}).wants(t, "")
		subject := f.exchangeFor("brief", nil).wants(t, "")
		got := []int64{app.ExpiresIn, agent.ExpiresIn, subject.ExpiresIn}
		if want := []int64{int64(test.app.Seconds()), int64(test.agent.Seconds()), int64(test.subject.Seconds())}; !slices.Equal(got, want) {
			t.Errorf("%s: %v seconds, want %v", name, got, want)
		}
	}
	f.settings(func(s *raftfsm.Settings) { s.AccessTokenMillis = (24 * time.Hour).Milliseconds() })
	f.state.Must(&raftfsm.PutIdentityProvider{Provider: told})
	if got := accessLifetime(f.state.Read(), &AccessToken{User: "corp#bob", Authorization: "oa-1"}); got != time.Hour {
		t.Errorf("a user without a SCIM account gets %s, want an hour", got)
	}
}

func TestOnlySignedInClientsGetAnHourByDefault(t *testing.T) {
	f := newFixture(t)
	f.put("long", Subject{User: "corp#alice", Expires: f.time().Add(24 * time.Hour)})
	app := f.redeem(f.approve(nil), nil).wants(t, "")
	refreshed := f.renew(app.RefreshToken, nil).wants(t, "")
	agent, exchanged := f.postToken(f.credentialsFields()).wants(t, ""), f.exchangeFor("long", nil).wants(t, "")
	got := []int64{app.ExpiresIn, refreshed.ExpiresIn, agent.ExpiresIn, exchanged.ExpiresIn}
	if want := []int64{3600, 3600, 600, 600}; !slices.Equal(got, want) {
		t.Errorf("the tokens last %v seconds, want %v", got, want)
	}
}

func TestVerifyRefusesInvalidAccessTokens(t *testing.T) {
	f := newFixture(t)
	key := f.currentKey()
	claims := func(changes map[string]any) map[string]any {
		c := map[string]any{
			"iss": base, "aud": base, "sub": "x", "exp": f.time().Add(time.Minute).Unix(), "iat": f.time().Unix(),
			"sallyport": map[string]any{"agent": "x"},
		}
		for name, value := range changes {
			c[name] = value
		}
		return c
	}
	if _, err := f.Verify(f.sealJWT(jose.ES256, key, accessType, claims(nil))); err != nil {
		t.Fatal(err)
	}
	good := strings.Split(f.sealJWT(jose.ES256, key, accessType, claims(nil)), ".")
	public, err := key.Public().MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	for name, token := range map[string]string{
		"another issuer":         f.sealJWT(jose.ES256, key, accessType, claims(map[string]any{"iss": "https://other.test"})),
		"two audiences":          f.sealJWT(jose.ES256, key, accessType, claims(map[string]any{"aud": []string{base, "https://other.test"}})),
		"expired":                f.sealJWT(jose.ES256, key, accessType, claims(map[string]any{"exp": f.time().Unix()})),
		"without end":            f.sealJWT(jose.ES256, key, accessType, claims(map[string]any{"exp": nil})),
		"odd claims":             f.sealJWT(jose.ES256, key, accessType, claims(map[string]any{"scope": 1})),
		"another type":           f.sealJWT(jose.ES256, key, "JWT", claims(nil)),
		"key of another gateway": f.sealJWT(jose.ES256, jose.JSONWebKey{Key: otherKey(t), KeyID: key.KeyID}, accessType, claims(nil)),
		"unknown key":            f.sealJWT(jose.ES256, jose.JSONWebKey{Key: otherKey(t), KeyID: "k"}, accessType, claims(nil)),
		"public key as a secret": f.sealJWT(jose.HS256, jose.JSONWebKey{Key: public, KeyID: key.KeyID}, accessType, claims(nil)),
		"alg none":               "eyJhbGciOiJub25lIiwidHlwIjoiYXQrand0In0." + good[1] + ".",
		"without signature":      good[0] + "." + good[1] + ".",
		"claims of another":      good[0] + "." + good[1] + "x." + good[2],
		"too long":               strings.Repeat("x", maxAccessTokenBytes+1),
		"nothing":                "",
		"gateway token":          f.agent,
	} {
		if _, err := f.Verify(token); !errors.Is(err, ErrToken) {
			t.Errorf("%s: Verify = %v, want ErrToken", name, err)
		}
	}
	// A token becomes invalid when the gateway's public URL changes.
	token := f.sealJWT(jose.ES256, key, accessType, claims(nil))
	f.state.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://new.test"}})
	if _, err := f.Verify(token); !errors.Is(err, ErrToken) {
		t.Errorf("Verify of a token for the old public URL = %v, want ErrToken", err)
	}
}

func TestReplacedSigningKeyCannotBeUsedToForgeLongLivedTokens(t *testing.T) {
	f := newFixture(t)
	old := f.currentKey()
	view, now := f.state.Read(), f.time()
	sign := func(lifetime time.Duration) string {
		raw, err := f.sign(t.Context(), view, &AccessToken{Agent: "FinanceAgent", Audience: "a", Expires: now.Add(lifetime)})
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	genuine, forged := sign(signing.AccessLifetime(view)), sign(2*time.Hour)
	next := raftfsm.SigningKey{ID: "next", Public: []byte("{}"), SignTime: now.UnixMilli(), ExpireTime: now.Add(3 * time.Hour).UnixMilli()}
	sealed, _ := view.Secret(raftfsm.SigningSecret(old.KeyID))
	f.state.Must(&raftfsm.PutSigningKey{Key: next, Private: sealed.Sealed})
	if _, err := f.Verify(forged); !errors.Is(err, ErrToken) {
		t.Errorf("Verify of a token that outlasts the replaced key = %v, want ErrToken", err)
	}
	if _, err := f.Verify(genuine); err != nil {
		t.Errorf("Verify of a token from before the replacement: %v", err)
	}
	f.wait(2*time.Hour - time.Minute)
	if _, err := f.Parse(genuine); err != nil {
		t.Errorf("Parse of that token, which an allowance may extend: %v", err)
	}
	if keys := f.get(PathKeys).Body.String(); strings.Contains(keys, old.KeyID) {
		t.Errorf("the published keys are %s, want the replaced key gone", keys)
	}
}
