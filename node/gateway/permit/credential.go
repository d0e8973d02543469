package permit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/cloud"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// CheckAccount returns an error if no credential is available for the request, for example because the user must connect an account. Unlike
// Permit, it records no use of the credential.
func (d *Authorized) CheckAccount(ctx context.Context) error {
	_, err := d.findCredential(ctx)
	return err
}

// RequireAccount returns the error that asks the user to connect an account, if that is necessary. It is for a request that cannot be
// authorized until the upstream's tools have been listed.
func (a *Authority) RequireAccount(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	if !req.Upstream.PerUser() {
		return nil
	}
	return (&Authorized{authority: a, req: req, out: out}).CheckAccount(ctx)
}

// AwaitAccount blocks until the caller's user has an account that the upstream does not reject, or has signed in again.
func (d *Authorized) AwaitAccount(ctx context.Context) error {
	if _, err := d.awaitCredential(ctx); err != nil {
		return credentialFailure(d.req, err)
	}
	return nil
}

func (d *Authorized) findCredential(ctx context.Context) (credential.Credential, error) {
	a := d.authority
	req := d.req
	if req.Caller.Paused {
		d.recordLink(errPaused, "")
		return credential.Credential{}, a.connectRequired(req, errPaused, credential.Question{Prompt: "login"})
	}
	if presented.Applies(req.Upstream, req.Caller) {
		return d.findPresentedCredential(ctx)
	}
	find := Credentials.Credential
	if req.IsAboutUpstream() { // a list is served from local state, and a client that listens is notified when the account arrives
		find = Credentials.LocalCredential
	}
	held, err := find(a.cfg.Credentials, ctx, req.Upstream, req.Caller.UserID())
	if err == nil && (req.ConnectAction == "accept" || req.IsConnectTool()) { // the user is on the way to replace the credential
		err = a.checkNotRejected(req)
	}
	if errors.Is(err, credential.ErrConnect) && req.ConnectAction == "accept" {
		held, err = d.awaitConnection(ctx)
	}
	switch refusal := tokenRefusalOf(err); {
	case errors.Is(err, credential.ErrConnect):
		cause := a.explainLink(req, err)
		if isUsersRequest(req) {
			d.recordLink(cause, refusal)
		}
		err = a.connectRequired(req, cause, credential.QuestionOf(err))
	case err != nil && ctx.Err() == nil:
		a.cfg.Logger.Warn("a call has no credential", "upstream", req.Upstream.Name, "error", withoutRefusal(err))
		reason := errNoToken(req, withoutRefusal(err))
		err = credentialFailure(req, err)
		code := mcp.CodeUpstream
		if errors.Is(err, cluster.ErrStale) {
			code = mcp.CodeStale
		}
		d.recordRefusal(code, reason, refusal)
	case err == nil && !a.isCurrent(req.Upstream):
		err = errReconfigured(req.Upstream)
	}
	return held, err
}

func (d *Authorized) awaitCredential(ctx context.Context) (credential.Credential, error) {
	cfg := &d.authority.cfg
	req := d.req
	for {
		changed := cfg.State.Read().WatchCredential(req.AccountCredentialID(req.Upstream))
		current, err := cfg.Policies.Refresh(req)
		var held credential.Credential
		switch {
		case err != nil:
		case current.Caller.Paused:
			err = credential.ErrConnect
			changed = cfg.State.Read().WatchCredential(signInCredentialID(req.Caller.User))
		default:
			held, err = d.authority.localCredential(ctx, req, req.Upstream)
			err = cmp.Or(err, d.authority.checkNotRejected(req))
		}
		if !errors.Is(err, credential.ErrConnect) || changed.Wait(ctx) != nil {
			return held, err
		}
	}
}

// credentialFailure returns the error that a caller sees when no credential could be obtained. It omits the token endpoint's address and
// error description, which are for operators.
func credentialFailure(req *pipeline.Request, err error) error {
	failed, fromEndpoint := errors.AsType[*tokenclient.Error](err)
	switch {
	case fromEndpoint && failed.Verdict == provider.InvalidClient && req.Upstream.ClientID != "":
		// The gateway replaces only a client that it has registered itself.
		return pipeline.CredentialFailure(req, errNoToken(req, withoutDescription(failed)), pipeline.BlameConfiguration)
	case fromEndpoint && failed.Outcome == tokenclient.Refused:
		err = errNoToken(req, withoutDescription(failed))
	case errors.Is(err, cluster.ErrStale), errors.Is(err, cluster.ErrNoLeader), errors.Is(err, cluster.ErrNotLeader):
		problem := req.Upstream.Name + " needs a new token, but this node is cut off from the cluster's leader, which alone obtains tokens"
		failure := pipeline.Failure(pipeline.Stale, mcp.CodeStale, problem, "try again, or call another node")
		failure.Err = cluster.ErrStale
		return failure
	case errors.Is(err, credential.ErrNeedsOperator):
		return pipeline.CredentialFailure(req, errNoToken(req, err), pipeline.BlameConfiguration)
	case fromEndpoint, !errors.Is(err, credential.ErrNoCredential) && !errors.Is(err, context.DeadlineExceeded):
		err = pipeline.NewFault("needs a token, but its authorization server cannot be used")
	default:
		err = errNoToken(req, err)
	}
	return pipeline.CredentialFailure(req, err, pipeline.BlameGateway)
}

// errNoToken introduces the reason why a request has no credential, unless that reason already names the upstream.
func errNoToken(req *pipeline.Request, cause error) error {
	if !errors.Is(cause, credential.ErrNoCredential) {
		cause = fmt.Errorf("the gateway cannot get a token for %s (%w)", req.Upstream.Name, cause)
	}
	return pipeline.AlreadyNamed(cause)
}

// ClaimsChallenge returns an error that asks for a new sign-in, or a new presented token, if the upstream's 401 response demands further
// claims, such as multi-factor authentication. Otherwise it returns nil.
func (t *Attempt) ClaimsChallenge(resp *http.Response) error {
	claims := oauthmeta.ParseChallenge(resp.Header).Claims
	if !t.permit.req.Upstream.Source().IsFromSignIn() || claims == "" || t.containsSecret(claims) {
		return nil
	}
	if req := t.permit.req; req.Upstream.SharedAccount { // the caller cannot sign in for that account
		cause := pipeline.NewFault("wants further claims about the shared account, such as a second factor")
		return pipeline.CredentialFailure(req, cause, pipeline.BlameConfiguration)
	}
	if req := t.permit.req; presented.Applies(req.Upstream, req.Caller) {
		return pipeline.InsufficientClaims("server "+req.Upstream.Name+" wants further claims about the user", claims)
	}
	cause := errors.New(t.permit.req.Upstream.Name + " wants further claims about the user")
	return t.permit.ConnectRequired(cause, credential.Question{Claims: claims})
}

// ScopeChallenge returns an error if a 403 response asks for more scopes (MCP, Step-Up Authorization Flow). Otherwise it is nil.
func (t *Attempt) ScopeChallenge(resp *http.Response) error {
	req := t.permit.req
	if req.Upstream.Grant != raftfsm.GrantAuthorizationCode || resp.StatusCode != http.StatusForbidden {
		return nil
	}
	challenge := oauthmeta.ParseChallenge(resp.Header)
	if !challenge.InsufficientScope() || len(challenge.Scopes) == 0 || t.containsSecret(strings.Join(challenge.Scopes, " ")) {
		return nil
	}
	stored, ok := t.permit.authority.cfg.State.Read().Credential(t.credential.ID)
	if !ok {
		stored = &raftfsm.Credential{}
	}
	scopes, hasMore := discovery.StepUp(strings.Fields(stored.Scope), challenge)
	if hasMore && req.Upstream.SharedAccount {
		return pipeline.CredentialFailure(req, &credential.ScopeError{Scopes: scopes}, pipeline.BlameConfiguration)
	}
	refused := slices.DeleteFunc(slices.Clone(challenge.Scopes), func(scope string) bool { return !wasRefusedTwice(stored, scope) })
	if len(refused) > 0 {
		cause := pipeline.NewFault("wants the scopes " + strings.Join(refused, " ") +
			", which its authorization server has not granted to the user, who was asked twice")
		return pipeline.UpstreamFailure(req, cause, "ask the authorization server's administrator to grant them, then connect the account again")
	}
	if !hasMore {
		return nil // asking for scopes that the user already has would be an endless loop
	}
	cause := errors.New(req.Upstream.Name + " wants the scopes " + strings.Join(scopes, " "))
	return t.permit.ConnectRequired(cause, credential.Question{Scopes: scopes})
}

// IsRefused reports whether a response asks for a credential, or for another than the one that was sent.
func (t *Attempt) IsRefused(resp *http.Response) bool {
	if t.permit.req.Upstream.IsREST() { // its redirect may follow an effect, whatever challenge that carries
		return resp.StatusCode == http.StatusUnauthorized
	}
	return oauthmeta.AsksForCredential(resp.StatusCode, resp.Header)
}

// minAWSSessionAge keeps an upstream that refuses every session from causing a request to AWS STS for each call.
const minAWSSessionAge = 10 * time.Second

// AWSRefusal returns the type of the error with which AWS has refused a signed request, or "", and whether to try a new session.
func (t *Attempt) AWSRefusal(resp *http.Response) (errorType string, shouldRenew bool) {
	if t.credential.AWS == nil || (resp.StatusCode != http.StatusForbidden && resp.StatusCode != http.StatusUnauthorized) {
		return "", false
	}
	errorType = cloud.AWSErrorType(resp.Header)
	stored, ok := t.permit.authority.cfg.State.Read().Credential(t.credential.ID)
	if !ok || !cloud.IsAWSTokenError(errorType) {
		return errorType, false
	}
	obtained := time.UnixMilli(cmp.Or(stored.ObtainTime, stored.ModifyTime))
	return errorType, stored.Generation != t.credential.Generation || time.Since(obtained) >= minAWSSessionAge
}

// RenewForLaterCalls replaces the attempt's credential, for a request that is not sent again.
func (t *Attempt) RenewForLaterCalls(ctx context.Context) {
	_, _ = t.permit.authority.replaceCredential(ctx, t.permit.req, t.credential) // after a failure, the next refusal tries again
}

// containsSecret reports whether text from the upstream contains the credential. Such text must not go into the connect URL, which the
// agent sees.
func (t *Attempt) containsSecret(text string) bool {
	return string(t.Secrets().Mask([]byte(text))) != text
}

// wasRefusedTwice reports whether the provider has twice failed to grant a scope after the user consented. Once is not conclusive, because
// the user may have left a box unchecked.
func wasRefusedTwice(c *raftfsm.Credential, scope string) bool {
	first := slices.Index(c.Refused, scope)
	return first >= 0 && slices.Contains(c.Refused[first+1:], scope)
}
