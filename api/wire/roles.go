package wire

import "strings"

// Role is an admin role. It determines which operations an admin token may use.
//
// Each operation names its roles in a route.Access, and the package resources reserves single fields for higher roles. Some operations
// need more than their area suggests. Only security sets passHeaders, or revokes another's admin token. Only owners admit a barred pod,
// or a user who may get an admin role. Operators may transfer leadership, and may revoke any user, which ends even an owner's admin tokens
// until that owner signs in again. Every admin token may revoke itself.
//
// Revoking a token does not revoke those that were issued with it, and an expiry ends nothing else. Signing out at /logout ends the
// browser session and the console's token. It leaves a token from "sallyport login", a token that was pasted into the console, and the
// console's token if the browser session has already expired.
type Role string

// The admin roles. Each includes the rights of those before it, except that an operator lacks those of an auditor.
const (
	RoleViewer   Role = "viewer"   // reads resources and status
	RoleAuditor  Role = "auditor"  // also reads the audit log, users' groups and what users may use
	RoleOperator Role = "operator" // manages agents, upstreams, gateway tokens and revocations
	RoleSecurity Role = "security" // also manages policies, roles and protected agents and upstreams
	RoleOwner    Role = "owner"    // may do everything, including managing admin tokens
)

// RoleBackup may save backups and nothing else, not even read resources.
const RoleBackup Role = "backup"

// RoleTeam reads configuration like a viewer, and changes the resources of one Team. It has no rank among the other roles.
const RoleTeam Role = "team"

// RoleText names a role, with its team if it has one.
func RoleText(r Role, team string) string { return strings.TrimSpace(string(r) + " " + team) }

// RankedRoles returns the admin roles that users can have, lowest first.
func RankedRoles() []Role {
	return []Role{RoleViewer, RoleAuditor, RoleOperator, RoleSecurity, RoleOwner}
}
