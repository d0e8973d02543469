package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
)

// This file moves a client from a healthy node to a nearer one. A session id is valid at every node, but the sessions that a node has
// opened at upstreams are not shared, and only that node knows whether there are any. So the relay asks it. The answer holds only until
// the next call, which is why no call runs between the last question and the switch. No request is cancelled or repeated for a move.
//
// A stream that moves is closed and reopened. The new node then tells a legacy client of the list changes that it has missed, and
// notifyMissedChanges tells a modern one.

const (
	// maxDrainWait is how long new calls wait for running ones to finish. After that, the move is left to a later attempt.
	maxDrainWait = 500 * time.Millisecond
	// questionTimeout limits each request that prepares a move.
	questionTimeout = 2 * time.Second
)

var errMayHoldState = errors.New("the current node may hold state for this client")

// followNearerNodes tries to move to each node that the measurements offer, until ctx ends.
func (r *relay) followNearerNodes(ctx context.Context) {
	for {
		select {
		case to := <-r.nodes.nearer:
			if err := r.moveTo(ctx, to); err != nil {
				r.log.Debug("not moving to a nearer node", "url", to.URL, "because", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (r *relay) moveTo(ctx context.Context, to *node) error {
	from := r.nodes.inUse()
	// Ask once without delaying calls, because a client with state gets the same answer for hours.
	if !r.askMovable(ctx, from).AllowsMove() {
		return errMayHoldState
	}
	if !r.canTakeOver(ctx, to) {
		return errors.New("the nearer node is cut off, refuses this client, or is too old to report missed list changes")
	}
	draining, cancel := context.WithTimeout(ctx, maxDrainWait)
	defer cancel()
	if r.callSlots.Acquire(draining, allCallSlots) != nil {
		return errors.New("a call is running")
	}
	defer r.callSlots.Release(allCallSlots)
	scope := r.askMovable(ctx, from)
	if !scope.AllowsMove() {
		return errMayHoldState
	}
	if err := r.copyLogLevel(ctx, to, scope); err != nil {
		return err
	}
	r.nodes.completeMove(to, scope == move.All)
	return nil
}

// askMovable asks a node what the client can take to another node without losing state.
func (r *relay) askMovable(ctx context.Context, at *node) move.Scope {
	scope, _ := r.askAboutMove(ctx, at)
	return scope
}

// canTakeOver reports whether a node is fit to replace a healthy one. A node that is cut off misses revocations and refuses some upstreams.
func (r *relay) canTakeOver(ctx context.Context, to *node) bool {
	scope, isCutOff := r.askAboutMove(ctx, to)
	return scope != move.Unknown && !isCutOff
}

func (r *relay) askAboutMove(ctx context.Context, at *node) (_ move.Scope, isCutOff bool) {
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	header := r.session.current().addHeaders(http.Header{move.HeaderWantScope: {"1"}})
	resp, err := r.nodes.exchangeWithLogin(ctx, at, request{method: http.MethodHead, header: header})
	if err != nil {
		return move.Unknown, false
	}
	defer drain(resp)
	return move.ScopeOf(resp), resp.Header.Get(move.HeaderCutOff) != ""
}

// copyLogLevel sets the client's log level at another node, unless the upstream keeps the session and thus the level.
func (r *relay) copyLogLevel(ctx context.Context, to *node, scope move.Scope) error {
	state := r.session.current()
	if state.logLevel == "" || scope != move.All {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	id := mcp.Quote("sallyport-level")
	body := mcp.RequestBody(id, "logging/setLevel", mcp.Object{}.Set("level", mcp.Quote(state.logLevel)).JSON())
	resp, err := r.nodes.exchangeWithLogin(ctx, to, request{method: http.MethodPost, header: state.addHeaders(postHeader()), content: body})
	if err == nil {
		defer drain(resp)
		err = readResponse(resp, &cursor{}, func(m message) bool { return m.isResponseTo(id) && m.Error == nil })
	}
	if err != nil {
		return fmt.Errorf("set the log level: %w", err)
	}
	return nil
}

// allCallSlots is the size of relay.callSlots. It exceeds maxInFlight, because a call that is ending has already given up its id.
const allCallSlots = 2 * maxInFlight

// takeCallSlot waits for a move in progress. It returns false, and takes no slot, if the client cancels the call meanwhile.
func (r *relay) takeCallSlot(c *call) bool {
	if r.callSlots.TryAcquire(1) {
		return true
	}
	if r.callSlots.Acquire(c.ctx, 1) != nil {
		return false
	}
	if c.cancelled.Load() { // the cancellation has overtaken the call, so the node would run it
		r.callSlots.Release(1)
		return false
	}
	return true
}
