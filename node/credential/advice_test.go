package credential

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAdviceForOAuthErrorsNamesTheSettingToChange(t *testing.T) {
	refused := func(code, said string) error {
		return fmt.Errorf("ask for a token: %w",
			&tokenclient.Error{Outcome: tokenclient.Refused, Status: http.StatusBadRequest, Code: code, Description: said})
	}
	for name, c := range map[string]struct {
		grant raftfsm.Grant
		err   error
		want  string // the expected advice, or empty if there is none
	}{
		"no audience (Auth0)": {
			raftfsm.GrantAuthorizationCode, refused("access_denied", "No audience parameter was provided"), "authorizeParams: {audience",
		},
		"no audience, exchange": {
			raftfsm.GrantTokenExchange, refused("invalid_request", "Missing parameter: audience"), "spec.credential.audience",
		},
		"resource refused (Entra)": {raftfsm.GrantClientCredentials, refused("invalid_target", "AADSTS9010010"), "omitResource: true"},
		"assertion for another": {
			raftfsm.GrantJWTBearerOBO, refused("invalid_grant", "AADSTS500131: Assertion audience does not match the Client app"), "api://gw/access",
		},
		"access token for an ID-JAG": {
			raftfsm.GrantIDJAG, refused("invalid_request", "Unsupported subject_token_type"), "remove spec.credential.presentedToken",
		},
		"bad token for an ID-JAG": {raftfsm.GrantIDJAG, refused("invalid_request", "Invalid token"), ""},
		"scope":                   {raftfsm.GrantClientCredentials, refused("invalid_scope", ""), "spec.credential.scopes"},
		"client":                  {raftfsm.GrantClientCredentials, refused("invalid_client", ""), "clientSecret"},
		"grant":                   {raftfsm.GrantClientCredentials, refused("unauthorized_client", ""), "client_credentials"},
		"no registration": {
			raftfsm.GrantAuthorizationCode,
			fmt.Errorf("register: %w", &discovery.RegistrationError{StatusError: oauthmeta.StatusError{Status: 403}}), "spec.credential.clientID",
		},
		"redirect URI (FastMCP for TypeScript)": {
			raftfsm.GrantAuthorizationCode,
			&discovery.RegistrationError{StatusError: oauthmeta.StatusError{Status: 400, Reason: oauthmeta.Reason{Code: "invalid_redirect_uri"}}},
			"allow redirect URIs",
		},
		"what no setting can mend":   {raftfsm.GrantClientCredentials, refused("invalid_grant", "gone"), ""},
		"a server that is not there": {raftfsm.GrantClientCredentials, &tokenclient.Error{Outcome: tokenclient.NotSent}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := advised(&raftfsm.Upstream{Grant: c.grant, ClientID: "gw", PresentedToken: c.grant == raftfsm.GrantIDJAG}, c.err)
			if !errors.Is(got, c.err) || !strings.Contains(got.Error(), c.want) || (c.want == "") != (got.Error() == c.err.Error()) {
				t.Errorf("got %v, want %q", got, c.want)
			}
		})
	}
}
