package gateway

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/availability"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// longWait is how long a caller must have waited for its cancellation to say something about the upstream. Most clients give up before the
// upstream's timeout, so a server that hangs causes no other failure.
const longWait = 25 * time.Second

// CallObserver learns what the end of a request shows about the health of its upstream. It must not block.
type CallObserver func(*raftfsm.Upstream, credential.Call)

// observe ignores the requests that got no permit, and the failures for which a caller, a credential or the gateway is responsible.
func (o CallObserver) observe(req *pipeline.Request, out *pipeline.Outcome, failure *pipeline.Error) {
	if o == nil || !out.IsUse {
		return
	}
	if !req.WantsResponse() || req.IsAggregate() || isAnsweredBySession(req) {
		return
	}
	var call credential.Call
	var ok bool
	switch {
	case out.Status == pipeline.Cancelled && req.Is("tools/call") && time.Since(req.Began) >= longWait:
		call, ok = credential.Call{
			Outcome: credential.CallInDoubt,
			Err:     errors.New("a call was cancelled after a long wait for its result"),
		}, true
	case failure != nil:
		call, ok = judgeFailure(req, out, failure)
	case req.Upstream.IsREST():
		call, ok = judgeREST(req, out)
	default:
		call, ok = judgeReply(req, out)
	}
	if ok {
		call.IsFault = call.IsFault && req.IsEssential()
		call.Agent = req.Caller.Agent.Name
		call.User = req.Caller.UserID()
		call.UsesPresentedToken = presented.Applies(req.Upstream, req.Caller)
		o(req.Upstream, call)
	}
}

// judgeFailure judges a request that the gateway has answered with an error of its own. ok is false if that shows nothing.
func judgeFailure(req *pipeline.Request, out *pipeline.Outcome, failure *pipeline.Error) (_ credential.Call, ok bool) {
	u := req.Upstream
	isForbidden := errors.Is(failure, pipeline.ErrRequestForbidden)
	switch {
	case isForbidden && u.PerUser(): // the refusal may concern only this user, and connecting again would not help
		return credential.Call{}, false
	case isForbidden, errors.Is(failure, upstream.ErrForbidden) && !u.PerUser(): // a credential's condition counts only 401
		return credential.Call{Outcome: credential.CallFailed, Err: errRefusesGateway(u, http.StatusForbidden)}, true
	case errors.Is(failure, pipeline.ErrCredentialRefused):
		stopsEveryCaller := !u.DistinguishesCallers() && !presented.Applies(u, req.Caller)
		call := credential.Call{Outcome: credential.CallRejected, Err: errRefusesGateway(u, http.StatusUnauthorized), IsFault: stopsEveryCaller}
		return call, !u.PerUser() || req.IsEssential()
	case errors.As(failure, new(*credential.ScopeError)):
		return credential.Call{Outcome: credential.CallLacksScope, Err: failure}, true
	case failure.Status != pipeline.UpstreamError, failure.Blame != pipeline.BlameUpstream, errors.Is(failure, access.ErrUpstreamChanged):
		return credential.Call{}, false
	}
	answer := answerBehind(req, out, failure)
	call := answer.judge(u, failure)
	isUnanswered := pipeline.IsOutage(failure) && answer.status < http.StatusBadRequest // no connection, a timeout or a broken response
	if isUnanswered || errors.Is(failure, pipeline.ErrNoEndpoint) || errors.Is(failure, pipeline.ErrCredentialWanted) {
		call.IsFault = true
	}
	return call, true
}

// judgeReply judges a request that an MCP server has replied to, or the gateway in its place.
func judgeReply(req *pipeline.Request, out *pipeline.Outcome) (_ credential.Call, ok bool) {
	u := req.Upstream
	switch {
	case out.UpstreamStatus == http.StatusTooManyRequests, availability.IsDownStatus(out.UpstreamStatus):
		return failedAnswer{status: out.UpstreamStatus}.judge(u, errStatus(u, out.UpstreamStatus)), true
	case out.Status == pipeline.RPCError && out.Code == strconv.Itoa(mcp.CodeInternal):
		answer := failedAnswer{method: req.Method(), status: out.UpstreamStatus, code: mcp.CodeInternal}
		return answer.judge(u, fmt.Errorf("server %s responds with an internal error (%s)", u.Name, out.Code)), true
	case out.Status != "" && out.Status != pipeline.OK && out.Status != pipeline.ToolError:
		return credential.Call{}, false
	case req.Is("tools/call"), req.Is("prompts/get"), req.Is("resources/read"), req.Admin:
		return credential.Call{Outcome: credential.CallAnswered}, true
	}
	return credential.Call{Outcome: credential.CallMayBeCached}, true
}

// judgeREST judges a request that a REST API has answered, or the gateway in its place. The gateway's answers show nothing about the API.
// Nor do its refusals, and any caller may be able to provoke a status such as 500 with arguments, which therefore raises no alert.
func judgeREST(req *pipeline.Request, out *pipeline.Outcome) (_ credential.Call, ok bool) {
	switch {
	case !req.Is("tools/call"):
		return credential.Call{}, false
	case availability.IsDownStatus(out.UpstreamStatus):
		return credential.Call{Outcome: credential.CallFailed, Err: errStatus(req.Upstream, out.UpstreamStatus), IsFault: true}, true
	case out.UpstreamStatus >= http.StatusInternalServerError:
		return credential.Call{Outcome: credential.CallInDoubt, Err: errStatus(req.Upstream, out.UpstreamStatus), IsFault: true}, true
	}
	return credential.Call{Outcome: credential.CallAnswered}, out.Status == "" || out.Status == pipeline.OK
}

func errRefusesGateway(u *raftfsm.Upstream, status int) error {
	return fmt.Errorf("server %s refuses the gateway with status %d", u.Name, status)
}

func errStatus(u *raftfsm.Upstream, status int) error {
	return fmt.Errorf("server %s responds with status %d", u.Name, status)
}

// observeTest reports a failure of an administrator's test. It includes those that observe ignores, such as a list that cannot be parsed,
// because an upstream must not be shown as working under a failed test.
func (o CallObserver) observeTest(u *raftfsm.Upstream, err error) {
	if o == nil || err == nil {
		return
	}
	concernsEveryAccount := errors.Is(err, pipeline.ErrTimeout) || errors.Is(err, pipeline.ErrNoEndpoint) || errors.Is(err, mcp.ErrReply)
	if u.PerUser() && !concernsEveryAccount {
		return
	}
	if failure, ok := errors.AsType[*pipeline.Error](err); ok && failure.Status != pipeline.UpstreamError {
		return // the gateway has refused the test
	}
	if reply, ok := errors.AsType[*pipeline.ReplyError](err); ok { // every administrator reads conditions, so omit the upstream's words
		err = fmt.Errorf("the server answers a test with error %d", reply.Code)
	}
	o(u, credential.Call{Outcome: credential.CallInDoubt, Err: err, IsFault: !u.IsREST()}) // a REST API is not asked for its tools
}

// observeTimeout reports a subrequest that /mcp has given up after the upstream's timeout. To observe, that looks like a cancellation.
func (o CallObserver) observeTimeout(req *pipeline.Request, out *pipeline.Outcome) {
	if o != nil && out.IsUse && req.IsEssential() {
		err := pipeline.UpstreamFailure(req, pipeline.ErrTimeout, "")
		o(req.Upstream, credential.Call{Outcome: credential.CallInDoubt, Err: err, IsFault: true})
	}
}

// failedAnswer is the HTTP status and the JSON-RPC code with which an upstream has answered a method. Either may be zero.
type failedAnswer struct {
	method       string
	status, code int
}

// answerBehind returns the answer that has caused a failure. It may belong to a handshake for which the request has only waited.
func answerBehind(req *pipeline.Request, out *pipeline.Outcome, failure error) failedAnswer {
	answer := failedAnswer{method: req.Method(), status: out.UpstreamStatus}
	if status, ok := errors.AsType[upstream.StatusError](failure); ok {
		answer.status = int(status)
	}
	if reply, ok := errors.AsType[*pipeline.ReplyError](failure); ok {
		answer.code = reply.Code
	}
	if code, ok := errors.AsType[upstream.InitializeError](failure); ok {
		answer.method, answer.code = "initialize", int(code)
	}
	return answer
}

// judge describes the call that the answer has failed with err.
func (a failedAnswer) judge(u *raftfsm.Upstream, err error) credential.Call {
	outcome := a.classify(u)
	return credential.Call{Outcome: outcome, Err: err, IsFault: outcome == credential.CallFailed && a.status >= http.StatusInternalServerError}
}

// classify decides whether the answer may concern only its caller.
func (a failedAnswer) classify(u *raftfsm.Upstream) credential.CallOutcome {
	hasOwnAccount := u.PerUser() || u.Source() == raftfsm.SourceAssertion
	// Every client needs these methods, and they have no arguments that a caller could get wrong.
	isBasic := a.method == "initialize" || a.method == "server/discover" || a.method == "tools/list"
	switch {
	case a.status == http.StatusTooManyRequests:
		if hasOwnAccount {
			return credential.CallFailedForCaller
		}
	case a.code == mcp.CodeInternal && a.status <= http.StatusInternalServerError: // many servers answer so for a tool that throws
		if !isBasic || u.DistinguishesCallers() {
			return credential.CallFailedForCaller
		}
	}
	return credential.CallFailed
}

// isAnsweredBySession reports whether the session that the gateway keeps answers a request, which then shows nothing about the upstream.
func isAnsweredBySession(req *pipeline.Request) bool {
	if !req.Session.IsLocal() {
		return false
	}
	return req.Is("ping") || req.Is("logging/setLevel") || req.Is("resources/subscribe") || req.Is("resources/unsubscribe")
}
