package manifest

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func identityProvider(change func(*IdentityProviderSpec)) *IdentityProvider {
	i := &IdentityProvider{
		Envelope: Envelope{APIVersion: APIVersion, Kind: KindIdentityProvider, Metadata: Metadata{Name: "corp"}},
		Spec:     IdentityProviderSpec{Issuer: "https://login.example", ClientID: "sallyport", ClientSecret: secret("canary")},
	}
	change(&i.Spec)
	return i
}

func TestValidIdentityProvidersAreAccepted(t *testing.T) {
	for name, change := range map[string]func(*IdentityProviderSpec){
		"plain":        func(*IdentityProviderSpec) {},
		"kept":         func(s *IdentityProviderSpec) { s.ClientSecret = StoredSecret() },
		"post":         func(s *IdentityProviderSpec) { s.ClientAuth = raftfsm.ClientSecretPost },
		"public":       func(s *IdentityProviderSpec) { s.ClientSecret = Secret{} },
		"public, said": func(s *IdentityProviderSpec) { s.ClientSecret, s.ClientAuth = Secret{}, raftfsm.ClientAuthNone },
		"loopback":     func(s *IdentityProviderSpec) { s.Issuer = "http://127.0.0.1:9000" },
		"path and rest": func(s *IdentityProviderSpec) {
			s.Issuer, s.Scopes = "https://login.example/tenant/", []string{"openid", "profile"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if problems := identityProvider(change).Validate(); len(problems) > 0 {
				t.Errorf("Validate = %v, want no problems", problems)
			}
		})
	}
}

func TestInvalidIdentityProvidersAreRefused(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*IdentityProviderSpec)
		want   string
	}{
		"no issuer":  {func(s *IdentityProviderSpec) { s.Issuer = "" }, "spec.issuer: is missing"},
		"plain http": {func(s *IdentityProviderSpec) { s.Issuer = "http://login.example" }, "is not encrypted: use https"},
		"query":      {func(s *IdentityProviderSpec) { s.Issuer += "?a" }, "spec.issuer: has a query"},
		"fragment":   {func(s *IdentityProviderSpec) { s.Issuer += "#a" }, "spec.issuer: has a fragment"},
		"password": {
			func(s *IdentityProviderSpec) { s.Issuer = "https://a:canary@login.example" }, "spec.issuer: contains a user name or password",
		},
		"a token in Vault": {
			func(s *IdentityProviderSpec) {
				s.Provisioning.Token = Secret{from: &Source{Vault: &VaultRef{Path: "kv/data/x", Key: "k"}}}
			},
			"spec.provisioning.token: valueFrom.vault is only for servers",
		},
		"unknown reuse":  {func(s *IdentityProviderSpec) { s.Reuse = "often" }, "spec.reuse: "},
		"no client":      {func(s *IdentityProviderSpec) { s.ClientID = "" }, "spec.clientID: is missing"},
		"secret of none": {func(s *IdentityProviderSpec) { s.ClientAuth = raftfsm.ClientAuthNone }, "spec.clientSecret: has no effect"},
		"no secret": {
			func(s *IdentityProviderSpec) { s.ClientSecret, s.ClientAuth = Secret{}, raftfsm.ClientSecretPost }, "spec.clientSecret: is missing",
		},
		"key": {
			func(s *IdentityProviderSpec) { s.ClientAuth, s.ClientSecret = raftfsm.PrivateKeyJWT, Secret{} }, `spec.privateKey: is missing`,
		},
		"large secret":       {func(s *IdentityProviderSpec) { s.ClientSecret = secret(strings.Repeat("x", 65<<10)) }, "larger than 64 KiB"},
		"empty audience":     {func(s *IdentityProviderSpec) { s.Audiences = []string{"a", ""} }, "spec.audiences.1: "},
		"audience twice":     {func(s *IdentityProviderSpec) { s.Audiences = []string{"a", "a"} }, "spec.audiences.1: is listed twice"},
		"many audiences":     {func(s *IdentityProviderSpec) { s.Audiences = manyTexts(65) }, "spec.audiences: has 65"},
		"scope of two words": {func(s *IdentityProviderSpec) { s.Scopes = []string{"a b"} }, "spec.scopes.0: "},
		"many scopes":        {func(s *IdentityProviderSpec) { s.Scopes = manyTexts(65) }, "spec.scopes: has 65"},
		"parameter": {
			func(s *IdentityProviderSpec) { s.AuthorizeParams = map[string]string{"nonce": "x"} },
			`spec.authorizeParams: "nonce" is set by the gateway itself`,
		},
		"claim": {func(s *IdentityProviderSpec) { s.Claims.Groups = "a\nb" }, "spec.claims.groups: "},
		"keys":  {func(s *IdentityProviderSpec) { s.JWKS = NewText(`{"kty": "EC"}`) }, "spec.jwks: is not a JWK set"},
		"no usable key": {func(s *IdentityProviderSpec) {
			s.JWKS = NewText(`{"keys": [{"use": "x509-svid", "kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`)
		}, "spec.jwks: is a JWK set in which no key can verify tokens"},
		"private key": {func(s *IdentityProviderSpec) {
			s.JWKS = NewText(`{"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo", "d": ` +
				`"nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A"}]}`)
		}, "spec.jwks: contains a private key"},
		"CA": {func(s *IdentityProviderSpec) { s.CACert = NewText("x") }, "spec.caCert: holds no PEM"},
	} {
		t.Run(name, func(t *testing.T) {
			problems := identityProvider(test.change).Validate()
			if len(problems) != 1 || !strings.Contains(problems.Error(), test.want) {
				t.Errorf("got %q, want %q", problems, test.want)
			}
			if strings.Contains(problems.Error(), "canary") {
				t.Errorf("the error quotes a secret: %v", problems)
			}
		})
	}
}

func TestWorkloadIssuersNeedNoClientID(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*IdentityProviderSpec)
		want   int
	}{
		"people":    {func(*IdentityProviderSpec) {}, 1},
		"workloads": {func(s *IdentityProviderSpec) { s.Claims.Agent = "repository" }, 0},
	} {
		i := identityProvider(test.change)
		i.Spec.ClientID = ""
		if problems := i.Validate(); len(problems) != test.want {
			t.Errorf("%s: got problems %q, want %d of them", name, problems, test.want)
		}
	}
}

func manyTexts(n int) []string {
	list := make([]string, n)
	for i := range list {
		list[i] = strings.Repeat("a", i+1)
	}
	return list
}

func TestIdentityProviderRecordRoundTrips(t *testing.T) {
	i := identityProvider(func(s *IdentityProviderSpec) {
		s.ClientSecret, s.ClientAuth = StoredSecret(), raftfsm.ClientSecretPost
		s.Audiences = []string{"a"}
		s.Scopes = []string{"profile"}
		s.Claims.Groups = "groups"
		s.JWKS = NewText("keys")
		s.CACert, s.AuthorizeParams = NewText("pem"), map[string]string{"access_type": "offline"}
	})
	i.Metadata.Labels = map[string]string{"a": "b"}
	r := i.Record()
	r.SecretGeneration = 1
	if again := IdentityProviderOf(&r); !reflect.DeepEqual(again, i) {
		t.Errorf("got  %+v\nwant %+v", again, i)
	}
	i.Spec.Scopes = []string{"openid", "profile"}
	if r := i.Record(); len(r.Scopes) != 1 {
		t.Errorf("stored scopes = %v, want one, without openid", r.Scopes)
	}
}
