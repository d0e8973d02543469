package people

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// resolveUsagePeople checks that the caller may ask a query about people, and rewrites its user and group as the totals name them. The
// counts per user summarize the audit log, so they have the same readers.
func resolveUsagePeople(ctx context.Context, v raftfsm.View, q *usage.Query) (err error) {
	switch who := route.Caller(ctx); {
	case !q.UsesPeople():
		return nil
	case who.Role == wire.RoleTeam && !q.UsesGroups():
		if err := who.CheckAuditSearch(v, audit.Filter{Agent: q.Filter.Agent, Upstream: q.Filter.Upstream}); err != nil {
			return err
		}
	case !route.MaySeeUsers(ctx):
		return huma.Error403Forbidden("the usage of users and groups is shown only to the roles auditor, security and owner")
	}
	if q.UsesTools() {
		return huma.Error422UnprocessableEntity("users' calls are not counted by tool: leave out the tool, or search the audit log")
	}
	if q.Filter.Group != "" {
		group, err := findGroup(ctx, v, q.Filter.Group)
		if err != nil {
			return err
		}
		q.Filter.Group = lookup.MainGroupName(v, group.ID)
	}
	q.Filter.User, err = lookup.FindUser(ctx, v, q.Filter.User)
	return err
}
