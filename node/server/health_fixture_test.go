package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// condition returns the node's condition of a name such as "upstream/crm", or the zero value.
func (f *fixture) condition(name string) health.Condition {
	for _, c := range f.Node.health.Conditions() {
		if c.Name() == name {
			return c
		}
	}
	return health.Condition{}
}

// hasCondition reports whether both the status and the metric have a condition in a state.
func (f *fixture) hasCondition(name string, state health.State) bool {
	c := f.condition(name)
	if c.State != state {
		return false
	}
	if (state != health.OK && (c.Message == "" || c.Remedy == "")) || c.Since.IsZero() {
		f.t.Fatalf("got the condition %+v, want a message, a remedy and a time", c)
	}
	same := func(other health.Condition) bool { return other.Name() == name && other.State == state }
	return slices.ContainsFunc(f.clusterAPI.Status(f.t.Context()).Conditions, same) &&
		strings.Contains(f.scrapeMetrics(), fmt.Sprintf("sallyport_health_condition{kind=%q,state=%q,subject=%q} 1\n", c.Kind, state, c.Subject))
}

// scrapeMetrics returns the node's metrics.
func (f *fixture) scrapeMetrics() string {
	w := httptest.NewRecorder()
	promhttp.HandlerFor(f.metrics, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return w.Body.String()
}

// riskCount returns the node's sallyport_risks for a kind, or -1 if it exports none.
func (f *fixture) riskCount(kind string) float64 {
	families, err := f.metrics.Gather()
	if err != nil {
		f.t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == "sallyport_risks" && m.GetLabel()[0].GetValue() == kind {
				return m.GetGauge().GetValue()
			}
		}
	}
	return -1
}
