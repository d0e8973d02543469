package permissions

import (
	"context"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const maxLosses = 200

// Losses compares everyone's access before and after a plan, beginning with the plan's own grantee. notes say what it did not examine,
// for example because ctx ended.
func (in Inspector) Losses(ctx context.Context, p Plan) (losses []wire.AccessLoss, notes []string, err error) {
	after, err := in.after(p)
	if err != nil {
		return nil, nil, err
	}
	own := p.party.Grantee
	for _, holder := range slices.Compact(slices.Sorted(slices.Values(p.holders))) {
		if holder != own.String() {
			notes = append(notes, "A removed permit is for "+holder+". That includes future members, and users whose groups are unverified now.")
		}
	}
	upstreams := slices.DeleteFunc(slices.Collect(in.View.Upstreams()), func(u *raftfsm.Upstream) bool {
		return !slices.ContainsFunc(p.removed, func(pattern string) bool { return toolname.SelectsUpstream(pattern, u.Name) })
	})
	others := slices.DeleteFunc(slices.Collect(in.grantees(len(notes) > 0, len(notes) > 0)), func(g wire.Grantee) bool { return g == own })
	if len(notes) == 0 {
		others = in.affectedWith(p.party)
	}
	for _, g := range append([]wire.Grantee{own}, others...) {
		now, then := in.subject(g), after.subject(g)
		for _, u := range upstreams {
			if len(losses) == maxLosses || ctx.Err() != nil {
				return losses, append(notes, "This list is incomplete: it ends at "+g.String()+". More may lose access."), nil
			}
			if loss := lossOf(in.access(now, u, onlyVerdicts), after.access(then, u, onlyVerdicts)); len(loss.Lost)+len(loss.Changed) > 0 {
				losses = append(losses, loss)
			}
		}
	}
	return losses, notes, nil
}

func lossOf(before, after *wire.UpstreamAccess) wire.AccessLoss {
	loss, left := wire.AccessLoss{Grantee: before.Grantee, Upstream: before.Upstream}, map[string]wire.ItemAccess{}
	for _, item := range slices.Concat(after.Tools, after.Others) {
		left[item.Name] = item
	}
	for _, now := range slices.Concat(before.Tools, before.Others) {
		switch then, stays := left[now.Name]; {
		case now.Verdict == policytext.Denied:
		case !stays || then.Verdict == policytext.Denied:
			loss.Lost = append(loss.Lost, now.Name)
		case then.Verdict != now.Verdict:
			loss.Changed = append(loss.Changed, fmt.Sprintf("%s (%s now, %s then)", now.Name, now.Verdict, then.Verdict))
		case then.Verdict != policytext.Allowed && len(then.Clauses) < len(now.Clauses):
			loss.Changed = append(loss.Changed, now.Name+" (other conditions)")
		}
	}
	return loss
}
