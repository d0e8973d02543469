package credentials

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Refresher renews credentials at an operator's request.
type Refresher interface {
	// ForceRefresh starts the refresh of a credential that has a refresh token, even if refreshes are paused.
	ForceRefresh(*raftfsm.Credential)
	// FetchAgain replaces a credential that needs no refresh token.
	FetchAgain(context.Context, *raftfsm.Credential) error
}

// refreshTimeout is how long the API waits for the outcome of a refresh.
const refreshTimeout = 30 * time.Second

type refreshInput struct {
	ID string `path:"id" maxLength:"512" doc:"Percent-encoded."`
}

type refreshOutput struct {
	Status int
	Body   wire.RefreshAnswer
}

func (a *API) serveRefreshCredential(ctx context.Context, in *refreshInput) (*refreshOutput, error) {
	answer, err := a.refresh(ctx, in.ID)
	if err != nil {
		return nil, err
	}
	out := &refreshOutput{Status: http.StatusOK, Body: *answer}
	if answer.Outcome == wire.RefreshPending {
		out.Status = http.StatusAccepted
	}
	return out, nil
}

func (a *API) refresh(ctx context.Context, id string) (*wire.RefreshAnswer, error) {
	if err := a.RequireOwnCredential(ctx, id); err != nil {
		return nil, err
	}
	v := a.Store.Read()
	id, err := lookup.FindCredential(ctx, v, id, lookup.FindUser)
	if err != nil {
		return nil, err
	}
	if c, ok := v.Credential(id); ok && canFetchAgain(v, c) {
		return a.fetchAgain(ctx, c)
	}
	since, err := a.requestRefresh(ctx, id)
	if err != nil {
		return nil, err
	}
	if c, ok := a.Store.Read().Credential(id); ok && c.ModifyIndex <= since {
		a.Refresher.ForceRefresh(c)
	}
	return a.awaitRefresh(ctx, id, since)
}

// canFetchAgain reports whether the gateway can replace c by itself, from the upstream's client or a user's sign-in.
func canFetchAgain(v raftfsm.View, c *raftfsm.Credential) bool {
	u, ok := v.Upstream(c.Upstream)
	if !ok || c.State == raftfsm.CredentialRevoked {
		return false
	}
	return (u.Grant.IsFetched() && c.Subject == raftfsm.SubjectGateway) || (u.Grant.OnBehalf() && !c.Shared())
}

func (a *API) fetchAgain(ctx context.Context, c *raftfsm.Credential) (*wire.RefreshAnswer, error) {
	var failure error
	err := a.AuditAndRun(ctx, route.Action{Method: "refresh", Kind: "credential", Name: c.ID}, func() error {
		bounded, cancel := context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
		failure = a.Refresher.FetchAgain(bounded, c)
		return failure
	})
	if err != nil && (failure == nil || errors.Is(failure, cluster.ErrNotLeader)) {
		return nil, err
	}
	now, ok := a.Store.Read().Credential(c.ID)
	if !ok {
		return nil, errCredentialDeleted(c.ID)
	}
	answer := &wire.RefreshAnswer{Outcome: wire.RefreshRenewed, Credential: NewCredential(now)}
	if failure != nil {
		answer.Credential.Problem = failure.Error()
	}
	if now.Generation == c.Generation || now.State != raftfsm.CredentialActive {
		answer.Outcome = wire.RefreshFailed
		answer.Advice = "the gateway tries again when a call needs a new token"
	}
	return answer, nil
}

func errCredentialDeleted(id string) error {
	return huma.Error410Gone(fmt.Sprintf("credential %s has just been deleted, together with its server", id))
}

// requestRefresh marks a credential as due for a refresh, unless one is already in flight. It returns a Raft index after which the outcome
// will be stored.
func (a *API) requestRefresh(ctx context.Context, id string) (since uint64, err error) {
	for attempt := 1; ; attempt++ {
		v := a.Store.Read()
		if first, ok := v.Repeated(cluster.RequestOf(ctx, (*raftfsm.RequestRefresh)(nil))); ok && first.Err == nil {
			return first.Index, nil // a retry: the first request succeeded, but its response was lost
		}
		c, ok := v.Credential(id)
		if !ok && attempt == 1 && a.Replica.CatchUp(ctx) == nil {
			continue // the user may have just connected it through another node
		}
		if !ok || !route.Caller(ctx).MaySeeCredential(c) {
			return 0, huma.Error404NotFound(fmt.Sprintf("there is no credential %q: list the credentials to find its id", id))
		}
		if problem := notRefreshable(v, c); problem != "" {
			return 0, huma.Error409Conflict(fmt.Sprintf("credential %s cannot be refreshed: %s", id, problem))
		}
		if c.Attempt != nil {
			return c.Attempt.BeginIndex, nil
		}
		command := &raftfsm.RequestRefresh{Time: a.Now(), Credential: id, Generation: c.Generation}
		since, err = a.Commit(ctx, route.Action{Method: "refresh", Kind: "credential", Name: id}, command)
		if !errors.Is(err, raftfsm.ErrConflict) || attempt >= route.MaxAttempts {
			return since, err
		}
	}
}

// notRefreshable explains why c cannot be refreshed and what to do instead, or returns "" if it can be refreshed.
func notRefreshable(v raftfsm.View, c *raftfsm.Credential) string {
	switch {
	case c.AwaitsUser():
		return awaitedSignIn(c)
	case c.Aside != nil:
		return NewCredential(c).Problem + "; otherwise " + replacementAdvice(v, c)
	case c.Shared() && c.Subject != raftfsm.SubjectGateway:
		return fmt.Sprintf("it is a fixed value; to replace it, apply server %s with the new one", c.Upstream)
	case c.Grant == raftfsm.GrantStatic && c.State == raftfsm.CredentialActive:
		return fmt.Sprintf("it is a fixed value; to replace it, apply server %s with the new one in credential.header.value", c.Upstream)
	case c.State != raftfsm.CredentialActive:
		return fmt.Sprintf("it is %s; %s", c.State, replacementAdvice(v, c))
	case len(c.RefreshHash) > 0:
		return ""
	case c.Problem != "":
		return fmt.Sprintf("%s; when it expires, %s", c.Problem, replacementAdvice(v, c))
	default:
		return "its authorization server gave no refresh token; when it expires, " + replacementAdvice(v, c)
	}
}

// replacementAdvice returns advice on how to replace a credential that is no longer usable.
func replacementAdvice(v raftfsm.View, c *raftfsm.Credential) string {
	switch {
	case c.IsIdentity():
		return "the user has to sign in again"
	case c.IsSharedAccount():
		return "an administrator must reconnect it, at " + credential.ConnectPage(v, c.Upstream)
	case c.Subject != raftfsm.SubjectGateway:
		return "the user has to connect again, at " + credential.ConnectPage(v, c.Upstream)
	case c.State == raftfsm.CredentialRevoked, c.Grant == raftfsm.GrantStatic:
		return applyAgain(c)
	default:
		return "the gateway requests a new one when a call needs it"
	}
}

func applyAgain(c *raftfsm.Credential) string {
	return fmt.Sprintf("apply server %s again to obtain a new one", c.Upstream)
}

// awaitRefresh waits, for at most refreshTimeout, until the outcome of a refresh is stored after the Raft index since.
func (a *API) awaitRefresh(ctx context.Context, id string, since uint64) (*wire.RefreshAnswer, error) {
	bounded, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	for {
		v := a.Store.Read()
		changed := v.WatchCredential(id)
		c, ok := v.Credential(id)
		if !ok {
			return nil, errCredentialDeleted(id)
		}
		if answer := outcomeOf(v, c, since); answer.Outcome != wire.RefreshPending || changed.Wait(bounded) != nil {
			return answer, nil
		}
	}
}

// outcomeOf derives the outcome of a refresh that was requested or begun at the Raft index since.
func outcomeOf(v raftfsm.View, c *raftfsm.Credential, since uint64) *wire.RefreshAnswer {
	answer := &wire.RefreshAnswer{Credential: NewCredential(c)}
	switch {
	case c.State != raftfsm.CredentialActive:
		answer.Outcome = wire.RefreshLost
		answer.Advice = replacementAdvice(v, c)
	case c.ModifyIndex <= since || c.Attempt != nil:
		answer.Outcome = wire.RefreshPending
		answer.Advice = "the refresh is under way: check the credential again shortly"
	case c.Failures > 0:
		answer.Outcome = wire.RefreshFailed
		answer.Advice = "the gateway will retry; if failures continue, check the authorization server"
	default:
		answer.Outcome = wire.RefreshRenewed
	}
	return answer
}
