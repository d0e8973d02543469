package issuer

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func newECKey(t testing.TB, id string, curve elliptic.Curve, alg jose.SignatureAlgorithm) oauthtest.Key {
	t.Helper()
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return oauthtest.Key{ID: id, Algorithm: alg, Private: key}
}

func newRSAKey(t testing.TB, id string, bits int) oauthtest.Key {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, bits)
	if err != nil {
		t.Fatal(err)
	}
	return oauthtest.Key{ID: id, Algorithm: jose.RS256, Private: key}
}

func TestVerifyReadsTheClaims(t *testing.T) {
	f := newFixture(t)
	raw := f.provider.Sign("application/AT+JWT", f.claims(map[string]any{"groups": []string{"a", "b"}, "n": 1, "nbf": f.clock.Load() + 59}))
	token, err := f.Verify(t.Context(), f.record, raw)
	if err != nil {
		t.Fatal(err)
	}
	if token.Type != "at+jwt" || token.Issuer != f.provider.Issuer() || token.Subject != "alice" || token.ID != "j1" ||
		!token.Issued.Equal(f.time()) {
		t.Errorf("token = %+v, want the type, issuer, subject, id and time that were signed", token)
	}
	if len(token.Audience) != 1 || token.Audience[0] != "https://gateway.example" {
		t.Errorf("audience %q, want only https://gateway.example", token.Audience)
	}
	if groups, ok := token.Strings("groups"); !ok || len(groups) != 2 {
		t.Errorf("groups %q, %t, want 2 groups", groups, ok)
	}
	if _, ok := token.Strings("n"); ok || token.String("n") != "" || token.String("absent") != "" {
		t.Error("a numeric or absent claim was read as a string")
	}
	if got := IssuerOf(raw); got != f.provider.Issuer() {
		t.Errorf("IssuerOf = %q, want the provider's issuer", got)
	}
}

func TestVerifyAcceptsPublicKeyAlgorithms(t *testing.T) {
	f := newFixture(t)
	_, ed, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	rs := newRSAKey(t, "rs", 2048)
	keys := []oauthtest.Key{
		rs,
		{ID: "ps", Algorithm: jose.PS512, Private: rs.Private},
		{ID: "ed", Algorithm: jose.EdDSA, Private: ed},
		newECKey(t, "es256", elliptic.P256(), jose.ES256),
		newECKey(t, "es384", elliptic.P384(), jose.ES384),
		newECKey(t, "es512", elliptic.P521(), jose.ES512),
	}
	f.provider.Publish(keys...)
	for _, key := range keys {
		f.want(key, nil)
	}
	f.wantFetches(1)
	// Some providers that have only one key omit the key id from their tokens.
	nameless := rs
	nameless.ID = ""
	f.want(nameless, nil)
}

func TestVerifyRefusesInvalidTokens(t *testing.T) {
	f := newFixture(t)
	now := f.clock.Load()
	good := f.claims(nil)
	stranger, other := newECKey(t, "k1", elliptic.P256(), jose.ES256), newRSAKey(t, "k1", 2048)
	strong, weak := newRSAKey(t, "rs", 2048), newRSAKey(t, "weak", 1024)
	encryption := oauthtest.Key{ID: "enc", Algorithm: jose.ES256, Private: f.provider.Key.Private, Use: "enc"}
	f.provider.Publish(f.provider.Key, strong, weak, encryption)
	der, err := x509.MarshalPKIXPublicKey(strong.Public().Key)
	if err != nil {
		t.Fatal(err)
	}
	confused := oauthtest.Key{ID: "rs", Algorithm: jose.HS256, Private: pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})}
	payload, err := json.Marshal(good)
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	signed := f.provider.Sign("", good)
	parts := strings.Split(signed, ".")
	changed := func(changes map[string]any) string { return f.provider.Sign("", f.claims(changes)) }

	for name, raw := range map[string]string{
		"nothing":                    "",
		"not a JWS":                  "a.b.c",
		"alg none":                   encode([]byte(`{"alg":"none"}`)) + "." + encode(payload) + ".",
		"alg none, with a signature": encode([]byte(`{"alg":"none","kid":"k1"}`)) + "." + parts[1] + "." + parts[2],
		"HS256 with the public key":  confused.Sign(nil, good),
		"signed by somebody else":    stranger.Sign(nil, good),
		"key in the header":          stranger.Sign(map[string]any{"jwk": stranger.Public()}, good),
		"key address in the header": stranger.Sign(
			map[string]any{"jku": f.provider.Issuer() + "/other", "x5u": f.provider.Issuer()}, good,
		),
		"algorithm of another kind of key": other.Sign(nil, good),
		"short RSA key":                    weak.Sign(nil, good),
		"key for encryption":               encryption.Sign(nil, good),
		"critical header":                  f.provider.Key.Sign(map[string]any{"crit": []string{"b64"}, "b64": true}, good),
		"long kid":                         newECKey(t, strings.Repeat("k", 257), elliptic.P256(), jose.ES256).Sign(nil, good),
		"other payload":                    parts[0] + "." + encode([]byte(strings.Replace(string(payload), "alice", "bob", 1))) + "." + parts[2],
		"no signature":                     parts[0] + "." + parts[1] + ".",
		"issuer with a slash":              changed(map[string]any{"iss": f.provider.Issuer() + "/"}),
		"no issuer":                        changed(map[string]any{"iss": nil}),
		"no exp":                           changed(map[string]any{"exp": nil}),
		"expired":                          changed(map[string]any{"exp": now - 60}),
		"exp as text":                      changed(map[string]any{"exp": "4102444800"}),
		"exp in milliseconds":              changed(map[string]any{"exp": (now + 60) * 1000}),
		"future nbf":                       changed(map[string]any{"nbf": now + 3600}),
		"future iat":                       changed(map[string]any{"iat": now + 3600}),
		"aud of another type":              changed(map[string]any{"aud": []any{"a", nil}}),
		"oversized":                        changed(map[string]any{"more": strings.Repeat("x", maxTokenBytes)}),
		"duplicate claims":                 f.provider.Sign("", strings.Replace(string(payload), "{", `{"sub":"admin",`, 1)),
		"duplicate claims inside":          f.provider.Sign("", strings.Replace(string(payload), "{", `{"act":{"sub":"a","sub":"b"},`, 1)),
		"claims that are null":             f.provider.Sign("", "null"),
		"claims that are a list":           f.provider.Sign("", "[]"),
		"logout token": changed(map[string]any{"events": map[string]any{
			"http://schemas.openid.net/event/backchannel-logout": map[string]any{},
		}}),
		"security event with exp and sub": f.provider.Sign("secevent+jwt", f.claims(map[string]any{"events": map[string]any{}})),
	} {
		t.Run(name, func(t *testing.T) {
			// Advance past the rate limit, so that each case can trigger a fetch of the keys.
			f.pass(fetchInterval)
			if _, err := f.Verify(t.Context(), f.record, raw); !errors.Is(err, ErrToken) {
				t.Errorf("error %v, want %v", err, ErrToken)
			}
		})
	}
	f.want(f.provider.Key, nil)
}

func TestSecurityEventTokenNeedsNoExpiryClaim(t *testing.T) {
	f := newFixture(t)
	events := map[string]any{"events": map[string]any{}, "exp": nil}
	if _, err := f.VerifyEvent(t.Context(), f.record, f.provider.Sign("secevent+jwt", f.claims(events))); err != nil {
		t.Errorf("an event without exp was refused: %v", err)
	}
	for name, changes := range map[string]map[string]any{
		"expired":      {"exp": f.clock.Load() - 60},
		"other issuer": {"iss": f.provider.Issuer() + "/"},
		"no issuer":    {"iss": nil},
	} {
		if _, err := f.VerifyEvent(t.Context(), f.record, f.provider.Sign("secevent+jwt", f.claims(changes))); !errors.Is(err, ErrToken) {
			t.Errorf("%s: error %v, want %v", name, err, ErrToken)
		}
	}
}

func TestGracePeriodRelaxesOnlyTheExpiryCheck(t *testing.T) {
	now := time.Unix(1e9, 0)
	for expiredFor, want := range map[time.Duration]error{time.Hour: nil, 2 * time.Hour: ErrToken} {
		token := Token{NotBefore: now, Expires: now.Add(-expiredFor)}
		if err := token.checkTimes(now, time.Hour); !errors.Is(err, want) {
			t.Errorf("expired for %v: error %v, want %v", expiredFor, err, want)
		}
	}
}

func TestClockSkewIsTolerated(t *testing.T) {
	now := time.Unix(1e9, 0)
	at := func(d time.Duration) time.Time { return now.Add(d) }
	for name, c := range map[string]struct {
		token Token
		want  error
	}{
		"just expired":      {Token{Expires: at(-59 * time.Second)}, nil},
		"expired":           {Token{Expires: at(-time.Minute)}, ErrToken},
		"soon valid":        {Token{NotBefore: at(time.Minute)}, nil},
		"not valid yet":     {Token{NotBefore: at(61 * time.Second)}, ErrToken},
		"issued in advance": {Token{Issued: at(time.Minute)}, nil},
		"issued later":      {Token{Issued: at(61 * time.Second)}, ErrToken},
	} {
		if err := c.token.checkTimes(now, 0); !errors.Is(err, c.want) {
			t.Errorf("%s: error %v, want %v", name, err, c.want)
		}
	}
}

func FuzzToken(f *testing.F) {
	encode := base64.RawURLEncoding.EncodeToString
	f.Add(`{"alg":"RS256","kid":"k1","typ":"JWT"}`, `{"iss":"https://idp.example","aud":["a"],"exp":1.5e9}`, "sig")
	f.Add(`{"alg":"none"}`, `{"iss":null}`, "")
	f.Add(`{"alg":"ES256","crit":["b64"],"b64":false}`, `{"iss":"a","iss":"b"}`, "x")
	f.Fuzz(func(t *testing.T, header, payload, signature string) {
		raw := encode([]byte(header)) + "." + encode([]byte(payload)) + "." + encode([]byte(signature))
		_, token, err := parse(raw)
		if err != nil && !errors.Is(err, ErrToken) {
			t.Errorf("parse = %v, want ErrToken", err)
		}
		// IssuerOf and parse must read the same issuer from a token, or the token could be verified against the wrong identity provider.
		if err == nil && token.Issuer != "" && token.Issuer != IssuerOf(raw) {
			t.Errorf("IssuerOf = %q, but parse found the issuer %q", IssuerOf(raw), token.Issuer)
		}
		if _, _, err := parse(header + payload); err == nil && strings.Count(header+payload, ".") != 2 {
			t.Error("a text without three parts was parsed as a token")
		}
	})
}
