// Package nodemetrics exports the state of a node to Prometheus: Raft, disk, certificates and upstreams.
package nodemetrics

import (
	"crypto/x509"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// NewRegistry returns a registry with the metrics of the process and of its cluster membership.
func NewRegistry(c *cluster.Node) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	latencies := collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/sched/latencies:seconds$`)}
	registry.MustRegister(
		collectors.NewGoCollector(collectors.WithGoCollectorRuntimeMetrics(latencies)),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		gauge(
			"sallyport_raft_applied_index", "Index of the last log entry that this node has applied.",
			func() float64 { return float64(c.State().Applied()) },
		),
		gauge("sallyport_raft_leader", "1 if this node is the leader.", func() float64 { return oneIf(c.Status().State == "Leader") }),
		gauge("sallyport_staleness_seconds", "Seconds since the leader last confirmed this node's state; -1 if it never has.", func() float64 {
			age, ok := c.Freshness().Staleness()
			if !ok {
				return -1
			}
			return age.Seconds()
		}),
		gauge("sallyport_disk_low", "1 while the disk is nearly full.", func() float64 { return oneIf(c.Disk().Low()) }),
		gauge("sallyport_backup_last_timestamp_seconds", "Time of the cluster's latest completed backup; 0 if none is recorded.",
			func() float64 { return float64(c.Read().LastBackupTime() / 1000) }),
		gauge("sallyport_backup_overdue", "1 if users' accounts have gone without a backup for two days.",
			func() float64 { return oneIf(backup.IsOverdue(c.Read(), time.Now())) }),
	)
	return registry
}

func gauge(name, help string, read func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, read)
}

// WatchCertificates exports the expiry times of the node's certificates for clients and for other nodes.
func WatchCertificates(registry *prometheus.Registry, forClients func() *x509.Certificate, nodeExpiry func() time.Time) {
	expiry := func(shownTo string, read func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "sallyport_certificate_expiry_timestamp_seconds",
			Help:        "Expiry time of the certificate that this node presents to clients or to other nodes.",
			ConstLabels: prometheus.Labels{"shown_to": shownTo},
		}, read)
	}
	registry.MustRegister(expiry("nodes", func() float64 { return float64(nodeExpiry().Unix()) }), expiry("clients", func() float64 {
		if leaf := forClients(); leaf != nil {
			return float64(leaf.NotAfter.Unix())
		}
		return math.NaN() // the node has no certificate yet
	}))
}

// CredentialFailure returns why an upstream has no working credential, or "".
type CredentialFailure func(raftfsm.View, *raftfsm.Upstream) (reason raftfsm.FailureReason, problem string)

// WatchHealth exports the node's conditions. It reads them at each scrape, so the series of a deleted upstream disappear.
func WatchHealth(registry *prometheus.Registry, conditions *health.Registry, state func() raftfsm.View, failure CredentialFailure) {
	registry.MustRegister(
		&healthCollector{
			conditions, state, failure,
			prometheus.NewDesc("sallyport_health_condition",
				"1 for the current state of each background job and outside dependency.", []string{"kind", "subject", "state"}, nil),
			prometheus.NewDesc("sallyport_upstream_up", "0 while the condition of the server is failing.", []string{"upstream"}, nil),
			prometheus.NewDesc("sallyport_credential_failing",
				"1 if the gateway cannot obtain a credential for the server, or the server rejects it.", []string{"upstream", "reason"}, nil),
		})
}

// WatchTools exports the number of tools that an administrator has yet to accept. waits reports whether a tool waits for review.
func WatchTools(registry *prometheus.Registry, state func() raftfsm.View, waits func(*raftfsm.Tool) bool) {
	registry.MustRegister(
		gauge("sallyport_tools_changed", "Tools whose definition is not the approved one.", func() float64 {
			changed := 0
			for t := range state().Tools("") {
				if t.Changed() || waits(t) {
					changed++
				}
			}
			return float64(changed)
		}))
}

type healthCollector struct {
	conditions             *health.Registry
	state                  func() raftfsm.View
	failure                CredentialFailure
	condition, up, failing *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (h *healthCollector) Describe(out chan<- *prometheus.Desc) {
	out <- h.condition
	out <- h.up
	out <- h.failing
}

// Collect implements prometheus.Collector.
func (h *healthCollector) Collect(out chan<- prometheus.Metric) {
	for _, c := range h.conditions.Conditions() {
		subject := strings.ToValidUTF8(c.Subject, "?") // a subject may come from a flag
		out <- prometheus.MustNewConstMetric(h.condition, prometheus.GaugeValue, 1, string(c.Kind), subject, string(c.State))
		if c.Kind == health.Upstream {
			out <- prometheus.MustNewConstMetric(h.up, prometheus.GaugeValue, oneIf(c.State != health.Failing), subject)
		}
	}
	view := h.state()
	for u := range view.Upstreams() {
		reason, _ := h.failure(view, u)
		out <- prometheus.MustNewConstMetric(h.failing, prometheus.GaugeValue, oneIf(reason != ""), u.Name, string(reason))
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
