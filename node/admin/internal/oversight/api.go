// Package oversight serves the questions of who exists, who may do what, and who has done what: users and groups, access and checks of
// rules, approvals, the audit log, usage and the reports on tools.
package oversight

import (
	"context"
	"net/http"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
)

// API serves the operations on people and their calls.
type API struct {
	*route.Server
	Policies resources.Policies
	Monitor  *access.Monitor
	Usage    usage.Collect
	Cluster  interface {
		Members(context.Context) []wire.Member
	}
	Activity func(context.Context, activity.Query) map[string]*activity.Report
}

// Register adds the operations.
func (a *API) Register(routes route.Table) {
	anyRole := route.Everyone.AndTeams()

	route.Handle(routes, route.Operation(route.Everyone, http.MethodGet, "/v1/users", "listUsers", "List users"), a.serveListUsers)
	route.Handle(routes, route.Operation(route.Everyone, http.MethodGet, "/v1/users/{id}", "getUser", "Get one user"), a.serveGetUser)

	route.Handle(routes, route.Operation(route.Everyone, http.MethodGet, "/v1/users/{id}/problems", "getUserProblems",
		"Find out why a user's calls are refused or fail"), a.serveGetUserProblems)

	route.HandleRaw(routes, route.Operation(route.Security, http.MethodDelete, "/v1/users/{id}", "eraseUser",
		"Erase the name, email address, login and claims of a disabled user, who stays blocked"), a.serveEraseUser)

	route.Handle(routes, route.Operation(route.Everyone, http.MethodGet, wire.PathSignIns, "listSignIns",
		"List the five users who signed in last"), a.serveListSignIns)

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, "/v1/groups", "listGroups", "List groups by name"), a.serveListGroups)
	route.Handle(routes, route.Operation(anyRole, http.MethodGet, "/v1/groups/{id}", "getGroup", "Get one group"), a.serveGetGroup)
	route.Handle(routes, route.Operation(route.Auditors, http.MethodGet, "/v1/groups/{id}/members", "listGroupMembers",
		"List members by name"), a.serveListGroupMembers)

	// The answers about users need the role auditor, because they reveal groups.
	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathAccess, "getAccess",
		"List what an agent or user may use, or who may use an upstream"), a.serveGetAccess)
	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathMatrix, "getAccessMatrix",
		"Get a page of the matrix of agents, users or groups and servers"), a.serveGetAccessMatrix)

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathAccessRules, "listAccessRules",
		"List the permits and forbids that concern an upstream"), a.serveListAccessRules)
	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathOverrides, "listOverrides",
		"List the limits and end dates of policies that wider permits defeat"), a.serveListOverrides)
	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathAccessUser, "findRuleUser",
		"Find the id by which a rule gives a user access"), a.serveFindRuleUser)

	route.Handle(routes, route.Operation(route.Auditors, http.MethodGet, wire.PathReach, "listReach",
		"List who can use which upstreams"), a.serveListReach)
	route.Handle(routes, route.Operation(route.Auditors, http.MethodGet, wire.PathEntitlements, "listEntitlements",
		"List who may use which tools until when"), a.serveListEntitlements)

	route.Handle(routes, route.Operation(route.Auditors, http.MethodPost, "/v1/policy/check", "checkPolicy",
		"Evaluate a call against the policies and explain the decision"), a.serveCheckPolicy)
	route.Handle(routes, route.Operation(anyRole, http.MethodGet, "/v1/policy/schema", "getPolicySchema",
		"The Cedar schema of policies"), a.serveGetPolicySchema)

	route.Handle(routes, route.Operation(route.Security, http.MethodPost, "/v1/redaction/check", "checkRedaction",
		"Try a redaction on a sample"), a.serveCheckRedaction)

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathApprovals, "listApprovals",
		"List requests for approval, newest first"), a.serveListApprovals)

	route.Handle(routes, route.Operation(route.Operators, http.MethodPost, wire.PathApprovals+"/{id}/withdraw", "withdrawApproval",
		"Withdraw a pending or approved request"), a.serveWithdrawApproval)

	get := route.Operation(anyRole.EvenIfStale(), http.MethodGet, wire.PathUsage, "getUsage", "Calls, denials, failures and latency")
	get.Description += " Users and groups need the role auditor; a team may see the users of its own agent or upstream." +
		" With either, the figures cover only calls for users, and have no latency." +
		" Users together with tools need the role auditor, and are counted by a search of the audit log that stops after ten seconds."
	route.Handle(routes, get, a.serveGetUsage)
	a.registerUsageExport(routes)

	route.Handle(routes, route.Operation(anyRole, http.MethodGet, wire.PathToolReport, "getToolReport",
		"Get a tool's definition, who may use it, its use and its latest failures"), a.serveGetToolReport)

	a.registerAudit(routes)

	route.Handle(routes, route.Operation(route.Auditors, http.MethodGet, "/v1/audit/heads", "listAuditHeads",
		"List the cluster's checkpoints of each node's audit log"), a.serveListAuditHeads)
}
