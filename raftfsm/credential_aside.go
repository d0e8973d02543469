package raftfsm

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Aside is the record of a user's account that an edit of the configuration has made unusable. The account keeps its tokens and its
// generation, so that undoing the edit brings it back. Later edits change neither the deadline nor the recipient.
type Aside struct {
	// Until is when the tokens are dropped, in Unix milliseconds.
	Until int64 `cbor:"1,keyasint"`
	// Recipient is the recipientDigest of the upstream that the user accepted.
	Recipient [sha256.Size]byte `cbor:"2,keyasint"`
	// UserIssuer is the issuer at which the user's subject names the account's owner. It is empty for a shared account.
	UserIssuer string `cbor:"3,keyasint"`
	// NeedsSignIn is set from when the user's record is deleted until the user signs in at UserIssuer. They may have left meanwhile.
	NeedsSignIn bool `cbor:"4,keyasint,omitempty"`
	// RefreshTime holds Credential.RefreshTime, which is 0 meanwhile so that the account is never due.
	RefreshTime int64 `cbor:"5,keyasint,omitempty"`
	// AccessEnded is set, with NeedsSignIn, if the cause is not an edit but a revocation of the user: see Revocation.AsideUntil.
	AccessEnded bool `cbor:"119,keyasint,omitempty" since:"12"`
}

// AsidePeriod is how long an edit or a restore can be undone with users' accounts.
const AsidePeriod = 7 * 24 * time.Hour

// refreshSpacing is the time between the refreshes of returning accounts that have become due, in milliseconds.
const refreshSpacing = 50

// recipientDigest identifies who receives users' tokens: it covers the fields of sameBinding, and CACert. Digests are stored, so the
// encoding must never change. A new field may be appended only if it is set.
func (u *Upstream) recipientDigest() [sha256.Size]byte {
	address, _, _ := strings.Cut(u.URL, "?")
	fields := []string{
		address, strconv.FormatBool(u.Insecure), string(u.CACert), string(u.Grant), u.Issuer, u.TokenURL, u.AuthorizeURL, u.RevocationURL,
		u.ClientID, u.Resource, strconv.FormatBool(u.OmitResource), u.Audience, u.SubjectToken, strconv.FormatBool(u.Actor),
		strconv.FormatBool(u.EachUser), u.Header, u.TokenHeader, u.TokenScheme,
	}
	if u.EachUser {
		for _, name := range u.Headers {
			fields = append(fields, "header", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(u.TokenParams)) {
		fields = append(fields, "parameter "+name, u.TokenParams[name])
	}
	if u.SharedAccount {
		fields = append(fields, "shared")
	}
	var encoded []byte
	for _, field := range fields {
		encoded = fmt.Appendf(encoded, "%d:%s", len(field), field)
	}
	return sha256.Sum256(encoded)
}

// HasSameRecipient reports whether a token that a user granted for o may be sent to u.
func (u *Upstream) HasSameRecipient(o *Upstream) bool {
	return u.recipientDigest() == o.recipientDigest()
}

// IsMoveOf reports whether u differs from o in nothing that binds users' accounts, except the URL and CACert.
func (u *Upstream) IsMoveOf(o *Upstream) bool {
	unmoved := *u
	unmoved.URL = o.URL
	return unmoved.sameBinding(o)
}

// IsAccount reports whether a person connected or entered the credential, so that the gateway cannot replace it by itself.
func (r *Credential) IsAccount() bool { return !r.Shared() && !r.IsIdentity() && !r.Grant.OnBehalf() }

// User returns the id of the user whose credential this is. It has no meaning for a shared credential or a shared account.
func (r *Credential) User() string { return strings.TrimPrefix(r.Subject, UserSubject("")) }

// asideDeadline returns 0 unless the credential is set aside.
func (r *Credential) asideDeadline() int64 {
	if r.Aside == nil {
		return 0
	}
	return r.Aside.Until
}

// setAside sets the listed accounts aside until a deadline, unless that is 0. before has the configuration under which they were connected.
// It skips accounts whose refresh token may have been sent, which the caller must then drop.
func setAside(tx *txn, before View, list []*Credential, now, until int64) {
	if until == 0 {
		return
	}
	digests := map[string][sha256.Size]byte{}
	for _, old := range list {
		if !old.IsAccount() || old.State != CredentialActive || old.Attempt != nil {
			continue
		}
		u, hasUpstream := before.Upstream(old.Upstream)
		userIssuer, isKnown := before.userIssuerOf(old)
		if !hasUpstream || !isKnown {
			continue
		}
		if _, known := digests[u.Name]; !known {
			digests[u.Name] = u.recipientDigest()
		}
		next := *old
		next.Aside = &Aside{Until: until, Recipient: digests[u.Name], UserIssuer: userIssuer, RefreshTime: old.RefreshTime}
		next.State = CredentialAside
		next.RefreshTime = 0
		next.noteAccountChange(tx)
		next.save(tx, now)
	}
}

// userIssuerOf returns the Aside.UserIssuer for an account. ok is false if its user's identity provider no longer exists.
func (v View) userIssuerOf(c *Credential) (issuer string, ok bool) {
	if c.IsSharedAccount() {
		return "", true
	}
	p, ok := v.IdentityProvider(providerName(c.User()))
	if !ok {
		return "", false
	}
	return p.Issuer, true
}

// setNeedsSignIn changes Aside.NeedsSignIn in a copy of a credential, and returns that copy.
func (r *Credential) setNeedsSignIn(tx *txn, now int64, needs bool) *Credential {
	next, aside := *r, *r.Aside
	aside.NeedsSignIn = needs
	aside.AccessEnded = aside.AccessEnded && needs
	next.Aside = &aside
	next.save(tx, now)
	return &next
}

// reactivateAt brings back the accounts that were set aside from the configuration that an upstream now has again.
func reactivateAt(tx *txn, u *Upstream, now int64) {
	recipient := u.recipientDigest()
	overdue := int64(0)
	for _, c := range credentialsOf(tx, u.Name) {
		if !c.mayReturn(recipient, now) {
			continue
		}
		if c.Aside.RefreshTime != 0 && c.Aside.RefreshTime <= now {
			overdue++
		}
		c.reactivate(tx, u, now, now+overdue*refreshSpacing)
	}
}

// reactivateFor brings back the accounts that waited for a user's sign-in.
func reactivateFor(tx *txn, user string, now int64) {
	for _, c := range credentialsOfUser(tx, user) {
		if c.Aside == nil || !c.Aside.NeedsSignIn {
			continue
		}
		if p, ok := tx.view().IdentityProvider(providerName(user)); !ok || !p.HasUsersOf(c.Aside.UserIssuer) {
			continue // the same subject at another issuer is another person
		}
		c = c.setNeedsSignIn(tx, now, false)
		u, ok := store.Get(tx.db, tableUpstreams, c.Upstream)
		if !ok || !c.mayReturn(u.recipientDigest(), now) {
			continue
		}
		c.reactivate(tx, u, now, now)
	}
}

func (r *Credential) mayReturn(recipient [sha256.Size]byte, now int64) bool {
	return r.Aside != nil && r.Aside.Recipient == recipient && !r.Aside.NeedsSignIn && now < r.Aside.Until
}

// reactivate makes an account usable again. If its refresh is overdue, that is scheduled for refreshTime.
func (r *Credential) reactivate(tx *txn, u *Upstream, now, refreshTime int64) {
	next := *r
	next.State = CredentialActive
	next.RefreshTime = r.Aside.RefreshTime
	next.Aside = nil
	if next.RefreshTime != 0 && next.RefreshTime <= now {
		next.RefreshTime = refreshTime
	}
	next.UpstreamIndex = u.ModifyIndex
	next.noteAccountChange(tx)          // sessions may have begun with another kind of credential meanwhile
	next.Failures, next.Problem = 0, "" // or a call would wait for refreshTime, as for a backoff
	next.save(tx, now)
}

// dropAside drops the tokens of those listed credentials that are set aside, and returns their number.
func dropAside(tx *txn, list []*Credential, state CredentialState, now int64) (dropped int, err error) {
	for _, old := range list {
		if old.Aside == nil {
			continue
		}
		next := *old
		state := state
		if old.AwaitsUser() {
			state = CredentialRevoked
		}
		if err := next.dropTokens(tx, state); err != nil {
			return 0, err
		}
		if state == CredentialRevoked {
			next.RevokedIndex = tx.index
		}
		next.saveDropped(tx, now)
		dropped++
	}
	return dropped, nil
}

// saveDropped stores a credential whose tokens were dropped. It deletes one that had outlived its upstream only by being set aside.
func (r *Credential) saveDropped(tx *txn, now int64) {
	if _, ok := store.Get(tx.db, tableUpstreams, r.Upstream); !ok && !r.IsIdentity() && !r.outlivesUpstream(tx) {
		remove(tx, tableCredentials, r)
		return
	}
	r.save(tx, now)
}

// AccountsAside lists the accounts that are set aside, with the earliest deadline first.
func (v View) AccountsAside() iter.Seq[*Credential] {
	return store.Ascend(v.db, credentialsByAsideDeadline, "")
}

// dropOverdueAccounts drops the tokens of the accounts whose deadline has passed, and returns their number.
func dropOverdueAccounts(tx *txn, now int64) (int, error) {
	var overdue []*Credential
	for c := range tx.view().AccountsAside() {
		if c.Aside.Until > now {
			break
		}
		overdue = append(overdue, c)
	}
	return dropAside(tx, overdue, CredentialEmpty, now)
}
