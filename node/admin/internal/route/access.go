package route

import (
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// Access is the authorization rule of one operation. The role owner is always permitted.
type Access struct {
	Roles []wire.Role
	teams bool
	stale bool
	// lasting operations hand out access that would outlast the admin token of a workload.
	lasting bool
	Local   bool // affects only this node, so any caller on the local socket may use it
	// Previews lets all roles except backup and team do a dry run (?dryRun=true). For secrets, the response reveals only whether they are set.
	Previews bool
	// anonymous operations need no token. They are the steps of signing in.
	anonymous bool
	// EndsOwnToken, if set, reports whether a request only revokes the caller's own token. That is allowed even if the token's user has no
	// admin role.
	EndsOwnToken func(ctx huma.Context, tokenID string) bool
}

// Permits reports whether a role may use the operation. Principal.May also considers the second role of a signed-in operator.
func (c Access) Permits(r wire.Role) bool {
	return r == wire.RoleOwner || (r == wire.RoleTeam && c.teams) || slices.Contains(c.Roles, r)
}

// The usual rules.
var (
	Everyone  = Access{Roles: []wire.Role{wire.RoleViewer, wire.RoleAuditor, wire.RoleOperator, wire.RoleSecurity}}
	Auditors  = Access{Roles: []wire.Role{wire.RoleAuditor, wire.RoleSecurity}}
	Operators = Access{Roles: []wire.Role{wire.RoleOperator, wire.RoleSecurity}}
	Security  = Access{Roles: []wire.Role{wire.RoleSecurity}}
	OwnerOnly = Access{}
)

// AndTeams opens an operation to the role team. Unless it only reads what a viewer may, it must write through Commit, or check the name
// that it acts on with RequireOwn.
func (c Access) AndTeams() Access {
	c.teams = true
	return c
}

// EvenIfStale has an operation served while the node is cut off from the leader, for diagnosis or repair.
func (c Access) EvenIfStale() Access {
	c.stale = true
	return c
}

// NotForWorkloads closes an operation that issues or revives tokens. A workload's role ends with its entry in spec.admins, and such a
// token would not.
func (c Access) NotForWorkloads() Access {
	c.lasting = true
	return c
}

const accessKey = "access" // the key under which huma.Operation.Metadata holds an operation's access rule

// Operation builds the OpenAPI description of an operation, and attaches the access rule that authenticate enforces.
func Operation(c Access, method, path, id, summary string) huma.Operation {
	names := []string{string(wire.RoleOwner)}
	for _, r := range c.Roles {
		names = append(names, string(r))
	}
	if c.teams {
		names = append(names, string(wire.RoleTeam))
	}
	description := "Roles: " + strings.Join(names, ", ") + "."
	if c.lasting {
		description += " Workloads are refused."
	}
	return huma.Operation{
		OperationID:  id,
		Method:       method,
		Path:         path,
		Summary:      summary,
		Description:  description,
		MaxBodyBytes: MaxBody,
		Metadata:     map[string]any{accessKey: c},
	}
}

// RoleList names the roles that a rule permits, for the remedy in a refusal.
func RoleList(c Access) string {
	text := string(wire.RoleOwner)
	for _, r := range c.Roles {
		text += " or " + string(r)
	}
	return text
}

// Anonymous describes an operation that needs no token.
func Anonymous(method, path, id, summary string) huma.Operation {
	o := Operation(Access{anonymous: true}, method, path, id, summary)
	o.Description = "Needs no token."
	o.Security = []map[string][]string{{}}
	o.MaxBodyBytes = 1 << 10
	return o
}
