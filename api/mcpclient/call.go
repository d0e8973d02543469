// Package mcpclient calls tools through a node as an agent does, for the command line and the console.
package mcpclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// maxMessage is the maximum size of one response message, in bytes.
const maxMessage = 16 << 20

// Client makes stateless requests (MCP 2026-07-28) to one endpoint.
type Client struct {
	Transport http.RoundTripper
	Endpoint  string
	Token     crypto.Secret
	Version   string
	// RequestID, if set, receives the id of the audit record of a tool call.
	RequestID *string
}

// rpcError is a JSON-RPC error, with the advice that Sallyport adds to its own.
type rpcError struct {
	Code    int             `json:"code"`
	Message string          `json:"message"`
	Data    json.RawMessage `json:"data"`
}

func (e *rpcError) Error() string {
	var data struct {
		Advice string `json:"advice"`
	}
	// Errors from upstreams can have any data, so ignore a decoding failure.
	if json.Unmarshal(e.Data, &data) == nil && data.Advice != "" && !strings.Contains(e.Message, data.Advice) {
		return e.Message + "; " + data.Advice
	}
	return e.Message
}

// unknownOutcome is the failure of a request that was sent, and neither answered nor refused.
func unknownOutcome(method string, err error) error {
	if method != "tools/call" || strings.Contains(err.Error(), mcp.MayHaveRun) {
		return err
	}
	return fmt.Errorf("%w; %s", err, mcp.AdviceMayHaveRun)
}

// CallTool calls a tool. Some tools require arguments to be mirrored in HTTP headers. CallTool looks those up and retries only after a
// header mismatch error, so that most calls take one request.
func (m Client) CallTool(ctx context.Context, tool string, arguments jsontext.Value) (jsontext.Value, error) {
	params := mcp.Object{{Name: "name", Value: mcp.Quote(tool)}, {Name: "arguments", Value: arguments}}
	header := http.Header{mcp.HeaderName: {mcp.EncodeHeaderValue(tool)}}
	result, err := m.roundTrip(ctx, "tools/call", params, header)
	var refused *rpcError
	if !errors.As(err, &refused) || refused.Code != mcp.CodeHeaderMismatch {
		return result, err
	}
	repeated, listErr := m.ToolParams(ctx, tool)
	if listErr != nil {
		return nil, fmt.Errorf("%w; cannot find out which arguments the tool needs in headers: %w", err, listErr)
	}
	mcp.SetParams(header, repeated, arguments)
	if len(header) == 1 {
		return nil, err // no header to add, so a retry would fail too
	}
	return m.roundTrip(ctx, "tools/call", params, header)
}

// ToolParams looks up the arguments that a tool requires to be mirrored in headers.
func (m Client) ToolParams(ctx context.Context, tool string) (params []mcp.Param, err error) {
	found := false
	err = m.eachPage(ctx, func(page toolPage) (more bool, err error) {
		for _, raw := range page.Tools {
			var t Tool
			if err := json.Unmarshal(raw, &t); err != nil {
				return false, fmt.Errorf("read the list of tools: %w", err)
			}
			if found = t.Name == tool; found {
				params, err = mcp.ToolParams(jsontext.Value(t.InputSchema))
				return false, err
			}
		}
		return true, nil
	})
	if err == nil && !found {
		err = fmt.Errorf("the list of tools has no %s", tool)
	}
	return params, err
}

// roundTrip sends one request and returns its result. A JSON-RPC error is returned as *rpcError.
func (m Client) roundTrip(ctx context.Context, method string, params mcp.Object, header http.Header) (jsontext.Value, error) {
	meta := mcp.Object{
		{Name: mcp.MetaProtocolVersion, Value: mcp.Quote(mcp.LatestModern)},
		{
			Name:  mcp.MetaClientInfo,
			Value: mcp.Object{{Name: "name", Value: mcp.Quote("sallyport")}, {Name: "version", Value: mcp.Quote(m.Version)}}.JSON(),
		},
		{Name: mcp.MetaClientCaps, Value: jsontext.Value("{}")},
	}
	body := mcp.RequestBody(jsontext.Value("1"), method, params.Set("_meta", meta.JSON()).JSON())
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, m.Endpoint, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("build the request: %w", err)
	}
	maps.Copy(r.Header, header)
	r.Header.Set("Authorization", "Bearer "+m.Token.ExposeString())
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/json, text/event-stream")
	r.Header.Set("Accept-Encoding", compression.Gzip)
	r.Header.Set(mcp.HeaderVersion, mcp.LatestModern)
	r.Header.Set(mcp.HeaderMethod, method)
	if m.RequestID != nil {
		r.Header.Set(mcp.HeaderWantRequestID, "1")
	}
	resp, err := m.Transport.RoundTrip(r)
	if err != nil && connected.Load() {
		return nil, unknownOutcome(method, fmt.Errorf("no response from the node at %s: %w", m.Endpoint, err))
	}
	if err != nil {
		return nil, &client.UnreachableError{Address: m.Endpoint, Err: err}
	}
	defer resp.Body.Close()
	compression.Decode(resp, compression.NoLimit)
	result, err := readResponse(resp)
	if m.RequestID != nil {
		*m.RequestID = cmp.Or(resp.Header.Get(mcp.HeaderRequestID), requestIDIn(err), *m.RequestID)
	}
	if _, isAnswered := errors.AsType[*rpcError](err); err != nil && !isAnswered && !mcp.IsRefusal(resp, nil) {
		return nil, unknownOutcome(method, err)
	}
	return result, err
}

// requestIDIn returns the request id in the data of a JSON-RPC error, which is the only place where older nodes report it.
func requestIDIn(err error) (id string) {
	if refused, ok := errors.AsType[*rpcError](err); ok {
		data := mcp.ObjectOrEmpty(jsontext.Value(refused.Data))
		id, _ = data.Text("requestId")
	}
	return id
}

// readResponse extracts the JSON-RPC result from a JSON body or an SSE stream.
func readResponse(resp *http.Response) (jsontext.Value, error) {
	notMCP := fmt.Errorf("the response (%s) is not from an MCP endpoint: check that the address is a node's, with https", resp.Status)
	mediaType, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	switch strings.TrimSpace(mediaType) {
	case "application/json", "application/problem+json":
	case "text/event-stream":
		events := mcp.NewEventReader(resp.Body, maxMessage)
		for {
			event, err := events.Next()
			switch {
			case errors.Is(err, io.EOF):
				return nil, errors.New("the stream ended without a response")
			case err != nil:
				return nil, fmt.Errorf("read the response: %w", err)
			}
			if result, err, ok := parseResponse(event.Data); ok {
				return result, err
			}
		}
	default:
		return nil, notMCP
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxMessage+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the response: %w", err)
	case len(body) > maxMessage:
		return nil, errors.New("read the response: it is larger than 16 MiB")
	}
	if result, err, ok := parseResponse(body); ok {
		return result, err
	}
	var problem struct {
		Detail string `json:"detail"`
	}
	if json.Unmarshal(body, &problem) == nil && problem.Detail != "" {
		return nil, errors.New(problem.Detail)
	}
	return nil, notMCP
}

// parseResponse parses a JSON-RPC message. ok is false if the message is not a response.
func parseResponse(body []byte) (result jsontext.Value, err error, ok bool) {
	m, err := mcp.Parse(body)
	if err != nil || m.Kind != mcp.Response {
		return nil, err, false
	}
	if m.Error == nil {
		return m.Result, nil, true
	}
	refused := &rpcError{}
	if err := json.Unmarshal(m.Error, refused); err != nil {
		return nil, fmt.Errorf("read the error: %w", err), true
	}
	return nil, refused, true
}
