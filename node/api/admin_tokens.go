package api

import (
	"context"
	"errors"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *api) registerAdminTokens(routes table) {
	handle(routes, operation(ownerOnly, http.MethodGet, "/v1/admin-tokens", "listAdminTokens", "List admin tokens"),
		func(_ context.Context, in *Page) (*wire.List[wire.AdminToken], error) {
			view, idOf := a.Store.Read(), func(t *raftfsm.AdminToken) string { return t.ID }
			return pageOf(*in, raftfsm.From[raftfsm.AdminToken](view, in.After), idOf, func(t *raftfsm.AdminToken) *wire.AdminToken {
				return &wire.AdminToken{
					ID: t.ID, Role: wire.Role(t.Role), Team: t.Team, Name: t.Name, User: t.User, SignIn: t.SignIn, IssuedBy: t.IssuedBy,
					State:   tokenState(view.AdminTokenRevoked(t), t.ExpireTime, a.Clock()),
					Created: wire.Time(t.CreateTime), Expires: wire.Time(t.ExpireTime),
				}
			}), nil
		})

	type issueInput struct{ Body wire.AdminTokenRequest }
	issue := operation(ownerOnly, http.MethodPost, "/v1/admin-tokens", "issueAdminToken", "Issue an admin token")
	issue.DefaultStatus = http.StatusCreated
	handle(routes, issue, func(ctx context.Context, in *issueInput) (*wire.IssuedAdminToken, error) {
		return a.issueAdminToken(ctx, in.Body)
	})
}

func (a *api) issueAdminToken(ctx context.Context, in wire.AdminTokenRequest) (*wire.IssuedAdminToken, error) {
	if (in.Role == wire.RoleTeam) != (in.Team != "") {
		return nil, invalid(manifest.Problems{{Pointer: "/team", Message: "must be given for the role team, and for no other role"}})
	}
	if _, ok := a.Store.Read().Team(in.Team); !ok && in.Team != "" {
		return nil, errNoResource(manifest.KindTeam, in.Team)
	}
	defaultTTL := defaultAdminTTL
	if caller(ctx).local != "" {
		defaultTTL = localAdminTTL
	}
	ttl, err := lifetime(in.TTL, defaultTTL, maxAdminTTL)
	if err != nil {
		return nil, err
	}
	text, hash, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		return nil, err
	}
	record := raftfsm.AdminToken{ID: newID("at"), Hash: hash, Role: string(in.Role), Name: in.Name, ExpireTime: a.Clock().Add(ttl).UnixMilli()}
	who := caller(ctx)
	record.Team = in.Team
	record.User = who.user
	record.Session = who.session
	record.SignIn = who.signIn
	record.IssuedBy = who.tokenID
	command := &raftfsm.PutAdminToken{Time: a.now(), Token: record, CheckedIndex: who.checked}
	what := action{method: "issue", kind: "admin token", name: record.ID + " (" + wire.RoleText(in.Role, in.Team) + ")"}
	if _, err := a.commit(ctx, what, command); err != nil {
		if errors.Is(err, raftfsm.ErrRevoked) {
			return nil, huma.Error403Forbidden("the access of " + who.user + " has just been revoked or signed out: sign in again")
		}
		return nil, err
	}
	return &wire.IssuedAdminToken{
		AdminToken: wire.AdminToken{
			ID: record.ID, Role: in.Role, Name: in.Name, State: wire.TokenActive, Created: wire.Time(command.Time),
			Expires: wire.Time(record.ExpireTime), Team: in.Team, User: record.User, SignIn: command.Token.SignIn, IssuedBy: command.Token.IssuedBy,
		},
		Text: text.ExposeString(),
	}, nil
}
