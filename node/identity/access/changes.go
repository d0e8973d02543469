package access

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxSubjects is the number of revocations from which it is cheaper to evaluate all work than to compare it with each.
const maxSubjects = 64

// NarrowHolder is a Holder that can tell cheaply that a revocation does not concern it. Other holders are evaluated after every revocation.
type NarrowHolder interface {
	MayBeAffectedBy(raftfsm.Subject) bool
}

// Changes says which open work has to be evaluated again, so that one user's revocation does not cost the evaluation of everybody's.
// It only decides how soon idle work ends: a guard is always evaluated before its work sends anything under a changed state.
type Changes struct {
	isAnything bool
	revoked    []raftfsm.Subject
}

// revoking returns the changes of one revocation. That of a user covers the person's other ids.
func revoking(view raftfsm.View, r *raftfsm.Revocation) (c Changes) {
	ids := []string{r.Subject}
	if r.Kind == raftfsm.RevokeUser {
		ids = view.RevokedWith(r.Subject)
	}
	for _, id := range ids {
		c.revoked = append(c.revoked, raftfsm.Subject{Kind: r.Kind, ID: id})
	}
	return c
}

// With returns the union of two Changes.
func (c Changes) With(other Changes) Changes {
	return Changes{c.isAnything || other.isAnything, slices.Concat(c.revoked, other.revoked)}
}

// MayConcern reports whether the changes could end the work of a holder that uses the given credentials.
func (c Changes) MayConcern(holder Holder, use CredentialUse) bool {
	if c.isAnything {
		return true
	}
	for _, s := range c.revoked {
		narrow, isNarrow := holder.(NarrowHolder)
		isUsed := s.Kind == raftfsm.RevokeCredential && use.includes(s.ID)
		if !isNarrow || isUsed || narrow.MayBeAffectedBy(s) {
			return true
		}
	}
	return false
}

func (u CredentialUse) includes(id string) bool {
	return id == u.Grant || id == u.URL || id == u.Headers || id == u.TLS
}

// Tracker finds the Changes between successive views of the state.
type Tracker struct {
	fullInterval time.Duration
	lastFull     time.Time
	watches      []raftfsm.Watch
	index        uint64
}

// NewTracker returns a Tracker whose Changes concern all work at least once in fullInterval, for the changes that no record shows.
func NewTracker(fullInterval time.Duration) *Tracker { return &Tracker{fullInterval: fullInterval} }

// Next returns the changes since the view of the last call.
func (t *Tracker) Next(view raftfsm.View) (c Changes) {
	c.isAnything = time.Since(t.lastFull) >= t.fullInterval || slices.ContainsFunc(t.watches, raftfsm.Watch.Fired)
	for r := range view.RevocationsAfter(t.index) {
		if c.isAnything || len(c.revoked) >= maxSubjects {
			c = Changes{isAnything: true}
			break
		}
		c.revoked = append(c.revoked, revoking(view, r).revoked...)
	}
	for user := range view.RefusedAfter(t.index) { // a refusal ends no work that a revocation of the user would not
		if c.isAnything || len(c.revoked) >= maxSubjects {
			c = Changes{isAnything: true}
			break
		}
		c.revoked = append(c.revoked, raftfsm.Subject{Kind: raftfsm.RevokeUser, ID: user})
	}
	t.index = view.Index()
	if c.isAnything {
		t.lastFull = time.Now()
		t.watches = []raftfsm.Watch{
			view.WatchStops(), view.WatchReplacedTokens(), view.WatchIdentityProviders(),
			view.WatchPolicies(), view.WatchRoles(), view.WatchAgents(), view.WatchUpstreams(),
		}
	}
	return c
}
