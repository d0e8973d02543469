package server

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// collecting is an OpenTelemetry collector that keeps the spans that it gets.
type collecting struct {
	*httptest.Server
	mu      sync.Mutex // protects spans and metrics
	spans   []*trace.Span
	metrics int
}

func newCollector(t *testing.T) *collecting {
	t.Helper()
	c := &collecting{}
	c.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if r.URL.Path != "/v1/traces" {
			c.metrics++
			return
		}
		var request collector.ExportTraceServiceRequest
		if err := proto.Unmarshal(body, &request); err != nil {
			t.Errorf("the collector cannot decode the request: %v", err)
		}
		for _, resource := range request.ResourceSpans {
			for _, scope := range resource.ScopeSpans {
				c.spans = append(c.spans, scope.Spans...)
			}
		}
	}))
	t.Cleanup(c.Close)
	return c
}

func attributesOf(s *trace.Span) string {
	var list []string
	for _, a := range s.Attributes {
		list = append(list, a.Key+"="+a.Value.GetStringValue())
	}
	return strings.Join(list, " ")
}

func TestTraceContextReachesTheUpstream(t *testing.T) {
	t.Parallel()
	c := newCollector(t)
	f := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	f.cfg.OTLPEndpoint = c.URL
	f.begin()
	u := newScriptedUpstream(t, onlyModernEra, serveShop)
	f.upstream("shop", u.URL)
	rt := f.protocols()["HTTP/3.0"]
	f.do(rt, f.message("shop", "1", "tools/list", ""))
	const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"
	parent := "00-" + traceID + "-00f067aa0ba902b7-01"
	body := `{"jsonrpc":"2.0","id":7,"method":"tools/call","params":{"name":"sell","arguments":{},"_meta":{"traceparent":"` + parent +
		`","io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`
	_, answer := f.do(rt, f.post("shop", body, "Mcp-Protocol-Version", "2026-07-28", "Mcp-Method", "tools/call", "Mcp-Name", "sell"))
	assertThat(t, "the call to succeed", strings.Contains(answer, "done"), answer)
	records := f.records(audit.Filter{Item: "sell", Kind: string(auditrecord.KindUse)})
	assertThat(t, "one audit record with the trace id", len(records) == 1 && records[0].Trace == traceID, records)
	f.stop()

	c.mu.Lock()
	defer c.mu.Unlock()
	var served, called *trace.Span
	for _, s := range c.spans {
		if s.Name == "tools/call sell" && s.Kind == trace.Span_SPAN_KIND_SERVER {
			served = s
		}
		if s.Name == "tools/call sell" && s.Kind == trace.Span_SPAN_KIND_CLIENT {
			called = s
		}
	}
	if served == nil || called == nil {
		t.Fatalf("spans = %v, want a server span and a client span", c.spans)
	}
	for _, want := range []string{
		"mcp.method.name=tools/call", "gen_ai.tool.name=sell", "gen_ai.operation.name=execute_tool", "network.transport=quic",
		"jsonrpc.request.id=7", "mcp.protocol.version=2026-07-28",
	} {
		assertThat(t, "the span attribute "+want, strings.Contains(attributesOf(served), want), attributesOf(served))
	}
	assertThat(
		t, "the client span to be a child of the server span, in the caller's trace",
		string(called.ParentSpanId) == string(served.SpanId) && len(served.ParentSpanId) == 8 && string(called.TraceId) == string(served.TraceId),
	)
	var got struct {
		Meta struct{ Traceparent string } `json:"_meta"`
	}
	call := u.got("tools/call")[0]
	_ = json.Unmarshal(call.Params, &got)
	assertThat(t, "the gateway's own traceparent in the upstream's _meta and header",
		strings.HasPrefix(got.Meta.Traceparent, "00-"+traceID) && got.Meta.Traceparent != parent &&
			call.Header.Get("Traceparent") == got.Meta.Traceparent, call.Body)
	assertThat(t, "metrics at the collector", c.metrics > 0)
}

func TestDashboardsUseOnlyExportedMetrics(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	f.assertServes(f.protocols()["HTTP/1.1"], "u")
	f.waitFor("the risks to be counted", func() bool { return f.riskCount("guard") >= 0 })
	families, err := f.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	told := map[string]bool{}
	for _, family := range families {
		told[family.GetName()] = true
		for _, m := range family.GetMetric() {
			for _, l := range m.GetLabel() {
				told[l.GetName()] = true
			}
		}
	}
	asked := regexp.MustCompile(`\b(sallyport|mcp|process|target|cloud)_[a-z_]+`)
	for _, path := range []string{"../../deploy/grafana/sallyport.json", "../../deploy/prometheus/alerts.yaml"} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range asked.FindAllString(string(text), -1) {
			whole := strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_count")
			assertThat(t, "the metric "+name+", which "+path+" uses, to be exported", told[whole] || told[name])
		}
	}
}

// The test checks the alerts in deploy/ if promtool is installed.
func TestPrometheusAlertsFireAsExpected(t *testing.T) {
	t.Parallel()
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed")
	}
	if out, err := exec.CommandContext(t.Context(), promtool, "test", "rules",
		"../../deploy/prometheus/alerts_test.yaml").CombinedOutput(); err != nil {
		t.Errorf("the alert tests failed: %v\n%s", err, out)
	}
}
