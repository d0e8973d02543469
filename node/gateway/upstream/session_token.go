package upstream

import (
	"context"
	"net/http"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Some servers tie a session to the access token that opened it, and refuse the session with 401 or 403 once that token has been refreshed.
// The same statuses mean that the token is bad, or that one tool is forbidden, and neither of those may cost the session. To refresh the
// token on suspicion is no way out, because the server would then refuse all the account's other sessions too.

// inquiry sends the requests that find out why an attempt was refused. They carry its token, and never renew it.
type inquiry struct {
	ctx     context.Context
	client  *Client
	permit  *permit.Permit
	attempt permit.Attempt
}

func isAccessRefusal(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// isSessionAtFault reports whether a request was refused only for its session: the upstream refuses a ping in that session too, but accepts
// one with the same token in a new session.
func (q inquiry) isSessionAtFault(refused Request, status int) bool {
	if !isAccessRefusal(status) || refused.isInquiry || refused.HTTPMethod == http.MethodDelete {
		return false
	}
	source := q.permit.Request().Upstream.Source()
	id := refused.Header.Get(mcp.HeaderSession)
	if id == "" || source.IsKey() || source == raftfsm.SourceNone {
		return false
	}
	defer q.permit.NoteStatus(status)
	old := &Session{id: id, version: refused.Header.Get(mcp.HeaderVersion)}
	if old.version == "" { // MCP 2025-03-26 has no such header
		old.version = mcp.Version20250326
	}
	ping := old.request(jsontext.Value(pingID), "ping", nil)
	ping.Cookies = refused.Cookies
	pingStatus, _ := q.send(ping)
	return isAccessRefusal(pingStatus) && q.acceptsNewSession(old.version)
}

func (q inquiry) acceptsNewSession(version string) bool {
	trial := &Session{version: version}
	_, trial.id = q.send(trial.initializeRequest(trial.newID(), q.permit, version))
	if trial.id == "" {
		return false
	}
	defer q.send(trial.deleteRequest())
	status, _ := q.send(trial.request(trial.newID(), "ping", nil))
	return status == http.StatusOK
}

// send returns the status and the session id of the response, or zero values if there is no response.
func (q inquiry) send(out Request) (status int, session string) {
	out.isInquiry = true
	resp, err := q.client.send(q.ctx, q.permit, &q.attempt, out)
	if err != nil {
		return 0, ""
	}
	defer Discard(resp)
	return resp.StatusCode, resp.Header.Get(mcp.HeaderSession)
}

// RefusesSession reports whether a response from Client.Do refuses the request's session, although the credential is good. It must be
// called before Peek.
func RefusesSession(resp *http.Response) bool {
	t, ok := resp.Body.(*roundTrip)
	return ok && t.refusesSession
}
