package raftfsm

import (
	"bytes"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// PutCredential stores an obtained token, or a value that a user entered. Users may enter a value even after a revocation. The command
// fails with ErrConflict, and the token is discarded, unless Generation is one above the stored generation and the upstream has not changed
// since the token was requested.
type PutCredential struct {
	Time       int64      `cbor:"1,keyasint"`
	Credential Credential `cbor:"2,keyasint"`
}

// ConnectCredential stores the tokens for which an authorization code was exchanged. Attempt must be the one that took the flow. It
// reactivates a revoked or ended credential, because the user has consented again. RefreshToken is the sealed Secret
// RefreshSecret(Credential.ID, Credential.Generation).
type ConnectCredential struct {
	Time         int64      `cbor:"1,keyasint"`
	Flow         string     `cbor:"2,keyasint"`
	Attempt      string     `cbor:"3,keyasint"`
	Credential   Credential `cbor:"4,keyasint"`
	RefreshToken []byte     `cbor:"5,keyasint,omitempty"`
	// AccessToken is stored instead of RefreshToken if the server issued no refresh token. See Credential.Revocable.
	AccessToken []byte `cbor:"6,keyasint,omitempty"`
	// ReusesRefreshToken means that RefreshToken is the credential's previous refresh token. The command fails with ErrConflict if the
	// credential now has a different one, or if a refresh with it may be in flight.
	ReusesRefreshToken bool `cbor:"7,keyasint,omitempty"`
}

func (c *PutCredential) apply(tx *txn) (any, error) {
	n := &c.Credential
	u, ok := store.Get(tx.db, tableUpstreams, n.Upstream)
	if !ok {
		return nil, ErrNotFound
	}
	if n.ID != CredentialID(n.Upstream, n.Subject) || !isValidName(n.Subject) || n.Generation == 0 {
		return nil, ErrInvalid
	}
	if n.UpstreamIndex != u.ModifyIndex {
		return nil, ErrConflict
	}
	var before *Meta
	var generation uint64
	n.RevokedIndex = 0
	n.Attempt = nil
	n.RefreshHash = nil
	n.Revocable = false
	if own := u.Grant.OnBehalf() || u.EachUser; own != (n.Subject != SubjectGateway) {
		return nil, ErrInvalid // a user's credential needs a per-user grant; authorization codes use ConnectCredential
	}
	old, exists := store.Get(tx.db, tableCredentials, n.ID)
	if exists {
		if old.State == CredentialRevoked && !u.EachUser && !signedInAfter(tx, n.Subject, old.RevokedIndex) {
			return nil, ErrConflict
		}
		before = &old.Meta
		generation = old.Generation
		n.RevokedIndex = old.RevokedIndex
		if _, err := dropAside(tx, []*Credential{old}, CredentialEmpty, c.Time); err != nil {
			return nil, err
		}
		if old.FailureReason == FailureRejected { // a new token is no evidence that the upstream accepts it
			n.Failures = old.Failures
			n.FailureReason = old.FailureReason
			n.Problem = old.Problem
		}
	}
	if n.Generation != generation+1 {
		return nil, ErrConflict
	}
	if err := checkSealed(tx, n, u.Regions); err != nil {
		return nil, err
	}
	if err := stamp(tx, c.Time, &n.Meta, before, nil); err != nil {
		return nil, err
	}
	n.setAccountIndex(tx, old)
	put(tx, tableCredentials, n)
	return nil, nil
}

func (c *ConnectCredential) apply(tx *txn) (any, error) {
	n := &c.Credential
	f, ok := store.Get(tx.db, tableFlows, c.Flow)
	if !ok {
		return nil, ErrNotFound
	}
	if f.Kind != FlowConnect || f.Attempt == nil || f.Attempt.ID != c.Attempt {
		return nil, ErrConflict
	}
	if f.Done {
		return nil, nil // duplicate delivery
	}
	u, ok := store.Get(tx.db, tableUpstreams, f.Upstream)
	if !ok {
		return nil, ErrNotFound
	}
	belongsToFlow := n.Upstream == f.Upstream && n.Subject == f.Subject()
	if !belongsToFlow || n.ID != CredentialID(n.Upstream, n.Subject) || n.State != CredentialActive || len(n.Sealed) == 0 {
		return nil, ErrInvalid
	}
	if u.Grant != GrantAuthorizationCode || u.BindingIndex != f.UpstreamIndex || n.Subject != u.SubjectFor(f.User) {
		return nil, ErrConflict
	}
	if err := checkSealed(tx, n, u.Regions); err != nil {
		return nil, err
	}
	var before *Meta
	generation := nextGeneration(tx.db, n.ID)
	n.RevokedIndex = 0
	if f.Shared && tx.view().Has(FeatureAccountExpiry) {
		n.ConsentTime = c.Time
	}
	if old, ok := store.Get(tx.db, tableCredentials, n.ID); ok {
		if old.RevokedIndex > f.CreateIndex {
			return nil, ErrNotFound // revoked after the user started to connect
		}
		if c.ReusesRefreshToken && !old.canKeepRefreshToken(n, f) {
			return nil, ErrConflict
		}
		if c.ReusesRefreshToken {
			n.ConsentTime = old.ConsentTime // the token still belongs to the earlier grant
		}
		before = &old.Meta
		n.RevokedIndex = old.RevokedIndex
		if err := old.replaceTokens(tx, f); err != nil {
			return nil, err
		}
	} else if c.ReusesRefreshToken {
		return nil, ErrConflict
	}
	if n.Generation != generation {
		return nil, ErrConflict
	}
	n.Issuer = f.Issuer
	n.TokenURL = f.TokenURL
	n.RevocationURL = f.RevocationURL
	n.ClientID = f.ClientID
	n.Resource = f.Resource
	if f.Shared {
		n.ConnectedBy = f.User
	}
	n.UpstreamIndex = u.BindingIndex
	n.ObtainTime = c.Time
	n.Attempt = nil
	n.LastAttempt = c.Attempt
	if tx.view().Has(FeatureFirstGeneration) {
		n.FirstGeneration = n.Generation
	}
	n.noteAccountChange(tx)
	n.Failures = 0
	n.Problem = ""
	if err := stamp(tx, c.Time, &n.Meta, before, nil); err != nil {
		return nil, err
	}
	if err := storeTokens(tx, n, c.RefreshToken, c.AccessToken); err != nil {
		return nil, err
	}
	doubtLateToken(tx, n, f.Attempt)
	reinstateClientOf(tx, n)
	clearRefreshFailures(tx, n)
	f.finish(tx, c.Time)
	put(tx, tableCredentials, n)
	return nil, nil
}

// replaceTokens deletes the tokens of a credential that its user has connected again. Those of the same client are not revoked at the
// authorization server, because some servers would revoke the new ones with them.
func (r *Credential) replaceTokens(tx *txn, f *Flow) error {
	replaced := *r
	if r.Aside != nil && (r.Issuer != f.Issuer || r.ClientID != f.ClientID) {
		return replaced.dropTokens(tx, CredentialEmpty)
	}
	deleteRefreshToken(tx, &replaced)
	return nil
}

// canKeepRefreshToken reports whether a reconnected credential may keep r's refresh token. The issuer and client must be the same, and no
// refresh may be in flight unless the token is repeatable.
func (r *Credential) canKeepRefreshToken(next *Credential, f *Flow) bool {
	idle := (r.State == CredentialActive && r.Attempt == nil) || (next.Repeatable && r.Aside == nil)
	if !idle {
		return false
	}
	isSameToken := len(r.RefreshHash) > 0 && bytes.Equal(r.RefreshHash, next.RefreshHash)
	return isSameToken && r.Issuer == f.Issuer && r.TokenURL == f.TokenURL && r.ClientID == f.ClientID
}

// nextGeneration returns a generation above every known one for a credential id. Pending token revocations count too: their ids contain the
// generation, and they can outlive a deleted credential or be newer than a restored one.
func nextGeneration(db *store.DB, credential string) uint64 {
	var newest uint64
	if c, ok := store.Get(db, tableCredentials, credential); ok {
		newest = c.Generation
		if c.Aside != nil {
			newest++ // one step would look like a refresh, although the account may now be another person's
		}
	}
	prefix := RefreshSecret(credential, 0)
	prefix = prefix[:len(prefix)-1]
	for d := range store.WithPrefix(db, tablePendingTokenRevocations, prefix) {
		if d.ID == RefreshSecret(credential, d.Generation) {
			newest = max(newest, d.Generation)
		}
	}
	return newest + 1
}

// NextGeneration returns the generation that ConnectCredential requires for this credential id.
func (v View) NextGeneration(credential string) uint64 { return nextGeneration(v.db, credential) }
