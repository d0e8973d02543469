package telemetry

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// One upstream has more tools than the limit on metric series. Upstreams that are called later must still get series of their own.
func TestMetricCardinalityLimitDropsToolNamesBeforeUpstreamNames(t *testing.T) {
	registry := prometheus.NewRegistry()
	all, err := New(t.Context(), Config{Registry: registry, Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = all.Shutdown(t.Context()) }()
	call := func(upstream, tool string) {
		_, span := all.StartServerSpan(t.Context(),
			Operation{Method: "tools/call", Upstream: upstream, Tool: tool, HTTP: "2", Began: time.Now()}, "", "")
		span.End("", "")
	}
	for i := range 2 * maxSeries {
		call("large", fmt.Sprint("tool", i))
	}
	for i := range 100 {
		call(fmt.Sprint("late", i), "any")
	}
	call("large", "tool1")
	// found has the number of calls in the scraped metrics, keyed by upstream and then by tool.
	found := map[string]map[string]uint64{}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			labels := map[string]string{}
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			upstream, tool := labels["sallyport_upstream"], labels["gen_ai_tool_name"]
			if found[upstream] == nil {
				found[upstream] = map[string]uint64{}
			}
			found[upstream][tool] += m.GetHistogram().GetSampleCount()
		}
	}
	// Ignore metrics without an upstream label, because they describe the node itself and not calls.
	delete(found, "")
	if large := found["large"]; large["tool1"] != 2 || large[otherItem] != 2*maxSeries-itemSeries || len(found) != 101 ||
		found["late99"][otherItem] != 1 {
		t.Errorf("%d upstreams; the large one has %d series and %d calls as \"other\"; want 101 upstreams and only tool names merged",
			len(found), len(large), large[otherItem])
	}
}
