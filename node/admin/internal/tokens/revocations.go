package tokens

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxSubjectLength limits the names and ids of subjects. Only a token's value can be longer.
const maxSubjectLength = 512

func validateRevocation(in wire.RevocationRequest) error {
	switch kind := raftfsm.SubjectKind(in.Kind); {
	case in.Now && kind != raftfsm.RevokeCredential:
		return huma.Error422UnprocessableEntity("now applies only to credentials: omit it for kind " + in.Kind)
	case kind == raftfsm.RevokeToken:
		return nil
	case in.WithIssued:
		return huma.Error422UnprocessableEntity(msgOnlyAdminTokensIssue)
	case tokenref.IsWholeToken(in.ID): // the audit log would record it as the subject's name
		return huma.Error422UnprocessableEntity("the id is a token: revoke it with the kind token")
	case utf8.RuneCountInString(in.ID) > maxSubjectLength:
		return huma.Error422UnprocessableEntity(fmt.Sprintf("the id has more than %d characters", maxSubjectLength))
	}
	return nil
}

func (a *API) registerRevocations(routes route.Table) {
	type listInput struct {
		After uint64 `query:"after" doc:"Only those after this index."`
		Limit int    `query:"limit" minimum:"1" maximum:"10000" default:"1000"`
	}
	route.Handle(routes, route.Operation(route.Everyone.AndTeams(), http.MethodGet, "/v1/revocations", "listRevocations",
		"List revocations, oldest first"),
		func(ctx context.Context, in *listInput) (*wire.List[wire.Revocation], error) {
			out := &wire.List[wire.Revocation]{Items: []*wire.Revocation{}}
			for r := range a.Store.Read().RevocationsAfter(in.After) {
				if !route.Caller(ctx).MaySeeRevocation(r.Kind) {
					continue
				}
				// One change can revoke several agents at the same index. Keep them on one page, since the next page starts after an index.
				if n := len(out.Items); n >= in.Limit && out.Items[n-1].Index != r.CreateIndex {
					break
				}
				out.Items = append(out.Items, &wire.Revocation{
					ID: r.ID, Kind: r.Kind.Noun(), Of: r.Subject, Reason: r.Reason, By: r.By, Index: r.CreateIndex, Time: wire.Time(r.CreateTime),
					Superseded: r.Superseded, Suspend: r.Suspends || r.Kind == raftfsm.SuspendAgent,
				})
			}
			return out, nil
		})

	type revokeInput struct{ Body wire.RevocationRequest }
	type revokeOutput struct {
		Status int
		Body   wire.RevocationAnswer
	}
	revokers := route.Operators.AndTeams().EvenIfStale()
	revokers.EndsOwnToken = revokesOwnToken
	revoke := route.Operation(revokers, http.MethodPost, wire.PathRevocations, "revoke",
		"Revoke a token, an agent, a credential or all access of a user")
	revoke.Description += " Any admin token may revoke itself." +
		" The kinds upstream and everything stop calls until they are admitted again." +
		" With suspend, a user's accounts are set aside for seven days, and an agent keeps its tokens while its calls are refused." +
		" State committed: every node whose state is fresh enforces the revocation." +
		" State pending: the confirmed nodes enforce it, and the others will once a majority of voters has committed it." +
		" State superseded: the subject was granted access again before the commit, so nothing was revoked."
	route.HandleRaw(routes, revoke, func(ctx context.Context, in *revokeInput) (*revokeOutput, error) {
		answer, err := a.revoke(ctx, in.Body, false)
		if err != nil {
			return nil, err
		}
		out := &revokeOutput{Status: http.StatusCreated, Body: *answer}
		if answer.State == revocation.StatePending {
			out.Status = http.StatusAccepted
		}
		return out, nil
	})
}

// revokeNow releases the credential's deferred token revocations, so that they are sent to the authorization server immediately. It returns
// raftfsm.ErrNotFound if there are none.
func (a *API) revokeNow(ctx context.Context, credential, reason string) (index uint64, err error) {
	if err := a.Replica.CatchUp(ctx); err != nil {
		return 0, err
	}
	err = raftfsm.ErrNotFound
	_, subject, _ := strings.Cut(credential, ":")
	for d := range a.Store.Read().PendingTokenRevocationsOf(subject) {
		if d.Credential() != credential {
			continue
		}
		command := &raftfsm.PutPendingTokenRevocation{Time: a.Now(), ID: d.ID, Now: true}
		at, failed := a.Commit(ctx, route.Action{Method: "revoke", Kind: "credential", Name: credential, Reason: reason}, command)
		switch {
		case failed == nil:
			index = at
			err = nil
		case !errors.Is(failed, raftfsm.ErrNotFound): // ErrNotFound means that the token has just been revoked
			return 0, failed
		}
	}
	return index, err
}

// revoke carries out a request. isSignOut is as RevokeRequest.SignOut.
func (a *API) revoke(ctx context.Context, in wire.RevocationRequest, isSignOut bool) (*wire.RevocationAnswer, error) {
	if err := validateRevocation(in); err != nil {
		return nil, err
	}
	if err := checkSuspension(ctx, a.Store.Read(), in); err != nil {
		return nil, err
	}
	subject, agent, ended, err := a.resolveSubject(ctx, in)
	if err != nil {
		return nil, err
	}
	if err := a.checkTeamRevocation(ctx, in, subject, agent); err != nil {
		return nil, err
	}
	var warning string
	if in.Kind == string(raftfsm.RevokeUser) {
		ended, warning = lookup.RevokedUser(a.Store.Read(), subject)
	}
	who := route.Caller(ctx)
	before := a.Store.Read()
	request := revoker.Request{
		Kind: raftfsm.SubjectKind(in.Kind), Subject: subject, Reason: in.Reason, By: who.String(), Wait: in.Wait, SignOut: isSignOut,
		Record: who.AuditRecord(),
	}
	request.Record.Agent = agent
	if in.Suspend {
		request, ended = a.asSuspension(before, request)
	}
	if _, ok := before.AdminToken(subject); in.WithIssued || (ok && request.Kind == raftfsm.RevokeToken && !isSignOut) {
		return a.revokeAdminToken(ctx, request, ended, in.WithIssued)
	}
	p, err := a.Cluster.Revoke(ctx, request)
	if err == nil && p.State == revocation.StateCommitted && in.Kind == string(raftfsm.RevokeCredential) {
		if err := a.RememberRevoked(ctx, before, subject); err != nil {
			a.Log.WarnContext(ctx, "cannot remember a revoked value, so only an operator can replace it", "credential", subject, "error", err)
		}
	}
	if in.Now && (errors.Is(err, raftfsm.ErrNotFound) || (err == nil && p.State == revocation.StateCommitted)) {
		index, left := a.revokeNow(ctx, subject, in.Reason)
		switch {
		case errors.Is(left, raftfsm.ErrNotFound): // no token is left to revoke at the authorization server
		case left != nil:
			return nil, fmt.Errorf("revoke credential %s at its authorization server now: %w", subject, left)
		case err != nil: // the credential was deleted with its upstream, and only its tokens remained
			return &wire.RevocationAnswer{
				ID: subject, State: revocation.StateCommitted, Index: index, Confirmed: []string{}, Ended: "remaining tokens of " + ended,
				Recorded: true,
			}, nil
		}
	}
	if errors.Is(err, raftfsm.ErrNotFound) {
		return nil, a.noSubjectToRevoke(in.Kind, subject)
	}
	if err != nil {
		return nil, err
	}
	answer := a.followRevocation(ctx, request, p, ended)
	answer.Warning = warning
	return answer, nil
}

// followRevocation logs a submitted revocation, keeps it for queries about its progress, and returns the first answer.
func (a *API) followRevocation(ctx context.Context, r revoker.Request, p revoker.Ended, ended string) *wire.RevocationAnswer {
	a.Log.InfoContext(ctx, "admin change",
		"method", "revoke", "kind", string(r.Kind), "name", r.Subject, "by", route.Caller(ctx).Short(), "state", p.State, "index", p.Index)
	f := followed{Ended: p, kind: r.Kind, description: ended}
	if r.Kind == raftfsm.RevokeUser {
		f.leftovers = lookup.Leftovers(a.Store.Read(), r.Subject, a.Clock())
	}
	a.followed.Put(p.ID, f)
	return a.revocationAnswer(f)
}

func (a *API) revocationAnswer(f followed) *wire.RevocationAnswer {
	p := f.Ended
	out := &wire.RevocationAnswer{
		ID: p.ID, Origin: p.Origin, State: p.State, Index: p.Index, Confirmed: p.Confirmed, Missing: p.Missing,
		Ended: f.description, Recorded: p.Recorded, Leftovers: f.leftovers,
	}
	if out.Confirmed == nil {
		out.Confirmed = []string{}
	}
	if len(p.Missing) > 0 {
		a.describeMissing(out, p.Progress)
	}
	return out
}

// describeMissing adds what the nodes that have not confirmed may still serve, and until when.
func (a *API) describeMissing(out *wire.RevocationAnswer, p revocation.Progress) {
	v := a.Store.Read()
	allowance := a.Cluster.LongestAllowance()
	var bounds []time.Duration
	var stops []time.Time
	for _, node := range p.Missing {
		bound := v.MaxStalenessOf(node, a.Cluster.MaxStaleness())
		bounds = append(bounds, bound)
		switch removed, isRemoved := p.Removed[node]; {
		case isRemoved:
			out.Removed = append(out.Removed, node)
			stops = append(stops, removed.Stops)
		case p.State == revocation.StateCommitted:
			stops = append(stops, p.StopServing.Add(max(allowance-bound, 0)))
		default:
			stops = append(stops, a.Clock().Add(max(allowance, bound)))
		}
	}
	out.StopsServing = slices.MaxFunc(stops, time.Time.Compare).UTC()
	out.Stopped = !out.StopsServing.After(a.Clock())
	out.OnStale = servedStale(v, slices.Min(bounds))
}

// resolveSubject resolves the request to the subject's id, the affected agent and a readable description. This replica may lag, so an
// unknown agent or credential is left for the Raft command to check, and an unknown token is looked up again after catching up.
func (a *API) resolveSubject(ctx context.Context, in wire.RevocationRequest) (id, agent, ended string, err error) {
	id, agent, ended, err = a.knownSubject(ctx, in)
	var answer huma.StatusError
	if !errors.As(err, &answer) || answer.GetStatus() != http.StatusNotFound {
		return id, agent, ended, err
	}
	if err := a.CatchUp(ctx); err != nil {
		return "", "", "", err
	}
	return a.knownSubject(ctx, in)
}

func (a *API) knownSubject(ctx context.Context, in wire.RevocationRequest) (id, agent, ended string, err error) {
	v := a.Store.Read()
	switch in.Kind {
	case string(raftfsm.RevokeUser):
		if in.Exact {
			return in.ID, "", "", nil
		}
		id, err = lookup.FindLeaver(ctx, v, in.ID)
		return id, "", "", err
	case string(raftfsm.RevokeAgent):
		_, tokens := lookup.LiveTokens(v, in.ID, a.Clock())
		return in.ID, in.ID, fmt.Sprintf("agent %s with %s", in.ID, tokens), nil
	case string(raftfsm.RevokeCredential):
		id, err = lookup.FindCredential(ctx, v, in.ID, lookup.FindUser)
		return id, "", "credential " + id, err
	case string(raftfsm.RevokeUpstream):
		return in.ID, "", fmt.Sprintf("the use of server %s, until `sallyport admit server %[1]s`", in.ID) + otherNames(v, in.ID), nil
	case string(raftfsm.RevokeEverything):
		return raftfsm.Everything, "", "the use of all servers, until `sallyport admit everything`", nil
	}
	return a.knownToken(ctx, v, in.ID)
}

// otherNames names the upstreams through which the server of a stopped upstream can still be called, or returns "".
func otherNames(v raftfsm.View, stopped string) string {
	u, ok := v.Upstream(stopped)
	if !ok {
		return ""
	}
	var names []string
	for other := range v.Upstreams() {
		_, isStopped := v.Stopped(other.Name)
		if !isStopped && other.Name != stopped && references.IsSameServer(other, u) {
			names = append(names, other.Name)
		}
	}
	if names == nil {
		return ""
	}
	return "; its server can still be called as " + wire.ShortList(names)
}

// noSubjectToRevoke is nothingToRevoke, but explains that the access through presented tokens has no stored credential.
func (a *API) noSubjectToRevoke(kind, subject string) error {
	name, user, isOfUser := strings.Cut(subject, ":"+raftfsm.UserSubject(""))
	if u, ok := a.Store.Read().Upstream(name); kind == string(raftfsm.RevokeCredential) && isOfUser && ok && u.PresentedToken {
		return huma.Error404NotFound(fmt.Sprintf(
			"server %s stores no credential for this user, because it exchanges the tokens that callers present: "+
				"end the user's access with `sallyport revoke user '%s'`", name, user))
	}
	return nothingToRevoke(kind)
}

func nothingToRevoke(kind string) error {
	if k, err := manifest.ParseKind(kind); err == nil {
		kind = k.Noun()
	}
	return huma.Error404NotFound("there is no such " + kind + ": list them to find the id")
}

// servedStale returns the upstreams that a node keeps serving while it is cut off from the leader, and so may serve despite a revocation.
func servedStale(v raftfsm.View, maxStaleness time.Duration) (names []string) {
	for u := range v.Upstreams() {
		if access.Allowance(v, u) > maxStaleness {
			names = append(names, u.Name)
		}
	}
	return names
}

// checkTeamRevocation limits a team to its agents and upstreams, their tokens and credentials, and the admin token in use. agent is the
// agent of the subject, if it has one.
func (a *API) checkTeamRevocation(ctx context.Context, in wire.RevocationRequest, subject, agent string) error {
	switch kind := raftfsm.SubjectKind(in.Kind); {
	case route.Caller(ctx).Role != wire.RoleTeam, kind == raftfsm.RevokeToken && subject == route.Caller(ctx).TokenID:
		return nil
	case in.Now:
		return huma.Error403Forbidden("a team cannot revoke with now, which may end the user's other connections: omit it")
	case kind == raftfsm.RevokeToken, kind == raftfsm.RevokeAgent:
		return a.RequireOwn(ctx, manifest.KindAgent, agent)
	case kind == raftfsm.RevokeUpstream:
		return a.RequireOwn(ctx, manifest.KindUpstream, subject)
	case kind == raftfsm.RevokeCredential:
		return a.RequireOwnCredential(ctx, subject)
	}
	return huma.Error403Forbidden("a team revokes only its agents and servers, and their tokens and credentials: ask an operator")
}
