// Package telemetry reports MCP requests by OpenTelemetry's semantic conventions for MCP: duration metrics, and spans that continue the
// client's trace.
//
// Below it, chat posts to chat services, and chat/events announces conditions and tools.
package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	exporter "go.opentelemetry.io/otel/exporters/prometheus"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
)

const scope = "sallyport"

// Config selects the exporters and identifies the node.
type Config struct {
	// Registry receives the metrics for Prometheus.
	Registry prometheus.Registerer
	// Endpoint is the base URL of an OTLP/HTTP collector. If it is empty, tracing is off. Headers and sampling come from the standard
	// OpenTelemetry environment variables.
	Endpoint string
	Node     string
	Region   string
	Version  string
	// HasUpstream, if set, reports whether an upstream exists. The series of the others are freed.
	HasUpstream func(name string) bool
	Health      *health.Registry
	Logger      *slog.Logger
}

// Telemetry holds a node's meters and tracer.
type Telemetry struct {
	// Activity samples the latency that the gateway adds, for the console.
	Activity activity.Recorder

	meters meterProvider
	traces *sdktrace.TracerProvider // nil if tracing is off
	tracer trace.Tracer
	series *seriesStore
}

// meterProvider is the part of the SDK's provider that is in use. The concrete type reaches many generic types, which Go would compile
// again in every importer of this package.
type meterProvider interface {
	ForceFlush(context.Context) error
	Shutdown(context.Context) error
}

// New starts the exporters. Call Shutdown to stop them.
func New(ctx context.Context, c Config) (*Telemetry, error) {
	t := &Telemetry{series: newSeriesStore(c.HasUpstream)}
	about, err := resource.New(ctx, resource.WithFromEnv(), resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", "sallyport"), attribute.String("service.version", c.Version),
		attribute.String("service.instance.id", c.Node),
		attribute.String("cloud.region", c.Region),
	))
	if err != nil { // about still holds the valid attributes
		c.Logger.Warn("a part of OTEL_RESOURCE_ATTRIBUTES is ignored: write NAME=VALUE,NAME=VALUE", "error", err)
	}
	about = withoutInvalidAttributes(about, c.Logger)
	// The exporters read the series through producers. Their own providers have no instruments, and only add the resource.
	served, err := exporter.New(exporter.WithRegisterer(c.Registry), exporter.WithoutScopeInfo(), exporter.WithProducer(t.series.addExport()))
	if err != nil {
		return nil, fmt.Errorf("start telemetry: %w", err)
	}
	options := []sdkmetric.Option{sdkmetric.WithReader(served), sdkmetric.WithResource(about)}
	if c.Endpoint != "" {
		pushed, err := t.push(ctx, c, about)
		if err != nil {
			return nil, fmt.Errorf("start telemetry to %s: %w", c.Endpoint, err)
		}
		options = append(options, sdkmetric.WithReader(pushed))
	}
	t.meters = sdkmetric.NewMeterProvider(options...)
	return t, nil
}

// Shutdown flushes pending data and stops the exporters. It gives up when ctx ends.
func (t *Telemetry) Shutdown(ctx context.Context) error {
	var err error
	if t.traces != nil {
		err = t.traces.Shutdown(ctx)
	}
	return errors.Join(err, t.meters.Shutdown(ctx))
}

// Operation describes an MCP request.
type Operation struct {
	Method string // must come from a fixed set, or callers could create unlimited series
	// Upstream, Tool and Prompt must be names that the gateway knows, or empty.
	Upstream, Tool, Prompt string
	// URI and ID appear only in spans, not in metrics.
	URI, ID string
	Version string // the MCP revision
	HTTP    string // the HTTP version: 1.1, 2 or 3
	// Subrequest marks a subrequest made by the gateway itself. It gets a span, but does not count as a client's request.
	Subrequest bool
	Began      time.Time
}

// labels identifies one metric series.
type labels struct{ method, upstream, tool, prompt, http, failure string }

func (o Operation) labels(failure string) labels {
	return labels{o.Method, o.Upstream, o.Tool, o.Prompt, o.HTTP, failure}
}

func (o Operation) attributes(failure string) []attribute.KeyValue {
	list := []attribute.KeyValue{attribute.String("mcp.method.name", o.Method)}
	transport := "tcp"
	if o.HTTP == "3" {
		transport = "quic"
	}
	for _, a := range [][2]string{
		{upstreamKey, o.Upstream},
		{"gen_ai.tool.name", o.Tool},
		{"gen_ai.prompt.name", o.Prompt},
		{"error.type", failure},
		{"network.protocol.name", "http"},
		{"network.protocol.version", o.HTTP},
		{"network.transport", transport},
	} {
		if a[1] != "" {
			list = append(list, attribute.String(a[0], a[1]))
		}
	}
	if o.Tool != "" {
		list = append(list, attribute.String("gen_ai.operation.name", "execute_tool"))
	}
	return list
}

func (o Operation) isNamed() bool {
	return (o.Tool != "" && o.Tool != otherItem) || (o.Prompt != "" && o.Prompt != otherItem)
}

// unnamed returns the operation with its tool or prompt name replaced by otherItem.
func (o Operation) unnamed() Operation {
	if o.Tool != "" {
		o.Tool = otherItem
	}
	if o.Prompt != "" {
		o.Prompt = otherItem
	}
	return o
}
