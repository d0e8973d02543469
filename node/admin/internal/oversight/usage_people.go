package oversight

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// resolveUsageFilter checks that the caller may ask a query, and rewrites its filter as the totals name things. The counts per user
// summarize the audit log, so they have the same readers.
func resolveUsageFilter(ctx context.Context, v raftfsm.View, q *usage.Query) (err error) {
	who := route.Caller(ctx)
	isForTeam := who.Role == wire.RoleTeam && !q.UsesGroups()
	if isForTeam && q.NeedsSearch() {
		return huma.Error403Forbidden("counting users by tool needs the role auditor: leave out the tool, or search the audit log")
	}
	if q.UsesPeople() && !isForTeam && !route.MaySeeUsers(ctx) {
		return huma.Error403Forbidden("the usage of users and groups is shown only to the roles auditor, security and owner")
	}
	if q.UsesGroups() && q.UsesTools() {
		return huma.Error422UnprocessableEntity("groups' calls are not counted by tool: leave out the tool, or count by user")
	}
	q.Filter, err = resolveCallFilter(ctx, v, q.Filter)
	if err != nil || !q.UsesPeople() {
		return err
	}
	if q.Filter.Group != "" {
		group, err := findGroup(ctx, v, q.Filter.Group)
		if err != nil {
			return err
		}
		q.Filter.Group = lookup.MainGroupName(v, group.ID)
	}
	return who.CheckAuditSearch(v, q.Filter.AuditFilter())
}
