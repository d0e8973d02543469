package pipeline

import (
	"net/http"
	"sync/atomic"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

// A tool call must run at most once. This file records whether a call may have run. If so, the response must contain nothing that makes
// clients or proxies send the request again by themselves: a status other than 200, an authentication challenge, Retry-After, code 1002,
// or a link to open first.

// Delivery records whether a client's request may have reached its upstream. It is safe for concurrent use.
type Delivery struct{ state atomic.Int32 }

// The states of a Delivery.
const (
	unsent int32 = iota
	sent
	abandoned // the request has been reported as not sent, so it must never be
)

// Begin must succeed before the first byte of the request goes to the upstream, or to a node that forwards it there.
func (d *Delivery) Begin() error {
	if !d.state.CompareAndSwap(unsent, sent) && d.state.Load() == abandoned {
		return ErrClientGone
	}
	return nil
}

// Retract records that the request was refused before it was processed.
func (d *Delivery) Retract() { d.state.CompareAndSwap(sent, unsent) }

// MayBeRunning implements access.ToolCalls.
func (d *Delivery) MayBeRunning() bool { return d.state.Load() == sent }

// Settle reports whether the request was sent. If it was not, Begin fails from now on, because another goroutine may be about to send it.
func (d *Delivery) Settle() (wasSent bool) {
	d.state.CompareAndSwap(unsent, abandoned)
	return d.state.Load() != abandoned
}

// ToolCall returns the request's delivery as a value for access.Terms.Serves, or nil if the request calls no tool.
func (r *Request) ToolCall(delivery *Delivery) access.ToolCalls {
	if !r.Is("tools/call") {
		return nil
	}
	return delivery
}

// markMayHaveRun turns any failure into a plain JSON-RPC error or failed result, which no client retries by itself. It copies only the
// fields that are known to be safe, so a field that is added to Error later is dropped by default. If the client needs a new token or
// session, its next request is told so.
func (e *Error) markMayHaveRun() {
	code := e.Code
	switch {
	case code == 0 && (e.HTTPStatus == http.StatusUnauthorized || e.HTTPStatus == http.StatusForbidden):
		code = mcp.CodeDenied
	case code == 0 && e.Problem != "", code == mcp.CodeStale:
		code = mcp.CodeUpstream
	}
	*e = Error{
		Status: e.Status, Blame: e.Blame, Code: code, Message: e.Message, Advice: mcp.AdviceMayHaveRun, MayHaveRun: true, Err: e.Err, URL: e.URL,
		IsForModel: e.IsForModel || e.Connect != nil, // the message has the link
	}
}

// UpstreamErrorReply returns the HTTP status and body with which to pass on a JSON-RPC error that the upstream has sent with status 400 or
// 404, for the request that it knows by id. Clients take both statuses for a lost session, and repeat the request in a new one.
func (r *Response) UpstreamErrorReply(req *Request, id jsontext.Value, httpStatus int, body []byte) (int, []byte) {
	if !req.Is("tools/call") || !r.Delivery.MayBeRunning() {
		return httpStatus, body
	}
	reply := mcp.ObjectOrEmpty(body)
	failure := ParseReplyError(reply.Get("error"))
	if isLost, _ := mcp.SessionLost(httpStatus, body, id); isLost {
		warned := mcp.ObjectOrEmpty(reply.Get("error")).Set("message", mcp.Quote(mcp.WarnMayHaveRun(failure.Message)))
		return http.StatusOK, reply.SetObject("error", warned).JSON()
	}
	if req.Modern && isRefusalBeforeDispatch(failure.Code) {
		return httpStatus, body
	}
	return http.StatusOK, body
}

// isRefusalBeforeDispatch reports whether an error code says that no tool was started. Stateless MCP prescribes the statuses of those.
// Invalid params are not among them, because tools raise that error too.
func isRefusalBeforeDispatch(code int) bool {
	switch code {
	case mcp.CodeParse, mcp.CodeInvalidRequest, mcp.CodeMethodNotFound,
		mcp.CodeHeaderMismatch, mcp.CodeMissingCapability, mcp.CodeUnsupportedVersion:
		return true
	}
	return false
}
