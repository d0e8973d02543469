package permissions

import (
	"context"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// AtTool returns who may call one tool of an upstream. Users are examined only if withUsers is set.
func (in Inspector) AtTool(ctx context.Context, u *raftfsm.Upstream, t *raftfsm.Tool, withUsers bool, p Page) (wire.AccessReport, error) {
	report, err := in.listGrantees(ctx, u, withUsers, p, func(s *subject) *wire.UpstreamAccess {
		a := &wire.UpstreamAccess{Grantee: s.Grantee, Upstream: u.Name, Known: 1}
		if s.isBarred || !s.survey.MayConcern(u.Name) {
			return a
		}
		if item := in.toolAccess(s, u, t, s.survey.Outlook(callTool, u.Name, t.Name)); item.Verdict != policytext.Denied {
			item.Guards = in.guards(s, u.Name, t.Name, false)
			a.Tools = []wire.ItemAccess{item}
			a.Permitted = 1
		}
		return a
	})
	report.Permits = in.Policies.PermitsOfTool(u.Name, t.Name, in.Now)
	return report, err
}

// toolAccess applies the upstream's pin and review to the policies' outlook for a tool.
func (in Inspector) toolAccess(s *subject, u *raftfsm.Upstream, t *raftfsm.Tool, o policy.Outlook) wire.ItemAccess {
	item := wire.ItemAccess{Name: t.Name, Description: t.Description, Verdict: o.Verdict, Clauses: o.Clauses}
	if u.Pin && t.Changed() {
		item.Verdict = policytext.Denied
		item.Note = "Refused until its current definition is accepted."
	}
	if len(t.ListedWithout) == 0 {
		return item
	}
	if holds := in.Policies.Review(in.View, u, s.request.Time).HoldsOf(t); len(holds) > 0 {
		item.Verdict = policytext.Denied
		item.Note = "Refused until it is reviewed, because " + holds.Reason() + "."
	}
	return item
}
