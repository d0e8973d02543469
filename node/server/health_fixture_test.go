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

// condition returns the node's health condition with the given name, such as "upstream/crm", or the zero value.
func (f *fixture) condition(name string) health.Condition {
	for _, c := range f.Node.health.Conditions() {
		if c.Name() == name {
			return c
		}
	}
	return health.Condition{}
}

// hasCondition reports whether the named health condition is in the given state, both in the node's status and in its metrics.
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

// riskCount returns the value of the node's metric sallyport_risks for one kind of risk, or -1 if the node does not export it.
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
