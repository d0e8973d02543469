package nodemetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/internal/turn"
)

// WatchQueue exports the queue in which clients' work waits for the processors.
func WatchQueue(registry prometheus.Registerer, turns *turn.Queue) {
	registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "sallyport_queue_busy_seconds_total", Help: "Time during which jobs waited for a CPU.",
	}, func() float64 { return turns.BusyTime().Seconds() }))
	for lane := range turn.LaneCount {
		labels := prometheus.Labels{"lane": lane.String()}
		registry.MustRegister(
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "sallyport_queue_waiting", Help: "Jobs that are waiting for a CPU.", ConstLabels: labels,
			}, func() float64 { return float64(turns.Stats(lane).Waiting) }),
			prometheus.NewCounterFunc(prometheus.CounterOpts{
				Name: "sallyport_queue_turns_total", Help: "Times that a job had to wait for a CPU.", ConstLabels: labels,
			}, func() float64 { return float64(turns.Stats(lane).Turns) }),
		)
	}
}
