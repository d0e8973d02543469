package gateway

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/access"
	"github.com/sallyport-gateway/sallyport/node/gateway/backend"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/presented"
	"github.com/sallyport-gateway/sallyport/node/upstream"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// CallObserver learns what the end of a request shows about the health of its upstream. It must not block.
type CallObserver func(u *raftfsm.Upstream, user string, outcome upstream.CallOutcome, err error)

// observe ignores the requests that got no permit, and the failures for which a caller, a credential or the gateway is responsible.
func (o CallObserver) observe(req *pipeline.Request, out *pipeline.Outcome, failure *pipeline.Error) {
	if o == nil || !out.IsUse || !req.WantsResponse() || req.IsAggregate() || isAnsweredBySession(req) {
		return
	}
	u, user := req.Upstream, req.Caller.UserID()
	if presented.Applies(u, req.Caller) {
		user = "" // the call says nothing about the user's stored credential
	}
	isForbidden := failure != nil && errors.Is(failure, pipeline.ErrRequestForbidden)
	switch {
	case isForbidden && u.PerUser(): // the refusal may concern only this user, and connecting again would not help
	case isForbidden, failure != nil && errors.Is(failure, backend.ErrForbidden) && !u.PerUser(): // a credential's condition counts only 401
		o(u, user, upstream.CallFailed, fmt.Errorf("upstream %s refuses the gateway with status 403", u.Name))
	case failure != nil && errors.Is(failure, pipeline.ErrCredentialRefused):
		o(u, user, upstream.CallRejected, nil)
	case failure != nil:
		if failure.Status == pipeline.UpstreamError && failure.Advice != pipeline.AdviceAskOperator &&
			!errors.Is(failure, access.ErrUpstreamChanged) {
			o(u, user, upstream.CallFailed, failure)
		}
	case out.Status == pipeline.RPCError && out.Code == strconv.Itoa(mcp.CodeInternal):
		o(u, user, upstream.CallFailed, fmt.Errorf("upstream %s responds with an internal error (%s)", u.Name, out.Code))
	case out.Status != "" && out.Status != pipeline.OK && out.Status != pipeline.ToolError:
	case req.Is("tools/call"), req.Is("prompts/get"), req.Is("resources/read"), req.Admin:
		o(u, user, upstream.CallAnswered, nil)
	default:
		o(u, user, upstream.CallMayBeCached, nil)
	}
}

// isAnsweredBySession reports whether the session that the gateway keeps answers a request, which then shows nothing about the upstream.
func isAnsweredBySession(req *pipeline.Request) bool {
	return req.Session.IsLocal() &&
		(req.Is("ping") || req.Is("logging/setLevel") || req.Is("resources/subscribe") || req.Is("resources/unsubscribe"))
}
