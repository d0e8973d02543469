package authserver

import (
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestTokenRequestsAreCountedInMetrics(t *testing.T) {
	f := newFixture(t)
	registry := prometheus.NewRegistry()
	f.metrics = newMetrics(registry)
	f.skipDelays()
	f.refreshInARow(f.signIn(), freeRounds+2)
	f.renew("wrong", nil)
	f.postToken(map[string]string{"grant_type": "invented\xff"})
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, family := range families {
		for _, series := range family.GetMetric() {
			name := family.GetName()
			for _, label := range series.GetLabel() {
				name += " " + label.GetValue()
			}
			got[name] = series.GetCounter().GetValue()
		}
	}
	want := map[string]float64{
		"sallyport_token_requests_total authorization_code ok":        1,
		"sallyport_token_requests_total refresh_token ok":             freeRounds + 2,
		"sallyport_token_requests_total refresh_token invalid_grant":  1,
		"sallyport_token_requests_total other unsupported_grant_type": 1,
		"sallyport_token_requests_delayed_total":                      2,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the series %v, want %v", got, want)
	}
}
