package permit

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AddAssertion adds the caller's identity assertion to the attempt's credential, if the upstream receives one. Each HTTP request takes its
// own, because a permit can outlive an assertion.
func (t *Attempt) AddAssertion(ctx context.Context) error {
	req := t.permit.req
	if !req.Upstream.Assertion.Enabled {
		return nil
	}
	var err error
	t.assertion, err = t.permit.authority.assert(ctx, req, assertion.RecipientOf(req.Upstream))
	return err
}

// assert returns an assertion about the caller of an authorized request.
func (a *Authority) assert(ctx context.Context, req *pipeline.Request, to assertion.Recipient) (*assertion.Token, error) {
	token, err := a.cfg.Assertions.Get(ctx, to, req.Caller, forwardedCall(req))
	if err == nil || ctx.Err() != nil {
		return token, err
	}
	a.cfg.Logger.Warn("a request has no identity assertion", "upstream", req.Upstream.Name, "error", err)
	if errors.Is(err, assertion.ErrNoIssuer) {
		cause := pipeline.NewFault("cannot be used, because "+assertion.ErrNoIssuer.Error(), err)
		return nil, pipeline.CredentialFailure(req, cause, pipeline.BlameConfiguration)
	}
	if errors.Is(err, cluster.ErrRefused) {
		return nil, pipeline.CredentialFailure(req, fmt.Errorf("no identity assertion: %w", err), pipeline.BlameGateway)
	}
	return nil, fmt.Errorf("%w, and no voter has signed an identity assertion", cluster.ErrStale)
}

func forwardedCall(req *pipeline.Request) identity.ForwardedCall {
	call := identity.ForwardedCall{
		Upstream: req.Upstream.Name, Toolset: req.Scope.Toolset, Era: req.Client.Era, RemoteAddr: req.Client.RemoteAddr, Admin: req.Admin,
		Header: http.Header{"Authorization": req.Client.Header["Authorization"]},
	}
	for _, name := range req.Upstream.PassHeaders {
		call.Header[name] = req.Client.Header[name]
	}
	return call
}

// sentCredential returns the attempt's credential together with its assertion.
func (t *Attempt) sentCredential() credential.Credential {
	c := t.credential
	if t.assertion == nil {
		return c
	}
	field := credential.Field{Name: assertion.Header, Value: t.assertion.JWT}
	if t.permit.req.Upstream.Grant == raftfsm.GrantAssertion {
		field = credential.Field{Name: "Authorization", Value: field.Value.WithPrefix("Bearer ")}
	}
	c.Header = append(c.Header[:len(c.Header):len(c.Header)], field)
	return c
}

// MayUseInCall is MayUse for a call that another node serves. It implements assertion.Issuer.MayUse.
func (p *Policies) MayUseInCall(caller identity.Caller, u *raftfsm.Upstream, call identity.ForwardedCall) bool {
	client := pipeline.Client{Era: call.Era, Header: call.Header, RemoteAddr: call.RemoteAddr}
	return p.MayUse(&pipeline.Request{Caller: caller, Client: client, Began: time.Now(), Upstream: u}, u)
}
