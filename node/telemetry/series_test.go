package telemetry

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	collectorpb "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	"google.golang.org/protobuf/proto"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

func TestMetricSeriesOfDeletedUpstreamsAreRemoved(t *testing.T) {
	var pushed atomic.Value
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.URL.Path == "/v1/metrics" {
			pushed.Store(string(body))
		}
	}))
	defer collector.Close()
	var isDeleted atomic.Bool
	registry := prometheus.NewRegistry()
	all, err := New(t.Context(), Config{
		Registry: registry, Endpoint: collector.URL, Health: health.New(slog.New(slog.DiscardHandler)), Node: "node-one",
		HasUpstream: func(name string) bool { return name == "staying" || !isDeleted.Load() },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = all.Shutdown(t.Context()) }()
	for _, upstream := range []string{"leaving", "staying"} {
		_, span := all.StartClientSpan(t.Context(), Operation{Method: "tools/call", Upstream: upstream, Began: time.Now()}, nil)
		span.End("", "")
	}
	for _, deleted := range []bool{false, true} {
		isDeleted.Store(deleted)
		scraped, err := registry.Gather()
		if err != nil || all.meters.ForceFlush(t.Context()) != nil {
			t.Fatalf("cannot export the metrics (err %v)", err)
		}
		for how, text := range map[string]string{"scraped": fmt.Sprint(scraped), "pushed": fmt.Sprint(pushed.Load())} {
			if strings.Contains(text, "leaving") == deleted || !strings.Contains(text, "staying") || !strings.Contains(text, "node-one") {
				t.Errorf("deleted = %v, but the %s metrics are %q", deleted, how, text)
			}
		}
	}
}

func startTelemetry(t *testing.T, c Config) *Telemetry {
	t.Helper()
	all, err := New(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = all.Shutdown(context.Background()) })
	return all
}

func recordCall(all *Telemetry, upstream, tool string) {
	op := Operation{Method: "tools/call", Upstream: upstream, Tool: tool, Began: time.Now()}
	_, span := all.StartClientSpan(context.Background(), op, nil)
	span.End("", "")
}

// scrapeCalls returns the number of calls in each Prometheus series, keyed by "UPSTREAM/TOOL". Calls beyond the limit on series have
// neither label, so their key is "/".
func scrapeCalls(t *testing.T, registry *prometheus.Registry) map[string]uint64 {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	calls := map[string]uint64{}
	for _, family := range families {
		if family.GetName() != "mcp_client_operation_duration_seconds" {
			continue
		}
		for _, m := range family.GetMetric() {
			labels := map[string]string{}
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			calls[labels["sallyport_upstream"]+"/"+labels["gen_ai_tool_name"]] = m.GetHistogram().GetSampleCount()
		}
	}
	return calls
}

func TestNumberOfMetricSeriesStaysBoundedWhileUpstreamsAreCreatedAndDeleted(t *testing.T) {
	// 300 short-lived upstreams with 10 tools each would exceed the limit on metric series, unless the series of deleted upstreams are freed.
	const rounds, tools = 300, 10
	var current string
	registry := prometheus.NewRegistry()
	all := startTelemetry(t, Config{Registry: registry, HasUpstream: func(name string) bool { return name == "staying" || name == current }})
	for round := range rounds {
		current = fmt.Sprint("passing", round)
		recordCall(all, "staying", "get")
		for tool := range tools {
			recordCall(all, current, fmt.Sprint("tool", tool))
		}
		if series, meters := len(all.series.series[clientSide]), len(all.series.meters); series != tools+1 || meters != 3 {
			t.Fatalf("round %d: %d series and %d meters are stored, want %d and 3", round, series, meters, tools+1)
		}
	}
	if got := scrapeCalls(t, registry); len(got) != tools+1 || got["staying/get"] != rounds || got[current+"/tool9"] != 1 {
		t.Errorf("scraped %v, want %d calls of staying/get and one of each tool of %s", got, rounds, current)
	}
}

func TestAllUpstreamsShareOneLimitOnMetricSeries(t *testing.T) {
	const upstreams = maxSeries + 9
	registry := prometheus.NewRegistry()
	all := startTelemetry(t, Config{Registry: registry})
	for i := range upstreams {
		recordCall(all, fmt.Sprint("u", i), "get")
	}
	if got := scrapeCalls(t, registry); len(got) != maxSeries || got["/"] != 10 {
		t.Errorf("scraped %d series and %d calls as overflow, want %d and 10", len(got), got["/"], maxSeries)
	}
	// Recording a call must not allocate memory. Each of these upstreams uses another kind of metric series: per
	// tool, per upstream, and the overflow series.
	for _, upstream := range []string{"u0", fmt.Sprint("u", itemSeries), fmt.Sprint("u", upstreams-1)} {
		o := Operation{Method: "tools/call", Upstream: upstream, Tool: "get"}
		if got := testing.AllocsPerRun(100, func() { all.series.record(t.Context(), clientSide, o, "", 0.1) }); got != 0 {
			t.Errorf("recording a call of %s makes %v allocations, want 0", upstream, got)
		}
	}
}

func TestOpenTelemetryExportUsesTheConfiguredTemporalityAndHistogramType(t *testing.T) {
	for _, c := range []struct {
		temporality, aggregation string
		// want is the number of calls that the second export of metrics must report to the OpenTelemetry collector.
		want uint64
	}{
		{"cumulative", "explicit_bucket_histogram", 4},
		{"delta", "explicit_bucket_histogram", 2},
		{"cumulative", "base2_exponential_bucket_histogram", 4},
	} {
		t.Run(c.temporality+" "+c.aggregation, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE", c.temporality)
			t.Setenv("OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION", c.aggregation)
			var pushed atomic.Pointer[collectorpb.ExportMetricsServiceRequest]
			collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				request := new(collectorpb.ExportMetricsServiceRequest)
				if body, _ := io.ReadAll(r.Body); r.URL.Path == "/v1/metrics" && proto.Unmarshal(body, request) == nil {
					pushed.Store(request)
				}
			}))
			t.Cleanup(collector.Close)
			all := startTelemetry(t, Config{Registry: prometheus.NewRegistry(), Endpoint: collector.URL})
			for range 2 {
				recordCall(all, "crm", "get")
				recordCall(all, "docs", "get")
				if err := all.meters.ForceFlush(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			scopes := pushed.Load().GetResourceMetrics()[0].GetScopeMetrics()
			if len(scopes) != 1 || scopes[0].GetScope().GetName() != scope || len(scopes[0].GetMetrics()) != 1 {
				t.Fatalf("pushed %v, want one metric in the scope %s", scopes, scope)
			}
			m, calls := scopes[0].GetMetrics()[0], map[string]uint64{}
			for _, point := range m.GetHistogram().GetDataPoints() {
				calls["explicit_bucket_histogram"] += point.GetCount()
			}
			for _, point := range m.GetExponentialHistogram().GetDataPoints() {
				calls["base2_exponential_bucket_histogram"] += point.GetCount()
			}
			if m.GetName() != "mcp.client.operation.duration" || calls[c.aggregation] != c.want {
				t.Errorf("pushed %v, want %d calls", m, c.want)
			}
		})
	}
}
