package permit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file ends a request with a link, at which the user connects an account, grants more scopes or signs in.

const (
	// connectTimeout is how long a call waits for a user who has agreed to connect an account. It is below the 30 seconds after which some
	// clients give up.
	connectTimeout = 25 * time.Second
	// declineHold is how long a user who has declined in the browser is not prompted again. A client repeats its call when its wait ends.
	declineHold = 30 * time.Second
)

var errPaused = errors.New("the user's identity provider has refused their sign-in, or has not confirmed it for 24 hours")

// isUsersRequest excludes lists, handshakes and streams, which editors keep sending by themselves after an account has ended.
func isUsersRequest(req *pipeline.Request) bool { return req.WantsResponse() && !req.IsAboutUpstream() }

// hasDeclined reports whether the user has just declined the link for a request, in the client's prompt or in the browser.
func hasDeclined(req *pipeline.Request) bool {
	if req.ConnectAction != "" && req.ConnectAction != "accept" {
		return true
	}
	return isUsersRequest(req) && req.Node.Declines.HasSince(awaitedCredentialID(req), time.Now().Add(-declineHold))
}

// awaitConnection waits for a user who has agreed to open the link, until they finish or decline.
func (d *Authorized) awaitConnection(ctx context.Context) (credential.Credential, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	ctx, stop := d.req.Node.Declines.Watch(ctx, awaitedCredentialID(d.req), time.Now().Add(-declineHold))
	defer stop()
	return d.awaitCredential(ctx)
}

// explainLink words an credential.ErrConnect for the audit log. The user reads the text too, so it has nothing that a token endpoint said.
func (a *Authority) explainLink(req *pipeline.Request, err error) error {
	name := req.Upstream.Name
	if req.Upstream.Source() != raftfsm.SourceExchange {
		if tokenRefusalOf(err) == "" {
			return err
		}
		cause := "the authorization server no longer accepts it"
		if c, ok := a.cfg.State.Read().Credential(req.AccountCredentialID(req.Upstream)); ok && c.State == raftfsm.CredentialUncertain {
			cause = "the authorization server gave no clear answer to a renewal, which cannot safely be repeated"
		}
		return fmt.Errorf("%w at %s, because %s", credential.ErrConnect, name, cause)
	}
	cause := credential.SignInProblem(a.cfg.State.Read(), req.Caller.UserID(), time.Now())
	switch ask := credential.QuestionOf(err); {
	case ask.Claims != "":
		cause = "the identity provider wants further proof, such as a second factor"
	case ask.Prompt == "consent":
		cause = "the identity provider wants the user's consent"
	case cause == "":
		cause = "the last sign-in is not accepted for this server"
	}
	return signInError(fmt.Sprintf("the user has to sign in again to use %s, because %s", name, cause))
}

// signInError is an credential.ErrConnect whose text does not speak of an account.
type signInError string

func (e signInError) Error() string { return string(e) }
func (signInError) Unwrap() error   { return credential.ErrConnect }

// recordLink audits a request that ends in a link before it has a credential. refusal is the token endpoint's answer, or "".
func (d *Authorized) recordLink(cause error, refusal string) {
	r := d.newRefusedDenial(mcp.CodeConnectNeeded, refusal)
	who := audit.DeniedCaller{Kind: auditrecord.KindUse, Agent: r.Agent}
	if isUsersRequest(d.req) { // a paused user's lists go to all servers at once, and so share one allowance
		who.LinkTo = r.Upstream
	}
	reason := cause.Error()
	if hasDeclined(d.req) {
		reason += "; the link was declined"
	}
	d.appendDenialOf(who, r, reason)
}

// ConnectRequired returns the error that asks the user to connect the account, grant more scopes or sign in.
func (p *Permit) ConnectRequired(cause error, ask credential.Question) error {
	return p.authority.connectRequired(p.req, cause, ask)
}

func (a *Authority) connectRequired(req *pipeline.Request, cause error, ask credential.Question) error {
	name := req.Upstream.Name
	prompt := &pipeline.ConnectPrompt{Reason: "the account at " + name + " has to be connected", URL: a.cfg.ConnectURL(name, req.Caller, ask)}
	prompt.Awaited = a.awaitedAccount(req)
	switch {
	case req.Caller.Paused:
		prompt.Reason = "the user has to sign in again, since their identity provider no longer confirms them"
	case errors.Is(cause, credential.ErrRejected):
		prompt.Reason = name + " rejects the user's key or token, so the account has to be connected again"
	case req.Upstream.Source() == raftfsm.SourceExchange:
		prompt.Reason = "the user has to sign in before " + name + " can be used"
		if !req.Upstream.PresentedToken && (req.Caller.Presented != nil || len(req.Caller.Act) > 0) {
			prompt.Reason += ", because no owner has set spec.credential.presentedToken to exchange the caller's token instead"
		}
	}
	advice := "ask the user to open the address, then call again"
	if hasDeclined(req) {
		prompt.IsDeclined = true
		prompt.Reason = "the request to connect " + name + " was declined, so the call was not made. To connect it after all"
		advice = "do not call again unless the user asks for that"
	}
	e := pipeline.Failure(pipeline.NeedsConnect, mcp.CodeConnectNeeded, prompt.Text(), advice)
	if prompt.URL == "" {
		e.Message = prompt.Reason + ", but this gateway does not know its public address"
		e.Advice = "ask an operator to set spec.publicURL of the Cluster resource"
	}
	e.Connect = prompt
	e.URL = prompt.URL
	e.Err = cause
	return e
}

// awaitedAccount describes the next connection of the account that a request lacks, or the user's next sign-in.
func (a *Authority) awaitedAccount(req *pipeline.Request) pipeline.Awaited {
	id := awaitedCredentialID(req)
	view := a.cfg.State.Read()
	awaited := pipeline.Awaited{
		Credential: id, Generation: view.NextGeneration(id), Deadline: time.Now().Add(pipeline.LinkTimeout).UnixMilli(),
	}
	if req.Caller.Paused {
		awaited.User, awaited.Index = req.Caller.UserID(), view.Index()
	}
	return awaited
}

func awaitedCredentialID(req *pipeline.Request) string {
	if req.Caller.Paused {
		return signInCredentialID(req.Caller.User)
	}
	return req.AccountCredentialID(req.Upstream)
}

func signInCredentialID(user *raftfsm.User) string {
	return raftfsm.CredentialID(raftfsm.IdentityUpstream(user.IdP), raftfsm.UserSubject(user.ID))
}
