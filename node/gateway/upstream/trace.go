package upstream

import (
	"cmp"
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/telemetry"
)

// startSpan starts a trace span for a request to an upstream, and puts its traceparent in the request's header and _meta, as MCP specifies.
//
// The trace is that of req, the request under whose permit out is sent. So it does not depend on the goroutine or the session that sends
// out, and is always the trace of the caller whom the audit log names. With tracing off, the client's own context passes unchanged.
func (c *Client) startSpan(ctx context.Context, req *pipeline.Request, out *Request, began time.Time) (context.Context, *telemetry.Span) {
	if isClientsMessage := out.IsCall || req.Is(out.Method); isClientsMessage {
		for _, name := range [...]string{mcp.HeaderTraceparent, mcp.HeaderTracestate, mcp.HeaderBaggage} {
			if values := req.Header[name]; values != nil {
				out.Header[name] = values
			}
		}
	}
	op := req.Operation
	op.Method, op.Began = out.Method, began
	if out.Method != "tools/call" {
		op.Tool = ""
	}
	ctx, span := c.observer.StartClientSpan(ctx, op, cmp.Or(out.parent, req.Span))
	if parent := span.Parent(); parent != "" {
		out.Header = out.Header.Clone()
		out.Header.Set(mcp.HeaderTraceparent, parent)
		if !out.isOperation() { // an operation's body is the caller's data, even if it looks like JSON-RPC
			out.Body = withTraceparent(out.Body, parent)
		}
	}
	return ctx, span
}

func withTraceparent(body buffer.Spliced, parent string) buffer.Spliced {
	envelope, params, err := mcp.SplitRequest(body)
	if err != nil || envelope.Get("method") == nil || envelope.Get("id") == nil {
		return body
	}
	meta, err := mcp.ParseObject(params.Get("_meta"))
	if err != nil && params.Get("_meta") != nil {
		return body
	}
	return mcp.JoinRequest(envelope, params.SetObject("_meta", meta.Set("traceparent", mcp.Quote(parent))))
}
