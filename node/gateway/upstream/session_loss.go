package upstream

import (
	"bytes"
	"context"
	"net/http"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

// maxSessionError limits the bytes that are read of an error in search of its id, which may follow a long message or stack trace.
const maxSessionError = 64 << 10

const pingID = `"sallyport-ping"`

// PingBuilder returns a ping with the given id, in the session that is in doubt.
type PingBuilder func(id jsontext.Value) Request

// IsSessionGone reports whether the response to the permit's request shows that the upstream no longer knows or accepts the session.
// mayHaveRun is true if the upstream may nevertheless have processed the request, which must then not be repeated.
// The body can still be read afterwards.
func (c *Client) IsSessionGone(
	ctx context.Context, p *permit.Permit, resp *http.Response, id jsontext.Value, ping PingBuilder,
) (gone, mayHaveRun bool) {
	if RefusesSession(resp) {
		// Unlike 401, 403 may be a tool's own failure. The same signs as in a 404 tell that.
		start, err := Peek(resp, maxSessionError)
		_, isAnswered := mcp.SessionLost(http.StatusNotFound, start, id)
		return true, resp.StatusCode == http.StatusForbidden && (isAnswered || err != nil)
	}
	if resp.StatusCode != http.StatusBadRequest && resp.StatusCode != http.StatusNotFound {
		return false, false
	}
	start, err := Peek(resp, maxSessionError)
	gone, mayHaveRun = mcp.SessionLost(resp.StatusCode, start, id)
	if !gone || !p.Request().Is("tools/call") {
		return gone, mayHaveRun
	}
	// A JSON-RPC error without the request's id comes from the server's transport. Anything else may be the tool's own failure, such as
	// "order not found" or "the checkout session has expired".
	isFromTransport := !mayHaveRun && bytes.Contains(start, []byte(`"jsonrpc"`))
	if !isFromTransport && c.IsSessionAlive(ctx, p, ping) {
		return false, true
	}
	return true, mayHaveRun || err != nil
}

// IsSessionAlive pings the upstream to see whether it still knows a session. If the ping cannot be sent, it returns true.
func (c *Client) IsSessionAlive(ctx context.Context, p *permit.Permit, ping PingBuilder) bool {
	id := jsontext.Value(pingID)
	out := ping(id)
	out.isInquiry = true
	resp, err := c.Do(ctx, p, out)
	if err != nil {
		return true
	}
	defer Discard(resp)
	if resp.StatusCode < http.StatusBadRequest {
		return true
	}
	start, _ := Peek(resp, maxSessionError) // judge by the bytes that have arrived
	gone, _ := mcp.SessionLost(resp.StatusCode, start, id)
	return !gone
}
