package permit

import (
	"context"
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file handles an account or key that its upstream rejects, and that only its user can replace.

// IsKeyForbidden reports whether status 403 in response to a method rejects the user's own key, as it does at many servers. Only a
// handshake or the tool list shows that, because a server may forbid a single tool to a good key. With Retry-After, the status is a rate
// limit. A user's key cannot be renewed, so the request is never sent again.
func (t *Attempt) IsKeyForbidden(method string, resp *http.Response) bool {
	if resp.StatusCode != http.StatusForbidden || t.permit.req.Upstream.Source() != raftfsm.SourcePersonalKey {
		return false
	}
	return (auditrecord.IsHandshake(method) || method == "tools/list") && resp.Header.Get("Retry-After") == ""
}

// ConfirmRejection is for a request that has failed with credential.ErrRejected. It records the rejection if the request proves one, and
// reports whether this or an earlier request has done so.
//
// The request then stops counting as a use of the credential, so that a stream which waits for the replacement does not end with it.
func (p *Permit) ConfirmRejection(ctx context.Context) bool {
	a, req := p.authority, p.req
	if req.IsEssential() {
		a.cfg.Credentials.RecordRejection(ctx, req.Upstream, req.Caller.UserID(), p.Attempt().credential)
	} else if a.checkNotRejected(req) == nil {
		return false
	}
	terms := p.guard.Terms()
	terms.Credentials = access.CredentialUse{}
	p.guard.SetTerms(terms)
	return true
}

// checkNotRejected returns credential.ErrConnect if the caller's user has to replace their credential.
func (a *Authority) checkNotRejected(req *pipeline.Request) error {
	c, ok := a.cfg.State.Read().Credential(req.AccountCredentialID(req.Upstream))
	if ok && credential.MustBeReplaced(req.Upstream, c) {
		return fmt.Errorf("%w at %s, because %w", credential.ErrConnect, req.Upstream.Name, credential.ErrRejected)
	}
	return nil
}
