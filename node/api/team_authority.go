package api

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkTeamRevocation limits a team to its agents and upstreams, their tokens and credentials, and the admin token in use. agent is the
// agent of the subject, if it has one.
func (a *api) checkTeamRevocation(ctx context.Context, in wire.RevocationRequest, subject, agent string) error {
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
	return huma.Error403Forbidden("a team revokes only its agents and upstreams, and their tokens and credentials: ask an operator")
}
