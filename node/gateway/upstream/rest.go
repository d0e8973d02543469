package upstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/openapi"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// To the rest of the gateway, a REST API is a stateless MCP server that has only tools. This file plays that server. It answers discovery
// and lists from the stored description, without a request. It turns a tool call into the operation's HTTP request, which then takes the
// same path as any other: the credential, its masking, approvals and the memory budget know nothing of REST.

// restListTTL is the ttlMs of discovery and lists. The gateway's own caches end with any edit of the server, but a client's do not.
const restListTTL = "60000"

var acceptAnything = []string{"application/json, */*;q=0.8"}

// doREST is Do for a REST API.
func (c *Client) doREST(ctx context.Context, p *permit.Permit, out Request) (*http.Response, error) {
	req, id := p.Request(), out.ID
	switch {
	case id == nil: // a notification
		return &http.Response{StatusCode: http.StatusAccepted, Header: http.Header{}, Body: http.NoBody}, nil
	case out.Method == "tools/call":
		return c.callOperation(ctx, p, id)
	case out.Method == "server/discover":
		return ownResponse(http.StatusOK, mcp.ResultBody(id, restDiscovery(req))), nil
	case out.Method == "tools/list":
		return c.listOperations(ctx, p, id)
	}
	refusal := mcp.ErrorBody(id, mcp.CodeMethodNotFound, "server "+req.Upstream.Name+" is a REST API, which has only tools", nil)
	return ownResponse(http.StatusNotFound, refusal), nil
}

func restDiscovery(req *pipeline.Request) jsontext.Value {
	info := mcp.Object{{Name: "name", Value: mcp.Quote(req.Upstream.Name)}, {Name: "version", Value: mcp.Quote(req.Node.Version)}}
	return cacheable(mcp.Object{
		{Name: "supportedVersions", Value: mcp.Texts([]string{mcp.LatestModern})},
		{Name: "capabilities", Value: jsontext.Value(`{"tools":{}}`)},
		{Name: "_meta", Value: mcp.Object{{Name: mcp.MetaServerInfo, Value: info.JSON()}}.JSON()},
	})
}

func cacheable(result mcp.Object) jsontext.Value {
	result = result.Set("resultType", mcp.Quote("complete")).Set("cacheScope", mcp.Quote("private"))
	return result.Set("ttlMs", jsontext.Value(restListTTL)).JSON()
}

func (c *Client) listOperations(ctx context.Context, p *permit.Permit, id jsontext.Value) (*http.Response, error) {
	req := p.Request()
	api, err := c.restAPIs.get(req.Upstream)
	if err != nil {
		return nil, err
	}
	memory, err := req.Payer().Await(ctx, int64(api.listBytes), p.ResultWeight())
	if err != nil {
		return nil, err
	}
	var definitions []jsontext.Value
	for _, tool := range api.Tools() {
		definitions = append(definitions, tool.Definition)
	}
	result := cacheable(mcp.Object{{Name: "tools", Value: mcp.Array(definitions)}})
	resp := ownResponse(http.StatusOK, mcp.ResultBody(id, result))
	resp.Body.(*ownBody).charge = memory
	return resp, nil
}

// CheckArguments returns the error with which a tool call would fail unsent, because it does not fit its operation of a REST API. It
// returns nil for all other requests.
func (c *Client) CheckArguments(req *pipeline.Request) error {
	if !req.Upstream.IsREST() || !req.Is("tools/call") {
		return nil
	}
	_, err := c.operationRequest(req)
	return err
}

// operationRequest builds the HTTP request from the very message that the policies have judged.
func (c *Client) operationRequest(req *pipeline.Request) (Request, error) {
	api, err := c.restAPIs.get(req.Upstream)
	if err != nil {
		return Request{}, err
	}
	operation, err := api.Request(req.Message.Name, req.Message.Arguments)
	if errors.Is(err, openapi.ErrUnknownTool) {
		problem := fmt.Sprintf("server %s has no tool %.100q: list the tools again", req.Upstream.Name, req.Message.Name)
		return Request{}, pipeline.Invalid(mcp.CodeInvalidParams, problem)
	}
	if err != nil {
		refusal := pipeline.Invalid(mcp.CodeInvalidParams, "the call was not sent: "+err.Error())
		refusal.Err = errUnfitArguments // the message may quote the arguments, which the audit log gets only on request
		return Request{}, pipeline.ForModel(refusal)
	}
	header := operation.Header
	if header == nil {
		header = http.Header{}
	}
	header["Accept"] = acceptAnything
	return Request{
		HTTPMethod: operation.Method, Method: "tools/call", Header: header, Body: buffer.Whole(operation.Body), IsCall: true,
		operationURL: api.URL(operation),
	}, nil
}

var errUnfitArguments = errors.New("the call was not sent, because its arguments do not fit the operation")

func (c *Client) callOperation(ctx context.Context, p *permit.Permit, id jsontext.Value) (*http.Response, error) {
	out, err := c.operationRequest(p.Request())
	if err != nil {
		return nil, err
	}
	answer, err := c.sendAndRenew(ctx, p, out)
	if err != nil {
		return nil, err
	}
	reply, err := operationReply(id, answer, out.HTTPMethod)
	if err != nil {
		_ = answer.Body.Close()
		return nil, err
	}
	resp := ownResponse(http.StatusOK, reply)
	resp.Body.(*ownBody).answer = answer.Body
	return resp, nil
}

// ownBody is the body of a response that the gateway has written in the place of an upstream. Closing it gives back its memory.
type ownBody struct {
	bytes.Reader
	charge *budget.Hold // may be nil
	answer io.Closer    // the API's response, whose charge covers this one, or nil
}

func ownResponse(status int, message []byte) *http.Response {
	body := new(ownBody)
	body.Reset(message)
	return &http.Response{StatusCode: status, Header: http.Header{"Content-Type": contentJSON}, ContentLength: body.Size(), Body: body}
}

// Close implements io.Closer.
func (b *ownBody) Close() error {
	b.charge.Release()
	if b.answer == nil {
		return nil
	}
	return b.answer.Close()
}
