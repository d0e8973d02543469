package nodemetrics

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// riskLifetime is how long counts are exported. It spans several rounds, and ends the counts of a job that hangs.
const riskLifetime = 15 * time.Minute

// Risks exports the latest counts of risks. A scrape computes nothing.
type Risks struct {
	latest            atomic.Pointer[riskCounts]
	risks, unexamined *prometheus.Desc
}

type riskCounts struct {
	byKind          map[string]int
	unexaminedNodes int
	time            time.Time
}

// NewRisks registers the metrics of risks, which have no series until Set is called.
func NewRisks(registry *prometheus.Registry) *Risks {
	r := &Risks{
		risks: prometheus.NewDesc("sallyport_risks", "Risks that doctor reports. Only the leader exports this.", []string{"kind"}, nil),
		unexamined: prometheus.NewDesc("sallyport_unexamined_nodes",
			"Nodes that did not report their health. Only the leader exports this metric.", nil, nil),
	}
	registry.MustRegister(r)
	return r
}

// Set replaces the counts.
func (r *Risks) Set(byKind map[string]int, unexaminedNodes int) {
	r.latest.Store(&riskCounts{byKind, unexaminedNodes, time.Now()})
}

// Clear removes all series.
func (r *Risks) Clear() { r.latest.Store(nil) }

// Describe implements prometheus.Collector.
func (r *Risks) Describe(out chan<- *prometheus.Desc) {
	out <- r.risks
	out <- r.unexamined
}

// Collect implements prometheus.Collector.
func (r *Risks) Collect(out chan<- prometheus.Metric) {
	counts := r.latest.Load()
	if counts == nil || time.Since(counts.time) > riskLifetime {
		return
	}
	for kind, n := range counts.byKind {
		out <- prometheus.MustNewConstMetric(r.risks, prometheus.GaugeValue, float64(n), kind)
	}
	out <- prometheus.MustNewConstMetric(r.unexamined, prometheus.GaugeValue, float64(counts.unexaminedNodes))
}
