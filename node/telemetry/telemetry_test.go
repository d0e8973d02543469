package telemetry

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// With more tools than series, each upstream must still get its own series.
func TestSeriesLimitMergesToolNamesBeforeUpstreamNames(t *testing.T) {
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
	found := map[string]map[string]uint64{} // calls by upstream and tool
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
	delete(found, "") // Series without an upstream describe the node itself.
	if large := found["large"]; large["tool1"] != 2 || large[otherItem] != 2*maxSeries-itemSeries || len(found) != 101 ||
		found["late99"][otherItem] != 1 {
		t.Errorf("%d upstreams; the large one has %d series and %d calls as \"other\"; want 101 upstreams and only tool names merged",
			len(found), len(large), large[otherItem])
	}
}
