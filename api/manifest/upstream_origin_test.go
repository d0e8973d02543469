package manifest

import (
	"strings"
	"testing"

	jsonv2 "github.com/go-json-experiment/json"
)

func TestCredentialHeadersOAuthURLsAndTokenExchangeSettingsAreValidated(t *testing.T) {
	const (
		code     = `"grant":"authorization_code",`
		byHand   = code + `"authorizeURL":"https://app.example/a","tokenURL":"https://as.example/t","clientID":"c"`
		exchange = `"grant":"token_exchange","tokenURL":"https://as.example/t"`
		gate     = `"headers":[{"name":"authorization","value":"Basic x"}]`
	)
	for credential, want := range map[string]string{
		code + gate: "carries the grant's token",
		code + gate + `,"tokenHeader":{"name":"X-Token"}`:        "",
		code + `"headers":[{"name":"X-Gate"}]`:                   "headers.0.value: is missing",
		code + `"tokenHeader":{"name":"Host"}`:                   "is set by the gateway itself",
		code + `"tokenHeader":{"name":"X-Token","scheme":"a b"}`: "is not a single word",
		gate: "belongs to grant: static",
		`"grant":"static","eachUser":true,` + gate:                                                    "leaves nothing for users to enter",
		byHand + `,"issuer":"https://as.example","revocationURL":"https://as.example/r"`:              "",
		byHand + `,"revocationURL":"https://app.example/r"`:                                           "host and port of tokenURL",
		code + `"authorizeURL":"https://app.example/a","clientID":"c"`:                                "tokenURL: is missing",
		code + `"authorizeURL":"https://app.example/a","tokenURL":"https://as.example/t"`:             "clientID: is missing",
		code + `"revocationURL":"https://as.example/r"`:                                               "needs authorizeURL",
		code + `"privateKey":{"set":true}`:                                                            "needs clientID",
		exchange + `,"subjectTokenType":"urn:example:type","tokenParams":{"requested_token_type":""}`: "",
		exchange + `,"clientID":"c","clientAuth":"none"`:                                              "",
		exchange + `,"clientID":"c"`:                                                                  "clientSecret: is missing",
		exchange + `,"actor":true`:                                                                    "needs a client",
		exchange + `,"subjectTokenType":"jtw"`:                                                        "or an absolute URI",
		exchange + `,"tokenParams":{"client_secret":"x"}`:                                             "is set by the gateway itself",
		exchange + `,"tokenParams":{"subject_token":"x"}`:                                             "is set by the gateway itself",
	} {
		u := upstream(func(u *Upstream) { u.Spec.Credential = CredentialSpec{} })
		if err := jsonv2.Unmarshal([]byte("{"+credential+"}"), &u.Spec.Credential, jsonv2.RejectUnknownMembers(true)); err != nil {
			t.Fatal(err)
		}
		problems := u.Validate()
		if len(problems) != min(len(want), 1) || (want != "" && !strings.Contains(problems.Error(), want)) {
			t.Errorf("%s: got %q, want %q", credential, problems, want)
		}
	}
}
