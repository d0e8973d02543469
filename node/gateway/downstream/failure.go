package downstream

import (
	"cmp"
	"errors"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

// The keys in inputRequests and inputResponses under which the gateway asks a user to connect an account, or to confirm a call. Upstreams
// never see them.
const connectInput, confirmInput = "sallyport-connect", "sallyport-confirm"

var contentProblem = []string{"application/problem+json"}

// Fail implements pipeline.Sink. It writes an HTTP error, a JSON-RPC error or a failed tool result; docs/reference/errors.md says
// which is used when.
func (w *Writer) Fail(req *pipeline.Request, e *pipeline.Error, requestID string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state == partial || w.state == replied || w.state == complete {
		return
	}
	w.mayCompress = false
	// Ignore write errors, since there is no other way to reach the client.
	reply := func(httpStatus int, contentType []string, body []byte) {
		_ = w.replyLocked(httpStatus, contentType, mcp.Event{Type: "message", Data: body})
		if w.state == replied { // the node may be about to stop
			_ = w.flushLocked()
		}
	}
	if w.state == unwritten {
		maps.Copy(w.http.Header(), e.Header)
		if e.MayTryElsewhere {
			w.http.Header().Set(move.HeaderNotServed, "1")
		}
		if e.Challenge != nil {
			w.http.Header().Set("WWW-Authenticate", w.metadata.challenge(&req.Client, e.Challenge))
		}
	}
	if errors.Is(e, pipeline.ErrClientGone) { // the client may still be reading, if only the request's context has ended
		ended := pipeline.Failure(e.Status, mcp.CodeInternal, "the request has ended with its connection", cmp.Or(e.Advice, "try again"))
		ended.MayHaveRun = e.MayHaveRun
		e = ended
	}
	switch {
	case errors.Is(e, pipeline.ErrCancelled) && w.OnlyJSON: // without a stream, the HTTP response needs a message
		reply(http.StatusOK, contentJSON, mcp.ErrorBody(req.Message.ID, mcp.CodeInternal, e.WithWarning(e.Message), nil))
	case errors.Is(e, pipeline.ErrCancelled): // a cancelled request gets no response (MCP 2025-11-25, Cancellation)
		w.openLocked()
		_ = w.sendEventLocked([]byte(": cancelled\n\n"))
		w.state = complete
	case w.state == streaming && !req.WantsResponse():
		reply(0, nil, endOfSessionStream(e))
	case w.state == unwritten && needsProblemDocument(req, e):
		httpStatus, kind := problemOf(e)
		reply(httpStatus, contentProblem, problemDocument(httpStatus, kind, e))
	default:
		reply(cmp.Or(e.HTTPStatus, http.StatusOK), contentJSON, failureMessage(req, e, requestID))
	}
}

// needsProblemDocument reports whether a failure must be sent as an HTTP error with an RFC 9457 body instead of as a JSON-RPC error. A
// message that could not be parsed gets a JSON-RPC error with a null id.
func needsProblemDocument(req *pipeline.Request, e *pipeline.Error) bool {
	isUnparsed := req.Message == nil && req.HTTPMethod == http.MethodPost && e.HTTPStatus == http.StatusBadRequest
	return e.Problem != "" || (!req.WantsResponse() && !isUnparsed && e.Data == nil)
}

// problemOf returns the HTTP status and problem type for a failure. It derives them from the JSON-RPC code if the client sent no request
// that an error could answer, as with a GET stream or a notification.
func problemOf(e *pipeline.Error) (httpStatus int, kind string) {
	if e.Problem != "" {
		return e.HTTPStatus, e.Problem
	}
	if e.HTTPStatus != 0 {
		return e.HTTPStatus, "refused"
	}
	switch e.Code {
	case mcp.CodeDenied, mcp.CodeRedaction:
		return http.StatusForbidden, "denied"
	case mcp.CodeConnectNeeded:
		return http.StatusForbidden, "connect_needed"
	case mcp.CodeStale, mcp.CodeInternal:
		return http.StatusServiceUnavailable, "unavailable"
	case mcp.CodeLimited:
		return http.StatusTooManyRequests, "limited"
	case mcp.CodeMethodNotFound:
		return http.StatusBadRequest, "unknown_method"
	case mcp.CodeUpstream:
		return http.StatusBadGateway, "upstream"
	}
	return http.StatusBadRequest, "refused"
}

// problemDocument returns the JSON body of an HTTP error response (RFC 9457).
func problemDocument(httpStatus int, kind string, e *pipeline.Error) []byte {
	return mcp.Object{
		{Name: "type", Value: mcp.Quote(ProblemTypePrefix + kind)},
		{Name: "title", Value: mcp.Quote(http.StatusText(httpStatus))},
		{Name: "status", Value: jsontext.Value(strconv.Itoa(httpStatus))},
		{Name: "detail", Value: mcp.Quote(e.Message)},
	}.JSON()
}

// ProblemTypePrefix precedes pipeline.Error.Problem in the type of a problem document.
const ProblemTypePrefix = "urn:sallyport:problem:"

// endOfSessionStream returns the last message for a session's GET stream if the client's access has ended. The stream has no request to
// answer with an error, so this is a log notification. For any other failure it returns nil: the stream just ends, and the client opens it
// again.
func endOfSessionStream(e *pipeline.Error) []byte {
	if e.Code != mcp.CodeDenied {
		return nil
	}
	data := mcp.Object{{Name: "code", Value: jsontext.Value(strconv.Itoa(e.Code))}, {Name: "message", Value: mcp.Quote(e.Message)}}
	level := "error"
	if pipeline.IsExpiry(e) { // an editor refreshes its token and continues
		level = "info"
	}
	params := mcp.Object{{Name: "level", Value: mcp.Quote(level)}, {Name: "logger", Value: mcp.Quote("sallyport")}}
	return mcp.RequestBody(nil, "notifications/message", params.SetObject("data", data).JSON())
}

// failureMessage returns the JSON-RPC response for a failure.
func failureMessage(req *pipeline.Request, e *pipeline.Error, requestID string) []byte {
	var id jsontext.Value
	if req.Message != nil {
		id = req.Message.ID
	}
	switch {
	case e.Connect != nil && e.Connect.URL != "":
		return connectMessage(req, e, requestID)
	case e.Confirm != nil && mayElicit(req, e):
		return elicitURL(req, confirmInput, e.Confirm, e)
	case req.Is("subscriptions/listen") && errors.Is(e, access.ErrDraining):
		return mcp.SubscriptionEnd(id)
	case e.Problem != "" && e.Code == 0: // send an HTTP-level failure as a JSON-RPC error, because the response's status has already been sent
		code := mcp.CodeInvalidRequest
		if e.HTTPStatus == http.StatusUnauthorized || e.HTTPStatus == http.StatusForbidden {
			code = mcp.CodeDenied
		}
		return mcp.ErrorBody(id, code, e.WithWarning(e.Message), nil)
	case e.IsForModel:
		return failedTool(req, e, e.Message, requestID)
	case e.Advice == "":
		return mcp.ErrorBody(id, e.Code, e.WithWarning(e.Message), e.Data)
	case req.Is("tools/call") && req.Caller.Agent.RefusalsAsResults && e.Code != mcp.CodeStale:
		return failedTool(req, e, e.Message+"; "+e.Advice, requestID)
	}
	data := mcp.Object{{Name: "advice", Value: mcp.Quote(e.Advice)}}
	if req.IsForAggregate() && pipeline.IsOutage(e) {
		data = data.Set(pipeline.MemberOutage, jsontext.Value("true"))
	}
	if requestID != "" {
		data = data.Set("requestId", mcp.Quote(requestID))
	}
	return mcp.ErrorBody(id, e.Code, e.WithWarning(e.Message), data.JSON())
}

// failedTool returns a failure in the form that reaches the model. A session-based client that has asked for a task accepts only a task or
// an error: the official SDK turns any other result into a schema error (MCP 2025-11-25, Tasks).
func failedTool(req *pipeline.Request, e *pipeline.Error, text, requestID string) []byte {
	text = e.WithWarning(text)
	if req.Message.HasTask && !req.Modern {
		return mcp.ErrorBody(req.Message.ID, e.Code, text, nil)
	}
	result := e.ToolResult(text, requestID).Set("isError", jsontext.Value("true"))
	if req.Modern {
		result = result.Set("resultType", mcp.Quote("complete"))
	}
	return mcp.ResultBody(req.Message.ID, result.JSON())
}

// connectMessage returns the response that shows a user the link for connecting an account. It uses the best form that the client supports:
// an elicitation in URL mode, the "URL elicitation required" error of MCP 2025-11-25, or the text of a failed tool call.
func connectMessage(req *pipeline.Request, e *pipeline.Error, requestID string) []byte {
	switch {
	case mayElicit(req, e) && req.ConnectAction == "" && !e.Connect.IsDeclined:
		return elicitURL(req, connectInput, e.Connect, e)
	case req.Is("tools/call"):
		return failedTool(req, e, e.Message, requestID)
	}
	data := mcp.Object{{Name: "advice", Value: mcp.Quote(e.Advice)}, {Name: "url", Value: mcp.Quote(e.Connect.URL)}}
	return mcp.ErrorBody(req.Message.ID, e.Code, e.Message, data.JSON())
}

// mayElicit reports whether the client can be asked to open a failure's link, without the risk that it then waits for ever.
func mayElicit(req *pipeline.Request, e *pipeline.Error) bool {
	if req.Modern {
		return req.MayElicitURL()
	}
	return e.ElicitationID != ""
}

// elicitURL returns the response that asks a client to offer its user a link, and then to repeat the request.
func elicitURL(req *pipeline.Request, key string, prompt *pipeline.ConnectPrompt, e *pipeline.Error) []byte {
	elicitation := mcp.Object{
		{Name: "mode", Value: mcp.Quote("url")},
		{Name: "url", Value: mcp.Quote(prompt.URL)},
		{Name: "message", Value: mcp.Quote(strings.ToUpper(prompt.Reason[:1]) + prompt.Reason[1:] + ".")},
	}
	if req.Modern { // the result needs no requestState, because the gateway treats the client's repeated request like a new one
		request := mcp.InputRequest("elicitation/create", elicitation.JSON())
		return mcp.ResultBody(req.Message.ID, mcp.InputRequired(mcp.Object{{Name: key, Value: request}}).JSON())
	}
	elicitation = elicitation.Set("elicitationId", mcp.Quote(e.ElicitationID))
	data := mcp.Object{{Name: "elicitations", Value: mcp.Array([]jsontext.Value{elicitation.JSON()})}}
	return mcp.ErrorBody(req.Message.ID, mcp.CodeElicitationNeeded, e.Message, data.JSON())
}
