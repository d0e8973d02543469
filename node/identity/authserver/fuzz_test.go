package authserver

import (
	"bytes"
	"net/url"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// FuzzClientDocument fuzzes a client's metadata document and a redirect URI, both of which strangers control.
func FuzzClientDocument(f *testing.F) {
	f.Add([]byte(`{"client_id": "https://a.test/c", "redirect_uris": ["http://localhost/cb"]}`), "http://localhost:80/cb")
	f.Add([]byte(`{"client_id": "https://a.test/c", "redirect_uris": ["app://x"], "jwks": {"keys": [{"kty": "EC"}]}}`), "app://x")
	f.Add([]byte(`{"client_id": "https://a.test/c", "redirect_uris": ["javascript://a"]}`), "javascript://a")
	f.Fuzz(func(t *testing.T, body []byte, asked string) {
		const id = "https://a.test/c"
		c, err := readDocument(id, body)
		isRecognized := documentKey{client: id}.recognize(body) == nil
		if err != nil {
			return
		}
		if !isRecognized {
			t.Fatalf("the cache does not recognize the valid document %q", body)
		}
		if c.id != id || c.authenticated {
			t.Fatalf("client = %+v, want the document's URL as its id, and not authenticated", c)
		}
		if !matchRedirectURI(c.redirects, asked) {
			return
		}
		address := withQuery(asked, url.Values{"code": {"c"}})
		u, err := url.Parse(address)
		if err != nil || u.Fragment != "" || u.User != nil || u.Scheme == "javascript" || u.Scheme == "data" ||
			!strings.Contains(address, "code=c") {
			t.Fatalf("a code would be sent to the unsafe address %q (err %v)", address, err)
		}
		if u.Scheme == "http" && u.Hostname() != "localhost" && u.Hostname() != "127.0.0.1" && u.Hostname() != "::1" {
			t.Fatalf("a code would be sent over plain HTTP to %q", address)
		}
	})
}

// FuzzVerify checks that only signed access tokens are accepted.
func FuzzVerify(f *testing.F) {
	x := newFixture(f)
	good := x.postToken(map[string]string{"grant_type": grantCredentials, "client_id": "FinanceAgent", "client_secret": x.agent}).AccessToken
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: x.currentKey()}, new(jose.SignerOptions).WithType(accessType))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good, []byte(`{"iss": "https://gateway.test", "aud": "https://gateway.test", "exp": 1e10, "act": {"sub": "a", "act": `+
		`{}}, "sallyport": {"index": 1}}`))
	f.Add("eyJhbGciOiJub25lIiwidHlwIjoiYXQrand0In0.e30.", []byte(`{"aud": [], "exp": -1, "iat": "x"}`))
	f.Fuzz(func(t *testing.T, text string, claims []byte) {
		token, err := x.Verify(text)
		// An accepted token must have the genuine token's header and payload. Its signature text may differ, because the last base64
		// character has unused bits.
		if err == nil && (token.Agent != "FinanceAgent" || !strings.HasPrefix(text, good[:strings.LastIndex(good, ".")])) {
			t.Fatalf("the altered token %q verified as %+v", text, token)
		}
		signed, err := signer.Sign(claims)
		if err != nil {
			t.Fatal(err)
		}
		if text, err = signed.CompactSerialize(); err != nil {
			t.Fatal(err)
		}
		if token, err := x.Verify(text); err == nil &&
			((token.Audience == "" && !bytes.Contains(claims, []byte("aud"))) || !token.Expires.After(x.time())) {
			t.Fatalf("the claims %q, expired or without an audience, verified as %+v", claims, token)
		}
	})
}

// FuzzClientID checks that only the ids that the gateway issued are accepted.
func FuzzClientID(f *testing.F) {
	key := crypto.SecretString("key")
	issued, err := encodeClientID(key, clientMetadata{Name: "An App", RedirectURIs: []string{callback}})
	if err != nil {
		f.Fatal(err)
	}
	for _, id := range []string{issued, issued + "\n", issued[:len(issued)-1], "client_.", "client_"} {
		f.Add(id)
	}
	f.Fuzz(func(t *testing.T, id string) {
		if _, err := decodeClientID(key, id); (err == nil) != (id == issued) {
			t.Fatalf("decodeClientID(%q) = %v, want only %q accepted", id, err, issued)
		}
	})
}
