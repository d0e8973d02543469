package bridge

import (
	"context"
	"errors"
	"net/http"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// errSessionLost is returned for a message sent in a session that the server no longer knows.
var errSessionLost = errors.New("the session has expired")

// isLostIn reports whether resp shows that the server no longer knows the session. mayHaveRun is true if the request with this id
// may have run nevertheless.
func (s sessionState) isLostIn(resp *http.Response, id jsontext.Value) (lost, mayHaveRun bool) {
	if s.id == "" || (resp.StatusCode != http.StatusBadRequest && resp.StatusCode != http.StatusNotFound) {
		return false, false
	}
	start := peek(resp)
	lost, answered := mcp.SessionLost(resp.StatusCode, start, id)
	return lost, answered || !mcp.IsRefusal(resp, start)
}

// recoverSession replaces the session if resp shows that it was lost, and resends c if c did not run or is idempotent. It returns the
// response to use and the session which that response belongs to.
func (r *relay) recoverSession(c *call, state sessionState, resp *http.Response) (sessionState, *http.Response, error) {
	lost, mayHaveRun := state.isLostIn(resp, c.ID)
	if !lost || (mayHaveRun && r.sessionExists(c.ctx, state)) {
		return state, resp, nil
	}
	next, err := r.session.reopen(c.ctx, state)
	if mayHaveRun && !r.isIdempotent(c.message) {
		if err != nil {
			r.log.Warn("the session has expired and could not be replaced", "error", err)
		}
		return state, resp, nil
	}
	drain(resp)
	if err != nil {
		return state, nil, err
	}
	resp, err = r.post(c.ctx, c.message, next.addHeaders(postHeader()))
	return next, resp, err
}

// sessionExists pings the server to check that the MCP session still exists. An error that mentions a "session" is not proof, because it
// may refer to a session inside the tool.
func (r *relay) sessionExists(ctx context.Context, state sessionState) bool {
	ctx, cancel := context.WithTimeout(ctx, errorBodyTimeout)
	defer cancel()
	id := jsontext.Value(`"sallyport-ping"`)
	ping := request{method: http.MethodPost, header: state.addHeaders(postHeader()), content: mcp.RequestBody(id, "ping", nil)}
	resp, err := r.nodes.send(ctx, ping)
	if err != nil {
		return true // there is no evidence that the session was lost
	}
	defer drain(resp)
	lost, _ := state.isLostIn(resp, id)
	return !lost
}
