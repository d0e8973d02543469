package route

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// authenticate returns middleware that identifies the caller, by admin token or local socket, and enforces the operation's access rule.
func (s *Server) authenticate(routes huma.API) func(huma.Context, func(huma.Context)) {
	refuse := func(ctx huma.Context, status int, detail string) {
		if status == http.StatusUnauthorized {
			ctx.SetHeader("WWW-Authenticate", "Bearer")
		}
		if err := huma.WriteErr(routes, ctx, status, detail); err != nil {
			s.Log.DebugContext(ctx.Context(), "cannot write the response", "error", err)
		}
	}
	return func(ctx huma.Context, next func(huma.Context)) {
		needs, ok := ctx.Operation().Metadata[accessKey].(Access)
		if !ok {
			refuse(ctx, http.StatusForbidden, "this operation has no access rule, so it is refused for all roles")
			return
		}
		if needs.anonymous {
			next(huma.WithValue(ctx, principalKey{}, Principal{Address: audit.AddressOf(ctx.RemoteAddr())}))
			return
		}
		who, status, problem := s.identify(ctx)
		who.Address = audit.AddressOf(ctx.RemoteAddr())
		who.ByHand = ctx.Header(wire.HeaderByHand) == "true"
		isIdentified := problem == "" || who.Suspended
		lacksRole := isIdentified && !needs.Permits(who.Role)
		ownTokenOnly := lacksRole && needs.EndsOwnToken != nil && who.TokenID != "" && needs.EndsOwnToken(ctx, who.TokenID)
		ctx = huma.WithValue(ctx, principalKey{}, who)
		if problem != "" && !ownTokenOnly {
			// Record rejected tokens, so that operators can find clients that still use a revoked one.
			if status == http.StatusUnauthorized && ctx.Header("Authorization") != "" {
				s.AuditRefusal(ctx.Context(), ctx.Operation().OperationID, "", problem)
			}
			refuse(ctx, status, problem)
			return
		}
		if needs.lasting && who.Workload != nil {
			refuse(ctx, http.StatusForbidden, "a workload may not issue tokens or restore a backup, because that access would outlast its job: "+
				"have a person do this, or use a stored admin token")
			return
		}
		previews := needs.Previews && slices.Contains(Everyone.Roles, who.Role) && ctx.Query("dryRun") == "true"
		isPermittedLocally := who.Local != "" && needs.Local
		if !who.May(needs) && !previews && !ownTokenOnly && !isPermittedLocally {
			s.Log.WarnContext(ctx.Context(), "admin request denied", "by", who.Short(), "role", who.Role, "operation", ctx.Operation().OperationID)
			why := fmt.Sprintf("the role %s may not do this", who.Role)
			if who.Local != "" {
				why = "local administration of an edge may only read, and make the edge leave"
			}
			refuse(ctx, http.StatusForbidden, why+": use a token of the role "+RoleList(needs))
			return
		}
		if err := s.Replica.Fresh(); err != nil && !needs.stale {
			refuse(ctx, http.StatusServiceUnavailable, msgStale)
			return
		}
		next(huma.WithContext(ctx, cluster.WithAuthor(ctx.Context(), who.TokenID)))
	}
}

func (s *Server) identify(ctx huma.Context) (who Principal, status int, problem string) {
	if l, ok := wire.LocalOf(ctx.Context()); ok {
		return Principal{Local: l.String(), Role: l.Role}, 0, ""
	}
	index := s.Store.Read().Index()
	token, status, problem := s.adminToken(ctx.Context(), ctx.Header("Authorization"))
	if token != nil {
		who.TokenID = token.ID
		who.tokenName = token.Name
		who.User = token.User
		who.SignIn = token.SignIn
		who.Workload = admins.WorkloadOf(token)
	}
	if problem != "" {
		return who, status, problem
	}
	var err error
	who.Role, err = s.EffectiveRole(token)
	if err != nil {
		who.Suspended = true
		return who, http.StatusUnauthorized, err.Error()
	}
	who.Team = token.Team
	who.Audits = s.AlsoAudits(token)
	if who.User != "" {
		who.Checked = max(index, token.CreateIndex)
	}
	return who, 0, ""
}

// adminToken authenticates an Authorization header. On failure it returns an HTTP status and a message for the client, which reveals
// nothing about other tokens. A token that is known but invalid is returned too, for the audit log.
func (s *Server) adminToken(ctx context.Context, authorization string) (token *raftfsm.AdminToken, status int, problem string) {
	scheme, text, _ := strings.Cut(authorization, " ")
	text = strings.TrimSpace(text)
	if !strings.EqualFold(scheme, "Bearer") || text == "" {
		return nil, http.StatusUnauthorized, "send an admin token: Authorization: Bearer spa_..."
	}
	kind, hash, err := crypto.ParseToken(text)
	switch {
	case err != nil && tokenref.JWTStart.MatchString(text):
		return nil, http.StatusUnauthorized, "this is not an admin token: trade a workload's token for one at POST " + wire.PathLogin
	case err != nil:
		return nil, http.StatusUnauthorized, "this is not an admin token: admin tokens begin with spa_; check that it is complete"
	case kind == crypto.GatewayToken:
		return nil, http.StatusUnauthorized, "this is a gateway token, which is valid only at /mcp: the admin API needs an admin token (spa_...)"
	}
	known, ok := s.Store.Read().AdminTokenByHash(hash)
	if !ok {
		// The token is unknown here, but may have just been issued through another node. Catch up with the leader before refusing it.
		if s.Replica.CatchUp(ctx) != nil {
			return nil, http.StatusServiceUnavailable, "this node does not know the admin token, " +
				"and cannot reach the leader to look it up: repeat the request"
		}
		known, ok = s.Store.Read().AdminTokenByHash(hash)
	}
	if ok {
		token, ok = s.ValidToken(known.ID)
	}
	if !ok && token != nil && token.User != "" {
		return token, http.StatusUnauthorized, "this sign-in has expired or was revoked: sign in again (`sallyport login`)"
	}
	if !ok && token != nil && token.Workload != "" {
		return token, http.StatusUnauthorized, "this workload's admin token has expired or was revoked: trade its own token again"
	}
	if !ok {
		return token, http.StatusUnauthorized, "this admin token does not exist, is expired or is revoked: " +
			"get a new one from an owner, or on the machine of a voter by `sallyport token issue --admin owner --data-dir DIR`"
	}
	return token, 0, ""
}

// ValidToken returns the admin token with this id, and reports whether it is neither revoked nor expired.
func (s *Server) ValidToken(id string) (*raftfsm.AdminToken, bool) {
	view := s.Store.Read()
	t, ok := view.AdminToken(id)
	return t, ok && !view.AdminTokenRevoked(t) && (t.ExpireTime == 0 || s.Clock().UnixMilli() < t.ExpireTime)
}

// EffectiveRole returns the highest role that both the token's role and the current admin role of its user or workload include.
func (s *Server) EffectiveRole(t *raftfsm.AdminToken) (wire.Role, error) {
	if admins.IsTokenPaused(s.Store.Read(), t, s.Clock()) {
		return "", fmt.Errorf("this admin token is paused until %s signs in again, because the identity provider no longer confirms them", t.User)
	}
	own := wire.Role(t.Role)
	if own == wire.RoleTeam {
		if err := s.checkTeamToken(t); err != nil {
			return "", err
		}
	}
	if (t.User == "" && t.Workload == "") || own == wire.RoleTeam {
		return own, nil
	}
	name, err := admins.HolderRole(s.Store.Read(), t, s.Clock())
	switch given := wire.Role(name); {
	case err != nil:
		return "", err
	case own == wire.RoleBackup && given != wire.RoleOwner:
		return "", fmt.Errorf("%s, who issued this backup token, is no longer an owner: ask an owner for a new one", t.User)
	case own == wire.RoleAuditor && given == wire.RoleOperator && !admins.IsAuditor(s.Store.Read(), t.User, s.Clock()),
		own == wire.RoleOperator && given == wire.RoleAuditor:
		return wire.RoleViewer, nil
	case slices.Index(wire.RankedRoles(), given) < slices.Index(wire.RankedRoles(), own):
		return given, nil
	}
	return own, nil
}

// AlsoAudits reports whether a token comes from the sign-in of an operator who is an auditor too. A token that was issued with a role has
// only that role.
func (s *Server) AlsoAudits(t *raftfsm.AdminToken) bool {
	isOperator := wire.Role(t.Role) == wire.RoleOperator
	return isOperator && t.EndsAtLogout() && admins.IsAuditor(s.Store.Read(), t.User, s.Clock())
}
