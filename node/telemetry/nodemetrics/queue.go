package nodemetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/internal/turn"
)

// WatchQueue exports the queue in which clients' work waits for the processors.
func WatchQueue(registry prometheus.Registerer, turns *turn.Queue) {
	registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "sallyport_queue_busy_seconds_total", Help: "Time during which clients' work was waiting for the processors.",
	}, func() float64 { return turns.BusyTime().Seconds() }))
	for lane := range turn.LaneCount {
		labels := prometheus.Labels{"lane": lane.String()}
		registry.MustRegister(
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "sallyport_queue_waiting", Help: "Pieces of clients' work that wait for the processors.", ConstLabels: labels,
			}, func() float64 { return float64(turns.Stats(lane).Waiting) }),
			prometheus.NewCounterFunc(prometheus.CounterOpts{
				Name: "sallyport_queue_turns_total", Help: "Turns for which clients' work had to wait.", ConstLabels: labels,
			}, func() float64 { return float64(turns.Stats(lane).Turns) }),
		)
	}
}
