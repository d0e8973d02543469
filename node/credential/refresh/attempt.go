package refresh

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxBeginDelay is how long a node may still send a refresh token after it proposed the Raft command that starts the refresh. If the node
	// stalled for longer, a new leader may abandon the refresh before the response arrives.
	maxBeginDelay = 5 * time.Second
	// sendTimeout bounds the request to the token endpoint.
	sendTimeout = 30 * time.Second
	// deadline is how long the leader waits for the result of a refresh that another node sent. After that it marks the credential as
	// uncertain: its refresh token may or may not be spent.
	deadline = time.Minute
	// kindRefresh labels the entries in the outbox (the node's on-disk journal of token requests) that send a refresh token.
	kindRefresh = "refresh"
)

// attempt is one try at refreshing a credential. It sends the refresh token to the authorization server at most once.
type attempt struct {
	*Refresher
	queue      *queue
	ticket     *ticket
	slot       *slot // held until the refresh is prepared or has failed; see throttle
	id         string
	credential string
	generation uint64
	firstSent  time.Time // set on a second try: when the token was first sent, with an unknown outcome
	marked     bool      // the request is recorded in the node's on-disk journal (Outbox)
	sent       time.Time // zero until the token is sent
	hasOutcome bool      // finish has been called, so no other outcome may follow
	keyID      uint32    // the key that seals the new tokens
	failure    *Failure  // set if the exchange has returned no tokens
	isTrial    bool      // the single-use token may be spent, and an owner has chosen to try it
	isWithheld bool      // the single-use token may be spent, and must not be sent
}

// Hash returns the SHA-256 by which the replicated state identifies a refresh token.
func Hash(refreshToken crypto.Secret) []byte {
	sum := sha256.Sum256(refreshToken.Expose())
	return sum[:]
}

// NewAttemptID returns a random id for one token request.
func NewAttemptID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // crypto/rand never fails
	return hex.EncodeToString(id[:])
}

// newAttempt prepares one try at refreshing c. The prefix of its id identifies this process.
func (r *Refresher) newAttempt(q *queue, t *ticket, c *raftfsm.Credential) *attempt {
	id := r.ownPrefix() + NewAttemptID()[ownPrefixLength:]
	return &attempt{Refresher: r, queue: q, ticket: t, id: id, credential: c.ID, generation: c.Generation}
}

func (r *Refresher) isOwn(attempt string) bool { return strings.HasPrefix(attempt, r.ownPrefix()) }

const ownPrefixLength = 16

func (r *Refresher) ownPrefix() string {
	sum := sha256.Sum256([]byte(r.process))
	return hex.EncodeToString(sum[:])[:ownPrefixLength]
}

// run performs the refresh, and returns when its outcome is committed or ctx ends. It calls begun as soon as the Raft command that starts
// the refresh (BeginRefresh) has succeeded or failed.
func (a *attempt) run(ctx context.Context, begun func()) {
	defer a.track(a.id)()
	defer a.ticket.release()
	defer a.releaseSlot()
	if a.pauses.Load() > 0 { // checked after track, so that Drain cannot miss a refresh that has passed
		return
	}
	// A new leader must first confirm that its state is current, because it may have been cut off until just now. Without this wait it would
	// refuse to send the token and count a failure.
	if a.Cluster.WaitFresh(ctx) != nil {
		return
	}
	a.At(StepBegin, a.id)
	proposed := time.Now()
	c, sealed, ok := a.begin(ctx, proposed)
	begun()
	if !ok {
		return
	}
	a.At(StepBegun, a.id)
	if a.isWithheld {
		a.finish(ctx, a.outcome(raftfsm.RefreshUncertain, "the cluster was restored or recovered without the nodes that may have used this "+
			"refresh token last: the user must connect again"))
		return
	}
	if err := task.Try(func() { a.exchange(ctx, c, sealed, proposed) }); err != nil && !a.hasOutcome {
		// Once the request has begun, a panic is like a lost response: the token may be spent, and the next may be lost in the same way.
		failure := &Failure{NotSent: a.sent.IsZero(), Reason: err.Error()}
		a.ticket.finish(c, failure)
		a.fail(ctx, c, failure)
	}
}

// exchange sends the refresh token, and commits the outcome.
func (a *attempt) exchange(ctx context.Context, c *raftfsm.Credential, sealed *raftfsm.Secret, proposed time.Time) {
	tokens, failure, old := a.send(ctx, c, sealed, proposed)
	a.ticket.finish(c, failure)
	a.At(StepAnswered, a.id)
	if failure != nil {
		a.queue.limiter.slowDown(failure)
		a.failure = failure
		a.fail(ctx, c, failure)
		return
	}
	a.queue.limiter.speedUp()
	a.succeed(ctx, c, tokens, old)
}

// begin commits the Raft command that allows this node to send the refresh token once. It reads the credential and its refresh token from
// one snapshot of the state, because a later one may hold another token under the same generation if the credential was deleted and
// connected again.
func (a *attempt) begin(ctx context.Context, proposed time.Time) (*raftfsm.Credential, *raftfsm.Secret, bool) {
	// Apply must not time out. A command that is stuck on a stalled disk commits later, and nobody would report that nothing was sent.
	_, err := a.Store.Apply(ctx, &raftfsm.BeginRefresh{
		Time: proposed.UnixMilli(), Credential: a.credential, Generation: a.generation, Attempt: a.id, Node: a.Node,
		Deadline: proposed.Add(deadline).UnixMilli(), Again: !a.firstSent.IsZero(),
	})
	switch {
	case errors.Is(err, raftfsm.ErrConflict), errors.Is(err, raftfsm.ErrNotFound), errors.Is(err, cluster.ErrNotLeader):
		return nil, nil, false // another refresh began first, the credential is gone, or another node leads
	case err != nil:
		a.Logger.Info("cannot begin a token refresh; will retry", "credential", a.credential, "error", err)
		a.queue.limiter.beginFailed()
		a.ticket.release()
		a.releaseSlot()
		a.withdraw(ctx)
		return nil, nil, false
	}
	a.queue.limiter.beginSucceeded()
	view := a.Store.Read()
	c, current := a.current(view)
	if !current {
		return nil, nil, false
	}
	sealed, ok := view.Secret(raftfsm.RefreshSecret(c.ID, c.Generation))
	if !ok {
		a.finish(ctx, a.kept(c, "the refresh token is missing from the cluster's state", 0))
		return nil, nil, false
	}
	if view.MayBeSpent(c) && !a.Endpoint.Profile(c).Reuse.Repeatable() {
		a.isTrial = view.MaySendSingleUse(c)
		a.isWithheld = !a.isTrial
	}
	return c, sealed, true
}

func (a *attempt) releaseSlot() {
	a.slot.release()
	a.slot = nil
}

// current returns the credential, and whether the replicated state still names a as its refresh in progress.
func (a *attempt) current(v raftfsm.View) (*raftfsm.Credential, bool) {
	c, ok := v.Credential(a.credential)
	return c, ok && c.Attempt != nil && c.Attempt.ID == a.id
}

// withdraw cancels a refresh whose BeginRefresh command returned an error but may still have been committed. The command either never
// entered the Raft log, or its leader's term has ended, so catching up with the log shows for certain whether it took effect.
func (a *attempt) withdraw(ctx context.Context) {
	if a.catchUp(ctx) != nil {
		return
	}
	if c, current := a.current(a.Store.Read()); current {
		a.finish(ctx, a.kept(c, "the leader changed while the refresh began; the refresh token was not sent", 0))
	}
}

// catchUp retries Cluster.CatchUp until it succeeds or ctx ends.
func (r *Refresher) catchUp(ctx context.Context) error {
	backoff := retry.Backoff{Min: 250 * time.Millisecond, Max: 2 * time.Second}
	for r.Cluster.CatchUp(ctx) != nil {
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// send records the request in the on-disk journal and then sends the refresh token, which it also returns.
func (a *attempt) send(
	ctx context.Context, c *raftfsm.Credential, sealed *raftfsm.Secret, proposed time.Time,
) (Tokens, *Failure, crypto.Secret) {
	notSent := func(format string, args ...any) (Tokens, *Failure, crypto.Secret) {
		return Tokens{}, &Failure{NotSent: true, Reason: "the refresh token was not sent: " + fmt.Sprintf(format, args...)}, crypto.Secret{}
	}
	token, err := a.Sealer.OpenRefreshToken(sealed)
	if err != nil {
		return notSent("cannot decrypt it: %v", err)
	}
	err = a.Outbox.Mark(outbox.Mark{
		Attempt: a.id, Credential: c.ID, Generation: c.Generation, Kind: kindRefresh, Time: time.Now(), Incarnation: a.process,
	})
	if err != nil {
		return notSent("cannot record the attempt on disk: %v", err)
	}
	a.marked = true
	a.At(StepMarked, a.id)
	took := time.Since(proposed)
	a.slot.finish(took)
	a.slot = nil
	switch {
	case took > maxBeginDelay:
		return notSent("recording the attempt took %s; check the disks and processors of the voters", took.Round(time.Millisecond))
	case !a.firstSent.IsZero() && !a.Endpoint.Profile(c).Reuse.AllowsAgain(time.Since(a.firstSent)):
		return notSent("the grace period for a second try is over")
	case a.ticket.isRevoked():
		return notSent("another refresh at the same token endpoint has just failed")
	}
	// Neither a loss of leadership nor a shutdown cancels the request, so that the new tokens are at least saved on this node's disk.
	sending, cancel := context.WithTimeout(context.WithoutCancel(ctx), sendTimeout)
	defer cancel()
	a.sent = time.Now()
	tokens, failure := a.Endpoint.Refresh(sending, c, token)
	return tokens, failure, token
}

// succeed seals and commits new tokens.
func (a *attempt) succeed(ctx context.Context, c *raftfsm.Credential, t Tokens, old crypto.Secret) {
	if t.Refresh.Empty() && a.Endpoint.Profile(c).KeepsOldRefreshToken {
		t.Refresh = old
	}
	a.keyID = a.Sealer.Key() // read before Seal: if the key rotates in between, the newer key is not retired soon
	renewed, err := a.Sealer.Seal(c, c.Generation+1, t.Access, t.Refresh)
	if err != nil {
		// The old refresh token is spent, and its successor cannot be stored.
		a.Logger.Error("cannot seal refreshed tokens", "credential", c.ID, "error", err)
		a.finish(ctx, a.outcome(raftfsm.RefreshUncertain, "the new tokens could not be sealed"))
		return
	}
	renewed.Scope = t.Scope
	if renewed.Scope == "" {
		renewed.Scope = c.Scope // RFC 6749 section 5.1: an omitted scope is the requested one
	}
	done := a.outcome(raftfsm.RefreshRenewed, "")
	s := ScheduleFor(a.Store.Read(), a.Endpoint.Profile(c), c, time.UnixMilli(done.Time), t.Expires, t.RefreshExpires)
	renewed.ExpireTime, renewed.RefreshTime, renewed.RenewalWindow = s.ExpireTime, s.RefreshTime, s.RenewalWindow
	done.Renewed = &renewed
	a.finish(ctx, done)
}

// fail commits the outcome of a request that returned no tokens.
func (a *attempt) fail(ctx context.Context, c *raftfsm.Credential, f *Failure) {
	switch {
	case f.NotSent, f.Verdict.Unconsumed():
		a.finish(ctx, a.kept(c, f.Reason, f.RetryAfter))
	case f.Expired, f.Verdict == provider.InvalidToken && a.isTrial:
		mayBeSpent := a.isTrial || !a.firstSent.IsZero() // the refusal of a spent token does not mean that its user has left
		done := a.outcome(raftfsm.RefreshExpired, f.Reason)
		done.Refused = f.RefusesUser && !mayBeSpent && a.Store.Read().Has(raftfsm.FeatureSignInRefusal)
		done.IsDemand = done.Refused && f.IsDemand
		a.finish(ctx, done)
	case f.Verdict == provider.InvalidToken:
		a.finish(ctx, a.outcome(raftfsm.RefreshEnded, f.Reason))
	case a.Endpoint.Profile(c).Reuse.Repeatable(): // the token stays valid whatever the outcome was
		a.finish(ctx, a.kept(c, f.Reason, f.RetryAfter))
	default:
		a.finish(ctx, a.outcome(raftfsm.RefreshUncertain, f.Reason))
		if a.firstSent.IsZero() && !a.isTrial {
			a.retryWithinGrace(ctx, c, a.sent)
		}
	}
}

func (a *attempt) outcome(o raftfsm.RefreshOutcome, problem string) *raftfsm.CompleteRefresh {
	done := &raftfsm.CompleteRefresh{Time: time.Now().UnixMilli(), Credential: a.credential, Attempt: a.id, Outcome: o, Problem: problem}
	f := a.failure
	if f == nil {
		return done
	}
	done.Claims = f.Claims
	if f.SharedReason != "" && a.Store.Read().Has(raftfsm.FeatureRefreshFailures) {
		done.Reason = f.SharedReason
		done.IsOutage = f.isUnknown() && !f.Answered
	}
	return done
}

// kept builds the command that reports a failed refresh after which the refresh token is still valid.
func (a *attempt) kept(c *raftfsm.Credential, problem string, retryAfter time.Duration) *raftfsm.CompleteRefresh {
	out := a.outcome(raftfsm.RefreshKept, problem)
	out.NextTime = retryTime(c, retryAfter)
	return out
}

// retryTime returns when to retry a failed refresh, in Unix milliseconds. The delay starts at 1 to 1.5 seconds and doubles with each
// consecutive failure. The server's Retry-After is honoured even if it is hours.
func retryTime(c *raftfsm.Credential, retryAfter time.Duration) int64 {
	delay := retry.Delay(1500*time.Millisecond, 450*time.Second, int(c.Failures)+1)
	return time.Now().Add(max(delay, retryAfter)).UnixMilli()
}
