package main

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/bench/editor"
)

// sessionCost is what one more session of an editor at an upstream costs all nodes together.
type sessionCost struct {
	// The latencies are medians, and the writes are log entries for each call.
	firstLatency, laterLatency time.Duration
	firstWrites, laterWrites   float64
	kilobytes                  float64
}

// measureSessions has every editor call the upstreams with sessions twice. The first call opens a session, and the second uses it.
func (p *population) measureSessions(ctx context.Context, editors []*editor.Editor, idle phaseResult) error {
	cost := &p.sessionCost
	first, err := p.watchedPhase(ctx, "first-calls", func() error {
		cost.firstLatency = p.crowd.callInSessions(ctx, editors)
		return context.Cause(ctx)
	})
	if err != nil {
		return err
	}
	later, err := p.watchedPhase(ctx, "later-calls", func() error {
		cost.laterLatency = p.crowd.callInSessions(ctx, editors)
		return context.Cause(ctx)
	})
	if err != nil {
		return err
	}
	sessions := float64(len(editors) * p.options.sessions)
	cost.firstWrites = first.writesAbove(idle) / sessions
	cost.laterWrites = later.writesAbove(idle) / sessions
	held := phaseResult{before: first.before, after: later.after}
	cost.kilobytes = held.growth(func(n nodeSample) int64 { return n.memory }) / 1000 / sessions
	p.ceiling("log entries for a call in an open session", cost.laterWrites, 0, 1, "")
	p.note("A session's first call took a median of %s, and a later one %s.",
		cost.firstLatency.Round(time.Microsecond), cost.laterLatency.Round(time.Microsecond))
	p.note("A session added %.2f log entries, and holds %.0f kB of heap and stacks.", cost.firstWrites, cost.kilobytes)
	return nil
}

// resumeSessions has every editor call in its sessions again, after a node was killed. The upstreams still have all of them, so none may
// be reported as lost, or replaced in silence.
func (p *population) resumeSessions(ctx context.Context, editors []*editor.Editor) error {
	resumed, err := p.watchedPhase(ctx, "resumed-calls", func() error {
		p.crowd.callInSessions(ctx, editors)
		return context.Cause(ctx)
	})
	if err != nil {
		return err
	}
	replaced := resumed.after.upstreams.Sessions - resumed.before.upstreams.Sessions
	p.ceiling("sessions that calls opened anew after the kill", float64(replaced), 0, 0, "")
	return nil
}

// callInSessions has every editor call each of its upstreams with sessions once, and returns the median latency.
func (c *crowd) callInSessions(ctx context.Context, editors []*editor.Editor) time.Duration {
	// The last upstreams need no account, whose refresh would count as a write of the call.
	upstreams := c.options.office().UpstreamsWithSessions()
	upstreams = upstreams[len(upstreams)-c.options.sessions:]
	latencies := make([]time.Duration, len(editors)*len(upstreams))
	var calling errgroup.Group
	calling.SetLimit(c.options.parallel)
	for i, e := range editors {
		calling.Go(func() error {
			for j, upstream := range upstreams {
				began := time.Now()
				c.noteFailure(e.Call(ctx, upstream+"__t0"))
				latencies[i*len(upstreams)+j] = time.Since(began)
			}
			return nil
		})
	}
	_ = calling.Wait() // failures go to noteFailure
	slices.Sort(latencies)
	return latencies[len(latencies)/2]
}
