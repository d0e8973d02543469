// Package presented exchanges the user's access token that comes with a call for an upstream's token (spec.credential.presentedToken).
//
// Only voters hold client secrets. The node that serves a call asks its Cache, which asks a voter's Exchanger. The Exchanger verifies the
// call again, and returns the upstream's token sealed for that node's region. The result serves only the bearer token that brought it, and
// is never replicated.
package presented

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathExchange is the path of a Request between nodes.
const PathExchange = "/credentials/exchange"

// maxLifetime limits the use of an upstream's token, which need not have a known expiry.
const maxLifetime = time.Hour

// Applies reports whether a caller reaches an upstream with the presented token, instead of with the user's stored sign-in.
func Applies(u *raftfsm.Upstream, caller identity.Caller) bool {
	return u.PresentedToken && caller.Presented != nil
}

// Request asks a voter to exchange the token of a call.
type Request struct {
	Call identity.ForwardedCall `json:"call"`
	// Configuration is the upstream's ConfigurationIndex at the asking node, and Index the Raft index of that node's state.
	Configuration uint64 `json:"configuration"`
	Index         uint64 `json:"index"`
}

// Response carries either the upstream's token or a Failure.
type Response struct {
	Sealed map[string][]byte `json:"sealed,omitempty"`
	// Lifetime is a duration, because the clocks of the two nodes may differ.
	Lifetime time.Duration `json:"lifetime,omitempty"`
	Failure  *Failure      `json:"failure,omitempty"`
}

// Exchanger exchanges presented tokens on a voter.
type Exchanger struct {
	State keyrings.Source
	Keys  credential.Keys
	// Verify is assertion.Issuer.Verify, and Subject is identity.Authenticator.Subject.
	Verify func(
		ctx context.Context, from cluster.Peer, call identity.ForwardedCall, index uint64,
	) (*raftfsm.Upstream, identity.Caller, error)
	Subject func(ctx context.Context, token string) (identity.Subject, error)
	Manager *credential.Manager
	Logger  *slog.Logger
}

// Exchange answers a Request of the node from. If that node may not make the request, the error wraps cluster.ErrRefused.
func (x *Exchanger) Exchange(ctx context.Context, from cluster.Peer, r Request) (Response, error) {
	u, caller, err := x.Verify(ctx, from, r.Call, r.Index)
	if err != nil {
		return Response{}, err
	}
	node, isMember := x.State.Read().Node(from.ID)
	if !isMember || !Applies(u, caller) {
		return Response{}, fmt.Errorf("%w: the call has no token that server %s may exchange", cluster.ErrRefused, u.Name)
	}
	if u.ConfigurationIndex() != r.Configuration { // the token could be for another server than the one that the node would send it to
		return Response{}, fmt.Errorf("%w: the configuration of server %s has just changed", cluster.ErrStale, u.Name)
	}
	got, failure := x.exchange(ctx, u, caller, r.Call)
	if failure != nil {
		return Response{Failure: failure}, nil
	}
	resp := Response{Lifetime: maxLifetime}
	if !got.Expiry.IsZero() {
		resp.Lifetime = min(time.Until(got.Expiry), maxLifetime)
	}
	resp.Sealed, err = x.Keys.SealFor([]string{node.Region}, got.AccessToken, keyOf(u, caller).binding())
	return resp, err
}

func (x *Exchanger) exchange(
	ctx context.Context, u *raftfsm.Upstream, caller identity.Caller, call identity.ForwardedCall,
) (tokenclient.Response, *Failure) {
	if failure := checkRevoked(x.State.Read(), u, caller); failure != nil {
		return tokenclient.Response{}, failure
	}
	token, failure := x.providerToken(ctx, caller, call)
	if failure != nil {
		return tokenclient.Response{}, failure
	}
	got, err := x.Manager.ExchangePresented(ctx, u, caller.User, token)
	if err != nil {
		failure = failureOf(u, err)
		failure.Refusal = credential.RefusalOf(err)
		if failure.Refusal != "" { // the server's words belong in the audit record, where redactions apply
			err = failure
		}
		x.Logger.Warn("cannot exchange a presented token", "upstream", u.Name, "agent", caller.Agent.Name, "user", caller.UserID(), "error", err)
		return tokenclient.Response{}, failure
	}
	return got, nil
}

// providerToken returns the identity provider's token of a verified call.
func (x *Exchanger) providerToken(ctx context.Context, caller identity.Caller, call identity.ForwardedCall) (crypto.Secret, *Failure) {
	if !caller.Presented.IsTraded {
		bearer, _ := identity.BearerToken(call.Header) // Verify has accepted the header
		return crypto.SecretString(bearer), nil
	}
	if len(caller.Presented.Sealed) == 0 {
		return crypto.Secret{}, &Failure{
			Kind: Refused, Message: "the user's token was too large to be kept in the traded one: call with the identity provider's token itself",
		}
	}
	token, err := x.Keys.Named(raftfsm.KeyringControl).Open(caller.Presented.Sealed, subjectBinding(caller.UserID()))
	if err != nil {
		return crypto.Secret{}, &Failure{Kind: InvalidToken, Message: "the key that sealed the user's token has been retired: trade it again"}
	}
	subject, err := x.Subject(ctx, token.ExposeString())
	switch {
	case errors.Is(err, identity.ErrUnavailable):
		return crypto.Secret{}, &Failure{Kind: Unavailable, Message: identity.ErrUnavailable.Error()}
	case err != nil, subject.User != caller.UserID():
		return crypto.Secret{}, &Failure{Kind: InvalidToken, Message: "the user's token that was traded is no longer valid: trade a new one"}
	}
	return token, nil
}

// checkRevoked refuses a token that the provider may have issued before the last revocation of the user's credential.
func checkRevoked(view raftfsm.View, u *raftfsm.Upstream, caller identity.Caller) *Failure {
	id := raftfsm.CredentialID(u.Name, raftfsm.UserSubject(caller.UserID()))
	if !view.Revoked(raftfsm.RevokeCredential, id, raftfsm.Now) && !caller.Presented.MayPredate(revocationTime(view, id)) {
		return nil
	}
	return &Failure{
		Kind: InvalidToken, Message: "the user's access has been revoked: get a token that was issued at least a minute after the revocation",
	}
}

// revocationTime returns when a credential was last revoked, in Unix milliseconds, or 0.
func revocationTime(view raftfsm.View, id string) int64 {
	c, ok := view.Credential(id)
	switch {
	case !ok || c.RevokedIndex == 0:
		return 0
	case c.State == raftfsm.CredentialRevoked:
		return c.ModifyTime
	}
	// A sign-in has replaced the credential since, which leaves the time only in the revocation's own record.
	for r := range view.RevocationsAfter(c.RevokedIndex - 1) {
		if r.CreateIndex == c.RevokedIndex {
			return r.CreateTime
		}
		break
	}
	return 0
}
