package api

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// effectiveRole returns the highest role that both the token's role and its user's current admin role include.
func (a *api) effectiveRole(t *raftfsm.AdminToken) (wire.Role, error) {
	own := wire.Role(t.Role)
	if own == wire.RoleTeam {
		if err := a.checkTeamToken(t); err != nil {
			return "", err
		}
	}
	if t.User == "" || own == wire.RoleTeam {
		return own, nil
	}
	name, err := admins.RoleOf(a.Store.Read(), t.User, a.Clock())
	switch given := wire.Role(name); {
	case err != nil:
		return "", err
	case own == wire.RoleBackup && given != wire.RoleOwner:
		return "", fmt.Errorf("%s, who issued this backup token, is no longer an owner: ask an owner for a new one", t.User)
	case own == wire.RoleAuditor && given == wire.RoleOperator && !admins.IsAuditor(a.Store.Read(), t.User, a.Clock()),
		own == wire.RoleOperator && given == wire.RoleAuditor:
		return wire.RoleViewer, nil
	case slices.Index(wire.RankedRoles(), given) < slices.Index(wire.RankedRoles(), own):
		return given, nil
	}
	return own, nil
}

// alsoAudits reports whether a token comes from the sign-in of an operator who is an auditor too. A token that was issued with a role has
// only that role.
func (a *api) alsoAudits(t *raftfsm.AdminToken) bool {
	isOperator := wire.Role(t.Role) == wire.RoleOperator
	return isOperator && t.EndsAtLogout() && admins.IsAuditor(a.Store.Read(), t.User, a.Clock())
}

func (a *api) registerSelf(routes table) {
	anyRole := everyone.andTeams().evenIfStale()
	handle(routes, operation(anyRole, http.MethodGet, "/v1/self", "getSelf", "Describe the caller and their permissions"),
		func(ctx context.Context, _ *struct{}) (*wire.Self, error) {
			who, v := caller(ctx), a.Store.Read()
			self := wire.Self{Token: who.tokenID, Role: who.role, User: who.user, Name: who.local, Needs: routes.refusedTo(who)}
			self.Team, self.Teams = who.team, admins.TeamsOf(v, who.user, a.Clock())
			if t, ok := v.AdminToken(who.tokenID); ok {
				self.Name, self.Expires = t.Name, wire.Time(t.ExpireTime)
			}
			if u, ok := v.User(who.user); ok {
				self.Name = cmp.Or(u.Name, u.Email, u.ID)
			}
			return &self, nil
		})

	anyRole.endsOwnToken = func(huma.Context, string) bool { return true }
	logout := operation(anyRole, http.MethodDelete, "/v1/self", "logout", "Revoke the caller's own token, if it belongs to a user")
	logout.DefaultStatus = http.StatusNoContent
	handleRaw(routes, logout, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		if caller(ctx).user == "" { // a token that belongs to no user may be shared, so one holder must not end it by logging out
			return nil, huma.Error409Conflict("this token belongs to no user, so it cannot sign out: use `sallyport revoke token`")
		}
		own := wire.RevocationRequest{Kind: string(raftfsm.RevokeToken), ID: caller(ctx).tokenID, Reason: "signed out"}
		_, err := a.revoke(ctx, own, true)
		return nil, err
	})
}

// revokesOwnToken reports whether the body is a RevocationRequest for the caller's token, by id or by text. The body stays readable.
func revokesOwnToken(ctx huma.Context, tokenID string) bool {
	const maxBytes = 4 << 10
	r, _ := humago.Unwrap(ctx)
	body, err := io.ReadAll(io.LimitReader(r.Body, maxBytes+1))
	r.Body = io.NopCloser(bytes.NewReader(body)) // if the body was longer, the request is refused
	var in wire.RevocationRequest
	if err != nil || len(body) > maxBytes || readJSON(body, &in) != nil || in.Kind != string(raftfsm.RevokeToken) {
		return false
	}
	_, text, _ := strings.Cut(ctx.Header("Authorization"), " ")
	return in.ID == tokenID || in.ID == strings.TrimSpace(text)
}

// refusedTo returns the lowest role of each operation that the caller may not use.
func (routes table) refusedTo(who principal) map[string]wire.Role {
	needs := map[string]wire.Role{}
	for _, path := range routes.OpenAPI().Paths {
		for _, o := range []*huma.Operation{path.Get, path.Put, path.Post, path.Delete} {
			if o == nil {
				continue
			}
			if may, _ := o.Metadata[accessKey].(authz); !may.anonymous && !who.may(may) {
				needs[o.OperationID] = wire.RankedRoles()[slices.IndexFunc(wire.RankedRoles(), may.permits)]
			}
		}
	}
	return needs
}
