package manifest

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func code(u *Upstream) *CredentialSpec {
	u.Spec.Credential = CredentialSpec{Grant: raftfsm.GrantAuthorizationCode}
	return &u.Spec.Credential
}

func registered(u *Upstream) *CredentialSpec {
	c := code(u)
	c.Issuer = "https://login.example"
	c.ClientID = "c"
	c.ClientSecret = secret("canary")
	return c
}

func TestValidAuthorizationCodeSpecsAreAccepted(t *testing.T) {
	for name, change := range map[string]func(*Upstream){
		"all discovered":  func(u *Upstream) { code(u) },
		"for user data":   func(u *Upstream) { code(u); u.Spec.UserData = true },
		"issuer":          func(u *Upstream) { code(u).Issuer = "https://login.example" },
		"registered":      func(u *Upstream) { registered(u) },
		"registered post": func(u *Upstream) { registered(u).ClientAuth = raftfsm.ClientSecretPost },
		"kept":            func(u *Upstream) { registered(u).ClientSecret = StoredSecret() },
		"public":          func(u *Upstream) { registered(u).ClientSecret = Secret{} },
		"public, said":    func(u *Upstream) { c := registered(u); c.ClientSecret, c.ClientAuth = Secret{}, raftfsm.ClientAuthNone },
		"grace":           func(u *Upstream) { code(u).Reuse = "grace: 30s" },
		"overlapping":     func(u *Upstream) { code(u).Reuse = "overlapping" },
		"the rest": func(u *Upstream) {
			c := code(u)
			c.Scopes = []string{"read"}
			c.OmitResource = true
			c.AllowSilentPKCE = true
			c.AuthorizeParams = map[string]string{"prompt": "consent", "access_type": "offline", "empty": ""}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if problems := upstream(change).Validate(); len(problems) > 0 {
				t.Errorf("Validate = %v, want no problems", problems)
			}
		})
	}
}

func TestInvalidAuthorizationCodeSpecsAreRefused(t *testing.T) {
	params := func(name, value string) func(*Upstream) {
		return func(u *Upstream) { code(u).AuthorizeParams = map[string]string{name: value} }
	}
	tests := map[string]struct {
		change func(*Upstream)
		want   string
	}{
		"secret alone":   {func(u *Upstream) { registered(u).ClientID = "" }, "spec.credential.clientSecret: needs clientID"},
		"auth alone":     {func(u *Upstream) { code(u).ClientAuth = raftfsm.ClientSecretPost }, "spec.credential.clientAuth: needs clientID"},
		"secret of none": {func(u *Upstream) { registered(u).ClientAuth = raftfsm.ClientAuthNone }, "clientSecret: has no effect"},
		"no secret": {func(u *Upstream) {
			c := registered(u)
			c.ClientSecret, c.ClientAuth = Secret{}, raftfsm.ClientSecretBasic
		}, "spec.credential.clientSecret: is missing"},
		"key by name": {
			func(u *Upstream) { c := registered(u); c.ClientAuth, c.ClientSecret = raftfsm.PrivateKeyJWT, Secret{} },
			"spec.credential.privateKey: is missing",
		},
		"key id":            {func(u *Upstream) { code(u).KeyID = "k" }, "belong to clientAuth: private_key_jwt"},
		"client id":         {func(u *Upstream) { registered(u).ClientID = "a\nb" }, "spec.credential.clientID: must consist of printable"},
		"large secret":      {func(u *Upstream) { registered(u).ClientSecret = secret(strings.Repeat("x", 65<<10)) }, "larger than 64 KiB"},
		"issuer over http":  {func(u *Upstream) { code(u).Issuer = "http://login.example" }, "spec.credential.issuer: is plain http"},
		"token URL alone":   {func(u *Upstream) { code(u).TokenURL = "https://login.example/token" }, "does not tell users where to sign in"},
		"a client anywhere": {func(u *Upstream) { registered(u).Issuer = "" }, "spec.credential.issuer: is missing"},
		"both servers":      {func(u *Upstream) { c := code(u); c.Issuer, c.TokenURL = "https://a", "https://a/token" }, "with issuer"},
		"scope":             {func(u *Upstream) { code(u).Scopes = []string{"a b"} }, "spec.credential.scopes.0: "},
		"reuse":             {func(u *Upstream) { code(u).Reuse = "sometimes" }, `spec.credential.reuse: reuse "sometimes" is none of strict`},
		"grace of nothing":  {func(u *Upstream) { code(u).Reuse = "grace" }, "needs its window, as in grace: 30s"},
		"grace for days":    {func(u *Upstream) { code(u).Reuse = "grace: 100h" }, "is not between"},
		"header":            {func(u *Upstream) { code(u).Header.Name = "X" }, "spec.credential.header: belongs to grant: static"},
		"short keepAlive":   {func(u *Upstream) { code(u).KeepAlive = Duration(time.Minute) }, "spec.credential.keepAlive: 1m0s is not between"},
		"reuse elsewhere":   {func(u *Upstream) { client(u).Reuse = "strict" }, "spec.credential.reuse: belongs to grant: authorization_code"},
		"PKCE elsewhere":    {func(u *Upstream) { client(u).AllowSilentPKCE = true }, "allowSilentPKCE: belongs to grant: authorization_code"},
		"params elsewhere": {
			func(u *Upstream) { client(u).AuthorizeParams = map[string]string{"a": "b"} }, "authorizeParams: belongs to grant: authorization_code",
		},
		"issuer of none": {
			func(u *Upstream) { u.Spec.Credential.Issuer = "https://login.example" },
			"issuer: belongs to grant: client_credentials, authorization_code, token_exchange, jwt_bearer_obo or id_jag",
		},
		"parameter":         {params("a b", "c"), `"a b" is not a valid parameter`},
		"value":             {params("a", "b\nc"), "printable characters"},
		"long value":        {params("a", strings.Repeat("x", 1025)), "at most 1024"},
		"many parameters":   {func(u *Upstream) { code(u).AuthorizeParams = manyParams(17) }, "has 17 entries, more than 16"},
		"service, userData": {func(u *Upstream) { client(u); u.Spec.UserData = true }, "which userData: true forbids: use authorization_code"},
	}
	for _, name := range []string{
		"response_type", "client_id", "redirect_uri", "state", "code_challenge", "code_challenge_method", "scope", "resource", "nonce",
		"response_mode",
		"request", "request_uri", "client_secret", "STATE",
	} {
		tests["fixed "+name] = struct {
			change func(*Upstream)
			want   string
		}{params(name, "x"), fmt.Sprintf("%q is set by the gateway itself", name)}
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			problems := upstream(test.change).Validate()
			if len(problems) != 1 || !strings.Contains(problems.Error(), test.want) {
				t.Errorf("got %q, want %q", problems, test.want)
			}
			if strings.Contains(problems.Error(), "canary") {
				t.Errorf("the error quotes a secret: %v", problems)
			}
		})
	}
}

func manyParams(n int) map[string]string {
	params := map[string]string{}
	for i := range n {
		params[fmt.Sprintf("p%d", i)] = "v"
	}
	return params
}

func TestAuthorizationCodeRecordRoundTrips(t *testing.T) {
	for name, change := range map[string]func(*Upstream){
		"discovered":                 func(u *Upstream) { code(u) },
		"public":                     func(u *Upstream) { c := registered(u); c.ClientSecret, c.ClientAuth = Secret{}, raftfsm.ClientAuthNone },
		"secret, however it is sent": func(u *Upstream) { registered(u).ClientSecret = StoredSecret() },
		"all": func(u *Upstream) {
			c := registered(u)
			c.ClientSecret = StoredSecret()
			c.ClientAuth = raftfsm.ClientSecretBasic
			c.Issuer = "https://login.example"
			c.Scopes = []string{"read"}
			c.Resource = "https://r"
			c.Reuse = "grace: 30s"
			c.AllowSilentPKCE = true
			c.AuthorizeParams = map[string]string{"prompt": "consent"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			u := upstream(change)
			r := u.Record()
			if u.Spec.Credential.ClientSecret.Given() {
				r.ClientSecret = []byte("sealed")
			}
			if again := UpstreamOf(&r, false); !reflect.DeepEqual(again, u) {
				t.Errorf("got  %+v\nwant %+v", again, u)
			}
		})
	}
}

func TestRefreshTokenReuseSettingAcceptsAStringOrAnObject(t *testing.T) {
	for text, want := range map[string]string{
		`"strict"`: "strict", `"grace:30s"`: "grace: 30s", `{"grace":"30s"}`: "grace: 30s", `"non-rotating"`: "non-rotating", `null`: "",
	} {
		r, err := Decode([]byte(`{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"u"},"spec":{"url":"https://u",` +
			`"credential":{"grant":"authorization_code","reuse":` + text + `}}}`))
		if err != nil {
			t.Errorf("cannot parse reuse %s: %v", text, err)
			continue
		}
		u, ok := r.(*Upstream)
		if problems := r.Validate(); !ok || len(problems) > 0 {
			t.Errorf("reuse %s: got problems %q, want a valid Upstream", text, problems)
			continue
		}
		if got := u.Record().Reuse; got != want {
			t.Errorf("reuse %s is stored as %q, want %q", text, got, want)
		}
	}
}
