package reports

import (
	"strings"
	"testing"
	"time"

	prom "github.com/prometheus/common/model"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

const (
	servedCount   = "mcp_server_operation_duration_seconds_count"
	servedSeconds = "mcp_server_operation_duration_seconds_sum"
	sentSeconds   = "mcp_client_operation_duration_seconds_sum"
)

// sum adds the samples of a metric that have the given labels, which are written as NAME=VALUE.
func sum(samples prom.Vector, metric string, labels ...string) (total float64) {
	for _, s := range samples {
		matches := string(s.Metric[prom.MetricNameLabel]) == metric
		for _, label := range labels {
			name, value, _ := strings.Cut(label, "=")
			matches = matches && string(s.Metric[prom.LabelName(name)]) == value
		}
		if matches {
			total += float64(s.Value)
		}
	}
	return total
}

func TestIdleStreamsAreNeitherSlowNorFailedNorCalls(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *cluster) {
		t, n := c.t, c.nodes[0]
		c.addServer("crm", 0)
		n.openIdleEditors("/mcp")
		n.openIdleEditors("/mcp/crm")
		time.Sleep(editorLifetime + 5*time.Second)

		samples := n.scrape()
		for _, method := range []string{"GET", "subscriptions/listen"} {
			if got := sum(samples, servedCount, "mcp_method_name="+method, "error_type="); got != 4 {
				t.Errorf("%g streams of %s have closed without an error, want 4", got, method)
			}
		}
		for _, metric := range []string{servedSeconds, sentSeconds} {
			if got := sum(samples, metric); got > 1 {
				t.Errorf("%s is %g, although every stream opened at once", metric, got)
			}
		}
		if got := runJSON[wire.Usage](n, "usage").Total; got != (wire.UsageFigures{}) {
			t.Errorf("the usage is %+v, want none", got)
		}
		for _, search := range []struct {
			flag, text string
			want       int
		}{{"--kind=outcome", `"revoked"`, 0}, {"--only=calls", `"GET"`, 0}, {"--decision=denied", `"GET"`, 2}} {
			records := n.mustRun("audit", "search", search.flag, "-o", "json")
			if got := strings.Count(records, search.text); got != search.want {
				t.Errorf("audit search %s has %s %d times, want %d:\n%s", search.flag, search.text, got, search.want, records)
			}
		}
	})
}

func TestCallThatNoNodeCanServeCountsAsFailed(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(c *cluster) {
		n := c.nodes[0]
		wiki := c.addServer("wiki", 0, "regions: [c]")
		n.call(wiki, toolWorking, succeeded)
		c.nodes[2].kill()
		n.call(wiki, toolWorking, serverError)
		for _, label := range []string{"error_type=forwarded", "error_type=upstream_error"} {
			if got := sum(n.scrape(), servedCount, label); got != 1 {
				c.t.Errorf("%g requests have %s, want 1", got, label)
			}
		}
	})
}
