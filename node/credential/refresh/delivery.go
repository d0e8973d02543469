package refresh

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// finish saves the outcome of a refresh in the on-disk journal and sends it to the leader. It returns when the outcome is committed or ctx
// ends.
func (a *attempt) finish(ctx context.Context, done *raftfsm.CompleteRefresh) {
	a.hasOutcome = true
	a.releaseSlot()
	if a.marked {
		if err := a.writeOutcome(done); err != nil {
			a.Logger.Error("cannot store the result of a token refresh on disk; it will be lost if this process stops before it is committed",
				"credential", a.credential, "error", err)
		}
		a.At(StepKept, a.id)
	}
	if done.Outcome != raftfsm.RefreshRenewed {
		a.Logger.Warn("token refresh failed", "credential", a.credential, "outcome", done.Outcome, "reason", done.Problem)
	}
	a.deliver(ctx, done)
	a.At(StepDone, a.id)
}

func (a *attempt) writeOutcome(done *raftfsm.CompleteRefresh) error {
	data, err := raftfsm.Encode(done, raftfsm.RequestID{})
	if err != nil {
		return err
	}
	return a.Outbox.Answer(a.id, a.keyID, data)
}

// deliver sends the outcome of a refresh to the leader until it is committed, and then removes the refresh from the on-disk journal.
func (r *Refresher) deliver(ctx context.Context, done *raftfsm.CompleteRefresh) {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 4 * time.Second}
	resealed := false
	for {
		err := r.Cluster.Complete(ctx, done)
		switch {
		case err == nil:
			r.Logger.Debug("committed the result of a token refresh", "credential", done.Credential, "outcome", done.Outcome)
			r.drop(done.Attempt)
			return
		case errors.Is(err, raftfsm.ErrNotFound):
			r.revokeUnwanted(ctx, done)
			r.drop(done.Attempt)
			return
		case errors.Is(err, raftfsm.ErrInvalid) && done.Renewed != nil && !resealed:
			// The upstream's regions may have changed since the tokens were sealed.
			next := r.reconcile(ctx, done)
			if next == nil {
				return
			}
			resealed = next != done
			done = next
		case errors.Is(err, raftfsm.ErrInvalid):
			r.Logger.Error("the cluster rejected the result of a token refresh", "credential", done.Credential, "error", err)
			done = withoutDetails(done)
		case errors.Is(err, raftfsm.ErrConflict):
			if done = r.reconcile(ctx, done); done == nil {
				return
			}
		}
		if backoff.Wait(ctx) != nil {
			return
		}
	}
}

// withoutDetails returns a minimal version of a refresh outcome that the cluster rejected as invalid. An unspent refresh token stays
// usable.
func withoutDetails(done *raftfsm.CompleteRefresh) *raftfsm.CompleteRefresh {
	next := &raftfsm.CompleteRefresh{
		Time: done.Time, Credential: done.Credential, Attempt: done.Attempt, Outcome: raftfsm.RefreshUncertain,
		Problem: "the result of the refresh could not be stored; see the log of the node that made it",
	}
	if done.Outcome == raftfsm.RefreshKept {
		next.Outcome, next.NextTime = done.Outcome, done.NextTime
	}
	return next
}

// reconcile returns the command to send after the leader rejected the refresh outcome done. If the credential still waits for this refresh,
// the regions or keys have changed, so it encrypts the tokens again. If the user has reconnected meanwhile, it discards the outcome and
// returns nil.
func (r *Refresher) reconcile(ctx context.Context, done *raftfsm.CompleteRefresh) *raftfsm.CompleteRefresh {
	if r.Cluster.CatchUp(ctx) != nil {
		return done
	}
	c, ok := r.Store.Read().Credential(done.Credential)
	if !ok {
		return done // the next delivery gets ErrNotFound, which revokes the tokens
	}
	if c.Attempt == nil || c.Attempt.ID != done.Attempt {
		r.Logger.Info("discarded the result of a token refresh because the user has connected again", "credential", done.Credential)
		r.drop(done.Attempt)
		return nil
	}
	if done.Renewed == nil {
		return done
	}
	renewed, err := r.Sealer.SealAgain(c, *done.Renewed)
	if err != nil {
		r.Logger.Warn("cannot reseal refreshed tokens; will retry", "credential", done.Credential, "error", err)
		return done
	}
	next := *done
	next.Renewed = &renewed
	return &next
}

// revokeUnwanted revokes new tokens at their server if their credential was revoked or deleted during the refresh.
func (r *Refresher) revokeUnwanted(ctx context.Context, done *raftfsm.CompleteRefresh) {
	if done.Renewed == nil || len(done.Renewed.RefreshToken) == 0 {
		return
	}
	c, ok := r.Store.Read().Credential(done.Credential)
	if !ok {
		c = &raftfsm.Credential{ID: done.Credential}
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	if err := r.Endpoint.RevokeTokens(ctx, c, *done.Renewed); err != nil {
		r.Logger.Warn("cannot revoke the new tokens of a revoked credential at their authorization server",
			"credential", done.Credential, "error", err)
	}
}

func (r *Refresher) drop(attempt string) {
	if err := r.Outbox.Drop(attempt); err != nil && !errors.Is(err, outbox.ErrUnknown) {
		r.Logger.Warn("cannot remove a finished refresh attempt from the outbox", "attempt", attempt, "error", err)
	}
}

// maxConcurrentDeliveries bounds how many outcomes Settle delivers at a time.
const maxConcurrentDeliveries = 64

// Settle reports to the leader the refreshes that were unfinished when this node last stopped. The on-disk journal decides the outcome. A
// saved response is delivered as it is. A recorded request without a response makes the credential uncertain, because its token may be
// spent. A refresh without a journal entry was never sent.
func (r *Refresher) Settle(ctx context.Context) error {
	if err := r.catchUp(ctx); err != nil {
		return err
	}
	var work task.ErrGroup
	work.SetLimit(maxConcurrentDeliveries)
	// Find the refreshes that were never sent first. Delivering an outcome removes its journal entry, possibly before this node's state shows
	// that the refresh has ended, and it would then look unsent.
	unsent := r.unsent()
	for _, e := range r.Outbox.Entries() {
		if e.Incarnation == r.process || (e.Kind != kindRefresh && !e.Damaged) {
			continue
		}
		work.Go(func() error {
			if done := r.outcomeOfEntry(e); done != nil {
				r.deliver(ctx, done)
			}
			return nil
		})
	}
	for _, done := range unsent {
		work.Go(func() error {
			defer r.track(done.Attempt)()
			r.deliver(ctx, done)
			return nil
		})
	}
	return work.Wait()
}

// unsent returns outcomes for the refreshes that this node began before a restart but never recorded on disk, and so never sent.
func (r *Refresher) unsent() (all []*raftfsm.CompleteRefresh) {
	for c := range r.Store.Read().Credentials() {
		// Skip the refreshes of this process, which reports them itself. It may already have removed their journal entries while this node's
		// state still shows them as in progress.
		if c.Attempt == nil || c.Attempt.Node != r.Node || r.isOwn(c.Attempt.ID) || r.isMarked(c.Attempt.ID) {
			continue
		}
		// A node removes the journal entry when it has reported an unknown outcome. After that, a missing entry does not prove that the token was
		// never sent.
		if c.State == raftfsm.CredentialActive || c.Attempt.Overdue {
			a := &attempt{id: c.Attempt.ID, credential: c.ID}
			all = append(all, a.kept(c, "the node stopped before it sent the refresh token", 0))
		}
	}
	return all
}

func (r *Refresher) isMarked(attempt string) bool {
	_, ok := r.Outbox.Get(attempt)
	return ok
}

// outcomeOfEntry returns the outcome of a refresh that was recorded on disk before a restart. If the cluster no longer waits for that
// refresh, it removes the entry and returns nil.
func (r *Refresher) outcomeOfEntry(e outbox.Entry) *raftfsm.CompleteRefresh {
	c, ok := r.credentialOfEntry(e)
	if ok && r.Store.Read().MustDiscardAnswer(c.Attempt) && !r.Endpoint.Profile(c).Reuse.Repeatable() {
		return r.unknownOutcome(c, "the cluster was recovered without the nodes that may have used the new refresh token")
	}
	if e.Answered && !e.Damaged {
		done, err := r.readOutcome(e)
		if err == nil {
			return done
		}
		r.Logger.Error("cannot read the result of a token refresh from the outbox", "credential", e.Credential, "error", err)
	}
	if !ok {
		r.drop(e.Attempt)
		return nil
	}
	return r.unknownOutcome(c, "the node stopped after it had sent the refresh token")
}

// unknownOutcome builds the command that ends a credential's refresh when the token may have been sent and the response is lost.
func (r *Refresher) unknownOutcome(c *raftfsm.Credential, problem string) *raftfsm.CompleteRefresh {
	a := &attempt{id: c.Attempt.ID, credential: c.ID}
	if r.Endpoint.Profile(c).Reuse.Repeatable() {
		return a.kept(c, problem, 0)
	}
	return a.outcome(raftfsm.RefreshUncertain, problem)
}

func (r *Refresher) readOutcome(e outbox.Entry) (*raftfsm.CompleteRefresh, error) {
	data, err := r.Outbox.Sealed(e.Attempt)
	if err != nil {
		return nil, err
	}
	c, err := raftfsm.Decode(data)
	if err != nil {
		return nil, err
	}
	done, ok := c.(*raftfsm.CompleteRefresh)
	if !ok || done.Attempt != e.Attempt {
		return nil, fmt.Errorf("the entry holds a %T that does not belong to attempt %s", c, e.Attempt)
	}
	return done, nil
}

// credentialOfEntry finds the credential whose refresh in progress is recorded in e. A corrupt entry names no credential, so all are
// scanned.
func (r *Refresher) credentialOfEntry(e outbox.Entry) (*raftfsm.Credential, bool) {
	view := r.Store.Read()
	if !e.Damaged {
		c, ok := view.Credential(e.Credential)
		return c, ok && c.Attempt != nil && c.Attempt.ID == e.Attempt
	}
	for c := range view.Credentials() {
		if c.Attempt != nil && c.Attempt.ID == e.Attempt {
			return c, true
		}
	}
	return nil, false
}
