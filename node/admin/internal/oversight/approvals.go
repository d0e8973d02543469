package oversight

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/convert"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// removeNames leaves only the ids of users, for teams, which cannot list users.
func removeNames(c *wire.CallApproval) {
	c.UserName, c.Caller = "", ""
	for i := range c.Decisions {
		c.Decisions[i].UserName = ""
	}
}

type listApprovalsInput struct {
	route.Page
	Status string `query:"status" enum:"pending,approved,denied,used,expired,void,withdrawn" doc:"Only requests with this status."`
	Agent  string `query:"agent" maxLength:"63" doc:"Only requests of this agent."`
	User   string `query:"user" maxLength:"320" doc:"Only requests for this user: IDP#SUB, an email address or a login."`
}

func (a *API) serveListApprovals(ctx context.Context, in *listApprovalsInput) (*wire.List[wire.CallApproval], error) {
	view := a.Store.Read()
	now := a.Clock()
	user, err := lookup.FindUser(ctx, view, in.User)
	if err != nil {
		return nil, err
	}
	position := func(a *raftfsm.Approval) string { return fmt.Sprintf("%020d", math.MaxUint64-a.CreateIndex) }
	requests := view.Approvals()
	if user != "" {
		requests = view.ApprovalsFor(user)
	}
	all := slices.SortedFunc(requests, func(a, b *raftfsm.Approval) int { return cmp.Compare(b.CreateIndex, a.CreateIndex) })
	return route.PageOf(in.Page, slices.Values(all), position, func(a *raftfsm.Approval) *wire.CallApproval {
		if in.Agent != "" && in.Agent != a.Agent {
			return nil
		}
		one := convert.Approval(approval.Summarize(view, a, now))
		if in.Status != "" && in.Status != string(one.Status) {
			return nil
		}
		if route.Caller(ctx).Role == wire.RoleTeam {
			removeNames(&one)
		}
		return &one
	}), nil
}

type withdrawApprovalInput struct {
	ID string `path:"id" maxLength:"64"`
}

func (a *API) serveWithdrawApproval(ctx context.Context, in *withdrawApprovalInput) (*wire.CallApproval, error) {
	view := a.Store.Read()
	now := a.Clock()
	stored, ok := view.Approval(in.ID)
	if !ok {
		return nil, huma.Error404NotFound(fmt.Sprintf("there is no request for approval %q: `sallyport approval list` shows the ids", in.ID))
	}
	next, err := approval.Withdrawal(view, *stored, now)
	if status := approval.StatusOf(view, stored, now); err != nil && status != approval.Withdrawn {
		return nil, huma.Error409Conflict(fmt.Sprintf("request %s is %s: only pending and approved requests can be withdrawn", in.ID, status))
	}
	if err == nil {
		c := route.Action{Method: "withdraw", Kind: "approval", Name: in.ID, Agent: next.Agent, User: next.User, Approval: in.ID}
		if _, err := a.Commit(ctx, c, &raftfsm.PutApproval{Time: now.UnixMilli(), Approval: next, Expect: stored.ModifyIndex}); err != nil {
			return nil, err
		}
	}
	return new(convert.Approval(approval.Summarize(view, &next, now))), nil
}
