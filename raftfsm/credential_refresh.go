package raftfsm

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Attempt is a committed permission to send one request to a token endpoint. No other request may start while it may be in flight.
type Attempt struct {
	ID   string `cbor:"1,keyasint"`
	Node string `cbor:"2,keyasint"` // the node that sends the request
	// BeginIndex and BeginTime are the log index and time of the command that began the attempt.
	BeginIndex uint64 `cbor:"3,keyasint,omitempty"`
	BeginTime  int64  `cbor:"4,keyasint,omitempty"`
	// Again marks the second use of a refresh token. A third is never allowed.
	Again bool `cbor:"5,keyasint,omitempty"`
	// Overdue is set from when the leader gives the attempt up until Node reports its outcome. Meanwhile Node's outbox still shows whether
	// the refresh token was sent.
	Overdue bool `cbor:"6,keyasint,omitempty"`
}

// BeginRefresh permits one node to send a generation's refresh token once. It fails with ErrConflict if another attempt is open or the
// generation is not current. At Deadline, in Unix milliseconds, the credential becomes due again so that the leader checks on the attempt.
type BeginRefresh struct {
	Time       int64  `cbor:"1,keyasint"`
	Credential string `cbor:"2,keyasint"`
	Generation uint64 `cbor:"3,keyasint"`
	Attempt    string `cbor:"4,keyasint"`
	Node       string `cbor:"5,keyasint"`
	Deadline   int64  `cbor:"6,keyasint"`
	// Again requests a second use of the refresh token after an uncertain attempt. The provider's reuse rule must permit it, and only the node
	// that made the first attempt may retry.
	Again bool `cbor:"7,keyasint,omitempty"`
}

// RefreshOutcome is the result of an attempt.
type RefreshOutcome string

// The outcomes of attempts.
const (
	// RefreshRenewed means that the server issued new tokens.
	RefreshRenewed RefreshOutcome = "renewed"
	// RefreshKept means that the attempt failed without consuming the refresh token.
	RefreshKept RefreshOutcome = "kept"
	// RefreshEnded means that the server rejected the refresh token permanently.
	RefreshEnded RefreshOutcome = "ended"
	// RefreshExpired means that the server rejected a refresh token that was tied to a sign-in session. Unlike RefreshEnded, it never revokes
	// the user.
	RefreshExpired RefreshOutcome = "expired"
	// RefreshUncertain means that no usable response arrived, so the refresh token may have been consumed.
	RefreshUncertain RefreshOutcome = "uncertain"
)

// Renewed holds the tokens from a successful refresh. If RefreshToken is empty, the credential cannot be refreshed again.
type Renewed struct {
	Generation uint64 `cbor:"1,keyasint"`
	// Sealed is as in Credential, and RefreshToken as in ConnectCredential.
	Sealed       map[string][]byte `cbor:"2,keyasint"`
	RefreshToken []byte            `cbor:"3,keyasint,omitempty"`
	RefreshHash  []byte            `cbor:"4,keyasint,omitempty"`
	Scope        string            `cbor:"5,keyasint,omitempty"`
	ExpireTime   int64             `cbor:"6,keyasint,omitempty"`
	RefreshTime  int64             `cbor:"7,keyasint,omitempty"`
	// Identity holds the sealed tokens of an identity credential, which has no Sealed.
	Identity []byte `cbor:"8,keyasint,omitempty"`
	// AccessToken is as in ConnectCredential, and Repeatable as in Credential.
	AccessToken []byte `cbor:"9,keyasint,omitempty"`
	Repeatable  bool   `cbor:"10,keyasint,omitempty"`
	// RenewalWindow is as in Credential.
	RenewalWindow int64 `cbor:"130,keyasint,omitempty" since:"12"`
}

// CompleteRefresh records the outcome of an attempt. Repeating it is not an error. It fails with ErrConflict if the attempt is not the
// current one. It fails with ErrNotFound if the credential was revoked or deleted, and the caller must then revoke the new tokens at the
// authorization server.
type CompleteRefresh struct {
	Time       int64          `cbor:"1,keyasint"`
	Credential string         `cbor:"2,keyasint"`
	Attempt    string         `cbor:"3,keyasint"`
	Outcome    RefreshOutcome `cbor:"4,keyasint"`
	Renewed    *Renewed       `cbor:"5,keyasint,omitempty"`
	// NextTime is when to retry after RefreshKept, in Unix milliseconds.
	NextTime int64  `cbor:"6,keyasint,omitempty"`
	Problem  string `cbor:"7,keyasint,omitempty"`
	// Claims becomes Credential.Claims.
	Claims string `cbor:"12,keyasint,omitempty"`
	// Overdue marks a RefreshUncertain that the leader declares because the attempt's node has not reported. See Attempt.Overdue.
	Overdue bool `cbor:"20,keyasint,omitempty"`
	// Reusable marks a RefreshKept that holds even after a second presentation, because the server accepts the token any number of times.
	Reusable bool `cbor:"21,keyasint,omitempty"`
	// Refused marks a RefreshExpired of a sign-in whose user may have left. See User.RefusedTime.
	Refused bool `cbor:"140,keyasint,omitempty" since:"13"`
	// IsDemand is set with Refused, and becomes User.RefusalIsDemand.
	IsDemand bool `cbor:"151,keyasint,omitempty" since:"14"`
	// Reason is set if the failure concerns the upstream's other accounts too. It and IsOutage become a RefreshFailure.
	Reason   FailureReason `cbor:"160,keyasint,omitempty" since:"16"`
	IsOutage bool          `cbor:"161,keyasint,omitempty" since:"16"`
}

// RequestRefresh makes a credential due immediately, because the upstream rejected that generation's token or an operator asked for it.
type RequestRefresh struct {
	Time       int64  `cbor:"1,keyasint"`
	Credential string `cbor:"2,keyasint"`
	Generation uint64 `cbor:"3,keyasint"`
}

// The commands below ensure that a rotating refresh token is sent only once. An attempt can begin only if none is in flight, and only for
// the generation that holds the token. The attempt that consumes the token ends that generation.

func (c *BeginRefresh) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableCredentials, c.Credential)
	if !ok {
		return nil, ErrNotFound
	}
	if !isValidName(c.Attempt) || !isValidName(c.Node) || c.Deadline <= c.Time {
		return nil, ErrInvalid
	}
	if len(old.RefreshHash) == 0 || old.Generation != c.Generation || c.Attempt == old.LastAttempt || !old.mayBegin(c) {
		return nil, ErrConflict
	}
	next := *old
	next.Attempt = &Attempt{ID: c.Attempt, Node: c.Node, BeginIndex: tx.index, BeginTime: c.Time, Again: c.Again}
	next.RefreshTime = c.Deadline
	next.save(tx, c.Time)
	return nil, nil
}

func (r *Credential) mayBegin(c *BeginRefresh) bool {
	if c.Again {
		isFirstTryUncertain := r.State == CredentialUncertain && r.Attempt != nil && !r.Attempt.Again
		return isFirstTryUncertain && r.Attempt.Node == c.Node && r.Attempt.ID != c.Attempt
	}
	return r.State == CredentialActive && r.Attempt == nil
}

// save stores a modified copy of a credential and updates its ModifyIndex and ModifyTime.
func (r *Credential) save(tx *txn, now int64) {
	r.ModifyIndex, r.ModifyTime = tx.index, now
	put(tx, tableCredentials, r)
}

func (c *CompleteRefresh) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableCredentials, c.Credential)
	switch {
	case !ok:
		return nil, ErrNotFound
	case c.Attempt == old.LastAttempt && isValidName(c.Attempt):
		return nil, nil
	case old.State == CredentialRevoked, old.State == CredentialEmpty:
		return nil, ErrNotFound
	case old.Attempt == nil || old.Attempt.ID != c.Attempt:
		return nil, ErrConflict
	}
	next := *old
	next.Problem, next.Claims = c.Problem, c.Claims
	switch {
	case c.Outcome == RefreshRenewed:
		if err := c.renew(tx, &next); err != nil {
			return nil, err
		}
		doubtLateToken(tx, &next, old.Attempt)
		clearRefreshFailures(tx, &next)
	case c.Outcome == RefreshEnded, c.Outcome == RefreshExpired:
		if err := next.dropTokens(tx, CredentialEnded); err != nil {
			return nil, err
		}
		next.LastAttempt = c.Attempt
		next.Failures++
	case c.Outcome == RefreshKept && (!old.Attempt.Again || c.Reusable):
		next.State = CredentialActive
		next.Attempt = nil
		next.RefreshTime = c.NextTime
		next.LastAttempt = c.Attempt
		next.Failures++
	// A second attempt that failed does not resolve the uncertainty of the first.
	case c.Outcome == RefreshKept, c.Outcome == RefreshUncertain:
		if old.State == CredentialUncertain && old.RefreshTime == 0 && (c.Overdue || !old.Attempt.Overdue) {
			return nil, nil
		}
		attempt := *old.Attempt
		attempt.Overdue = c.Overdue
		next.State = CredentialUncertain
		next.RefreshTime = 0
		next.Attempt = &attempt
		next.Failures++
		if tx.view().AwaitsTrial(old) {
			next.scheduleTrial(c.Time)
		}
	default:
		return nil, ErrInvalid
	}
	next.save(tx, c.Time)
	c.noteFailure(tx, &next)
	switch {
	case next.IsIdentity() && c.Outcome == RefreshEnded:
		return nil, revokeRejectedUser(tx, c.Time, &next)
	case next.IsIdentity() && c.Outcome == RefreshExpired && c.Refused:
		return nil, refuseUser(tx, c.Time, next.User(), old.Attempt, c.IsDemand)
	}
	return nil, nil
}

// revokeRejectedUser revokes a user whose identity provider rejected their refresh token. With a provider that sends no events, this is the
// only sign that the user has left.
func revokeRejectedUser(tx *txn, now int64, identity *Credential) error {
	user := strings.TrimPrefix(identity.Subject, UserSubject(""))
	if err := revokeUser(tx, now, user, 0); err != nil {
		return err
	}
	r := Revocation{
		ID: "idp-" + strings.ToLower(identity.LastAttempt), Kind: RevokeUser, Subject: user,
		Reason: "the identity provider has ended the user's sign-in",
	}
	if _, ok := store.Get(tx.db, tableRevocations, r.ID); ok {
		return nil
	}
	return putRevocation(tx, now, r)
}

func (c *CompleteRefresh) renew(tx *txn, next *Credential) error {
	n := c.Renewed
	if n == nil || (len(n.Sealed) == 0) != next.IsIdentity() || (len(n.Identity) > 0) != next.IsIdentity() {
		return ErrInvalid
	}
	if n.Generation != next.Generation+1 {
		return ErrConflict
	}
	var regions []string
	if u, ok := store.Get(tx.db, tableUpstreams, next.Upstream); ok {
		regions = u.Regions
	} else if !next.IsIdentity() {
		return ErrNotFound
	}
	deleteTokens(tx, next)
	next.State = CredentialActive
	if next.FirstGeneration == 0 && tx.view().Has(FeatureFirstGeneration) {
		next.FirstGeneration = next.Generation
	}
	next.Generation = n.Generation
	next.Sealed = n.Sealed
	next.Scope = n.Scope
	next.ExpireTime = n.ExpireTime
	next.RefreshTime = n.RefreshTime
	next.RenewalWindow = n.RenewalWindow
	next.ObtainTime = c.Time
	next.RefreshHash = n.RefreshHash
	next.Attempt = nil
	next.LastAttempt = c.Attempt
	next.Failures = 0
	next.Repeatable = n.Repeatable
	if err := checkSealed(tx, next, regions); err != nil {
		return err
	}
	if next.IsIdentity() {
		if err := putSecret(tx, IdentitySecret(next.ID, next.Generation), next.Generation, n.Identity); err != nil {
			return err
		}
	}
	return storeTokens(tx, next, n.RefreshToken, n.AccessToken)
}

func (c *RequestRefresh) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableCredentials, c.Credential)
	switch {
	case !ok:
		return nil, ErrNotFound
	case old.Generation != c.Generation || old.State != CredentialActive || old.Attempt != nil || len(old.RefreshHash) == 0:
		return nil, ErrConflict
	case old.RefreshTime > 0 && old.RefreshTime <= c.Time:
		return nil, nil
	}
	next := *old
	next.RefreshTime = max(c.Time, 1)
	next.save(tx, c.Time)
	return nil, nil
}

// storeTokens stores a new generation's refresh token under the control keyring. If there is none, it stores the access token there
// instead, when one is given for later revocation.
func storeTokens(tx *txn, c *Credential, refresh, access []byte) error {
	c.Revocable = len(access) > 0
	if !c.Revocable {
		return storeRefreshToken(tx, c, refresh)
	}
	if len(refresh) > 0 || len(c.RefreshHash) > 0 {
		return ErrInvalid
	}
	c.RefreshTime = 0
	return putSecret(tx, RefreshSecret(c.ID, c.Generation), c.Generation, access)
}

// storeRefreshToken stores a new generation's refresh token. If another credential holds the same token, both would send it, so this
// credential gets none unless the token is repeatable.
func storeRefreshToken(tx *txn, c *Credential, sealed []byte) error {
	if (len(sealed) == 0) != (len(c.RefreshHash) == 0) || (len(c.RefreshHash) != 0 && len(c.RefreshHash) != sha256.Size) {
		return ErrInvalid
	}
	if len(sealed) == 0 {
		c.RefreshTime = 0
		return nil
	}
	other, isHeld := otherRefreshTokenHolder(tx, c)
	if isHeld && other.Aside != nil { // after a rename, the new account takes the token over, so it must not be revoked
		if _, err := dropAside(tx, []*Credential{other}, CredentialEnded, c.ModifyTime); err != nil {
			return err
		}
		return storeRefreshToken(tx, c, sealed)
	}
	if isHeld {
		c.RefreshHash, c.RefreshTime = nil, 0
		c.Problem = fmt.Sprintf("its refresh token is that of credential %s too, which alone uses it", other.ID)
		return nil
	}
	return putSecret(tx, RefreshSecret(c.ID, c.Generation), c.Generation, sealed)
}

// otherRefreshTokenHolder finds another credential that holds r's refresh token and cannot share it.
func otherRefreshTokenHolder(tx *txn, r *Credential) (other *Credential, ok bool) {
	for c := range store.Lookup(tx.db, credentialsByRefreshHash, string(r.RefreshHash)) {
		if c.ID != r.ID && !(c.Repeatable && r.Repeatable) {
			return c, true
		}
	}
	return nil, false
}

// deleteTokens deletes the Secrets of a credential's current generation.
func deleteTokens(tx *txn, c *Credential) {
	if c.IsIdentity() {
		deleteSecret(tx, IdentitySecret(c.ID, c.Generation))
	}
	deleteRefreshToken(tx, c)
}

func deleteRefreshToken(tx *txn, c *Credential) {
	if len(c.RefreshHash) == 0 && !c.Revocable {
		return
	}
	c.RefreshHash, c.Revocable = nil, false
	deleteSecret(tx, RefreshSecret(c.ID, c.Generation))
}

// CredentialsDue lists the credentials whose RefreshTime is at or before now, in Unix milliseconds, earliest first.
func (v View) CredentialsDue(now int64) iter.Seq[*Credential] {
	return func(yield func(*Credential) bool) {
		for c := range store.Ascend(v.db, credentialsByRefreshTime, "") {
			if c.RefreshTime > now || !yield(c) {
				return
			}
		}
	}
}

// SiblingCredential finds a usable credential of d's user that the authorization server may revoke along with d.
func (v View) SiblingCredential(d *PendingTokenRevocation, affects ClientFilter, now int64) (credential string, ok bool) {
	for c := range v.CredentialsOf(d.subject()) {
		if affects(c.Issuer, c.ClientID) && c.IsUsable(now) {
			return c.ID, true
		}
	}
	return "", false
}

// HoldsRefreshToken reports whether any credential holds the refresh token with this SHA-256.
func (v View) HoldsRefreshToken(hash []byte) bool {
	_, ok := store.First(v.db, credentialsByRefreshHash, string(hash))
	return ok
}
