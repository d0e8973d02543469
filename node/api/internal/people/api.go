// Package people serves the questions of who exists, who may do what, and who has done what: users and groups, access and checks of
// rules, approvals, the audit log and usage.
package people

import (
	"context"

	"github.com/sallyport-gateway/sallyport/node/access"
	"github.com/sallyport-gateway/sallyport/node/api/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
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
	a.registerUsers(routes)
	a.registerUserErasure(routes)
	a.registerSignIns(routes)
	a.registerGroups(routes)
	a.registerAccess(routes)
	a.registerAccessRules(routes)
	a.registerReview(routes)
	a.registerPolicyCheck(routes)
	a.registerRedactionCheck(routes)
	a.registerApprovals(routes)
	a.registerWithdrawal(routes)
	a.registerUsage(routes)
	a.registerAudit(routes)
	a.registerAuditHeads(routes)
}
