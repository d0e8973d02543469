package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// After a restore, a rollback or a recovery, the state can hold refresh tokens that were already used in the part of the history that was
// lost. Sending one again can make the provider revoke the whole grant. So such a token is sent only if its provider allows reuse, or
// once, as a trial, after an owner has accepted the risk with TryRefreshTokens.

// outsideLog is the Secret.ModifyIndex of a refresh token that may have been used without a trace in this cluster's log, such as one from
// a backup. It is never above Cluster.RecoveredIndex, so View.MayBeSpent is true for the token. A restore can thus mark the archive's
// tokens without raising RecoveredIndex, which would mark the cluster's own too.
const outsideLog = 0

// TryRefreshTokens allows one trial of each refresh token that may be spent, and schedules it for the expiry of the access token. The next
// restore, rollback or recovery ends the permission. Until then, repeating the command changes nothing.
type TryRefreshTokens struct {
	Time int64 `cbor:"1,keyasint"`
	// Incarnation and RecoveredIndex are those of the Cluster for which the owner chose. The command fails with ErrConflict if they differ.
	Incarnation    uint64 `cbor:"2,keyasint,omitempty"`
	RecoveredIndex uint64 `cbor:"3,keyasint,omitempty"`
}

func (c *TryRefreshTokens) apply(tx *txn) (any, error) {
	view := tx.view()
	old, ok := view.Cluster()
	switch {
	case !ok:
		return nil, ErrNotFound
	case old.Incarnation != c.Incarnation || old.RecoveredIndex != c.RecoveredIndex:
		return nil, ErrConflict
	case view.AllowsTrials():
		return nil, nil
	}
	cluster := *old
	cluster.TrialIndex = tx.index
	put(tx, tableCluster, &cluster)
	for _, held := range matching(tx, tableCredentials, view.MayBeSpent) {
		isInFlight := held.Attempt != nil && held.RefreshTime != 0 // CompleteRefresh schedules its trial
		if isInFlight || (held.Repeatable && held.State != CredentialUncertain) {
			continue
		}
		next := *held
		next.scheduleTrial(c.Time)
		next.save(tx, c.Time)
	}
	return nil, nil
}

// scheduleTrial makes a credential due when its access token expires, because a provider that detects reuse revokes that token too. Without
// an expiry, the trial waits until the upstream rejects the token.
func (r *Credential) scheduleTrial(now int64) {
	due := r.ExpireTime
	if check := now + SignInCheckInterval.Milliseconds(); r.IsIdentity() && (due == 0 || due > check) {
		// Try a sign-in by its next regular check, or the user could be paused for lack of a refresh before the trial.
		due = check
	}
	if r.Aside != nil {
		aside := *r.Aside
		aside.RefreshTime = due
		r.Aside = &aside
		return
	}
	if r.Attempt != nil {
		r.LastAttempt = r.Attempt.ID
	}
	r.State = CredentialActive
	r.Attempt = nil
	r.RefreshTime = due
	r.Failures, r.Problem = 0, ""
}

// MayBeSpent reports whether a credential holds a refresh token that a node may have sent in a lost part of the history.
func (v View) MayBeSpent(c *Credential) bool {
	if len(c.RefreshHash) == 0 {
		return false
	}
	token, ok := v.Secret(RefreshSecret(c.ID, c.Generation))
	return ok && token.ModifyIndex <= v.recoveredIndex()
}

func (v View) recoveredIndex() uint64 {
	if c, ok := v.Cluster(); ok {
		return c.RecoveredIndex
	}
	return 0
}

// AllowsTrials reports whether an owner has committed TryRefreshTokens since the last restore, rollback or recovery.
func (v View) AllowsTrials() bool {
	c, ok := v.Cluster()
	return ok && c.TrialIndex > c.RecoveredIndex
}

// MaySendSingleUse reports whether the attempt that a credential has just begun may send a refresh token that works only once.
func (v View) MaySendSingleUse(c *Credential) bool {
	return !v.MayBeSpent(c) || (v.AllowsTrials() && !v.AwaitsTrial(c) && !c.Attempt.Again)
}

// AwaitsTrial reports whether the owner has allowed a trial of a credential's refresh token, and no attempt has begun since.
func (v View) AwaitsTrial(c *Credential) bool {
	cluster, _ := v.Cluster()
	return v.AllowsTrials() && v.MayBeSpent(c) && (c.Attempt == nil || c.Attempt.BeginIndex < cluster.TrialIndex)
}

// doubtLateToken marks a credential's new refresh token as possibly spent if its request began before a recovery. The node's outbox may
// have delivered the same token to the lost voters.
func doubtLateToken(tx *txn, c *Credential, request *Attempt) {
	if view := tx.view(); request.BeginIndex <= view.recoveredIndex() && view.Has(FeatureRefreshTrial) {
		doubtToken(tx, c)
	}
}

// MustDiscardAnswer reports whether a node must not deliver the single-use refresh token that its outbox has for a request. Without
// FeatureRefreshTrial, doubtLateToken cannot mark such a token, because version 0.4.0 would not do the same.
func (v View) MustDiscardAnswer(request *Attempt) bool {
	return request != nil && request.BeginIndex <= v.recoveredIndex() && !v.Has(FeatureRefreshTrial)
}

func doubtToken(tx *txn, c *Credential) {
	if token, ok := store.Get(tx.db, tableSecrets, RefreshSecret(c.ID, c.Generation)); ok {
		next := *token
		next.ModifyIndex = outsideLog
		put(tx, tableSecrets, &next)
	}
}
