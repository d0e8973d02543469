// Package host serves MCP servers that speak stdio to the gateway, over streamable HTTP. It runs apart from the nodes, which never start
// programs, and accepts only requests with the gateway's identity assertion.
//
// A request passes through serve.go (HTTP), pool.go (which process, and when it ends) and router.go (which message belongs to which
// request). Sessions, streams and lists need no process: see session.go, stream.go and catalog.go. launch.go decides how a program runs.
// The host does not translate between the eras: it reports the era of each server, and the gateway translates.
package host

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	defaultMaxProcesses, defaultMaxProcessesPerCaller = 256, 32

	defaultIdle         = 30 * time.Minute
	defaultTimeout      = 10 * time.Minute
	defaultStartTimeout = 2 * time.Minute // npx and uvx download the server at its first start

	maxSessions   = 50000
	sweepInterval = 500 * time.Millisecond
	drainTimeout  = 30 * time.Second
)

var errNoServers = errors.New("the host's file has no servers")

// Host serves the servers of one file.
type Host struct {
	log       *slog.Logger
	config    Config // its Servers are those of the start
	catalogs  *catalogs
	verifier  *verifier
	namesakes *namesakes
	pool      *pool
	sessions  lru.Cache[string, *session]
	tls       *tls.Config
	refusals  *rate.Limiter // limits the log lines that unauthenticated requests can cause

	reloadFailed atomic.Bool

	mu        sync.RWMutex       // protects the following
	servers   map[string]*hosted // by the path of their URL
	isServing bool
}

// New returns a Host that has no processes yet. version is the program's version.
func New(c Config, version string, log *slog.Logger) (*Host, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if len(c.Servers) == 0 {
		return nil, errNoServers
	}
	v, err := newVerifier(c)
	if err != nil {
		return nil, err
	}
	l, err := newLauncher(c, log)
	if err != nil {
		return nil, err
	}
	h := &Host{
		log: log, config: c, servers: map[string]*hosted{}, verifier: v, refusals: rate.NewLimiter(1, 10),
		sessions: lru.New[string, *session](lru.Limits{Entries: maxSessions}),
		pool: &pool{
			log: log, version: version, lease: c.Lease.or(assertionLifetime), launcher: l, installer: newInstaller(l, log),
			streams:  map[processKey][]*stream{},
			maxTotal: cmp.Or(c.MaxProcesses, defaultMaxProcesses), maxPerCaller: cmp.Or(c.MaxProcessesPerCaller, defaultMaxProcessesPerCaller),
			current: map[processKey]*process{}, all: map[*process]*usage{}, crashes: lru.New[crashKey, crash](lru.Limits{Entries: maxSessions}),
		},
	}
	h.catalogs = newCatalogs(h.pool)
	h.namesakes = &namesakes{data: l.data, log: log, first: map[string]int64{}}
	if c.TLSCert != "" {
		files, err := transport.LoadCertFiles(c.TLSCert, c.TLSKey, log)
		if err != nil {
			return nil, err
		}
		h.tls = &tls.Config{GetCertificate: files.GetCertificate}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Servers)) {
		if err := h.SetServer(name, c.Servers[name]); err != nil {
			return nil, err
		}
	}
	return h, nil
}

// Serve serves requests until ctx ends. It then waits for running calls, and returns once all processes have exited.
func (h *Host) Serve(ctx context.Context, listener net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	var jobs task.Background
	defer jobs.Wait()
	defer cancel()
	h.prepare()
	jobs.Keep(ctx, func(ctx context.Context) {
		for range retry.Poll(ctx, keyRefreshInterval) {
			if err := h.verifier.refresh(ctx); err != nil && ctx.Err() == nil {
				h.log.Warn("assertions with new keys are refused until the gateway is reachable", "error", err)
			}
		}
	})
	jobs.Keep(ctx, func(ctx context.Context) {
		for now := range retry.Ticks(ctx, sweepInterval) {
			h.pool.sweep(now)
		}
	})
	server := &http.Server{
		Handler: task.Handler(h), TLSConfig: h.tls, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 5 * time.Minute,
		MaxHeaderBytes: 4 * maxAssertion, ErrorLog: slog.NewLogLogger(h.log.Handler(), slog.LevelDebug),
	}
	transport.TuneUploads(server) // the gateway sends all callers' calls on one connection
	failed := make(chan error, 1)
	jobs.Go(func() {
		failed <- task.Run(func() error {
			if h.tls != nil {
				return server.ServeTLS(listener, "", "")
			}
			return server.Serve(listener)
		})
	})
	var err error
	select {
	case err = <-failed:
		err = fmt.Errorf("serve: %w", err)
	case <-ctx.Done():
	}
	// The listener stays open meanwhile, because a running call may need the client's response to a request.
	h.pool.close(drainTimeout)
	task.Locked(&h.mu, func() {
		h.isServing = false
		for _, s := range h.servers {
			s.cancel(stopHost)
		}
	})
	flush, stop := context.WithTimeout(context.Background(), time.Second)
	defer stop()
	_ = server.Shutdown(flush) // Close ends the connections that remain
	return errors.Join(err, server.Close())
}

// prepare removes what a killed host has left, and begins the installations. New does not, because a host that is started twice by mistake
// fails only when it listens.
func (h *Host) prepare() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.pool.launcher; l.dataErr == nil {
		removeWithPrefix(l.data.tmp(), l.scratchPrefix, "")
	}
	h.isServing = true
	for _, s := range h.servers {
		if s.npx != nil {
			h.pool.installer.start(s)
		}
	}
}
