package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// closeTimeout limits the wait for the end of a session.
const closeTimeout = 3 * time.Second

// initialize starts a session, in the revision that the server chooses.
func (c *Client) initialize(ctx context.Context) error {
	params := mcp.Object{
		{Name: "protocolVersion", Value: mcp.Quote(mcp.LatestLegacy)},
		{Name: "capabilities", Value: c.request.capabilities()},
		{Name: "clientInfo", Value: jsontext.Value(`{"name":"sallyport-bench","version":"1"}`)},
	}
	r := c.newReply()
	r.keep = maxEvent // the version may follow long instructions
	resp, err := c.send(ctx, http.MethodPost, c.header, mcp.RequestBody(r.id, "initialize", params.JSON()))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if id := resp.Header.Get(mcp.HeaderSession); id != "" {
		c.setHeader(mcp.HeaderSession, id)
	}
	if err := c.read(ctx, resp, r); err != nil {
		return err
	}
	if version, ok := mcp.ObjectOrEmpty(mcp.ObjectOrEmpty(r.start).Get("result")).Text("protocolVersion"); ok {
		c.setHeader(mcp.HeaderVersion, version)
	}
	return c.tell(ctx, http.MethodPost, mcp.RequestBody(nil, "notifications/initialized", nil))
}

// setHeader changes a copy of the header, because the transport may still be reading the old one.
func (c *Client) setHeader(name, value string) {
	c.header = c.header.Clone()
	c.header.Set(name, value)
}

// Discover sends server/discover, which connects a client without a session and tests its token, but runs no tool. A JSON-RPC error is
// ignored, because it shows that both work.
func (c *Client) Discover(ctx context.Context) error {
	discover := Request{Method: "server/discover", Capabilities: c.request.Capabilities}
	r := c.newReply()
	resp, err := c.send(ctx, http.MethodPost, discover.header(c.target.Token), mcp.RequestBody(r.id, discover.Method, discover.params()))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	err = c.read(ctx, resp, r)
	if _, isAnswered := errors.AsType[*CodeError](err); isAnswered {
		return nil
	}
	return err
}

// answer responds to a request that the server makes during a call. A question that needs a person or a model fails the call.
func (c *Client) answer(ctx context.Context, request *mcp.Message) error {
	switch request.Method {
	case "ping":
		return c.tell(ctx, http.MethodPost, mcp.ResultBody(request.ID, jsontext.Value(`{}`)))
	case "roots/list":
		return c.tell(ctx, http.MethodPost, mcp.ResultBody(request.ID, jsontext.Value(`{"roots":[]}`)))
	}
	refusal := mcp.ErrorBody(request.ID, mcp.CodeMethodNotFound, "a load test cannot answer", nil)
	return errors.Join(fmt.Errorf("%w: %s", errInput, request.Method), c.tell(ctx, http.MethodPost, refusal))
}

// tell sends a message that gets no JSON-RPC response.
func (c *Client) tell(ctx context.Context, method string, body []byte) error {
	resp, err := c.send(ctx, method, c.header, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return readRefusal(resp)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// Close ends the client's session, if it has one, and closes its connections.
func (c *Client) Close() {
	defer c.closeNetwork()
	if c.header.Get(mcp.HeaderSession) == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = c.tell(ctx, http.MethodDelete, nil) // MCP lets a server refuse this, and the session then expires
}
