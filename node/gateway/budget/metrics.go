package budget

import "github.com/prometheus/client_golang/prometheus"

// Collectors returns the budget's metrics.
func (b *Budget) Collectors() []prometheus.Collector {
	gauge := func(name, help string, read func(Stats) int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(read(b.Stats())) })
	}
	all := []prometheus.Collector{
		gauge("sallyport_memory_budget_bytes", "Total memory allowed for calls and large messages.", func(s Stats) int64 { return s.Size }),
		gauge("sallyport_memory_budget_used_bytes", "Memory that is reserved for calls and large messages.",
			func(s Stats) int64 { return s.Used }),
		gauge("sallyport_memory_budget_calls_bytes", "Memory reserved by running calls.",
			func(s Stats) int64 { return s.Calls }),
		gauge("sallyport_memory_budget_backlog_bytes", "Connection buffers of large messages that wait or are streamed.",
			func(s Stats) int64 { return s.Backlog }),
		gauge("sallyport_memory_budget_waiting", "Large messages that wait for memory.", func(s Stats) int64 { return int64(s.Waiting) }),
	}
	for reason := range b.Stats().Shed {
		all = append(all, prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name:        "sallyport_memory_budget_shed_total",
			Help:        "Calls that were refused or ended for lack of memory.",
			ConstLabels: prometheus.Labels{"reason": string(reason)},
		}, func() float64 { return float64(b.Stats().Shed[reason]) }))
	}
	return all
}
