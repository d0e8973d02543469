package telemetry

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Span measures an operation in flight, for both metrics and traces.
type Span struct {
	of     *Telemetry
	client bool
	op     Operation
	ctx    context.Context
	span   trace.Span // nil if tracing is off
	opened time.Time  // set only for a stream
}

// StartServerSpan starts the server span for a client's request. parent is the W3C traceparent from the request's _meta, and ambient is
// the one from its HTTP header. If both are valid, ambient becomes a link.
func (t *Telemetry) StartServerSpan(ctx context.Context, o Operation, parent, ambient string) (context.Context, *Span) {
	if o.isCall() {
		ctx = t.Activity.Arrived(ctx, o.Began)
	}
	s := &Span{of: t, op: o, ctx: ctx}
	if t.tracer == nil {
		return ctx, s
	}
	options := []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindServer)}
	if !trace.SpanContextFromContext(ctx).IsValid() { // a subrequest already has its parent in ctx
		inner, outer := spanContext(parent), spanContext(ambient)
		if !inner.IsValid() {
			inner, outer = outer, trace.SpanContext{}
		}
		ctx = trace.ContextWithRemoteSpanContext(ctx, inner)
		if outer.IsValid() {
			options = append(options, trace.WithLinks(trace.Link{SpanContext: outer}))
		}
	}
	return s.start(ctx, options)
}

// StartClientSpan starts the client span for a request to an upstream. If parent is nil, the span begins a new trace. A span in ctx is
// ignored: ctx only bounds the request's lifetime, and may come from a session or a stream that another request has opened.
func (t *Telemetry) StartClientSpan(ctx context.Context, o Operation, parent *Span) (context.Context, *Span) {
	t.Activity.Forwarded(ctx, o.Began)
	s := &Span{of: t, op: o, ctx: ctx, client: true}
	if t.tracer == nil {
		return ctx, s
	}
	var within trace.SpanContext
	if parent != nil && parent.span != nil {
		within = parent.span.SpanContext()
	}
	return s.start(trace.ContextWithSpanContext(ctx, within), []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindClient)})
}

func (s *Span) start(ctx context.Context, options []trace.SpanStartOption) (context.Context, *Span) {
	name := s.op.Method
	if what := s.op.Tool + s.op.Prompt; what != "" {
		name += " " + what
	}
	attributes := s.op.attributes("")
	for _, a := range [][2]string{{"mcp.protocol.version", s.op.Version}, {"mcp.resource.uri", s.op.URI}, {"jsonrpc.request.id", s.op.ID}} {
		if a[1] != "" {
			attributes = append(attributes, attribute.String(a[0], a[1]))
		}
	}
	options = append(options, trace.WithTimestamp(s.op.Began), trace.WithAttributes(attributes...))
	s.ctx, s.span = s.of.tracer.Start(ctx, name, options...)
	return s.ctx, s
}

func spanContext(traceparent string) trace.SpanContext {
	if traceparent == "" {
		return trace.SpanContext{}
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": traceparent})
	return trace.SpanContextFromContext(ctx)
}

// Trace returns the trace id, or "" if tracing is off.
func (s *Span) Trace() string {
	if s == nil || s.span == nil {
		return ""
	}
	return s.span.SpanContext().TraceID().String()
}

// Parent returns the W3C traceparent to send with outgoing requests, or "" if tracing is off.
func (s *Span) Parent() string {
	if s == nil || s.span == nil {
		return ""
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(s.ctx, carrier)
	return carrier["traceparent"]
}

// NoteOpened records when the response began. A stream stays open for as long as its client likes, so the metrics take only the time until
// then as its duration. Traces show its whole life. Other operations last until End, even if their response is an event stream.
func (s *Span) NoteOpened(at time.Time) {
	if s.op.isStream() {
		s.opened = at
	}
}

// End finishes the span and records its duration. failure is an error type from a fixed set, or "" on success. code is the JSON-RPC error
// code, if any.
func (s *Span) End(failure, code string) {
	took := time.Since(s.op.Began).Seconds()
	if !s.opened.IsZero() {
		took = s.opened.Sub(s.op.Began).Seconds()
	}
	if s.client {
		s.of.series.record(s.ctx, clientSide, s.op, failure, took)
	} else if !s.op.Subrequest {
		s.of.series.record(s.ctx, serverSide, s.op, failure, took)
	}
	if s.span == nil {
		return
	}
	if code != "" {
		s.span.SetAttributes(attribute.String("rpc.response.status_code", code))
	}
	if failure != "" {
		s.span.SetAttributes(attribute.String("error.type", failure))
		s.span.SetStatus(codes.Error, failure)
	}
	s.span.End()
}

// isCall reports whether the operation is a client's use of a tool, prompt or resource, and not a list or a subrequest.
func (o Operation) isCall() bool {
	return !o.Subrequest && (o.Method == "tools/call" || o.Method == "prompts/get" || o.Method == "resources/read")
}

func (o Operation) isStream() bool { return o.Method == "GET" || o.Method == "subscriptions/listen" }
