package permit

import (
	"errors"
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestPermitForDeletingASessionCannotAuthorizeAPOSTRequest(t *testing.T) {
	attempt := (&Permit{onlyDelete: true}).Attempt()
	if _, err := attempt.Authorize(&transport.Call{Method: http.MethodPost}); !errors.Is(err, access.ErrNotPermitted) {
		t.Errorf("got %v, want %v", err, access.ErrNotPermitted)
	}
}

// The scopes in an upstream's WWW-Authenticate header become part of a link that the agent sees. An upstream that put the credential among
// them would leak it to the agent.
func TestScopeChallengeThatEchoesTheCredentialIsIgnored(t *testing.T) {
	const secret = "token-0f9a8b7c6d5e4"
	p := &Permit{
		authority: New(Config{
			State:      statetest.New(t, "https://gw.example"),
			ConnectURL: func(string, identity.Caller, credential.Question) string { return "https://gw.example/connect" },
		}),
		req:        &pipeline.Request{Upstream: &raftfsm.Upstream{Name: "u", Grant: raftfsm.GrantAuthorizationCode}},
		credential: credential.Credential{Header: []credential.Field{{Name: "Authorization", Value: crypto.SecretString("Bearer " + secret)}}},
	}
	attempt, challenge := p.Attempt(), `Bearer error="insufficient_scope", scope="read `+secret+`"`
	resp := &http.Response{StatusCode: http.StatusForbidden, Header: http.Header{"Www-Authenticate": {challenge}}}
	if err := attempt.ScopeChallenge(resp); err != nil {
		t.Errorf("got %v, want the challenge ignored", err)
	}
}
