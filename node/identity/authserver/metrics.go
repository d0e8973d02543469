package authserver

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	requests *prometheus.CounterVec
	delayed  prometheus.Counter
}

func newMetrics(registry prometheus.Registerer) metrics {
	return metrics{
		requests: promauto.With(registry).NewCounterVec(prometheus.CounterOpts{
			Name: "sallyport_token_requests_total",
			Help: "Requests to the token endpoint that this node has served, as the leader or with a local token.",
		}, []string{"grant_type", "result"}),
		delayed: promauto.With(registry).NewCounter(prometheus.CounterOpts{
			Name: "sallyport_token_requests_delayed_total", Help: "Refreshes that were delayed because their client refreshes in a loop.",
		}),
	}
}

func (s *Server) countTokenRequest(grantType string, err error) {
	if _, ok := s.grants()[grantType]; !ok {
		grantType = "other" // strangers must not create series
	}
	result := "ok"
	if refusal, ok := errors.AsType[*Error](err); ok {
		result = refusal.Code
	} else if err != nil {
		result = unavailable
	}
	s.metrics.requests.WithLabelValues(grantType, result).Inc()
}
