package permit

import (
	"context"
	"errors"
	"fmt"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// localCredential returns the caller's credential for an upstream, without asking the leader whether an account has just been connected.
func (a *Authority) localCredential(ctx context.Context, req *pipeline.Request, u *raftfsm.Upstream) (credential.Credential, error) {
	if presented.Applies(u, req.Caller) {
		return a.presentedCredential(ctx, req, u, nil)
	}
	return a.cfg.Credentials.LocalCredential(ctx, u, req.Caller.UserID())
}

// replaceCredential returns a replacement for a credential that the upstream has refused.
func (a *Authority) replaceCredential(ctx context.Context, req *pipeline.Request, old credential.Credential) (credential.Credential,
	error,
) {
	if presented.Applies(req.Upstream, req.Caller) {
		return a.presentedCredential(ctx, req, req.Upstream, &old)
	}
	return a.cfg.Credentials.Rejected(ctx, req.Upstream, req.Caller.UserID(), old)
}

// findPresentedCredential is findCredential for a caller whose own token is exchanged.
func (d *Authorized) findPresentedCredential(ctx context.Context) (credential.Credential, error) {
	u := d.req.Upstream
	credential, err := d.authority.presentedCredential(ctx, d.req, u, nil)
	switch {
	case !d.authority.isCurrent(u):
		err = errReconfigured(u)
	case err != nil && ctx.Err() == nil:
		d.recordRefusal(pipeline.CodeIfDisclosed(d.req, err), err, tokenRefusalOf(err))
	}
	return credential, err
}

// presentedCredential returns the credential for which the caller's own token has been exchanged. refused is the one that the upstream has
// just refused, or nil. A failure never falls back to the stored sign-in, which would bypass the provider's conditional access.
func (a *Authority) presentedCredential(
	ctx context.Context, req *pipeline.Request, u *raftfsm.Upstream, refused *credential.Credential,
) (credential.Credential, error) {
	credential, err := a.cfg.Presented.Credential(ctx, u, req.Caller, forwardedCall(req), refused)
	if err != nil && ctx.Err() == nil {
		err = presentedFailure(req, err)
	}
	return credential, err
}

// presentedFailure returns the error that a caller sees when its token has not been exchanged. It never offers a sign-in link.
func presentedFailure(req *pipeline.Request, err error) error {
	failure, ok := errors.AsType[*presented.Failure](err)
	switch {
	case errors.Is(err, identity.ErrExpired):
		return err
	case errors.Is(err, cluster.ErrRefused):
		return pipeline.CredentialFailure(req, err, pipeline.BlameGateway)
	case errors.Is(err, presented.ErrNoAnswer):
		e := pipeline.Failure(pipeline.Stale, mcp.CodeStale, presented.ErrNoAnswer.Error(), "try again, or call another node")
		e.Err = err
		return e
	case !ok:
		return credentialFailure(req, err)
	}
	named := fmt.Errorf("server %s: %w", req.Upstream.Name, failure)
	switch failure.Kind {
	case presented.InsufficientClaims:
		e := pipeline.InsufficientClaims(named.Error(), failure.Claims)
		e.Err = named
		return e
	case presented.InvalidToken:
		return pipeline.Unauthorized(named)
	case presented.Refused:
		e := pipeline.Failure(pipeline.Refused, mcp.CodeDenied, named.Error(), "call with another token, or ask an operator of this gateway")
		e.IsForModel = req.Is("tools/call")
		e.Err = named
		return e
	}
	return pipeline.CredentialFailure(req, failure, pipeline.BlameGateway)
}
