package pipeline

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
)

// Error is a request's failure, with everything needed to write the client's response and the audit record.
type Error struct {
	Status Status
	Blame  Blame
	// HTTPStatus is zero for most JSON-RPC errors. Those are sent with status 200, because clients ignore the body of other statuses.
	HTTPStatus int
	// Problem is the type of an RFC 9457 problem document. If it is empty, the failure is a JSON-RPC error with Code.
	Problem         string
	Code            int
	Message, Advice string
	Data            jsontext.Value // the JSON-RPC error's data member, for the errors for which MCP defines one
	Header          http.Header
	// URL is the page that the message asks the user to open, if any.
	URL string
	// RetryAfter is the time until a repeated call may succeed, or zero if that is unknown.
	RetryAfter time.Duration

	Challenge *Challenge
	Connect   *ConnectPrompt
	// Confirm is set if the client is to show its user the page on which they confirm the call, provided that the client can.
	Confirm *ConnectPrompt
	// ElicitationID is set if a legacy client's stream will announce that the user has finished with the link in Connect or Confirm.
	ElicitationID string
	// MayHaveRun is set if a tool call could have reached the upstream.
	MayHaveRun bool
	// MayTryElsewhere is set if this node is stale or stopping, and has sent nothing of the request to the upstream.
	MayTryElsewhere bool
	// IsForModel is set if the model has caused the failure and can correct it. It is then sent as a failed tool result, because some
	// clients do not show JSON-RPC errors to the model.
	IsForModel bool
	// Err is the underlying cause. Only the audit log gets its text, which may name addresses that the client must not learn.
	Err error
	// Refusal is Outcome.Refusal, in the failure of an administrator's request. It is not part of the message.
	Refusal string
}

// Challenge holds the parameters of a WWW-Authenticate header (RFC 6750, section 3).
type Challenge struct {
	Error  string
	Claims string   // in base64; see InsufficientClaims
	Scopes []string // the scopes that the client should request; nil means all that the gateway defines
}

// ConnectPrompt tells a user what to do before an upstream can be used.
type ConnectPrompt struct {
	Reason  string
	URL     string // the page that the user must open; empty if the cluster has no public URL
	Awaited Awaited
	// IsDeclined is set if the user has just declined such a link, so that the client must not prompt them again.
	IsDeclined bool
}

// Text returns the prompt as one sentence.
func (p *ConnectPrompt) Text() string { return p.Reason + ": open " + p.URL }

func (e *Error) Error() string { return e.Message }

// WithWarning completes a text for the client with the warning that the call may have run, if it applies. The advice is not enough,
// because agent frameworks do not show an error's data to the model.
func (e *Error) WithWarning(text string) string {
	if e.MayHaveRun {
		return mcp.WarnMayHaveRun(text)
	}
	return text
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Problem returns a failure that is sent as an HTTP error with an RFC 9457 body. Use it where clients act on the status, as with 401 or
// 404.
func Problem(httpStatus int, kind, message string) *Error {
	return &Error{Status: Refused, HTTPStatus: httpStatus, Problem: kind, Message: message}
}

// The problem types of a request that is refused before its body is read, or for lack of memory.
const (
	ProblemLimited    = "limited"
	ProblemOverloaded = "overloaded"
)

// Overloaded returns the failure for a request of which nothing has been sent, and for which this node has no memory now.
func Overloaded(cause error) *Error {
	e := Problem(http.StatusServiceUnavailable, ProblemOverloaded, cause.Error()).WithHeader("Retry-After", "1")
	e.Status, e.Err = Limited, cause
	return e
}

// Invalid returns a JSON-RPC error for a message that the client got wrong.
func Invalid(code int, message string) *Error {
	return &Error{Status: Refused, Code: code, Message: message}
}

// ForModel sets IsForModel if err reports invalid params. It returns err.
func ForModel(err error) error {
	if e, ok := errors.AsType[*Error](err); ok && e.Code == mcp.CodeInvalidParams {
		e.IsForModel = true
	}
	return err
}

// BadRequest is like Invalid, but the error is sent with HTTP status 400, as MCP requires for some codes.
func BadRequest(code int, message string) *Error {
	return &Error{Status: Refused, HTTPStatus: http.StatusBadRequest, Code: code, Message: message}
}

// Failure returns one of the gateway's own JSON-RPC errors.
func Failure(status Status, code int, message, advice string) *Error {
	return &Error{Status: status, Code: code, Message: message, Advice: advice}
}

// Unauthorized returns the failure for a token that is missing, malformed or no longer valid.
func Unauthorized(cause error) *Error {
	e := Problem(http.StatusUnauthorized, "unauthorized", cause.Error())
	e.Challenge, e.Err = &Challenge{Error: "invalid_token"}, cause
	switch {
	case errors.Is(cause, identity.ErrNoToken):
		e.Challenge.Error = ""
	case errors.Is(cause, identity.ErrRequest):
		e.HTTPStatus = http.StatusBadRequest
		e.Problem = "invalid_request"
		e.Challenge.Error = "invalid_request"
	}
	return e
}

// NoSession returns the 404 failure that tells a client to start a new session.
func NoSession(reason string) *Error {
	return Problem(http.StatusNotFound, "no_such_session", reason+": initialize a new session")
}

// NoTask returns the failure for a task id that is not valid.
func NoTask(reason string) *Error {
	return Invalid(mcp.CodeInvalidParams, "there is no such task: "+reason)
}

// NoUpstream returns the failure for an unknown upstream at /mcp. A caller who may use nothing at an upstream gets it too, so that the
// upstream's existence stays hidden.
func NoUpstream(name string) *Error {
	message := fmt.Sprintf("there is no server %q that you may use: check the name, or ask an operator for access", name)
	return Invalid(mcp.CodeInvalidParams, message)
}

// WithHeader sets a header of the response and returns e.
func (e *Error) WithHeader(name, value string) *Error {
	if e.Header == nil {
		e.Header = http.Header{}
	}
	e.Header.Set(name, value)
	return e
}

// Errors that handlers return or wrap so that the client and the audit log get the matching code and status.
var (
	// ErrCancelled ends a request that its client has cancelled with notifications/cancelled.
	ErrCancelled = errors.New("cancelled by the client")
	// ErrClientGone means that a write to the client failed.
	ErrClientGone = errors.New("the client disconnected or did not read the response")
	// ErrCredentialRefused means that the upstream does not accept the gateway's credential.
	ErrCredentialRefused = NewFault("refuses the credential that this gateway has for it")
	// ErrCredentialWanted means that an upstream for which no credential is configured has demanded one.
	ErrCredentialWanted = NewFault("wants a credential (status 401), but the gateway has none in spec.credential")
	// ErrRequestForbidden is a response with status 403 and no MCP message. That status does not say that the credential is wrong: servers
	// and their firewalls also send it for a feature that is switched off, or an address that is not allowed.
	ErrRequestForbidden = NewFault("refuses the request with status 403")
	// ErrNoEndpoint means that something other than an MCP server has answered at the upstream's address.
	ErrNoEndpoint = NewFault("has no MCP endpoint at its address")
	// ErrOldTransport means that the upstream speaks only the transport of MCP 2024-11-05.
	ErrOldTransport = NewFault("speaks only the HTTP+SSE transport of 2024: the gateway needs its streamable HTTP " +
		"address (often /mcp), or a bridge with sallyport host and mcp-remote (docs/guides/sse-servers.md)")
	// ErrTimeout means that the upstream received a request and did not respond in time.
	ErrTimeout = NewFault("did not respond within spec.timeout, and may still be processing the request")
)

const adviceReconfigure = "ask an operator of this gateway to correct the server's settings; repeating the request will not help"

// classify turns any failure into an Error. If the request's guard has cancelled it, for example because of a revocation, that reason
// replaces err, which is then only a consequence of the cancellation.
func classify(req *Request, guard *access.Guard, err error, wasSent bool) *Error {
	if guard != nil && guard.Context().Err() != nil {
		if !errors.Is(err, ErrClientGone) { // otherwise err may say why the write was broken off
			err = ErrClientGone
		}
		err = cmp.Or(guard.Err(), err)
	}
	e := *describe(req, err) // modify a copy, because requests that waited for the same session share one error
	e.MayTryElsewhere = e.Code == mcp.CodeStale && !wasSent
	switch {
	case !req.Is("tools/call"):
	case wasSent:
		e.markMayHaveRun()
	// This round was not sent, but earlier rounds of the same call were. A model that retries would start again from the first.
	case req.Message.HasState:
		e.MayHaveRun = true
	}
	return &e
}

// BackgroundStatus returns the audit status of work that the gateway started by itself, and that its guard has ended for reason.
func BackgroundStatus(req *Request, reason error) Status {
	if describe(req, reason).Status == Revoked && !IsExpiry(reason) {
		return Revoked
	}
	return Cancelled
}

// CodeIfDisclosed returns the JSON-RPC error code of err, provided that the client gets the whole text of err. Otherwise it returns zero.
func CodeIfDisclosed(req *Request, err error) int {
	if e := describe(req, err); e.Message == err.Error() {
		return e.Code
	}
	return 0
}

// IsExpiry reports whether err says that the caller's token has expired.
func IsExpiry(err error) bool {
	return errors.Is(err, identity.ErrExpired) || errors.Is(err, access.ErrExpired)
}

func describe(req *Request, err error) (e *Error) {
	if known, ok := errors.AsType[*Error](err); ok {
		return known
	}
	_, isWithheld := errors.AsType[*redaction.Error](err)
	_, isSuspended := errors.AsType[*identity.SuspendedError](err)
	refusal, isChecked := errors.AsType[*check.Error](err)
	redirect, isRedirect := errors.AsType[*RedirectError](err)
	switch {
	case errors.Is(err, identity.ErrRevoked), errors.Is(err, identity.ErrToken), IsExpiry(err):
		e = Unauthorized(err)
		e.Status, e.Code = Revoked, mcp.CodeDenied
		if req.IsStream() && IsExpiry(err) { // every stream of an idle editor closes in this way, and nothing is lost
			e.Status = OK
		}
	case errors.Is(err, access.ErrStopped):
		e = Failure(Revoked, mcp.CodeDenied, err.Error()+": an operator has stopped the use of "+subject(req), AdviceStopped)
	case isSuspended:
		e = Failure(Revoked, mcp.CodeDenied, err.Error(), AdviceSuspended)
	case errors.Is(err, access.ErrCredentialRevoked):
		e = Failure(Revoked, mcp.CodeDenied, err.Error(), "connect the account again, or ask an operator of this gateway")
	case errors.Is(err, access.ErrNotPermitted):
		e = Failure(Refused, mcp.CodeDenied, err.Error(), "ask an operator for a policy that permits it")
	case isWithheld:
		e = Failure(Redacted, mcp.CodeRedaction, err.Error(), "ask an operator of this gateway whether you may see it")
	case isChecked && refusal.Failure != nil:
		e = GatewayFailure(Refused, mcp.CodeDenied, refusal.Message)
	case isChecked:
		e = Failure(Denied, mcp.CodeDenied, refusal.Message, "change the call, or ask an operator of this gateway")
	case errors.Is(err, cluster.ErrStale):
		e = Failure(Stale, mcp.CodeStale, err.Error(), "try again, or call another node")
	case errors.Is(err, access.ErrStayedStale):
		e = Failure(Stale, mcp.CodeUpstream, err.Error(), "try again, or call another node")
	case errors.Is(err, access.ErrDraining):
		e = Failure(OK, mcp.CodeStale, err.Error(), "open the stream again")
	case errors.Is(err, access.ErrNodeStopped):
		e = Failure(Cancelled, mcp.CodeStale, err.Error(), "call another node")
	case errors.Is(err, access.ErrAccountReplaced), errors.Is(err, access.ErrSessionReplaced):
		e = Failure(OK, mcp.CodeUpstream, err.Error(), "open the stream again")
	case errors.Is(err, access.ErrUpstreamChanged):
		e = Failure(UpstreamError, mcp.CodeUpstream, err.Error(), "open the stream again")
	case errors.Is(err, access.ErrSessionDeleted):
		e = Failure(Cancelled, mcp.CodeUpstream, err.Error(), "initialize a new session")
	case errors.Is(err, ErrClientGone), errors.Is(err, ErrCancelled):
		e = &Error{Status: Cancelled, Message: err.Error()}
	case errors.Is(err, ErrCredentialRefused):
		e = UpstreamFailure(req, err, "ask an operator of this gateway to check the credential")
	case errors.Is(err, ErrNoEndpoint):
		e = UpstreamFailure(req, err, "ask an operator of this gateway whether the server has moved or is down")
	case errors.Is(err, ErrRequestForbidden):
		e = UpstreamFailure(req, err, "ask an operator of this gateway for the server's reason, which is in the audit log")
	case errors.Is(err, ErrCredentialWanted), errors.Is(err, ErrOldTransport):
		e = UpstreamFailure(req, err, adviceReconfigure)
	case errors.Is(err, compression.ErrTooLarge):
		e = UpstreamFailure(req, NewFault("sent a response that has more than 16 MiB after decompression"), "ask for less data")
	case errors.Is(err, budget.ErrFull):
		e = Overloaded(budget.ErrFull)
	case errors.Is(err, budget.ErrDropped):
		e = Failure(Limited, mcp.CodeUpstream, budget.ErrDropped.Error(), "make fewer calls at once")
	case errors.Is(err, budget.ErrTooSlow):
		e = Failure(Limited, mcp.CodeUpstream, subject(req)+": "+budget.ErrTooSlow.Error(), "ask for less data, or try again later")
	case errors.Is(err, task.ErrPanic):
		e = GatewayFailure(UpstreamError, mcp.CodeInternal, task.ErrPanic.Error())
		if req.Message == nil { // a JSON-RPC error without an id would reach no caller
			e.HTTPStatus = http.StatusInternalServerError
		}
	case isRedirect:
		e = UpstreamFailure(req, redirect.forCaller(req), adviceReconfigure)
	case mayExceedHeaderLimit(req, err):
		e = UpstreamFailure(req, fmt.Errorf("%w, probably because the user's groups make the identity assertion too large for a header", err),
			"ask an operator of this gateway to choose the groups in spec.credential.assertion.groups")
	default:
		e = UpstreamFailure(req, err, "try again later; if the problem persists, ask the operator of "+serverName(req))
	}
	if named, ok := e.Err.(namedError); ok { // the audit log gets the original error, not the one that was worded for the caller
		err = namedError{named.name, err}
	}
	e.Err = err
	return e
}

// mayExceedHeaderLimit reports whether the upstream has refused a large assertion. nginx answers with 400, and others with 431 (RFC 6585).
func mayExceedHeaderLimit(req *Request, err error) bool {
	var refusal interface{ UpstreamStatus() int }
	if !errors.As(err, &refusal) || req.Upstream == nil {
		return false
	}
	status := refusal.UpstreamStatus()
	return (status == http.StatusBadRequest || status == http.StatusRequestHeaderFieldsTooLarge) &&
		assertion.HasTooManyGroups(req.Caller, req.Upstream.Assertion)
}

// AdviceStopped is the advice during an emergency stop.
const AdviceStopped = "wait until an operator lifts the emergency stop"

// AdviceSuspended is the advice to a suspended agent.
const AdviceSuspended = "wait until an operator lifts the suspension, and keep the token"

// UpstreamFailure returns the error for a failure of the upstream or of the connection to it.
func UpstreamFailure(req *Request, cause error, advice string) *Error {
	name := serverName(req)
	e := Failure(UpstreamError, mcp.CodeUpstream, aboutForCaller(name, cause), advice)
	e.Err = namedError{name, cause}
	if throttled, ok := errors.AsType[Throttled](cause); ok {
		e.RetryAfter = throttled.Wait
	}
	return e
}

func subject(req *Request) string {
	if req.Upstream == nil || req.IsAggregate() {
		return "the servers"
	}
	return "server " + req.Upstream.Name
}
