package tokens

import (
	"context"
	"errors"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) serveListAdminTokens(_ context.Context, in *route.Page) (*wire.List[wire.AdminToken], error) {
	view := a.Store.Read()
	idOf := func(t *raftfsm.AdminToken) string { return t.ID }
	return route.PageOf(*in, raftfsm.From[raftfsm.AdminToken](view, in.After), idOf, func(t *raftfsm.AdminToken) *wire.AdminToken {
		if t.IsSpent(a.Now()) {
			return nil
		}
		state := tokenState(view.AdminTokenRevoked(t), t.ExpireTime, a.Clock())
		if state == wire.TokenActive && admins.IsTokenPaused(view, t, a.Clock()) {
			state = wire.TokenPaused
		}
		return &wire.AdminToken{
			ID: t.ID, Role: wire.Role(t.Role), Team: t.Team, Name: t.Name, User: t.User, SignIn: t.SignIn, IssuedBy: t.IssuedBy,
			State: state, Created: wire.Time(t.CreateTime), Expires: wire.Time(t.ExpireTime), Workload: t.Workload,
		}
	}), nil
}

type issueAdminTokenInput struct{ Body wire.AdminTokenRequest }

func (a *API) serveIssueAdminToken(ctx context.Context, in *issueAdminTokenInput) (*wire.IssuedAdminToken, error) {
	return a.issueAdminToken(ctx, in.Body)
}

func (a *API) issueAdminToken(ctx context.Context, in wire.AdminTokenRequest) (*wire.IssuedAdminToken, error) {
	if (in.Role == wire.RoleTeam) != (in.Team != "") {
		return nil, route.Invalid(manifest.Problems{{Pointer: "/team", Message: "must be given for the role team, and for no other role"}})
	}
	if _, ok := a.Store.Read().Team(in.Team); !ok && in.Team != "" {
		return nil, route.ErrNoResource(manifest.KindTeam, in.Team)
	}
	defaultTTL := defaultAdminTTL
	if route.Caller(ctx).Local != "" {
		defaultTTL = localAdminTTL
	}
	ttl, err := route.Lifetime(in.TTL, defaultTTL, maxAdminTTL)
	if err != nil {
		return nil, err
	}
	text, hash, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		return nil, err
	}
	record := raftfsm.AdminToken{
		ID: route.NewID("at"), Hash: hash, Role: string(in.Role), Name: in.Name, ExpireTime: a.Clock().Add(ttl).UnixMilli(),
	}
	who := route.Caller(ctx)
	record.Team = in.Team
	record.User = who.User
	record.Session = who.Session
	record.SignIn = who.SignIn
	record.IssuedBy = who.TokenID
	record.Workload = who.Workload.ID()
	record.Claims = who.Workload.Claims()
	record.WorkloadIssuer = who.WorkloadIssuer
	command := &raftfsm.PutAdminToken{Time: a.Now(), Token: record, CheckedIndex: who.Checked}
	what := route.Action{Method: "issue", Kind: "admin token", Name: record.ID + " (" + wire.RoleText(in.Role, in.Team) + ")"}
	if _, err := a.Commit(ctx, what, command); err != nil {
		if errors.Is(err, raftfsm.ErrRevoked) {
			return nil, huma.Error403Forbidden("the access of " + who.User + " has just been revoked or signed out: sign in again")
		}
		return nil, err
	}
	return &wire.IssuedAdminToken{
		AdminToken: wire.AdminToken{
			ID: record.ID, Role: in.Role, Name: in.Name, State: wire.TokenActive, Created: wire.Time(command.Time),
			Expires: wire.Time(record.ExpireTime), Team: in.Team, User: record.User, SignIn: command.Token.SignIn, IssuedBy: command.Token.IssuedBy,
			Workload: record.Workload,
		},
		Text: text.ExposeString(),
	}, nil
}
