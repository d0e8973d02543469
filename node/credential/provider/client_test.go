package provider

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestClientAuthenticationPrefersMethodsThatTheServerAdvertises(t *testing.T) {
	for name, test := range map[string]struct {
		known  []raftfsm.ClientAuth
		listed []string
		want   raftfsm.ClientAuth
	}{
		"nothing is known":                 {nil, nil, basic},
		"the metadata lists one":           {nil, []string{"client_secret_post"}, post},
		"the metadata knows better":        {[]raftfsm.ClientAuth{basic}, []string{"client_secret_post"}, post},
		"the metadata lists both":          {nil, []string{"client_secret_post", "client_secret_basic"}, basic},
		"the provider prefers one of both": {[]raftfsm.ClientAuth{post, basic}, []string{"client_secret_basic", "client_secret_post"}, post},
		"no metadata":                      {[]raftfsm.ClientAuth{post}, nil, post},
		"only ways without a secret":       {[]raftfsm.ClientAuth{none, jwt}, []string{"none", "private_key_jwt"}, basic},
	} {
		if got := (Profile{ClientAuth: test.known}).SecretAuth(test.listed); got != test.want {
			t.Errorf("%s: %s, want %s", name, got, test.want)
		}
	}
}

func TestOfflineAccessScopeAddsAConsentPromptExceptAtEntra(t *testing.T) {
	const entra = "https://login.microsoftonline.com/t/v2.0"
	for _, test := range []struct {
		issuer string
		scopes []string
		want   string
	}{
		{"https://login.example", []string{"read", "offline_access"}, "consent"},
		{"https://login.example", []string{"read"}, ""},
		{entra, []string{"read", "offline_access"}, ""},
	} {
		if got := For(test.issuer, "").Prompt(test.scopes); got != test.want {
			t.Errorf("%s, %q: %q, want %q", test.issuer, test.scopes, got, test.want)
		}
	}
}
