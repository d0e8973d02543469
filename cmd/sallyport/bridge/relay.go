// Package bridge implements `sallyport connect`, the bridge for MCP clients that start their servers as commands. It reads JSON-RPC
// messages on stdin, forwards them to a node's streamable HTTP endpoint, and writes the replies to stdout.
//
// Messages are forwarded byte for byte; only their envelope is parsed. The bridge translates what differs between the two transports:
// sessions, resumption and the GET stream for legacy clients (up to 2025-11-25), and request headers and cancellation for modern ones
// (2026-07-28). One process serves both eras, because a client may try one before it falls back to the other.
//
// The bridge uses the nearest healthy node among those that are configured or discovered. If that node fails, the session and any
// idempotent requests move to another. They move back when that loses no state.
package bridge

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// maxInFlight limits the pending requests and, separately, the queued notifications and responses.
const maxInFlight = 256

const finishTimeout = 10 * time.Second // how long calls in flight may continue after stdin closes

// Config holds the nodes and the streams that Run connects.
type Config struct {
	Nodes  []Node // at least one
	In     io.Reader
	Out    io.Writer
	Logger *slog.Logger // must write to stderr, never to Out

	silenceLimit time.Duration // replaces defaultSilenceLimit in tests
	probeTimeout time.Duration // replaces defaultProbeTimeout in tests
}

// Run relays messages until In reaches EOF, which is how an MCP client disconnects, and then returns nil. It returns the cause when ctx
// ends, and an error when a write to Out fails. A blocked Read of In is abandoned when ctx ends.
func Run(ctx context.Context, config Config) error {
	nodes, err := newNodePool(config.Nodes, config.Logger)
	if err != nil {
		return err
	}
	defer nodes.close()
	nodes.probeTimeout = cmp.Or(config.probeTimeout, nodes.probeTimeout)
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	r := &relay{
		log:          config.Logger,
		nodes:        nodes,
		silenceLimit: cmp.Or(config.silenceLimit, defaultSilenceLimit),
		out:          &lineWriter{out: config.Out, onError: stop},
		inFlight:     map[string]*call{},
		tools:        newToolHeaders(),
		idempotent:   newIdempotentTools(),
		outbox:       make(chan queuedMessage, maxInFlight),
		barrier:      closed(),
		callSlots:    semaphore.NewWeighted(allCallSlots),
	}
	r.session.relay, r.session.ctx = r, ctx
	nodes.background.Go(func() { r.followNearerNodes(ctx) })
	outboxDone := make(chan struct{})
	go func() {
		defer close(outboxDone)
		r.sendOutbox(ctx)
	}()

	err = readLines(ctx, config.In, func(line []byte, err error) {
		if err != nil {
			r.refuse(mcp.CodeInvalidRequest, err)
			return
		}
		r.accept(ctx, line)
	})
	close(r.outbox)
	if err == nil {
		r.finish(ctx, outboxDone)
	}
	stop(nil)
	r.session.end(context.WithoutCancel(ctx))
	return err
}

// relay forwards the messages of one MCP client between stdio and a node. The fields without a lock are set once, or belong to the
// goroutine that reads stdin.
type relay struct {
	log          *slog.Logger
	nodes        *nodes
	silenceLimit time.Duration
	out          *lineWriter
	session      session
	clientName   clientName
	tools        toolHeaders
	idempotent   idempotentTools

	outbox  chan queuedMessage
	running sync.WaitGroup // counts the goroutines of calls in flight
	// callSlots keeps calls and moves apart: a running call holds one slot, and a move to a nearer node holds all.
	callSlots *semaphore.Weighted

	// barrier is closed once the handshake messages read so far have completed. Later messages wait for it, because they need the session that
	// initialize opens.
	barrier <-chan struct{}

	mu       sync.Mutex // protects the following
	inFlight map[string]*call
}

// accept dispatches one line from stdin without waiting for the network.
func (r *relay) accept(ctx context.Context, line []byte) {
	if len(bytes.TrimSpace(line)) == 0 {
		return
	}
	m, err := parseMessage(line)
	var syntax *mcp.SyntaxError
	switch {
	case errors.As(err, &syntax):
		r.refuse(syntax.Code, err)
	case err != nil:
		r.refuse(mcp.CodeParse, err)
	case len(m.raw) > maxMessage && m.Kind == mcp.Request:
		r.out.writeLine(newFailure(mcp.CodeInvalidRequest, "%v", errTooLong).response(m.ID))
	case len(m.raw) > maxMessage:
		r.log.Error("dropped an oversized message", "method", m.label(), "error", errTooLong)
	case m.Kind == mcp.Request:
		r.startCall(ctx, m)
	case m.Method == "notifications/cancelled":
		r.cancelCall(m)
	default:
		r.enqueue(m)
	}
}

// refuse reports an invalid line to the client, in an error response with a null id.
func (r *relay) refuse(code int, err error) {
	r.log.Error("a line on stdin is not an MCP message", "error", err)
	r.out.writeLine(newFailure(code, "not an MCP message: %v", err).response(nil))
}

// finish waits briefly for calls in flight after stdin closes, because a client that pipes requests in still wants the responses.
func (r *relay) finish(ctx context.Context, outboxDone <-chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	r.mu.Lock()
	for _, c := range r.inFlight {
		if c.Method == listenMethod {
			c.cancel()
		}
	}
	r.mu.Unlock()

	callsDone := make(chan struct{})
	go func() {
		r.running.Wait()
		close(callsDone)
	}()
	for _, done := range []<-chan struct{}{outboxDone, callsDone} {
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
	}
}

func closed() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

// postHeader returns the headers that every POST carries.
func postHeader() http.Header {
	return http.Header{
		"Content-Type":    {"application/json"},
		"Accept":          {"application/json, text/event-stream"},
		"Accept-Encoding": {compression.Gzip},
	}
}
