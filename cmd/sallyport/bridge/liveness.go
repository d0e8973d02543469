package bridge

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	// A node is probed after callSilence without data while a call is waiting. With only streams open the limit is streamSilence, because a
	// healthy node may send nothing on them for hours.
	callSilence   = 250 * time.Millisecond
	streamSilence = 3 * time.Second

	// defaultProbeTimeout is how long a silent node has to answer a liveness check, unless three round trips to it take longer. Other nodes
	// are contacted only after a third of this time.
	defaultProbeTimeout = 450 * time.Millisecond

	maxAlternatives = 3 // the number of failover candidates that are checked at once
	maxHealthBody   = 4 << 10
)

// watch probes a node whenever it stays silent, until it has no requests in flight.
func (n *nodes) watch(to *node) {
	for {
		n.mu.Lock()
		if len(to.flights) == 0 {
			to.watched = false
			n.mu.Unlock()
			return
		}
		limit := streamSilence
		if to.hasPendingCall() {
			limit = callSilence
		}
		wait := limit - time.Since(to.lastSeen)
		n.mu.Unlock()

		if wait <= 0 {
			n.probe(to)
			continue
		}
		select {
		case <-time.After(wait):
		case <-to.callStarted:
		case <-n.ctx.Done():
			return
		}
	}
}

// probe checks whether a silent node is alive. Neither a slow call nor an outage of the client's own network is a reason to give up. The
// node is therefore left only if its connection stays silent while a new connection to the same node, or to another node, succeeds.
func (n *nodes) probe(silent *node) {
	n.mu.Lock()
	lastSeen, limit := silent.lastSeen, max(n.probeTimeout, 3*silent.rtt)
	if silent.condition == unreachable {
		limit *= 3 // new requests have moved already, so there is time to learn whether a distant node's port is closed
	}
	n.mu.Unlock()
	ctx, cancel := context.WithTimeout(n.ctx, limit)
	defer cancel()

	pings, dials, others := make(chan error, 1), make(chan error, 1), make(chan *node, 1)
	n.background.Go(func() { pings <- silent.ping(ctx) })
	checkOthers := time.After(limit / 3)
	dialErr := errSilent
	var other *node
	// Only the ping ends the loop, at the latest when ctx does. On a busy machine its answer and the timeout can be ready together.
	for isPinging := true; isPinging; {
		select {
		case err := <-pings:
			if err == nil || ctx.Err() == nil {
				// If the ping fails before its timeout, the connection has closed, and its calls have already failed by themselves.
				n.markSeen(silent)
				return
			}
			isPinging = false
		case <-checkOthers:
			n.background.Go(func() { dials <- silent.knock(ctx) })
			n.background.Go(func() { others <- n.alternative(ctx, silent) })
		case dialErr = <-dials:
		case other = <-others:
		}
	}
	n.mu.Lock()
	wasHeard := silent.lastSeen.After(lastSeen) // over TCP, the ping's answer waits behind a large response
	n.mu.Unlock()
	switch {
	case n.ctx.Err() != nil || wasHeard:
	case dialErr == nil:
		n.reconnect(silent, limit)
	case other != nil:
		n.abandon(silent, other, transport.IsRefused(dialErr))
	default:
		n.log.Debug("no node answers", "url", silent.URL)
		n.markSeen(silent) // restart the silence timer, to probe again later
		n.startTCPTest(silent, lastSeen, limit)
	}
}

// ping returns nil as soon as the existing connection to the node proves to be alive.
func (n *node) ping(ctx context.Context) error {
	err := transport.ErrNoConnection
	if direct, ok := n.Transport.(connections); ok {
		err = direct.Ping(ctx, n.url.Host)
	}
	if !errors.Is(err, transport.ErrNoConnection) {
		return err
	}
	_, _, err = n.get(ctx, "/healthz", maxHealthBody)
	switch {
	case err == nil:
	case transport.IsRefused(err), transport.IsReset(err), errors.Is(err, io.EOF):
		// The host is up and would have reset the older connections if the process had died, so the node is draining.
		return nil
	default:
		<-ctx.Done() // the result proves nothing, so wait and let the caller's other checks decide
	}
	return err
}

func (n *node) knock(ctx context.Context) error {
	if direct, ok := n.Transport.(connections); ok {
		return direct.Knock(ctx, n.url.Host)
	}
	return transport.ErrNoConnection
}

// alternative returns another node that is ready now, or nil.
func (n *nodes) alternative(ctx context.Context, silent *node) *node {
	n.mu.Lock()
	candidates := slices.DeleteFunc(slices.Clone(n.list), func(c *node) bool { return c == silent })
	slices.SortStableFunc(candidates, byPreference)
	n.mu.Unlock()
	candidates = candidates[:min(len(candidates), maxAlternatives)]
	answers := make(chan *node, len(candidates))
	for _, candidate := range candidates {
		go func() {
			resp, _, err := candidate.get(ctx, "/readyz", maxHealthBody)
			if err != nil || resp.StatusCode == http.StatusServiceUnavailable {
				candidate = nil
			}
			answers <- candidate
		}()
	}
	for range candidates {
		if candidate := <-answers; candidate != nil {
			return candidate
		}
	}
	return nil
}

// reconnect drops the silent connection to a node that accepts new ones, as it does after a restart. A node that has just resumed from a
// pause looks the same for a moment, so the connection gets one more ping.
func (n *nodes) reconnect(silent *node, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(n.ctx, timeout)
	defer cancel()
	if silent.ping(ctx) == nil {
		n.markSeen(silent)
		return
	}
	n.log.Warn("node stopped answering, but accepts new connections", "url", silent.URL)
	n.cancelFlights(silent, true)
	n.requestScan()
}

// abandon sends later requests to other instead of a silent node. Running calls keep waiting, unless the node's port is closed, which shows
// that its process has ended.
func (n *nodes) abandon(silent, other *node, portClosed bool) {
	n.mu.Lock()
	if silent.condition != unreachable {
		n.log.Warn("node stopped answering", "url", silent.URL)
		n.requestScan()
	}
	silent.condition = unreachable
	n.failOver(silent, other)
	n.mu.Unlock()
	n.cancelFlights(silent, portClosed)
}

// cancelFlights cancels the requests to a silent node: all of them, or only those that were not sent or have waited for silenceLimit.
// It closes the connection once no request is waiting on it.
func (n *nodes) cancelFlights(silent *node, all bool) {
	n.mu.Lock()
	waiting := false
	for f := range silent.flights {
		if all || f.trace.noConnection() || time.Since(silent.lastSeen) >= f.silenceLimit {
			f.cancel(errSilent)
		} else {
			waiting = true
		}
	}
	n.mu.Unlock()
	if !waiting {
		silent.hangUp()
	}
}

// hangUp closes the connection to the node, if the transport supports that.
func (n *node) hangUp() {
	if direct, ok := n.Transport.(connections); ok {
		direct.HangUp(n.url.Host)
	}
}
