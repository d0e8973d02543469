package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// rivals are the clusters of this program and of the one that -against names. Both run at once, and take turns at being busy.
type rivals [2]*population

// roundCost is what one editor has cost a cluster in one round, without background work.
type roundCost struct{ startMilliseconds, returnMilliseconds, idleKilobytes float64 }

func (c roundCost) String() string {
	return fmt.Sprintf("start %.1f ms, return %.1f ms, idle %.0f kB", c.startMilliseconds, c.returnMilliseconds, c.idleKilobytes)
}

// warmUp fills the caches that all people share.
func (r rivals) warmUp(ctx context.Context) error {
	for _, p := range r {
		if _, err := p.startCallers(ctx); err != nil {
			return err
		}
	}
	return retry.Sleep(ctx, listSessionTime)
}

// round starts the editors of more people, and then moves those with a session to another node. They stay connected afterwards.
func (r rivals) round(ctx context.Context, count int) (costs [2]roundCost, err error) {
	const idleTime = 10 * time.Second
	var signIns [2][]*editor.SignIn
	var editors [2][]*editor.Editor
	for side, p := range r {
		signIns[side], err = p.crowd.signIn(ctx, count)
		if err != nil {
			return costs, err
		}
	}
	starts, err := r.measure(ctx, "start", func() error {
		return inTurns(ctx, count, func(side, from, to int) error {
			editors[side] = append(editors[side], r[side].crowd.startEditors(ctx, signIns[side][from:to])...)
			return awaitReady(ctx, editors[side], nil)
		})
	})
	if err != nil {
		return costs, err
	}
	idle, err := r.measure(ctx, "idle", func() error { return retry.Sleep(ctx, idleTime) })
	if err != nil {
		return costs, err
	}
	// Only an editor with a session can return without listing again.
	for side := range r {
		editors[side] = slices.DeleteFunc(editors[side], func(e *editor.Editor) bool { return !e.HasSession() })
	}
	returning := len(editors[0])
	returns, err := r.measure(ctx, "return", func() error {
		return inTurns(ctx, returning, func(side, from, to int) error {
			for _, e := range editors[side][from:to] {
				e.Move()
			}
			return awaitReady(ctx, editors[side], nil)
		})
	})
	if err != nil {
		return costs, err
	}
	for side := range r {
		held := phaseResult{before: starts[side].before, after: idle[side].after}
		costs[side] = roundCost{
			startMilliseconds:  starts[side].millisecondsAbove(idle[side]) / float64(count),
			returnMilliseconds: returns[side].millisecondsAbove(idle[side]) / float64(returning),
			idleKilobytes:      held.growth(func(n nodeSample) int64 { return n.memory }) / 1000 / float64(count),
		}
	}
	return costs, nil
}

// inTurns calls do for a few editors of each side at a time, and then waits for the work that the nodes have put off.
func inTurns(ctx context.Context, editors int, do func(side, from, to int) error) error {
	const perTurn = 8
	for from := 0; from < editors; from += perTurn {
		for _, side := range rand.Perm(len(rivals{})) {
			if err := do(side, from, min(from+perTurn, editors)); err != nil {
				return err
			}
		}
	}
	return retry.Sleep(ctx, listSessionTime)
}

// measure returns the change that one phase makes to each cluster.
func (r rivals) measure(ctx context.Context, name string, do func() error) (results [2]phaseResult, err error) {
	for side, p := range r {
		results[side].before, err = p.sample(ctx)
		if err != nil {
			return results, err
		}
	}
	saveCurrent, saveEarlier := r[0].startProfiles(ctx, name), r[1].startProfiles(ctx, name)
	if err := errors.Join(do(), saveCurrent(), saveEarlier()); err != nil {
		return results, fmt.Errorf("phase %s: %w", name, err)
	}
	for side, p := range r {
		results[side].after, err = p.sample(ctx)
		if err != nil {
			return results, err
		}
	}
	return results, nil
}
