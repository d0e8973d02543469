package raftfsm

import (
	"cmp"
	"errors"
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// A self-issued token is a gateway token that its user has created in a browser. No operator has vouched for it, so it rests on the user's
// sign-in, as the authorization of an editor does, and ends in the same events. It ends for good: if it returned with the next sign-in,
// the victim of a takeover would bring the attacker's token back.

// ErrBeyondSelfService means that a self-issued token is paused: its agent no longer has self-service, or allows a lifetime that the token
// has outlived. Only its user could replace the token, so it is kept, and works again if the edit of the agent is undone.
var ErrBeyondSelfService = errors.New("the agent's selfService no longer allows the token")

// MaxSelfIssuedTokens is how many self-issued tokens a user can have, including paused ones.
const MaxSelfIssuedTokens = 20

// OffersSelfService reports whether users may create tokens of the agent now.
func (a *Agent) OffersSelfService() bool { return a.SelfServiceMillis > 0 && !a.IsBlocked() }

// SelfServiceAgents lists by name the agents of which users may create tokens now.
func (v View) SelfServiceAgents() iter.Seq[*Agent] {
	return store.Lookup(v.db, selfServiceAgents, flagKey(true))
}

// GatewayTokensFrom lists the self-issued tokens that derive from a sign-in, which has the form of Session.Provider.
func (v View) GatewayTokensFrom(signIn string) iter.Seq[*GatewayToken] {
	return store.Lookup(v.db, gatewayTokensBySignIn, signIn)
}

// prepareSelfIssued checks a token that a user creates, and binds it to their sign-in. The session must still exist, because a revocation
// of the user ends only the tokens that were committed before it.
func (c *PutGatewayToken) prepareSelfIssued(tx *txn, agent *Agent) error {
	t := &c.Token
	session, ok := store.Get(tx.db, tableSessions, c.BrowserSession)
	if !ok || session.User != t.User || !agent.OffersSelfService() {
		return ErrRevoked
	}
	if t.ExpireTime <= c.Time || t.ExpireTime > c.Time+agent.SelfServiceMillis {
		return ErrInvalid
	}
	valid, ended := tx.view().selfIssuedTokensOf(t.User, c.Time)
	if slices.ContainsFunc(valid, func(other *GatewayToken) bool { return other.Name == t.Name }) {
		return ErrExists
	}
	if len(valid) >= MaxSelfIssuedTokens {
		return ErrConflict
	}
	// Revoked tokens otherwise stay until they expire, so a user could grow the state by creating and ending them in a loop.
	if excess := len(ended) - MaxSelfIssuedTokens; excess > 0 {
		slices.SortStableFunc(ended, func(a, b *GatewayToken) int { return cmp.Compare(a.ModifyIndex, b.ModifyIndex) })
		removeEach(tx, tableGatewayTokens, slices.Values(ended[:excess]))
	}
	t.SelfIssued = true
	t.Session = session.Provider
	return nil
}

func (v View) selfIssuedTokensOf(user string, now int64) (valid, ended []*GatewayToken) {
	for t := range v.GatewayTokensFor(user) {
		switch {
		case !t.SelfIssued:
		case v.IsGatewayTokenLive(t, now):
			valid = append(valid, t)
		default:
			ended = append(ended, t)
		}
	}
	return valid, ended
}

// revokeSelfIssued revokes the self-issued ones among some tokens.
func revokeSelfIssued(tx *txn, now int64, tokens iter.Seq[*GatewayToken]) {
	for t := range tokens {
		if t.SelfIssued && t.RevokedIndex == 0 {
			t.revoke(tx, now)
		}
	}
}

func (v View) isBeyondSelfService(t *GatewayToken, now int64) bool {
	if !t.SelfIssued {
		return false
	}
	longest := v.AgentOrEmpty(t.Agent).SelfServiceMillis
	return longest == 0 || t.CreateTime+longest <= now // the first test holds even if this node's clock is behind
}

// GatewayTokenExpiry returns when a token stops working under its agent's current setting, in Unix milliseconds. For a paused token, it
// returns until when the token can come back. 0 means never.
func (v View) GatewayTokenExpiry(t *GatewayToken, now int64) int64 {
	if !t.SelfIssued || v.isBeyondSelfService(t, now) {
		return t.ExpireTime
	}
	return min(t.ExpireTime, t.CreateTime+v.AgentOrEmpty(t.Agent).SelfServiceMillis)
}

// limitSelfIssued writes an agent's setting into the tokens that users have already created, as long as the cluster may have nodes that
// judge a token by its record alone.
func limitSelfIssued(tx *txn, now int64, a *Agent) {
	if tx.view().Has(FeatureKeptOwnTokens) {
		return
	}
	tokens := tx.view().GatewayTokensOf(a.Name)
	if a.SelfServiceMillis == 0 {
		revokeSelfIssued(tx, now, tokens)
		return
	}
	for t := range tokens {
		if !t.Outlasts(a) {
			continue
		}
		next := *t
		next.ExpireTime = t.CreateTime + a.SelfServiceMillis
		next.ModifyIndex, next.ModifyTime = tx.index, now
		put(tx, tableGatewayTokens, &next)
	}
}

// Outlasts reports whether the token is self-issued, and has a longer lifetime than the agent allows.
func (t *GatewayToken) Outlasts(a *Agent) bool {
	return t.SelfIssued && t.ExpireTime-t.CreateTime > a.SelfServiceMillis
}

// nameForOperators returns the name by which operators can refer to the token. A user's choice must not make the name or the id of another
// token ambiguous.
func (t *GatewayToken) nameForOperators() string {
	if t.SelfIssued {
		return ""
	}
	return t.Name
}
