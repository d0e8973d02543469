package refresh

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// pollInterval is how often the leader looks for work. Other loops wake the node every quarter of a second too.
const pollInterval = 250 * time.Millisecond

// pauseAfterScan returns how long the leader waits after it has found so many due credentials. Each scan reads the whole backlog again,
// so at a fixed interval a leader that has fallen behind would have ever less time to catch up. Renew does not wait for a scan.
func pauseAfterScan(due int) time.Duration {
	const perCredential, longest = 200 * time.Microsecond, 10 * time.Second
	return min(max(time.Duration(due)*perCredential, pollInterval), longest)
}

// Run runs on the leader until ctx ends. It queues the credentials that are due for a refresh, and abandons refreshes whose result is
// overdue. Refreshes in flight continue after it returns.
func (r *Refresher) Run(ctx context.Context) {
	r.census.expire()
	defer r.clearQueues()
	var background task.Background
	defer background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the background work after a panic too
	background.Keep(ctx, r.followSettings)
	backoff := retry.Backoff{Min: time.Second, Max: maxStoreBackoff}
	var nextGiveUp time.Time
	health.ReportJob(ctx, nil) // a failed refresh is the condition of its credential or token endpoint
	for {
		due := 0
		for c := range r.Store.Read().CredentialsDue(time.Now().UnixMilli()) {
			due++
			switch {
			case r.mayRefresh(c):
				r.enqueue(c)
			case c.Attempt == nil, time.Now().Before(nextGiveUp):
			case r.giveUp(ctx, c) != nil:
				nextGiveUp = time.Now().Add(backoff.Next())
			default:
				backoff.Reset()
			}
		}
		if retry.Sleep(ctx, retry.UntilBeat(pauseAfterScan(due))) != nil {
			return
		}
	}
}

// rescanInterval is how often followSettings scans while no configuration changes. The rescan finds refreshes that were in flight during a
// change, and repeats commands that failed.
const rescanInterval = time.Minute

// followSettings applies the present settings to the credentials that were last refreshed under earlier ones.
func (r *Refresher) followSettings(ctx context.Context) {
	for ctx.Err() == nil {
		view := r.Store.Read()
		scanned := time.Now()
		settings := []raftfsm.Watch{view.WatchUpstreams(), view.WatchIdentityProviders(), view.WatchSettings()}
		r.applyReuseRules(ctx, view)
		r.enforceKeepAlive(view)
		if retry.Sleep(ctx, pollInterval) != nil { // a series of changes shares one scan
			return
		}
		idle, cancel := context.WithDeadline(ctx, scanned.Add(rescanInterval))
		raftfsm.WaitAny(idle, settings...)
		cancel()
	}
}

// mayRefresh reports whether a refresh of c may begin now, according to this node's copy of the state.
func (r *Refresher) mayRefresh(c *raftfsm.Credential) bool {
	if c.State != raftfsm.CredentialActive || c.Attempt != nil {
		return false
	}
	if c.Grant.IsFetched() {
		return !r.Endpoint.InBackoff(c)
	}
	return len(c.RefreshHash) > 0 && !r.inBackoff(c)
}

// inBackoff reports whether a credential is waiting after a failure. A change to its upstream ends the wait, because it may be the fix.
func (r *Refresher) inBackoff(c *raftfsm.Credential) bool {
	if c.Failures == 0 || c.RefreshTime <= time.Now().UnixMilli() {
		return false
	}
	u, ok := r.Store.Read().Upstream(c.Upstream)
	return !ok || u.ModifyIndex < c.ModifyIndex
}

// giveUp abandons a refresh whose node has not reported the outcome. A late report still repairs the credential.
func (r *Refresher) giveUp(ctx context.Context, c *raftfsm.Credential) error {
	if r.isRunning(c.Attempt.ID) {
		return nil
	}
	done := r.unknownOutcome(c, fmt.Sprintf("node %s began a refresh and did not report the result", c.Attempt.Node))
	if done.Outcome == raftfsm.RefreshKept {
		done.NextTime = done.Time // the authorization server is not at fault, so there is no backoff
	} else {
		done.Overdue = true
	}
	if _, err := r.Store.Apply(ctx, done); err != nil {
		return err
	}
	r.Logger.Warn("gave up a token refresh because its node did not report the result",
		"credential", c.ID, "node", c.Attempt.Node, "outcome", done.Outcome)
	return nil
}

// maxRetryWait is the longest backoff that a caller of Renew sits out. A single failure is often followed by a success.
const maxRetryWait = 2 * time.Second

var (
	// ErrNotRenewed means that a refresh failed or is impossible, so the credential has no new token.
	ErrNotRenewed = errors.New("the credential was not renewed")
	// ErrAbandoned means that the node that was refreshing a credential is unreachable. The outcome is known when that node returns or the
	// attempt's deadline passes.
	ErrAbandoned = errors.New("the token refresh was interrupted")
	// ErrOutage means that the circuit breaker of the credential's token endpoint is holding refreshes back.
	ErrOutage = errors.New("token refreshes are paused because the authorization server is failing; the account stays connected: " +
		"call again later")

	errNodeUnreachable = errors.New("the node that is refreshing the credential is unreachable")
)

// Renew refreshes a credential and waits until its generation (version) is greater than after, or returns why that will not happen soon.
// Concurrent calls share one refresh, which goes before those that no caller waits for. It works only on the leader, and returns
// cluster.ErrNotLeader if the caller must ask another node.
func (r *Refresher) Renew(ctx context.Context, credential string, after uint64) error {
	defer r.addCaller(credential)()
	failures := uint32(0)
	for requested := false; ; {
		view := r.Store.Read()
		c, ok := view.Credential(credential)
		switch {
		case !ok:
			return fmt.Errorf("%w: it no longer exists", ErrNotRenewed)
		case c.Generation > after && c.State == raftfsm.CredentialActive:
			return nil
		case c.State != raftfsm.CredentialActive || len(c.RefreshHash) == 0:
			return fmt.Errorf("%w: it is %s: %s", ErrNotRenewed, c.State, c.Problem)
		case requested && c.Failures > failures:
			if wait := time.Until(time.UnixMilli(c.RefreshTime)); wait > maxRetryWait || retry.Sleep(ctx, wait) != nil {
				return fmt.Errorf("%w: %s", ErrNotRenewed, c.Problem)
			}
			requested = false
			continue
		}
		if !requested {
			requested = true
			failures = c.Failures
			if c.Attempt == nil {
				if r.inBackoff(c) {
					next := time.UnixMilli(c.RefreshTime).UTC().Format(time.RFC3339)
					return fmt.Errorf("%w: %s; the next try is at %s", ErrNotRenewed, c.Problem, next)
				}
				r.enqueueAwaited(c)
			}
		}
		err := r.awaitChange(ctx, view.WatchCredential(credential), c) // a watch on a later view could miss a change
		if errors.Is(err, errNodeUnreachable) {
			requested = false
			err = r.takeOver(ctx, c)
		}
		if err != nil {
			return err
		}
	}
}

// awaitChange waits until the credential changes. It returns an error as soon as waiting is pointless.
func (r *Refresher) awaitChange(ctx context.Context, changed raftfsm.Watch, c *raftfsm.Credential) error {
	const checkInterval, maxMissed = time.Second, 2
	for missed := 0; missed < maxMissed; {
		bounded, cancel := context.WithTimeout(ctx, checkInterval)
		err := changed.Wait(bounded)
		cancel()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("wait for a token refresh: %w", context.Cause(ctx))
		case !r.Cluster.Leads():
			return cluster.ErrNotLeader
		case c.Attempt == nil && r.isPaused(c):
			return ErrOutage
		case c.Attempt == nil:
			r.enqueueAwaited(c) // queue the credential again, in case its queued refresh could not begin
		case c.Attempt.Node != r.Node && !r.Cluster.IsReachable(ctx, c.Attempt.Node):
			missed++ // the node may just be restarting
		default:
			missed = 0
		}
	}
	return errNodeUnreachable
}

func (r *Refresher) isPaused(c *raftfsm.Credential) bool {
	q := r.queueFor(c)
	return q.breaker.isBlocking(q.key)
}

// takeOver abandons the refresh of an unreachable node early if the refresh token may be sent twice. Otherwise the leader waits until the
// deadline, because the node may return with new tokens.
func (r *Refresher) takeOver(ctx context.Context, c *raftfsm.Credential) error {
	if r.Endpoint.Profile(c).Reuse.Repeatable() {
		_ = r.giveUp(ctx, c) // after an error, Renew waits and comes here again
		return nil
	}
	left := max(time.Until(time.UnixMilli(c.RefreshTime)), time.Second).Round(time.Second)
	return fmt.Errorf("%w: call again in %s; by then the refresh has finished, or the account must be connected again", ErrAbandoned, left)
}
