package refresh

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// applyReuseRules reconsiders the credentials whose last refresh has an unknown outcome, because new settings may allow their refresh
// tokens to be sent again.
func (r *Refresher) applyReuseRules(ctx context.Context, view raftfsm.View) {
	for c := range view.Credentials() {
		// Skip credentials with a RefreshTime: their refresh token is already being sent a second time.
		if c.State == raftfsm.CredentialUncertain && c.Attempt != nil && c.RefreshTime == 0 && ctx.Err() == nil {
			r.applyReuseRule(ctx, c)
		}
	}
}

// applyReuseRule reactivates a credential whose last refresh has an unknown outcome, or retries that refresh, if the provider's rule for
// reusing refresh tokens now permits it.
func (r *Refresher) applyReuseRule(ctx context.Context, c *raftfsm.Credential) {
	last := c.Attempt
	if !r.Endpoint.Profile(c).Reuse.Repeatable() {
		if r.Store.Read().MayBeSpent(c) {
			return // the grace period would count from a use of which the cluster has no record
		}
		// Only the node that made the first try may make the second, and only after it has reported the outcome of the first.
		isOwnFirstTry := last.Node == r.Node && !last.Again
		if isOwnFirstTry && !last.Overdue && !r.isRunning(last.ID) && !r.isMarked(last.ID) {
			untrack := r.track(last.ID)
			r.work.Go(func() {
				defer untrack()
				r.retryWithinGrace(r.ctx, c, time.UnixMilli(last.BeginTime))
			})
		}
		return
	}
	now := time.Now().UnixMilli()
	_, err := r.Store.Apply(ctx, &raftfsm.CompleteRefresh{
		Time: now, Credential: c.ID, Attempt: last.ID, Outcome: raftfsm.RefreshKept, NextTime: now, Problem: c.Problem, Reusable: last.Again,
	})
	if err != nil {
		r.Logger.Warn("cannot reactivate an uncertain credential whose refresh token is reusable; will retry", "credential", c.ID, "error", err)
	}
}

// retryWithinGrace sends a refresh token a second time after an unknown outcome, if the provider's grace period allows it. There is no
// third try, so it waits for the endpoint to recover for as long as the grace period leaves time.
func (r *Refresher) retryWithinGrace(ctx context.Context, c *raftfsm.Credential, firstSent time.Time) {
	allowed := func() bool {
		return ctx.Err() == nil && r.Cluster.Leads() && r.Endpoint.Profile(c).Reuse.AllowsAgain(time.Since(firstSent))
	}
	waiting, cancel := context.WithDeadline(ctx, firstSent.Add(r.Endpoint.Profile(c).Reuse.RetryWindow()-maxBeginDelay))
	defer cancel()
	q := r.queueFor(c)
	t := q.breaker.awaitTurn(waiting, turn{credential: c, kind: secondTry, isWanted: allowed})
	if t == nil && !allowed() {
		return
	}
	a := r.newAttempt(q, t, c)
	a.firstSent = firstSent
	a.run(ctx, func() {})
}
