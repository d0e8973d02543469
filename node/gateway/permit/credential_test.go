package permit

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCredentialErrorsDoNotRevealTheTokenEndpointToCallers(t *testing.T) {
	req := &pipeline.Request{Upstream: &raftfsm.Upstream{Name: "u"}}
	for _, test := range []struct {
		err  error
		want string
	}{
		{errors.New("https://login.example is down"), "cannot be used"},
		{&tokenclient.Error{Outcome: tokenclient.NotSent, Err: errors.New("connect to login.example: refused")}, "cannot be used"},
		{
			fmt.Errorf("at login.example: %w", &tokenclient.Error{Outcome: tokenclient.Refused, Status: 401, Code: "invalid_client"}),
			"invalid_client",
		},
		{&tokenclient.Error{Outcome: tokenclient.Refused, Status: 400, Description: "no such client at login.example"}, "400"},
		{&tokenclient.Error{Outcome: tokenclient.NotSent, Err: cluster.ErrStale}, "this node is cut off"},
		{credential.ErrNoCredential, credential.ErrNoCredential.Error()},
	} {
		if got := credentialFailure(req, test.err).Error(); strings.Contains(got, "login.example") || !strings.Contains(got, test.want) {
			t.Errorf("the caller is told %q, want %q without the server's name", got, test.want)
		}
	}
}

func TestCallerIsNotAdvisedToRetryIfTheConfiguredClientIsRefused(t *testing.T) {
	for _, test := range []struct {
		clientID string
		verdict  provider.Verdict
		want     pipeline.Blame
	}{
		{"gateway", provider.InvalidClient, pipeline.BlameConfiguration},
		{"gateway", provider.RefusedEarly, pipeline.BlameGateway},
		{"", provider.InvalidClient, pipeline.BlameGateway},
	} {
		req := &pipeline.Request{Upstream: &raftfsm.Upstream{Name: "u", ClientID: test.clientID}}
		err := credentialFailure(req, &tokenclient.Error{Outcome: tokenclient.Refused, Verdict: test.verdict})
		got, ok := errors.AsType[*pipeline.Error](err)
		wantRetry := test.want == pipeline.BlameGateway
		if !ok || got.Blame != test.want || strings.Contains(got.Advice, "try again") != wantRetry {
			t.Errorf("client %q, %v: got %#v, want blame %d and advice to retry: %t", test.clientID, test.verdict, err, test.want, wantRetry)
		}
	}
}
