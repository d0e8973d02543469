package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// authz is the authorization rule of one operation. The role owner is always permitted.
type authz struct {
	roles []wire.Role
	teams bool
	stale bool
	local bool // affects only this node, so any caller on the local socket may use it
	// previews lets all roles except backup and team do a dry run (?dryRun=true). For secrets, the response reveals only whether they are set.
	previews bool
	// anonymous operations need no token. They are the steps of signing in.
	anonymous bool
	// endsOwnToken, if set, reports whether a request only revokes the caller's own token. That is allowed even if the token's user has no
	// admin role.
	endsOwnToken func(ctx huma.Context, tokenID string) bool
}

func (c authz) permits(r wire.Role) bool {
	return r == wire.RoleOwner || r == wire.RoleTeam && c.teams || slices.Contains(c.roles, r)
}

// The usual rules.
var (
	everyone  = authz{roles: []wire.Role{wire.RoleViewer, wire.RoleAuditor, wire.RoleOperator, wire.RoleSecurity}}
	auditors  = authz{roles: []wire.Role{wire.RoleAuditor, wire.RoleSecurity}}
	operators = authz{roles: []wire.Role{wire.RoleOperator, wire.RoleSecurity}}
	security  = authz{roles: []wire.Role{wire.RoleSecurity}}
	ownerOnly = authz{}
)

// andTeams opens an operation to the role team. Unless it only reads what a viewer may, it must write through protect, or check the name
// that it acts on with requireOwn.
func (c authz) andTeams() authz {
	c.teams = true
	return c
}

// evenIfStale has an operation served while the node is cut off from the leader, for diagnosis or repair.
func (c authz) evenIfStale() authz {
	c.stale = true
	return c
}

const accessKey = "access" // the key under which huma.Operation.Metadata holds an operation's access rule

// operation builds the OpenAPI description of an operation, and attaches the access rule that authenticate enforces.
func operation(c authz, method, path, id, summary string) huma.Operation {
	names := []string{string(wire.RoleOwner)}
	for _, r := range c.roles {
		names = append(names, string(r))
	}
	if c.teams {
		names = append(names, string(wire.RoleTeam))
	}
	return huma.Operation{
		OperationID:   id,
		Method:        method,
		Path:          path,
		Summary:       summary,
		Description:   "Roles: " + strings.Join(names, ", ") + ".",
		MaxBodyBytes:  maxBody,
		Metadata:      map[string]any{accessKey: c},
		DefaultStatus: http.StatusOK,
	}
}

// principal is the authenticated caller: the holder of an admin token, or a caller on the local socket.
type principal struct {
	tokenID   string
	tokenName string
	local     string
	role      wire.Role
	team      string // set for the role team
	address   string // the client's address, as reported by the node that received the request
	// user is the user that the token belongs to. checked is a Raft index at which that user was verified to have access.
	user    string
	checked uint64
	// session is the user's session at the identity provider. It is set while a sign-in is exchanged for an admin token, so that a logout at
	// the provider revokes that token.
	session string
	// signIn is the id of the browser session that confirmed the sign-in from which the caller's token came.
	signIn string
	// suspended is true if the token is valid, but its user has no admin role at the moment.
	suspended bool
	// audits is true for a signed-in operator who is also an auditor, since neither role includes the other.
	audits bool
}

// may reports whether the caller may use operations with this rule.
func (p principal) may(c authz) bool {
	return c.permits(p.role) || p.audits && c.permits(wire.RoleAuditor)
}

func (p principal) String() string {
	if p.local != "" {
		return p.local
	}
	if p.user != "" {
		return fmt.Sprintf("user %s with admin token %s (%s)", p.user, p.tokenID, wire.RoleText(p.role, p.team))
	}
	return fmt.Sprintf("admin token %s (%s)", p.tokenID, wire.RoleText(p.role, p.team))
}

// by returns the caller's name for the audit log. It omits the token id, which has its own field there.
func (p principal) by() string {
	if p.user != "" {
		return "user " + p.user
	}
	return cmp.Or(p.local, p.tokenName)
}

// short returns the caller's name for log lines.
func (p principal) short() string {
	if p.user == "" && p.local == "" {
		return p.tokenID
	}
	return p.by()
}

type principalKey struct{}

// withCaller returns a context in which who is the caller.
func withCaller(ctx context.Context, who principal) context.Context {
	return context.WithValue(ctx, principalKey{}, who)
}

// caller returns the principal that authenticate stored in ctx.
func caller(ctx context.Context) principal {
	p, _ := ctx.Value(principalKey{}).(principal)
	return p
}

// authenticate returns middleware that identifies the caller, by admin token or local socket, and enforces the operation's access rule.
func (a *api) authenticate(routes huma.API) func(huma.Context, func(huma.Context)) {
	refuse := func(ctx huma.Context, status int, detail string) {
		if status == http.StatusUnauthorized {
			ctx.SetHeader("WWW-Authenticate", "Bearer")
		}
		if err := huma.WriteErr(routes, ctx, status, detail); err != nil {
			a.Log.DebugContext(ctx.Context(), "cannot write the response", "error", err)
		}
	}
	return func(ctx huma.Context, next func(huma.Context)) {
		needs, ok := ctx.Operation().Metadata[accessKey].(authz)
		if !ok {
			refuse(ctx, http.StatusForbidden, "this operation has no access rule, so it is refused for all roles")
			return
		}
		if needs.anonymous {
			next(huma.WithValue(ctx, principalKey{}, principal{address: audit.AddressOf(ctx.RemoteAddr())}))
			return
		}
		who, status, problem := a.identify(ctx)
		who.address = audit.AddressOf(ctx.RemoteAddr())
		ownTokenOnly := (problem == "" || who.suspended) && !needs.permits(who.role) && needs.endsOwnToken != nil &&
			who.tokenID != "" && needs.endsOwnToken(ctx, who.tokenID)
		ctx = huma.WithValue(ctx, principalKey{}, who)
		if problem != "" && !ownTokenOnly {
			// Record rejected tokens, so that operators can find clients that still use a revoked one.
			if status == http.StatusUnauthorized && ctx.Header("Authorization") != "" {
				a.auditRefusal(ctx.Context(), ctx.Operation().OperationID, "", problem)
			}
			refuse(ctx, status, problem)
			return
		}
		previews := needs.previews && slices.Contains(everyone.roles, who.role) && ctx.Query("dryRun") == "true"
		if !who.may(needs) && !previews && !ownTokenOnly && (who.local == "" || !needs.local) {
			a.Log.WarnContext(ctx.Context(), "admin request denied", "by", who.short(), "role", who.role, "operation", ctx.Operation().OperationID)
			why := fmt.Sprintf("the role %s may not do this", who.role)
			if who.local != "" {
				why = "local administration of an edge may only read, and make the edge leave"
			}
			refuse(ctx, http.StatusForbidden, why+": use a token of the role "+roleList(needs))
			return
		}
		if err := a.Replica.Fresh(); err != nil && !needs.stale {
			refuse(ctx, http.StatusServiceUnavailable, msgStale)
			return
		}
		next(huma.WithContext(ctx, cluster.WithAuthor(ctx.Context(), who.tokenID)))
	}
}

func (a *api) identify(ctx huma.Context) (who principal, status int, problem string) {
	if l, ok := wire.LocalOf(ctx.Context()); ok {
		return principal{local: l.String(), role: l.Role}, 0, ""
	}
	index := a.Store.Read().Index()
	token, status, problem := a.adminToken(ctx.Context(), ctx.Header("Authorization"))
	if token != nil {
		who.tokenID = token.ID
		who.tokenName = token.Name
		who.user = token.User
		who.signIn = token.SignIn
	}
	if problem != "" {
		return who, status, problem
	}
	var err error
	who.role, err = a.effectiveRole(token)
	if err != nil {
		who.suspended = true
		return who, http.StatusUnauthorized, err.Error()
	}
	who.team, who.audits = token.Team, a.alsoAudits(token)
	if who.user != "" {
		who.checked = max(index, token.CreateIndex)
	}
	return who, 0, ""
}

func roleList(c authz) string {
	text := string(wire.RoleOwner)
	for _, r := range c.roles {
		text += " or " + string(r)
	}
	return text
}

// adminToken authenticates an Authorization header. On failure it returns an HTTP status and a message for the client, which reveals
// nothing about other tokens. A token that is known but invalid is returned too, for the audit log.
func (a *api) adminToken(ctx context.Context, authorization string) (token *raftfsm.AdminToken, status int, problem string) {
	scheme, text, _ := strings.Cut(authorization, " ")
	text = strings.TrimSpace(text)
	if !strings.EqualFold(scheme, "Bearer") || text == "" {
		return nil, http.StatusUnauthorized, "send an admin token: Authorization: Bearer spa_..."
	}
	kind, hash, err := crypto.ParseToken(text)
	switch {
	case err != nil:
		return nil, http.StatusUnauthorized, "this is not an admin token: admin tokens begin with spa_; check that it is complete"
	case kind == crypto.GatewayToken:
		return nil, http.StatusUnauthorized, "this is a gateway token, which is valid only at /mcp: the admin API needs an admin token (spa_...)"
	}
	known, ok := a.Store.Read().AdminTokenByHash(hash)
	if !ok {
		// The token is unknown here, but may have just been issued through another node. Catch up with the leader before refusing it.
		if a.Replica.CatchUp(ctx) != nil {
			return nil, http.StatusServiceUnavailable, "this node does not know the admin token, " +
				"and cannot reach the leader to look it up: repeat the request"
		}
		known, ok = a.Store.Read().AdminTokenByHash(hash)
	}
	if ok {
		token, ok = a.validToken(known.ID)
	}
	if !ok && token != nil && token.User != "" {
		return token, http.StatusUnauthorized, "this sign-in has expired or was revoked: sign in again (`sallyport login`)"
	}
	if !ok {
		return token, http.StatusUnauthorized, "this admin token does not exist, is expired or is revoked: " +
			"get a new one from an owner, or on the machine of a voter by `sallyport token issue --admin owner --data-dir DIR`"
	}
	return token, 0, ""
}

// validToken returns the admin token with this id, and reports whether it is neither revoked nor expired.
func (a *api) validToken(id string) (*raftfsm.AdminToken, bool) {
	view := a.Store.Read()
	t, ok := view.AdminToken(id)
	return t, ok && !view.AdminTokenRevoked(t) && (t.ExpireTime == 0 || a.Clock().UnixMilli() < t.ExpireTime)
}
