package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// modernCall forwards a request of MCP 2026-07-28, which has no session, gets one HTTP response and is never resumed.
func (r *relay) modernCall(c *call) ([]byte, error) {
	if c.Method == listenMethod {
		return r.subscribe(c)
	}
	reply, err := r.modernExchange(c.ctx, c.message, c.version)
	if err != nil {
		return nil, err
	}
	if c.Method == "tools/call" && isHeaderMismatch(reply) && r.refreshToolHeaders(c) {
		// The server refused the call over an Mcp-Param header, so the call did not run and can be resent.
		if reply, err = r.modernExchange(c.ctx, c.message, c.version); err != nil {
			return nil, err
		}
	}
	if c.Method == "tools/list" && reply.Result != nil {
		r.idempotent.record(reply)
		return r.recordToolHeaders(reply).withID(c.ID), nil
	}
	return reply.withID(c.ID), nil
}

func (r *relay) modernExchange(ctx context.Context, m message, version string) (message, error) {
	return r.withRetries(ctx, m, func() (message, error) {
		var at cursor
		reply, from, err := r.modernOnce(ctx, m, version, &at, r.forwardToClient)
		if errors.Is(err, errNoResponse) {
			err = streamEndedEarly(from, err, at.broken)
		}
		return reply, err
	})
}

// modernOnce sends a request of MCP 2026-07-28 once, and calls pass for each message that precedes the response. It also returns the URL
// that was called. It returns errNoResponse if the stream ends before the response.
func (r *relay) modernOnce(
	ctx context.Context, m message, version string, at *cursor, pass func(message),
) (reply message, from *url.URL, err error) {
	resp, err := r.post(ctx, m, r.modernHeader(m, version))
	if err != nil {
		return message{}, nil, err
	}
	defer func() { go drain(resp) }()
	err = readResponse(resp, at, func(got message) bool {
		switch {
		case got.isResponseTo(m.ID):
			reply = got
			return true
		case got.Kind == mcp.Request:
			r.log.Warn("dropped a request from the server, because MCP 2026-07-28 does not let a server send requests", "method", got.label())
		case ctx.Err() == nil:
			pass(got)
		}
		return false
	})
	return reply, resp.Request.URL, err
}

// modernPost sends a client's notification in MCP 2026-07-28. That revision defines none itself, but extensions may.
func (r *relay) modernPost(ctx context.Context, m message) error {
	resp, err := r.post(ctx, m, r.modernHeader(m, m.Meta.ProtocolVersion))
	if err != nil {
		return err
	}
	defer drain(resp)
	return checkAccepted(resp)
}

// modernHeader builds the HTTP headers of MCP 2026-07-28 that repeat parts of the body, so that proxies need not parse the body.
func (r *relay) modernHeader(m message, version string) http.Header {
	header := postHeader()
	header.Set(mcp.HeaderVersion, mcp.EncodeHeaderValue(version))
	header.Set(mcp.HeaderMethod, mcp.EncodeHeaderValue(m.Method))
	if name, _ := m.NamedBy(); name != "" {
		header.Set(mcp.HeaderName, mcp.EncodeHeaderValue(name))
	}
	if m.Method == "tools/call" {
		params, _ := r.tools.Get(m.Name)
		mcp.SetParams(header, params, m.Arguments)
	}
	return header
}

func isHeaderMismatch(m message) bool { return m.failedWith(mcp.CodeHeaderMismatch) }

// checkAccepted returns nil if the node accepted a notification or a response, and otherwise the node's error.
func checkAccepted(resp *http.Response) error {
	if resp.StatusCode/100 == 2 {
		return nil
	}
	return readResponse(resp, &cursor{}, func(message) bool { return false })
}

// refreshToolHeaders fetches tools/list with the client's identity after a call's headers did not match the tool's current schema. It
// reports whether the tool's header parameters have changed.
func (r *relay) refreshToolHeaders(c *call) bool {
	before, _ := r.tools.Get(c.Name)
	var meta mcp.Object
	for _, key := range []string{mcp.MetaProtocolVersion, mcp.MetaClientInfo, mcp.MetaClientCaps} {
		meta = meta.Set(key, member(c.Meta.Raw, key))
	}
	err := mcp.ReadPages(c.ctx, mcp.MaxMergedList, func(ctx context.Context, cursor string) (string, int, error) {
		// The id cannot collide with one of the client's, because the response is not forwarded.
		params := mcp.PageParams(cursor).SetObject("_meta", meta)
		list, err := parseMessage(mcp.RequestBody(mcp.Quote("sallyport-tools"), "tools/list", params.JSON()))
		if err != nil {
			return "", 0, err
		}
		reply, err := r.modernExchange(ctx, list, c.version)
		if err != nil {
			return "", 0, err
		}
		if reply.Result == nil {
			return "", 0, fmt.Errorf("tools/list has failed: %.300s", reply.Error)
		}
		r.recordToolHeaders(reply)
		next, _ := mcp.ObjectOrEmpty(reply.Result).Text("nextCursor")
		return next, len(reply.Result), nil
	})
	if err != nil && c.ctx.Err() == nil {
		r.log.Warn("cannot read the whole list of tools, which says which arguments a call must repeat in headers", "error", err)
	}
	after, _ := r.tools.Get(c.Name)
	return !slices.Equal(before, after)
}
