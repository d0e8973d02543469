package tokens

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (a *API) registerSelf(routes route.Table) {
	anyRole := route.Everyone.AndTeams().EvenIfStale()
	route.Handle(routes, route.Operation(anyRole, http.MethodGet, "/v1/self", "getSelf", "Describe the caller and their permissions"),
		func(ctx context.Context, _ *struct{}) (*wire.Self, error) {
			who := route.Caller(ctx)
			v := a.Store.Read()
			self := wire.Self{Token: who.TokenID, Role: who.Role, User: who.User, Name: who.Local, Needs: routes.RefusedTo(who)}
			self.SignedIn = v.SignedInAdmin(who.TokenID) != nil
			self.Team = who.Team
			self.Workload = who.Workload.ID()
			self.Claims = who.Workload.Claims()
			self.Teams = admins.TeamsOf(v, who.User, a.Clock())
			if t, ok := v.AdminToken(who.TokenID); ok {
				self.Name = t.Name
				self.Expires = wire.Time(t.ExpireTime)
			}
			if u, ok := v.User(who.User); ok {
				self.Name = cmp.Or(u.Name, u.Email, u.ID)
			}
			return &self, nil
		})

	anyRole.EndsOwnToken = func(huma.Context, string) bool { return true }
	logout := route.Operation(anyRole, http.MethodDelete, "/v1/self", "logout",
		"Revoke the caller's own token, if it belongs to a user or a workload")
	route.HandleRaw(routes, logout, func(ctx context.Context, _ *struct{}) (*struct{}, error) {
		who := route.Caller(ctx)
		if who.User == "" && who.Workload == nil { // such a token may be shared, so one holder must not end it by logging out
			return nil, huma.Error409Conflict("this token belongs to no user, so it cannot sign out: use `sallyport revoke token`")
		}
		own := wire.RevocationRequest{Kind: string(raftfsm.RevokeToken), ID: who.TokenID, Reason: "signed out"}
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
	if err != nil || len(body) > maxBytes || route.ReadJSON(body, &in) != nil || in.Kind != string(raftfsm.RevokeToken) {
		return false
	}
	_, text, _ := strings.Cut(ctx.Header("Authorization"), " ")
	return in.ID == tokenID || in.ID == strings.TrimSpace(text)
}
