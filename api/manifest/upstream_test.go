package manifest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// upstream builds a valid Upstream, lets the function change modify it, and returns it.
func upstream(change func(*Upstream)) *Upstream {
	u := &Upstream{
		Envelope: Envelope{APIVersion: APIVersion, Kind: KindUpstream, Metadata: Metadata{Name: "crm"}},
		Spec:     UpstreamSpec{URL: "https://crm.example/mcp"},
	}
	change(u)
	return u
}

func secret(text string) Secret { return NewSecret(crypto.SecretString(text)) }

func static(u *Upstream) *StaticHeader {
	u.Spec.Credential = CredentialSpec{Grant: raftfsm.GrantStatic, Header: StaticHeader{Name: "X-Api-Key", Value: secret("v")}}
	return &u.Spec.Credential.Header
}

func client(u *Upstream) *CredentialSpec {
	u.Spec.Credential = CredentialSpec{
		Grant: raftfsm.GrantClientCredentials, Issuer: "https://login.example", ClientID: "c", ClientSecret: secret("s"),
	}
	return &u.Spec.Credential
}

func keyPEM(t *testing.T, curve elliptic.Curve) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

func TestValidUpstreamsAreAccepted(t *testing.T) {
	key := keyPEM(t, elliptic.P384())
	for name, change := range map[string]func(*Upstream){
		"plain":                func(*Upstream) {},
		"loopback by address":  func(u *Upstream) { u.Spec.URL = "http://127.0.0.1:9000/mcp" },
		"loopback by IPv6":     func(u *Upstream) { u.Spec.URL = "http://[::1]:9000/mcp" },
		"under localhost":      func(u *Upstream) { u.Spec.URL = "http://crm.localhost/mcp" },
		"loopback by name":     func(u *Upstream) { u.Spec.URL = "http://localhost/mcp" },
		"http when said":       func(u *Upstream) { u.Spec.URL, u.Spec.Insecure = "http://10.0.0.1/mcp", true },
		"static":               func(u *Upstream) { static(u) },
		"static, kept":         func(u *Upstream) { static(u).Value = StoredSecret() },
		"static authorization": func(u *Upstream) { h := static(u); h.Name, h.Value = "Authorization", secret("Bearer x") },
		"static, two headers": func(u *Upstream) {
			static(u)
			u.Spec.Credential.Headers = []StaticHeader{{Name: "X-App", Value: secret("app")}}
		},
		"static, in the query": func(u *Upstream) {
			*static(u) = StaticHeader{}
			u.Spec.Credential.Query = []StaticHeader{{Name: "api_key", Value: secret("a b&c")}}
		},
		"key in the URL":     func(u *Upstream) { u.Spec.URL = "https://crm.example/mcp?api_key=[hidden]" },
		"client":             func(u *Upstream) { client(u) },
		"client, discovered": func(u *Upstream) { client(u).Issuer = "" },
		"client, token URL":  func(u *Upstream) { c := client(u); c.Issuer, c.TokenURL = "", "https://login.example/token" },
		"client with a key":  func(u *Upstream) { c := client(u); c.ClientSecret, c.PrivateKey = Secret{}, secret(key) },
		"client with algorithm": func(u *Upstream) {
			c := client(u)
			c.ClientSecret = Secret{}
			c.PrivateKey = secret(key)
			c.Algorithm = "ES384"
		},
		"client with an audience":    func(u *Upstream) { client(u).Audience = "https://api.example" },
		"user data, service allowed": func(u *Upstream) { static(u); u.Spec.UserData, u.Spec.AllowService = true, true },
		"user data, no credential":   func(u *Upstream) { u.Spec.UserData = true },
		"serves stale":               func(u *Upstream) { u.Spec.OnStale.Serve = Duration(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			if problems := upstream(change).Validate(); len(problems) > 0 {
				t.Errorf("Validate = %v, want no problems", problems)
			}
		})
	}
}

func TestInvalidUpstreamsAreRefused(t *testing.T) {
	key := keyPEM(t, elliptic.P256())
	odd := keyPEM(t, elliptic.P224())
	tests := map[string]struct {
		change func(*Upstream)
		want   string
	}{
		"name":                 {func(u *Upstream) { u.Metadata.Name = "CRM" }, `metadata.name: "CRM" is not a valid name`},
		"name too long":        {func(u *Upstream) { u.Metadata.Name = strings.Repeat("a", 32) }, "metadata.name: "},
		"no URL":               {func(u *Upstream) { u.Spec.URL = "" }, "spec.url: is missing"},
		"relative":             {func(u *Upstream) { u.Spec.URL = "crm/mcp" }, "spec.url: is not a URL with a host"},
		"no host":              {func(u *Upstream) { u.Spec.URL = "https://:8443/mcp" }, "spec.url: is not a URL with a host"},
		"http":                 {func(u *Upstream) { u.Spec.URL = "http://crm.example/mcp" }, "spec.url: is plain http to another machine"},
		"http, looks loopback": {func(u *Upstream) { u.Spec.URL = "http://127.0.0.1.example/mcp" }, "spec.url: is plain http"},
		"http, looks local":    {func(u *Upstream) { u.Spec.URL = "http://localhost.example/mcp" }, "spec.url: is plain http"},
		"password in URL":      {func(u *Upstream) { u.Spec.URL = "https://a:b@crm.example" }, "spec.url: contains a user name or password"},
		"fragment":             {func(u *Upstream) { u.Spec.URL = "https://crm.example#a" }, "spec.url: has a fragment"},
		"file":                 {func(u *Upstream) { u.Spec.URL = "file://host/etc" }, `spec.url: has the scheme "file"`},
		"timeout":              {func(u *Upstream) { u.Spec.Timeout = Duration(25 * time.Hour) }, "spec.timeout: "},
		"negative timeout":     {func(u *Upstream) { u.Spec.Timeout = -1 }, "spec.timeout: "},
		"no certificate":       {func(u *Upstream) { u.Spec.CACert = NewText("x") }, "spec.caCert: holds no PEM"},
		"key as certificate":   {func(u *Upstream) { u.Spec.CACert = NewText(key) }, "spec.caCert: contains a private key"},
		"user data, static":    {func(u *Upstream) { static(u); u.Spec.UserData = true }, "userData: true forbids"},
		"user data, client":    {func(u *Upstream) { client(u); u.Spec.UserData = true }, "userData: true forbids"},
		"grant":                {func(u *Upstream) { u.Spec.Credential.Grant = "magic" }, `"magic" does not exist`},
		"header of no grant": {
			func(u *Upstream) { static(u); u.Spec.Credential.Grant = raftfsm.GrantNone }, "spec.credential.header: belongs to grant: static",
		},
		"client of no grant": {
			func(u *Upstream) { client(u).Grant = "" }, "spec.credential.clientSecret: belongs to grant: client_credentials",
		},
		"no header":             {func(u *Upstream) { static(u).Name = "" }, "spec.credential.header.name: is missing"},
		"header with colon":     {func(u *Upstream) { static(u).Name = "X:" }, "is not a valid header name"},
		"header of the gateway": {func(u *Upstream) { static(u).Name = "MCP-Session-Id" }, "is set by the gateway itself"},
		"hop-by-hop header":     {func(u *Upstream) { static(u).Name = "Transfer-Encoding" }, "is set by the gateway itself"},
		"no value":              {func(u *Upstream) { static(u).Value = Secret{} }, "spec.credential.header.value: is missing"},
		"value with line break": {func(u *Upstream) { static(u).Value = secret("a\r\nX: canary") }, "a header cannot carry"},
		"value with space":      {func(u *Upstream) { static(u).Value = secret("canary ") }, "a header cannot carry"},
		"header twice": {func(u *Upstream) {
			static(u).Name = "X-App"
			u.Spec.Credential.Headers = []StaticHeader{{Name: "x-app", Value: secret("canary")}}
		}, "spec.credential.headers.0.name: x-app is listed twice"},
		"second header is the gateway's": {func(u *Upstream) {
			static(u)
			u.Spec.Credential.Headers = []StaticHeader{{Name: "Host", Value: secret("canary")}}
		}, "spec.credential.headers.0.name: Host is set by the gateway itself"},
		"parameter without a name": {func(u *Upstream) {
			u.Spec.Credential = CredentialSpec{Grant: raftfsm.GrantStatic, Query: []StaticHeader{{Value: secret("canary")}}}
		}, "spec.credential.query.0.name: "},
		"parameter without a value": {func(u *Upstream) {
			u.Spec.Credential = CredentialSpec{Grant: raftfsm.GrantStatic, Query: []StaticHeader{{Name: "api_key"}}}
		}, "spec.credential.query.0.value: is missing"},
		"parameter of each user": {func(u *Upstream) {
			*static(u) = StaticHeader{Name: "X-Api-Key"}
			u.Spec.Credential.EachUser, u.Spec.Credential.Query = true, []StaticHeader{{Name: "api_key", Value: secret("canary")}}
		}, "spec.credential.eachUser: works only with header"},
		"parameter of no grant": {func(u *Upstream) {
			u.Spec.Credential.Query = []StaticHeader{{Name: "api_key", Value: secret("canary")}}
		}, "spec.credential.query: belongs to grant: static"},
		"issuer and token URL": {func(u *Upstream) { client(u).TokenURL = "https://login.example/token" }, "with issuer"},
		"issuer with query":    {func(u *Upstream) { client(u).Issuer = "https://login.example?a=b" }, "spec.credential.issuer: has a query"},
		"issuer by http":       {func(u *Upstream) { client(u).Issuer = "http://login.example" }, "spec.credential.issuer: is plain http"},
		"no client id":         {func(u *Upstream) { client(u).ClientID = "" }, "spec.credential.clientID: "},
		"no client secret":     {func(u *Upstream) { client(u).ClientSecret = Secret{} }, "spec.credential.clientSecret: is missing"},
		"secret and key":       {func(u *Upstream) { client(u).PrivateKey = secret(key) }, "clientSecret: has no effect"},
		"key for basic": {
			func(u *Upstream) { c := client(u); c.PrivateKey, c.ClientAuth = secret(key), raftfsm.ClientSecretBasic },
			"spec.credential.privateKey: has no effect",
		},
		"no key":         {func(u *Upstream) { client(u).ClientAuth = raftfsm.PrivateKeyJWT }, "spec.credential.privateKey: is missing"},
		"no such method": {func(u *Upstream) { client(u).ClientAuth = "none" }, "none is not supported with grant"},
		"key is no PEM":  {func(u *Upstream) { c := client(u); c.ClientSecret, c.PrivateKey = Secret{}, secret("canary") }, "holds no PEM"},
		"key on an odd curve": {
			func(u *Upstream) { c := client(u); c.ClientSecret, c.PrivateKey = Secret{}, secret(odd) }, "spec.credential.privateKey: ",
		},
		"key and algorithm": {func(u *Upstream) {
			c := client(u)
			c.ClientSecret = Secret{}
			c.PrivateKey = secret(key)
			c.Algorithm = "RS256"
		}, "cannot sign with algorithm RS256"},
		"audience for a secret": {func(u *Upstream) { client(u).AssertionAudience = "endpoint" }, "assertionAudience: belongs to clientAuth"},
		"key id for a secret":   {func(u *Upstream) { client(u).KeyID = "k" }, "belong to clientAuth: private_key_jwt"},
		"two words as a scope":  {func(u *Upstream) { client(u).Scopes = []string{"a b"} }, "spec.credential.scopes.0: "},
		"relative resource":     {func(u *Upstream) { client(u).Resource = "/mcp" }, "spec.credential.resource: "},
		"resource or not":       {func(u *Upstream) { c := client(u); c.Resource, c.OmitResource = "https://r", true }, "contradicts resource"},
		"label":                 {func(u *Upstream) { u.Metadata.Labels = map[string]string{"a b": "c"} }, `metadata.labels: "a b" is not`},
		"label value":           {func(u *Upstream) { u.Metadata.Labels = map[string]string{"a": "b\nc"} }, "metadata.labels: the value of"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			problems := upstream(test.change).Validate()
			if !strings.Contains(problems.Error(), test.want) {
				t.Errorf("got %q, want %q", problems, test.want)
			}
			if strings.Contains(problems.Error(), "canary") {
				t.Errorf("the error quotes a secret: %v", problems)
			}
		})
	}
}

// One PEM file can be given as both the key and the certificate. Each field keeps only the blocks that belong to it.
func TestCombinedKeyAndCertificateFileIsSplit(t *testing.T) {
	key, _ := rsa.GenerateKey(rand.Reader, 2048)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(1)}, &x509.Certificate{}, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	own := string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
	u := upstream(func(u *Upstream) {
		c := client(u)
		c.ClientSecret = Secret{}
		c.PrivateKey, c.Certificate = Secret{from: &Source{File: "both.pem"}}, Text{from: &Source{File: "both.pem"}}
	})
	if err := Resolve(u, Sources{ReadFile: func(string) ([]byte, error) { return []byte(certificate + own), nil }}); err != nil {
		t.Fatal(err)
	}
	body, err := Reveal(u)
	if err != nil || len(u.Validate()) > 0 {
		t.Fatalf("got error %v and problems %v, want a valid document", err, u.Validate())
	}
	stored, err := Decode(body)
	if err != nil {
		t.Fatal(err)
	}
	if c := stored.(*Upstream).Spec.Credential; c.PrivateKey.Value().ExposeString() != own || c.Certificate.String() != certificate {
		t.Errorf("stored certificate = %s, want the certificate and the key split into their fields", c.Certificate)
	}
}

func TestLikelyMistakesInAnUpstreamSpecGetWarnings(t *testing.T) {
	bare := upstream(func(u *Upstream) { static(u).Name, static(u).Value = "authorization", secret("canary") })
	key, _ := rsa.GenerateKey(rand.Reader, 2048)
	der, err := x509.CreateCertificate(
		rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Unix(1e9, 0)}, &x509.Certificate{}, &key.PublicKey, key,
	)
	if err != nil {
		t.Fatal(err)
	}
	old := upstream(func(u *Upstream) {
		u.Spec.CACert = NewText(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	})
	for want, u := range map[string]*Upstream{"has no scheme": bare, "caCert expired on 2001-09-09": old} {
		if got := strings.Join(u.Warnings(), "\n"); len(u.Validate()) > 0 || !strings.Contains(got, want) || strings.Contains(got, "canary") {
			t.Errorf("%v, warnings %q; want %q", u.Validate(), got, want)
		}
	}
	if got := upstream(func(u *Upstream) { static(u).Value = secret("Bearer canary") }).Warnings(); len(got) > 0 {
		t.Errorf("warnings for a correct upstream = %q, want none", got)
	}
}

func TestCertificateMustMatchPrivateKey(t *testing.T) {
	key, _ := rsa.GenerateKey(rand.Reader, 2048)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{SerialNumber: big.NewInt(1)}, &x509.Certificate{}, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	certificate := NewText(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	own := string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
	for name, test := range map[string]struct {
		change func(*CredentialSpec)
		want   string
	}{
		"its own":    {func(c *CredentialSpec) { c.PrivateKey = secret(own) }, ""},
		"key stored": {func(c *CredentialSpec) { c.PrivateKey = StoredSecret() }, ""},
		"another key": {
			func(c *CredentialSpec) { c.PrivateKey = secret(keyPEM(t, elliptic.P256())) }, "spec.credential.certificate: does not match privateKey",
		},
		"no certificate": {
			func(c *CredentialSpec) { c.PrivateKey, c.Certificate = secret(own), NewText("x") }, "spec.credential.certificate: holds no PEM",
		},
		"a secret": {func(c *CredentialSpec) { c.ClientSecret = secret("s") }, "belong to clientAuth: private_key_jwt"},
	} {
		problems := upstream(func(u *Upstream) {
			c := client(u)
			c.ClientSecret, c.Certificate = Secret{}, certificate
			test.change(c)
		}).Validate()
		if !strings.Contains(problems.Error(), test.want) || (test.want == "" && len(problems) > 0) {
			t.Errorf("%s: got %q, want %q", name, problems, test.want)
		}
	}
}

func TestValidationReportsAllProblemsAtOnce(t *testing.T) {
	problems := upstream(func(u *Upstream) {
		client(u).ClientID = ""
		u.Spec.URL = "http://x"
		u.Metadata.Name = "X"
	}).Validate()
	if len(problems) != 3 {
		t.Errorf("Validate = %v, want 3 problems", problems)
	}
}

// Secrets do not round-trip, because a document shows that a secret is set but never its value.
func TestUpstreamSpecsRoundTripThroughStorageExceptForSecrets(t *testing.T) {
	key := keyPEM(t, elliptic.P256())
	for name, change := range map[string]func(*Upstream){
		"plain":  func(u *Upstream) { u.Spec.Credential.Grant = raftfsm.GrantNone },
		"static": func(u *Upstream) { static(u).Value = StoredSecret() },
		"static, several": func(u *Upstream) {
			static(u).Value = StoredSecret()
			u.Spec.Credential.Headers = []StaticHeader{{Name: "X-App", Value: StoredSecret()}}
			u.Spec.Credential.Query = []StaticHeader{{Name: "api_key", Value: StoredSecret()}}
		},
		"client": func(u *Upstream) {
			c := client(u)
			c.ClientSecret = StoredSecret()
			c.ClientAuth = raftfsm.ClientSecretPost
			c.Scopes = []string{"a", "b"}
			c.Resource = "https://r"
		},
		"key": func(u *Upstream) {
			c := client(u)
			c.ClientSecret = Secret{}
			c.PrivateKey = StoredSecret()
			c.ClientAuth = raftfsm.PrivateKeyJWT
			c.KeyID = "k"
			c.Algorithm = "ES256"
			c.AssertionAudience = "endpoint"
			c.Issuer = ""
			c.TokenURL = "https://login.example/token"
			c.OmitResource = true
			c.Certificate = NewText("PEM")
		},
		"rest": func(u *Upstream) {
			u.Spec = UpstreamSpec{
				URL: "http://10.0.0.1", Insecure: true, AllowService: true, Timeout: Duration(3 * time.Second),
				CACert: NewText(key), OnStale: OnStale{Serve: Duration(time.Minute)}, Credential: CredentialSpec{Grant: raftfsm.GrantNone},
			}
			u.Metadata.Labels = map[string]string{"a": "b"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			u := upstream(change)
			r := u.Record()
			if r.Grant == raftfsm.GrantClientCredentials {
				r.ClientSecret = []byte("sealed")
			}
			if again := UpstreamOf(&r, true); !reflect.DeepEqual(again, u) {
				t.Errorf("got  %+v\nwant %+v", again, u)
			}
		})
	}
}
