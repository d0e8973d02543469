package tokens

import (
	"context"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkSuspension refuses a suspension before it is pushed to the nodes, if the cluster could not commit it or the caller may not ask.
func checkSuspension(ctx context.Context, v raftfsm.View, in wire.RevocationRequest) error {
	switch kind := raftfsm.SubjectKind(in.Kind); {
	case !in.Suspend:
		return nil
	case kind == raftfsm.RevokeAgent:
		return checkAgentSuspension(ctx, v, in.ID)
	case kind != raftfsm.RevokeUser:
		return huma.Error422UnprocessableEntity("suspend applies only to users and agents: omit it for kind " + in.Kind)
	case !v.Has(raftfsm.FeatureSuspension):
		return huma.Error409Conflict(raftfsm.FeatureSuspension.Refusal("suspending a user") +
			". Until then, deactivate the user at the identity provider and run `sallyport revoke user`")
	}
	return nil
}

func checkAgentSuspension(ctx context.Context, v raftfsm.View, name string) error {
	switch {
	case route.Caller(ctx).Role == wire.RoleTeam: // a team could not lift it
		return huma.Error403Forbidden("suspending an agent needs a token of the role " + route.RoleList(route.Operators) +
			": ask an operator, or revoke the agent's tokens")
	case !v.Has(raftfsm.FeatureAgentSuspension):
		return huma.Error409Conflict(raftfsm.FeatureAgentSuspension.Refusal("suspending an agent") +
			". Until then, `sallyport revoke agent " + name + "` stops its calls, but ends its tokens for good")
	}
	return nil
}

// asSuspension turns the revocation of a user or an agent into a suspension, and describes what that ends.
func (a *API) asSuspension(v raftfsm.View, r revoker.Request) (suspension revoker.Request, ended string) {
	r.Record.Change = "suspend"
	if r.Kind == raftfsm.RevokeAgent {
		r.Kind = raftfsm.SuspendAgent
		return r, fmt.Sprintf("the calls of agent %s (it keeps its tokens, and is suspended until `sallyport admit agent %[1]s`)", r.Subject)
	}
	r.Suspends = true
	r.AsideUntil = a.Clock().Add(raftfsm.AsidePeriod).UnixMilli()
	return r, fmt.Sprintf("the access of user %s until `sallyport admit user '%s'`", lookup.DescribeUser(v, r.Subject), r.Subject)
}
