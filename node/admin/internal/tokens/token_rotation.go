package tokens

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const defaultOverlap = 24 * time.Hour

type rotateInput struct {
	ID   string `path:"id" maxLength:"128" doc:"The token's id, its name if that is unique, or sha256: and its SHA-256 in hex."`
	Body wire.RotationRequest
}

func (a *API) serveRotateToken(ctx context.Context, in *rotateInput) (*wire.RotatedToken, error) {
	return a.rotateToken(ctx, in.ID, in.Body)
}

func (a *API) rotateToken(ctx context.Context, reference string, in wire.RotationRequest) (*wire.RotatedToken, error) {
	overlap := defaultOverlap
	if in.Overlap != nil {
		overlap = time.Duration(*in.Overlap)
	}
	if overlap < 0 || overlap > maxTTL {
		return nil, route.Invalid(manifest.Problems{{Pointer: "/overlap", Message: fmt.Sprintf("%s is not between 0s and %s", overlap, maxTTL)}})
	}
	old, err := a.rotatableToken(ctx, reference)
	if err != nil {
		return nil, err
	}
	text, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		return nil, err
	}
	now := a.Clock()
	command := &raftfsm.RotateGatewayToken{
		Time: now.UnixMilli(), Old: old.ID, EndTime: now.Add(overlap).UnixMilli(), ID: route.NewID("gt"), Hash: hash,
		IssuingUser: route.Caller(ctx).IssuingUser(a.Store.Read()),
	}
	if old.ExpireTime != 0 { // give the new token the same lifetime as the old one
		command.ExpireTime = command.Time + old.ExpireTime - old.CreateTime
	}
	what := route.Action{
		Method: "rotate", Kind: "token", Name: command.ID, Agent: old.Agent, User: old.User, Reason: "in the place of " + old.ID,
	}
	switch _, err := a.Commit(ctx, what, command); {
	case errors.Is(err, raftfsm.ErrConflict), errors.Is(err, raftfsm.ErrRevoked), errors.Is(err, raftfsm.ErrExpired),
		errors.Is(err, raftfsm.ErrNotFound):
		return nil, huma.Error409Conflict("token " + old.ID + " has just been replaced or revoked: list the tokens to check")
	case err != nil:
		return nil, err
	}
	v := a.Store.Read()
	next, ok := v.GatewayToken(command.ID)
	ends, still := v.GatewayToken(old.ID)
	if !ok || !still {
		return nil, huma.Error409Conflict(fmt.Sprintf("agent %q has just been deleted, together with its tokens", old.Agent))
	}
	return &wire.RotatedToken{IssuedToken: wire.IssuedToken{Token: *a.token(v, next), Text: text.ExposeString()}, Old: *a.token(v, ends)}, nil
}

// rotatableToken resolves reference to exactly one active or paused gateway token that has not been rotated yet.
func (a *API) rotatableToken(ctx context.Context, reference string) (*raftfsm.GatewayToken, error) {
	v := a.Store.Read()
	ids, err := lookup.ResolveTokens(v, reference)
	if err != nil {
		return nil, err
	}
	if t := route.Caller(ctx).TeamIn(v); t != nil && len(ids) > 1 { // another team may have given a token the same name
		ids = slices.DeleteFunc(ids, func(id string) bool {
			token, ok := v.GatewayToken(id)
			return !ok || !manifest.Owns(t, manifest.KindAgent, token.Agent)
		})
	}
	switch len(ids) {
	case 0:
		return nil, huma.Error404NotFound("there is no such token: list the tokens to find its id")
	case 1:
	default:
		return nil, huma.Error409Conflict(fmt.Sprintf("%q names several tokens: give the id of one of %s", reference, strings.Join(ids, ", ")))
	}
	old, ok := v.GatewayToken(ids[0])
	switch {
	case !ok:
		return nil, huma.Error409Conflict(ids[0] + " is not a gateway token: only gateway tokens can be rotated")
	case old.SelfIssued:
		return nil, huma.Error409Conflict(fmt.Sprintf("token %s was created by its user, and cannot be rotated: "+
			"ask them to create a new one at /connect, and end this one with `sallyport revoke token %[1]s`", old.ID))
	case old.ReplacedBy != "":
		return nil, huma.Error409Conflict(fmt.Sprintf("token %s has been replaced by %s: rotate that one", old.ID, old.ReplacedBy))
	}
	if state := a.token(v, old).State; state != wire.TokenActive && state != wire.TokenPaused {
		return nil, huma.Error409Conflict(fmt.Sprintf("token %s is %s: issue a new one", old.ID, state))
	}
	return old, nil
}
