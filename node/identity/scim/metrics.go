package scim

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

func newResponseCounter(registry prometheus.Registerer) *prometheus.CounterVec {
	return promauto.With(registry).NewCounterVec(prometheus.CounterOpts{
		Name: "sallyport_scim_responses_total", Help: "Responses to SCIM requests that this node has served as the leader.",
	}, []string{"provider", "status"})
}

func (s *Server) countResponse(provider string, status int) {
	if _, ok := s.store.Read().IdentityProvider(provider); !ok {
		provider = "" // the name comes from the URL, and strangers must not create series
	}
	s.responses.WithLabelValues(provider, strconv.Itoa(status)).Inc()
}
