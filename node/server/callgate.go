package server

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/forward"
)

// callGate counts the running MCP requests, from clients and from other nodes, and refuses new ones while it is closed. Unlike a listener,
// it can open again, and it leaves the admin API alone.
type callGate struct {
	// hasStarted is false while the node starts. Other nodes can reach it then, but it would answer them from an outdated state.
	hasStarted atomic.Bool
	closers    atomic.Int32 // the gate is closed while this is not zero
	running    atomic.Int64
}

// guard returns a handler that passes requests to next while the gate is open.
func (g *callGate) guard(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		defer g.exit()
		if g.enter(w) {
			next(w, r)
		}
	}
}

// guardForwarded is guard for the requests that other nodes forward.
func (g *callGate) guardForwarded(next func(http.ResponseWriter, *http.Request, string)) func(http.ResponseWriter, *http.Request, string) {
	return func(w http.ResponseWriter, r *http.Request, auditAddr string) {
		defer g.exit()
		if g.enter(w) {
			next(w, r, auditAddr)
		}
	}
}

// enter counts a request until exit is called, and refuses it if the gate is closed. Counting comes first, so that awaitIdle cannot miss a
// request that has found the gate open.
func (g *callGate) enter(w http.ResponseWriter) (isAdmitted bool) {
	g.running.Add(1)
	if g.hasStarted.Load() && !g.isClosed() {
		return true
	}
	w.Header().Set(move.HeaderNotServed, "1")
	w.Header().Set("Retry-After", "1")
	forward.WriteProblem(w, http.StatusServiceUnavailable, "this node is starting, stopping or leaving its cluster: call another node")
	return false
}

func (g *callGate) exit() { g.running.Add(-1) }

func (g *callGate) isClosed() bool { return g.closers.Load() > 0 }

// close refuses new requests until reopen is called.
func (g *callGate) close() (reopen func()) {
	g.closers.Add(1)
	return sync.OnceFunc(func() { g.closers.Add(-1) })
}

// awaitIdle waits until no request is running, and reports whether that happened within the timeout.
func (g *callGate) awaitIdle(ctx context.Context, timeout time.Duration) bool {
	const every = 20 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for g.running.Load() > 0 {
		if retry.Sleep(ctx, every) != nil {
			return false
		}
	}
	return true
}
