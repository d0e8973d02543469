package pipeline

import (
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/identity"
)

func TestRequestThatWasReportedAsUnsentIsNeverSent(t *testing.T) {
	var d Delivery
	if d.Settle() {
		t.Fatal("a new request counts as sent")
	}
	d.Retract()
	if err := d.Begin(); !errors.Is(err, ErrClientGone) || d.MayBeRunning() {
		t.Errorf("Begin returned %v, and the request may be running: %t; want a refusal", err, d.MayBeRunning())
	}
}

func TestFailureOfASentCallDoesNotPromptARetry(t *testing.T) {
	link := &ConnectPrompt{Reason: "connect", URL: "https://gw.example/connect"}
	for name, test := range map[string]struct {
		cause error
		code  int
	}{
		"revoked":       {identity.ErrRevoked, mcp.CodeDenied},
		"invalid token": {Unauthorized(identity.ErrToken), mcp.CodeDenied},
		"more claims":   {InsufficientClaims("claims", "{}"), mcp.CodeDenied},
		"stale":         {cluster.ErrStale, mcp.CodeUpstream},
		"overloaded":    {budget.ErrFull, mcp.CodeUpstream},
		"no session":    {NoSession("gone"), mcp.CodeUpstream},
		"no account":    {&Error{Code: mcp.CodeConnectNeeded, Connect: link}, mcp.CodeConnectNeeded},
		"confirmation":  {&Error{Code: mcp.CodeDenied, Confirm: link}, mcp.CodeDenied},
	} {
		e := classify(&Request{Message: &mcp.Message{Method: "tools/call"}}, nil, test.cause, true)
		isHTTPError := e.HTTPStatus != 0 || e.Problem != "" || e.Header != nil || e.Challenge != nil
		if isHTTPError || e.Connect != nil || e.Confirm != nil || e.MayTryElsewhere || !e.MayHaveRun || e.Code != test.code {
			t.Errorf("%s: got %+v, want a plain error %d that may have run", name, *e, test.code)
		}
	}
}
