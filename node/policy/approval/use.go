package approval

import (
	"bytes"
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const maxAttemptID = 64

// Use spends an approval on one request of its call.
type Use struct {
	Token  identity.ForwardedToken `json:"token"`
	ID     string                  `json:"id"`
	Digest Digest                  `json:"digest"`
	// Round is the number of requests that the call has made before. It is 0 unless this one answers the upstream's request for input.
	Round uint32 `json:"round"`
	// Continuation is the SHA-256 hash of the requestState with which a later round arrives.
	Continuation []byte `json:"continuation,omitempty"`
	// Attempt is a random id, by which the leader recognizes a repetition of this Use and the Report about it.
	Attempt string `json:"attempt"`
}

// Use spends an approval, and returns when that is committed. For each approval and round, at most one Use in the cluster returns nil.
// After an error other than ErrNotUsable, the approval may or may not be spent.
func (s *Service) Use(ctx context.Context, u Use) error {
	_, err := s.use(ctx, u)
	return err
}

func (s *Service) spend(ctx context.Context, from cluster.Peer, u Use) (none struct{}, err error) {
	caller, err := s.authenticate(ctx, u.Token)
	if err != nil {
		return none, err
	}
	return none, s.change(ctx, u.ID, ErrNotUsable, func(view raftfsm.View, a *raftfsm.Approval, now time.Time) (bool, error) {
		switch {
		case !isOfCaller(a, caller), u.Attempt == "", len(u.Attempt) > maxAttemptID:
			return false, ErrNotUsable
		case !mayServe(view, from, a.Upstream):
			return false, ErrOtherRegion
		}
		switch isMatch, err := s.isFor(a, u.Digest, nil); {
		case err != nil:
			return false, err
		case isMatch && a.Rounds == u.Round+1 && a.Attempt == u.Attempt:
			return false, nil
		case !isMatch || !IsUsable(view, a, u, now):
			return false, ErrNotUsable
		}
		a.State = raftfsm.ApprovalUsed
		a.Rounds = u.Round + 1
		a.Attempt = u.Attempt
		a.ExpireTime = now.Add(continueWithin).UnixMilli()
		a.Outcome = ""
		a.Continuation = nil
		return true, nil
	})
}

// IsUsable reports whether an approval lets a round of its call through. Every node can seal a requestState, so a later round passes only
// with the one that the serving node has reported.
func IsUsable(view raftfsm.View, a *raftfsm.Approval, u Use, now time.Time) bool {
	isAwaited := len(a.Continuation) > 0 && bytes.Equal(a.Continuation, u.Continuation)
	isGranted := a.State == raftfsm.ApprovalApproved || (a.State == raftfsm.ApprovalUsed && isAwaited)
	isValidRound := a.Rounds == u.Round && u.Round < maxRounds
	return isGranted && isValidRound && !hasLapsed(a, now) && !isVoid(view, a, now)
}

// Outcome is what became of a call that has spent its approval.
type Outcome string

// The outcomes.
const (
	Succeeded   Outcome = "ok"             // the upstream has responded with a result
	Failed      Outcome = "error"          // the upstream has responded with an error, or with a failed tool result
	AwaitsInput Outcome = "input_required" // the upstream has asked the client for input
	NotSent     Outcome = "not_sent"       // the upstream has not processed the call
	Unknown     Outcome = "unknown"        // the call is running, or may have run; this is never reported
)

// Report tells the leader what became of a Use.
type Report struct {
	ID      string  `json:"id"`
	Attempt string  `json:"attempt"`
	Outcome Outcome `json:"outcome"`
	// Continuation is set for AwaitsInput. It is the SHA-256 hash of the requestState that the client gets.
	Continuation []byte `json:"continuation,omitempty"`
}

// Report records the outcome of a Use. Only the first report counts.
func (s *Service) Report(ctx context.Context, r Report) error {
	_, err := s.report(ctx, r)
	return err
}

func (s *Service) noteOutcome(ctx context.Context, from cluster.Peer, r Report) (none struct{}, err error) {
	isFinal := slices.Contains([]Outcome{Succeeded, Failed, NotSent}, r.Outcome) && len(r.Continuation) == 0
	if !isFinal && (r.Outcome != AwaitsInput || len(r.Continuation) != sha256.Size) {
		return none, ErrInvalid
	}
	return none, s.change(ctx, r.ID, ErrNotUsable, func(view raftfsm.View, a *raftfsm.Approval, _ time.Time) (bool, error) {
		switch {
		case !mayServe(view, from, a.Upstream):
			return false, ErrOtherRegion
		case a.State != raftfsm.ApprovalUsed || a.Attempt != r.Attempt:
			return false, ErrNotUsable
		case a.Outcome != "":
			return false, nil
		}
		a.Outcome = string(r.Outcome)
		a.Continuation = r.Continuation
		return true, nil
	})
}
