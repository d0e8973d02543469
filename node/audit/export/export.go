// Package export copies a node's audit log to OpenTelemetry collectors, syslog servers and files. Each destination has a position in the
// log, which moves only when the receiver has taken the records, as far as its protocol can tell. Records arrive in order and at least
// once. Those that will never arrive are reported in the log and as a health condition.
package export

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// Config holds the settings and dependencies of the exports.
type Config struct {
	// Destinations is a comma-separated list of URLs: otlp+http, otlp+https, syslog+udp, syslog+tcp, syslog+tls or file.
	Destinations string
	// OTLPEndpoint is the collector for traces and metrics. It decides which OTEL_EXPORTER_OTLP_* variables apply to a destination.
	OTLPEndpoint string
	Getenv       func(string) string
	Audit        *audit.Log
	Health       *health.Registry
	Logger       *slog.Logger
}

// sink speaks the protocol of one destination. It is not safe for concurrent use.
type sink interface {
	// send transmits lines, and returns those that the receiver will never take.
	send(ctx context.Context, lines [][]byte) ([]rejection, error)
	// confirm returns nil if the receiver has taken the lines that were sent since the last confirm or close.
	confirm(ctx context.Context) error
	// confirmInterval is the longest time between a send and its confirm.
	confirmInterval() time.Duration
	// close drops the connection. The next send makes a new one.
	close()
}

// rejection describes lines of which the receiver refuses some or all for good.
type rejection struct {
	lines  [][]byte
	count  int
	reason string
}

// acknowledged is embedded by the sinks whose send returns only when the receiver has taken the lines.
type acknowledged struct{}

func (acknowledged) confirm(context.Context) error  { return nil }
func (acknowledged) confirmInterval() time.Duration { return 0 }

// Exports are the running exports of one node.
type Exports struct {
	exporters []*exporter
	stopping  chan struct{}
	cancel    context.CancelFunc
	running   task.Background
}

// Start checks the destinations and begins to export. Call it before records are appended to the log, and call Stop afterwards.
func Start(c Config) (*Exports, error) {
	destinations, err := parseDestinations(c.Destinations)
	if err != nil {
		return nil, err
	}
	all := &Exports{stopping: make(chan struct{})}
	for _, d := range destinations {
		s, err := newSink(c, d, destinations)
		if err != nil {
			return nil, fmt.Errorf("export the audit log to %s: %w", d.name, err)
		}
		all.exporters = append(all.exporters, newExporter(c, d, s))
	}
	ctx, cancel := context.WithCancel(context.Background())
	all.cancel = cancel
	for _, e := range all.exporters {
		all.running.Keep(ctx, func(ctx context.Context) { e.run(ctx, all.stopping) })
	}
	return all, nil
}

// Stop ends the exports after they have delivered the rest of the log, or when timeout has passed. The log should be closed.
func (all *Exports) Stop(timeout time.Duration) {
	defer all.cancel()
	defer task.AfterFunc(timeout, all.cancel).Stop()
	if timeout > 0 {
		close(all.stopping)
	}
	all.running.Wait()
}

// ReportDeletion reports the records before start that a destination has not taken. Retention calls it before it deletes them.
func (all *Exports) ReportDeletion(ctx context.Context, start audit.Start) {
	for _, e := range all.exporters {
		e.reportDeletion(ctx, start.Deletes)
	}
}

func newSink(c Config, d destination, all []destination) (sink, error) {
	switch {
	case d.isOTLP():
		return newCollector(d.url, c.Audit.Node, readOTLPSettings(c, d, all), c.Logger)
	case slices.Contains([]string{"syslog+udp", "syslog+tcp", "syslog+tls"}, d.url.Scheme):
		return newSyslog(d.url, c.Audit.Node, c.Logger.With("destination", d.name))
	case d.url.Scheme == "file":
		return newFile(d.url)
	}
	return nil, errors.New("begin with otlp+http, otlp+https, syslog+udp, syslog+tcp, syslog+tls or file")
}
