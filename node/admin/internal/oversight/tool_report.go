package oversight

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/credentials"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/permissions"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// failureSearchTimeout keeps a large audit log from holding up a report, which may be wanted in a hurry to switch the tool off.
const failureSearchTimeout = 3 * time.Second

type toolReportInput struct {
	Tool string `query:"tool" required:"true" maxLength:"2048" doc:"UPSTREAM/TOOL, or the name that clients see at /mcp. Not a pattern."`
	route.Page
}

// serveGetToolReport also answers for a tool that is not stored: clients can call a tool without listing it, and records outlive upstreams.
func (a *API) serveGetToolReport(ctx context.Context, in *toolReportInput) (*wire.ToolReport, error) {
	upstream, name, ok := toolname.Split(in.Tool)
	if !ok {
		return nil, huma.Error422UnprocessableEntity("name the tool with its server, such as crm/get_customer")
	}
	inspector := a.inspector()
	v := inspector.View
	r := &wire.ToolReport{Upstream: upstream, Name: policy.FullToolName(v, upstream, name)}
	off := policy.FindOffTools(v, inspector.Now)
	r.Off = off.Has(r.Upstream, r.Name)
	_, r.Stopped = v.Stopped(upstream)
	if err := addDefinitionAndAccess(ctx, inspector, r, permissions.Page{After: in.After, Limit: in.Limit}); err != nil {
		return nil, err
	}
	r.Usage, r.Gaps.Usage = a.readToolUsage(ctx, r)
	r.Failures, r.Gaps.Failures = a.readToolFailures(ctx, v, r)
	return r, nil
}

func addDefinitionAndAccess(ctx context.Context, in permissions.Inspector, r *wire.ToolReport, page permissions.Page) error {
	u, ok := in.View.Upstream(r.Upstream)
	if !ok {
		r.Gaps.Definition = "No server has the name " + r.Upstream + " now."
		r.Gaps.Access = "Nobody can call the tool, because its server does not exist."
		return nil
	}
	r.Pinned = u.Pin
	tool, ok := in.View.Tool(r.Upstream, r.Name)
	if !ok {
		r.Gaps.Definition = "The gateway has not seen this tool in a list from its server. Check the spelling, or test the server."
		if former, hasGone := in.View.ToolRecord(r.Upstream, r.Name); hasGone && former.HasDefinition() {
			r.Gaps.Definition = "Its server has not listed this tool since " + wire.Time(former.GoneTime).Format(time.DateOnly) + "."
		}
		r.Gaps.Access = "This is not known until the server has listed the tool."
		return nil
	}
	r.Definition = credentials.ToolWithSchema(tool, in.Policies.Review(in.View, u, in.Now).HoldsOf(tool))
	r.Definition.Off = r.Off
	access, err := in.AtTool(ctx, u, tool, route.MaySeeUsers(ctx), page)
	if len(access.Items) == 0 && page.After == "" {
		access.Notes = slices.Insert(access.Notes, 0, explainNoCallers(r, route.MaySeeUsers(ctx)))
	}
	access.Notes = append(access.Notes, noteOnUsers(ctx))
	r.Access = &access
	return err
}

func explainNoCallers(r *wire.ToolReport, withUsers bool) string {
	switch {
	case r.Off:
		return "Nobody may use the tool while it is switched off."
	case r.Definition.Waits != "":
		return "Nobody may use the tool while it waits for review."
	case r.Pinned && !r.Definition.Approved:
		return "Nobody may use the tool until its definition is accepted."
	case withUsers:
		return "No agent or known user may use the tool."
	}
	return "No agent may use the tool."
}

// readToolUsage returns a gap instead of a zero that could be false.
func (a *API) readToolUsage(ctx context.Context, r *wire.ToolReport) (_ *wire.Usage, gap string) {
	if toolname.IsPattern(r.ID()) {
		return nil, "This is not known, because the totals would take the * in the name for a pattern."
	}
	totals, err := a.readUsage(ctx, usage.Query{Period: "30d", Filter: usage.Names{Upstream: r.Upstream, Tool: r.Name}, By: "agent"})
	switch {
	case err != nil:
		return nil, "This is not known: " + err.Error() + "."
	case totals.Total.Calls+totals.Total.Asked > 0:
	case len(totals.Missing) > 0:
		return nil, "This is not known, because the calls of these nodes are missing: " +
			strings.Join(slices.Sorted(maps.Keys(totals.Missing)), ", ") + "."
	case totals.Incomplete:
		return nil, "This is not known, because the period has too many names to count each apart."
	case r.Definition == nil:
		return nil, "This is not known: no listed tool and no counted call has this name."
	}
	const maxAgents = 10
	totals.Omitted = max(0, len(totals.Groups)-maxAgents)
	totals.Groups = totals.Groups[:len(totals.Groups)-totals.Omitted]
	return &totals, ""
}

// readToolFailures has the same readers as a search of the audit log.
func (a *API) readToolFailures(ctx context.Context, v raftfsm.View, r *wire.ToolReport) (_ *wire.AuditList, gap string) {
	filter := audit.Filter{
		Upstream: r.Upstream, Item: r.Name, Only: audit.OnlyFailures, Since: a.Clock().Add(-problemPeriod), Limit: maxProblemCalls,
	}
	if who := route.Caller(ctx); !who.May(route.Auditors.AndTeams()) || who.CheckAuditSearch(v, filter) != nil {
		return nil, "Failed calls are shown only to the roles auditor, security and owner, and to the team that owns the server."
	}
	ctx, cancel := context.WithTimeout(ctx, failureSearchTimeout)
	defer cancel()
	list, err := a.searchAudit(ctx, filter)
	switch {
	case err == nil:
		return &list, ""
	case ctx.Err() != nil:
		return nil, "This is not known, because the search took too long. Search the audit log for the tool's failures."
	}
	return nil, "This is not known, because the audit log cannot be read: " + err.Error() + "."
}
