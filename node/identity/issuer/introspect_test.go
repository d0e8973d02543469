package issuer

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestIntrospectAuthenticatesWithAPrivateKey(t *testing.T) {
	f, key := newFixture(t), oauthtest.NewKey()
	// The error is ignored, because marshaling a P-256 key cannot fail.
	der, _ := x509.MarshalPKCS8PrivateKey(key)
	private := crypto.NewSecret(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	for audience, forIssuer := range map[string]bool{f.provider.Issuer(): true, f.provider.Issuer() + "/introspect": false} {
		f.provider.Put("/introspect", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var claims jwt.Claims
			token, err := jwt.ParseSigned(r.PostFormValue("client_assertion"), []jose.SignatureAlgorithm{jose.ES256})
			valid := err == nil && token.Headers[0].KeyID == "k" && token.Claims(key.Public(), &claims) == nil &&
				claims.Validate(jwt.Expected{Subject: oauthtest.ClientID, AnyAudience: jwt.Audience{audience}}) == nil
			_, _ = fmt.Fprintf(w, `{"active":%t}`, valid && !r.PostForm.Has("client_secret") && r.Header.Get("Authorization") == "")
		}))
		f.record.ClientAuth, f.record.ClientKey = raftfsm.PrivateKeyJWT, &raftfsm.ClientKey{ID: "k", ForIssuer: forIssuer}
		if active, err := f.Introspect(t.Context(), f.record, private, "token"); !active {
			t.Errorf("got an inactive token (err %v), want the provider to accept an assertion for %s", err, audience)
		}
	}
}

func TestIntrospectionSendsTheClientSecretAndReportsWhetherTheTokenIsActive(t *testing.T) {
	const secret = "a secret / that has to be escaped"
	f := newFixture(t)
	f.provider.Put("/introspect", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, password, basic := r.BasicAuth()
		known := (basic && id == oauthtest.ClientID && password == "a+secret+%2F+that+has+to+be+escaped") ||
			(!basic && r.PostFormValue("client_id") == oauthtest.ClientID && r.PostFormValue("client_secret") == secret)
		switch {
		case !known:
			w.WriteHeader(http.StatusUnauthorized)
		case r.PostFormValue("token") == "good":
			_, _ = w.Write([]byte(`{"active":true,"sub":"alice"}`))
		default:
			_, _ = w.Write([]byte(`{"active":false}`))
		}
	}))
	for _, c := range []struct {
		name, token, secret string
		auth                raftfsm.ClientAuth
		active              bool
		err                 error
	}{
		{name: "active", token: "good", secret: secret, active: true},
		{name: "active, secret in the form", token: "good", secret: secret, auth: raftfsm.ClientSecretPost, active: true},
		{name: "ended", token: "old", secret: secret},
		{name: "wrong secret", token: "good", secret: "wrong", err: ErrUnavailable},
		{name: "no secret", token: "good", err: ErrUnavailable},
		{name: "unknown authentication", token: "good", secret: secret, auth: "new", err: ErrUnavailable},
		{name: "oversized", token: string(make([]byte, maxTokenBytes+1)), secret: secret, err: ErrToken},
	} {
		t.Run(c.name, func(t *testing.T) {
			f.record.ClientAuth = c.auth
			active, err := f.Introspect(t.Context(), f.record, crypto.SecretString(c.secret), c.token)
			if active != c.active || !errors.Is(err, c.err) {
				t.Errorf("active %t, error %v; want %t, %v", active, err, c.active, c.err)
			}
		})
	}
	f.provider.Put(oauthtest.OpenID, map[string]any{
		"issuer": f.provider.Issuer(), "jwks_uri": f.provider.Issuer() + oauthtest.Keys,
		"introspection_endpoint":                        f.provider.Issuer() + "/post-only",
		"introspection_endpoint_auth_methods_supported": []string{"client_secret_post"},
	})
	f.provider.Put("/post-only", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, `{"active":%t}`, r.PostFormValue("client_secret") == secret)
	}))
	f.record.ClientAuth = ""
	f.record.ModifyIndex++
	if active, err := f.Introspect(t.Context(), f.record, crypto.SecretString(secret), "good"); err != nil || !active {
		t.Errorf("Introspect with the secret in the form = %t, %v, want active", active, err)
	}
	f.provider.Put(oauthtest.OpenID, map[string]any{"issuer": f.provider.Issuer(), "jwks_uri": f.provider.Issuer() + oauthtest.Keys})
	f.record.ModifyIndex++
	if _, err := f.Introspect(t.Context(), f.record, crypto.SecretString(secret), "good"); !errors.Is(err, ErrUnavailable) {
		t.Errorf("no endpoint: error %v, want %v", err, ErrUnavailable)
	}
}
