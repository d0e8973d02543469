package host

import (
	"cmp"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Metrics returns the handler of /metrics. It needs no authentication, so its labels name servers, and never callers.
func (h *Host) Metrics() http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		prometheus.CollectorFunc(h.collect), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	return mux
}

func (h *Host) collect(out chan<- prometheus.Metric) {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	var labels prometheus.Labels
	add := func(kind prometheus.ValueType, name, help string, value float64) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("sallyport_host_"+name, help, nil, labels), kind, value)
	}
	add(gauge, "max_processes", "The setting maxProcesses.", float64(cmp.Or(h.config.MaxProcesses, defaultMaxProcesses)))
	add(gauge, "reload_failed", "1 if the last reload of the host's file was refused.", oneIf(h.reloadFailed.Load()))
	for _, s := range h.Status() {
		labels = prometheus.Labels{"server": s.Name}
		add(gauge, "processes", "Running processes.", float64(s.Processes))
		add(gauge, "server_failing", "1 while the server's installation or every start fails.", oneIf(s.Problem != ""))
		add(counter, "process_starts_total", "Processes that were started.", float64(s.Starts))
		add(counter, "process_failures_total", "Processes that could not start, or failed later.", float64(s.Failures))
		add(counter, "process_evictions_total", "Idle processes that were ended to make room for another.", float64(s.Evictions))
	}
}

func oneIf(holds bool) float64 {
	if holds {
		return 1
	}
	return 0
}
