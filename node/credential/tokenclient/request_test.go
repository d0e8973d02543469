package tokenclient

import (
	"bufio"
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"math/big"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// sent encodes a request, and parses it as a server would.
func sent(t *testing.T, r Request) (*http.Request, url.Values) {
	t.Helper()
	_, message, err := r.message(began, "sallyport/test")
	if err != nil {
		t.Fatal(err)
	}
	req, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(message)))
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(req.Body)
	if err != nil {
		t.Fatal(err)
	}
	if req.Header.Get("Content-Type") == "application/json" {
		form := url.Values{}
		var object map[string]string
		if err := json.Unmarshal(body, &object); err != nil {
			t.Fatal(err)
		}
		for name, value := range object {
			form.Set(name, value)
		}
		return req, form
	}
	form, err := url.ParseQuery(string(body))
	if err != nil {
		t.Fatal(err)
	}
	return req, form
}

func TestTokenRequestIsEncodedAsAValidHTTPRequest(t *testing.T) {
	r := Request{
		Endpoint: "https://login.example:8443/oauth/token?tenant=a", Profile: provider.Default(),
		Form: url.Values{
			"grant_type": {"client_credentials"}, "resource": {"https://a.example", "https://b.example"}, "client_secret": {"stray"},
		},
		Header: http.Header{
			"X-Tenant": {"a"}, "Authorization": {"Bearer stray"}, "Content-Type": {"text/plain"}, "Content-Length": {"5"},
			"Expect": {"100-continue"}, "Host": {"evil.example"},
			"Transfer-Encoding": {"chunked"}, "Accept-Encoding": {"gzip"},
		},
		Auth: ClientAuth{ClientID: "cid"},
	}
	req, form := sent(t, r)
	if req.Method != http.MethodPost || req.Host != "login.example:8443" || req.RequestURI != "/oauth/token?tenant=a" || !req.Close {
		t.Errorf("request = %s %s at %s with close = %v, want POST to the token URL with close", req.Method, req.RequestURI, req.Host, req.Close)
	}
	for name, want := range map[string]string{
		"X-Tenant": "a", "Authorization": "", "Expect": "", "Content-Type": "application/x-www-form-urlencoded", "Accept": "application/json",
		"Accept-Encoding": "identity", "User-Agent": "sallyport/test",
	} {
		if got := req.Header.Get(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if len(form["resource"]) != 2 || form.Get("client_id") != "cid" || form.Has("client_secret") {
		t.Errorf("form = %v, want two resources, the client id and no secret", form)
	}
	if r.Form.Has("client_id") || !r.Form.Has("client_secret") || r.Header.Get("Authorization") == "" {
		t.Error("the caller's form or header was changed")
	}
}

func TestEachClientAuthMethodIsEncoded(t *testing.T) {
	const id, secret = "https://gw.example/client?a=b", "p:ss wörd+%"
	auth := ClientAuth{ClientID: id, Secret: crypto.SecretString(secret)}
	request := func(method raftfsm.ClientAuth) Request {
		r := Request{Endpoint: "https://login.example/token", Form: url.Values{}, Profile: provider.Default(), Auth: auth}
		r.Auth.Method = method
		return r
	}
	t.Run("basic", func(t *testing.T) {
		for _, method := range []raftfsm.ClientAuth{"", raftfsm.ClientSecretBasic} {
			req, form := sent(t, request(method))
			user, password, _ := req.BasicAuth()
			if user != url.QueryEscape(id) || password != url.QueryEscape(secret) || len(form) != 0 {
				t.Errorf("method %q: user %q, password %q, form %v; want the escaped id and secret, and an empty form", method, user, password, form)
			}
		}
	})
	t.Run("secret as user", func(t *testing.T) {
		r := request(raftfsm.ClientSecretBasic)
		r.Profile.SecretAsUser = true
		req, _ := sent(t, r)
		if user, password, _ := req.BasicAuth(); user != url.QueryEscape(secret) || password != "" {
			t.Errorf("basic auth = %q, %q, want the escaped secret as the user and no password", user, password)
		}
	})
	t.Run("post", func(t *testing.T) {
		req, form := sent(t, request(raftfsm.ClientSecretPost))
		if form.Get("client_id") != id || form.Get("client_secret") != secret || req.Header.Get("Authorization") != "" {
			t.Errorf("form = %v, header = %v; want the id and secret in the form only", form, req.Header)
		}
	})
	t.Run("none", func(t *testing.T) {
		r := request("")
		r.Auth.Secret = crypto.Secret{}
		req, form := sent(t, r)
		if form.Get("client_id") != id || form.Has("client_secret") || req.Header.Get("Authorization") != "" {
			t.Errorf("form = %v, header = %v; want only the client id", form, req.Header)
		}
	})
}

func pkcs8(t *testing.T, key any) crypto.Secret {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return crypto.NewSecret(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

func TestPrivateKeyJWTIsSigned(t *testing.T) {
	p256, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	p384, _ := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	p521, _ := ecdsa.GenerateKey(elliptic.P521(), rand.Reader)
	rsaKey, _ := rsa.GenerateKey(rand.Reader, 2048)
	public, ed, _ := ed25519.GenerateKey(rand.Reader)
	sec1, _ := x509.MarshalECPrivateKey(p256)
	const endpoint = "https://login.example/token"
	for name, test := range map[string]struct {
		auth   ClientAuth
		public any
		alg    jose.SignatureAlgorithm
		aud    string
	}{
		"P-256":   {ClientAuth{Secret: pkcs8(t, p256)}, &p256.PublicKey, jose.ES256, endpoint},
		"P-384":   {ClientAuth{Secret: pkcs8(t, p384)}, &p384.PublicKey, jose.ES384, endpoint},
		"P-521":   {ClientAuth{Secret: pkcs8(t, p521)}, &p521.PublicKey, jose.ES512, endpoint},
		"Ed25519": {ClientAuth{Secret: pkcs8(t, ed)}, public, jose.EdDSA, endpoint},
		"RSA":     {ClientAuth{Secret: pkcs8(t, rsaKey)}, &rsaKey.PublicKey, jose.RS256, endpoint},
		"RSA, PS": {ClientAuth{Secret: pkcs8(t, rsaKey), Algorithm: "PS256"}, &rsaKey.PublicKey, jose.PS256, endpoint},
		"SEC 1": {
			ClientAuth{Secret: crypto.NewSecret(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: sec1}))},
			&p256.PublicKey, jose.ES256,
			endpoint,
		},
		"PKCS #1": {
			ClientAuth{
				Secret: crypto.NewSecret(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(rsaKey)})),
			},
			&rsaKey.PublicKey, jose.RS256, endpoint,
		},
		"an issuer": {
			ClientAuth{Secret: pkcs8(t, p256), Audience: "https://login.example"}, &p256.PublicKey, jose.ES256, "https://login.example",
		},
	} {
		t.Run(name, func(t *testing.T) {
			test.auth.Method = raftfsm.PrivateKeyJWT
			test.auth.ClientID = "cid"
			test.auth.KeyID = "k1"
			r := Request{Endpoint: endpoint, Form: url.Values{}, Profile: provider.Default(), Auth: test.auth}
			_, form := sent(t, r)
			if form.Get("client_id") != "cid" || form.Has("client_secret") || !strings.HasSuffix(form.Get("client_assertion_type"), "jwt-bearer") {
				t.Errorf("form = %v, want the client id, a jwt-bearer assertion and no secret", form)
			}
			token, err := jwt.ParseSigned(form.Get("client_assertion"), []jose.SignatureAlgorithm{test.alg})
			if err != nil {
				t.Fatal(err)
			}
			var claims jwt.Claims
			if err := token.Claims(test.public, &claims); err != nil {
				t.Fatal(err)
			}
			want := jwt.Expected{Issuer: "cid", Subject: "cid", AnyAudience: jwt.Audience{test.aud}, Time: began}
			if err := claims.Validate(want); err != nil || claims.ID == "" || token.Headers[0].KeyID != "k1" {
				t.Errorf("claims = %+v, header = %+v (err %v), want valid claims with a jti, and kid k1", claims, token.Headers[0], err)
			}
			if _, again := sent(t, r); again.Get("client_assertion") == form.Get("client_assertion") {
				t.Error("the same client assertion was sent twice")
			}
		})
	}
}

// Entra identifies a key by its certificate's thumbprint, and requires its token endpoint as the audience.
func TestJWTClientAssertionCarriesCertificateThumbprints(t *testing.T) {
	key, _ := rsa.GenerateKey(rand.Reader, 2048)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(1)}, &x509.Certificate{}, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	const issuer, endpoint = "https://login.microsoftonline.com/t/v2.0", "https://login.microsoftonline.com/t/oauth2/v2.0/token"
	_, form := sent(t, Request{Endpoint: endpoint, Form: url.Values{}, Profile: provider.For(issuer, endpoint), Auth: ClientAuth{
		Method: raftfsm.PrivateKeyJWT, ClientID: "cid", Secret: pkcs8(t, key), Audience: issuer,
		Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
	}})
	token, err := jwt.ParseSigned(form.Get("client_assertion"), []jose.SignatureAlgorithm{jose.RS256})
	if err != nil {
		t.Fatal(err)
	}
	sha1Sum, sha256Sum := sha1.Sum(der), sha256.Sum256(der)
	header := token.Headers[0].ExtraHeaders
	if header["x5t"] != base64.RawURLEncoding.EncodeToString(sha1Sum[:]) ||
		header["x5t#S256"] != base64.RawURLEncoding.EncodeToString(sha256Sum[:]) {
		t.Errorf("JWT header = %v, want the certificate's x5t and x5t#S256", header)
	}
	var claims jwt.Claims
	if err := token.Claims(&key.PublicKey, &claims); err != nil || !claims.Audience.Contains(endpoint) || len(claims.Audience) != 1 {
		t.Errorf("audience = %q (err %v), want only the token endpoint", claims.Audience, err)
	}
}

func TestRefreshRequestUsesTheFormatThatItsProviderRequires(t *testing.T) {
	token := crypto.SecretString(presented)
	figma := Refresh(profileOf("https://api.figma.com/v1/oauth/token"), "https://api.figma.com/v1/oauth/token", token)
	figma.Auth = ClientAuth{ClientID: "cid", Secret: crypto.SecretString("s")}
	req, form := sent(t, figma)
	if req.RequestURI != "/v1/oauth/refresh" || form.Has("grant_type") || form.Get("refresh_token") != presented {
		t.Errorf("Figma request = %s with %v, want its refresh endpoint and no grant_type", req.RequestURI, form)
	}
	notion := Refresh(profileOf("https://api.notion.com/v1/oauth/token"), "https://api.notion.com/v1/oauth/token", token)
	notion.Auth = figma.Auth
	req, form = sent(t, notion)
	if req.Header.Get("Content-Type") != "application/json" || form.Get("refresh_token") != presented ||
		form.Get("grant_type") != "refresh_token" {
		t.Errorf("Notion request = %v with %v, want a JSON refresh_token grant", req.Header, form)
	}
}
