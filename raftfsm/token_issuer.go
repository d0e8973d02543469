package raftfsm

import (
	"errors"
	"iter"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// An administrator sees every token that they issue, and may keep a copy. Two kinds therefore depend on that person's own access: gateway
// tokens for other users, and join tokens. A suspension, a deactivation, a revocation and a refused sign-in revoke them. After a routine
// event, such as a password change, they are only paused, because the next sign-in shows that the person has not left.
//
// Tokens without a user do not depend on their issuer, because production runs on them.

// ErrIssuerAway means that a token is paused, and ErrIssuerRevoked that it will never work again.
var (
	ErrIssuerAway    = errors.New("the administrator who issued the token must sign in again")
	ErrIssuerRevoked = errors.New("the administrator who issued the token has been revoked since")
)

// DependsOnIssuer reports whether the token is paused and revoked with the access of its IssuingUser.
func (t *GatewayToken) DependsOnIssuer() bool {
	return t.IssuingUser != "" && t.User != "" && t.User != t.IssuingUser
}

// GatewayTokensIssuedBy lists the gateway tokens that a user has issued or rotated as an administrator.
func (v View) GatewayTokensIssuedBy(user string) iter.Seq[*GatewayToken] {
	return store.Lookup(v.db, gatewayTokensByIssuer, user)
}

// MayOmitIssuer reports whether a token is so old that it would not name the user who issued it.
func (v View) MayOmitIssuer(t *GatewayToken) bool {
	return !t.SelfIssued && t.IssuingUser == "" && (v.Level16Time() == 0 || t.CreateTime < v.Level16Time())
}

// IsAway reports whether a person has lost their access in any way, and has not signed in since. Pending revocations count.
func (v View) IsAway(user string) bool {
	u, ok := v.User(user)
	if !ok {
		return true
	}
	granted := u.GrantIndex
	for _, alias := range v.AliasesOf(u) {
		granted = max(granted, alias.GrantIndex)
	}
	standing := v.StandingOf(u)
	return standing.IsBlocked || standing.RevokedIndex > granted || v.RefusedTime(u) != 0
}

// revokeIssuedBy revokes the tokens that depend on a user's access.
func revokeIssuedBy(tx *txn, now int64, user string) {
	if !tx.view().Has(FeatureTokenIssuers) {
		return
	}
	for t := range tx.view().GatewayTokensIssuedBy(user) {
		if t.DependsOnIssuer() && t.RevokedIndex == 0 {
			t.revoke(tx, now)
		}
	}
	for t := range store.Lookup(tx.db, joinTokensByIssuer, user) {
		if t.Usable(now) {
			t.cancel(tx)
		}
	}
}

// issuer returns the id of the user who created a join token, or "". Before FeatureTokenIssuers, only By named them.
func (t *JoinToken) issuer() string {
	rest, isOfUser := strings.CutPrefix(t.By, "user ")
	if t.IssuingUser != "" || !isOfUser {
		return t.IssuingUser
	}
	user, _, _ := strings.Cut(rest, " with admin token ")
	return user
}

// CheckJoinTokenIssuer returns ErrIssuerRevoked or ErrIssuerAway if a join token must admit no node because of the person who created it.
func (v View) CheckJoinTokenIssuer(t *JoinToken) error {
	switch user := t.issuer(); {
	case user == "":
		return nil
	case !v.Has(FeatureTokenIssuers) && v.hasOutlivedIssuer(t): // earlier releases apply the log too, so no command can cancel it yet
		return ErrIssuerRevoked
	case v.IsAway(user):
		return ErrIssuerAway
	}
	return nil
}

// hasOutlivedIssuer reports whether the user who created a join token has been revoked or deleted since.
func (v View) hasOutlivedIssuer(t *JoinToken) bool {
	u, ok := v.User(t.issuer())
	return t.issuer() != "" && (!ok || u.RevokedIndex > t.CreateIndex)
}

// cancelJoinTokensOfLeavers catches up on the revocations from before FeatureTokenIssuers.
func cancelJoinTokensOfLeavers(tx *txn, now int64) {
	for t := range tx.view().JoinTokens() {
		if t.Usable(now) && tx.view().hasOutlivedIssuer(t) {
			t.cancel(tx)
		}
	}
}
