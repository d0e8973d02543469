package bridge

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// cancelGrace is how long a response stream stays open after the client cancels its request, in MCP revisions before 2026-07-28.
const cancelGrace = 10 * time.Second

// call is a client request that is waiting for its response.
type call struct {
	message
	ctx       context.Context
	cancel    context.CancelFunc
	version   string // the request's MCP version; empty for revisions before 2026-07-28
	cancelled atomic.Bool
}

// startCall forwards a request in the background.
func (r *relay) startCall(ctx context.Context, m message) {
	c, refused := r.register(ctx, m)
	if refused != nil {
		r.out.writeLine(refused.response(m.ID))
		return
	}
	r.clientName.record(m)
	after, done := r.barrier, make(chan struct{})
	if m.Method == "initialize" && c.version == "" {
		r.barrier = done
	}
	r.running.Go(func() {
		defer close(done)
		select {
		case <-after:
			r.forwardRequest(c)
		case <-c.ctx.Done():
		}
		r.release(c)
	})
}

func (r *relay) register(ctx context.Context, m message) (*call, *failure) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.inFlight) >= maxInFlight {
		return nil, newFailure(mcp.CodeLimited, "more than %d requests are in flight; wait for a response before sending another", maxInFlight)
	}
	key := idKey(m.ID)
	if r.inFlight[key] != nil {
		return nil, newFailure(mcp.CodeInvalidRequest, "the request id is in use by another request in flight; use a different id")
	}
	c := &call{message: m, version: m.Meta.ProtocolVersion}
	c.ctx, c.cancel = context.WithCancel(ctx)
	r.inFlight[key] = c
	return c, nil
}

func (r *relay) release(c *call) {
	c.cancel()
	r.releaseID(c)
}

// releaseID frees the JSON-RPC id of c, which the client may reuse after the response or a cancellation. It reports whether c still held
// the id.
func (r *relay) releaseID(c *call) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := idKey(c.ID)
	if r.inFlight[key] != c {
		return false
	}
	delete(r.inFlight, key)
	return true
}

// forwardRequest sends the request to a node and writes the response to stdout.
func (r *relay) forwardRequest(c *call) {
	if c.Method != listenMethod { // a subscription never finishes, and is reopened after a move
		if !r.takeCallSlot(c) {
			return
		}
		defer r.callSlots.Release(1)
	}
	exchange := r.legacyCall
	if c.version != "" {
		exchange = r.modernCall
	}
	line, err := exchange(c)
	if err == nil {
		r.deliver(c, line)
		return
	}
	if c.cancelled.Load() || c.ctx.Err() != nil {
		return
	}
	r.log.Error("request failed", "method", c.label(), "error", err)
	var f *failure
	if !errors.As(err, &f) {
		f = unknownOutcome("%v", err)
	}
	if f.mayHaveRun && (c.Method == "tools/call" || !r.isIdempotent(c.message)) {
		f.message = mcp.WarnMayHaveRun(f.message)
	}
	r.deliver(c, f.response(c.ID))
}

// deliver writes the response to c, unless it was cancelled.
func (r *relay) deliver(c *call, line []byte) {
	if r.releaseID(c) {
		r.out.writeLine(line)
	}
}

// cancelCall handles the client's notifications/cancelled. In MCP 2026-07-28 a request is cancelled by closing its response stream. Servers
// of earlier revisions ignore a closed stream, so the notification is forwarded to them.
func (r *relay) cancelCall(m message) {
	r.mu.Lock()
	c := r.inFlight[idKey(m.CancelID)]
	r.mu.Unlock()
	switch {
	case c == nil:
		// The request has already completed.
	case c.version != "":
		r.release(c)
	default:
		// The server may now neither respond nor close the stream, so close it after a grace period.
		c.cancelled.Store(true)
		time.AfterFunc(cancelGrace, c.cancel)
		r.enqueue(m)
	}
}
