package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// registerAdmissions adds the operation that lifts the blocks which never expire: on the clients of a revoked agent, on a user who was
// suspended or mistaken for a deactivated account, and on a stopped upstream.
func (a *api) registerAdmissions(routes route.Table) {
	type admitInput struct{ Body wire.AdmissionRequest }
	admit := route.Operation(route.Operators, http.MethodPost, "/v1/admissions", "admit",
		"Lift the block on an agent, a user, an upstream or all upstreams")
	route.Handle(routes, admit, func(ctx context.Context, in *admitInput) (*wire.Admission, error) {
		admitted, err := a.admitAgain(ctx, in.Body)
		if err != nil {
			return nil, err
		}
		return &wire.Admission{Admitted: admitted}, nil
	})
}

func (a *api) admitAgain(ctx context.Context, in wire.AdmissionRequest) (admitted string, err error) {
	c := route.Action{Method: "admit", Kind: in.Kind, Name: in.ID}
	switch in.Kind {
	case string(raftfsm.RevokeAgent):
		_, err := a.admitAgent(ctx, in.ID)
		return "agent " + in.ID, err
	case string(raftfsm.RevokeUser):
		if !route.Security.Permits(route.Caller(ctx).Role) {
			return "", huma.Error403Forbidden("admitting a user needs a token of the role " + route.RoleList(route.Security))
		}
		c.User, err = lookup.FindGrantee(ctx, a.Store.Read(), in.ID)
		if err != nil {
			return "", err
		}
		c.Name = c.User
		return a.admitUser(ctx, c)
	case "pod":
		return "pod " + in.ID, a.admitPod(ctx, c)
	case string(raftfsm.RevokeEverything):
		in.ID = raftfsm.Everything
	}
	_, err = a.Commit(ctx, c, &raftfsm.Admit{Time: a.Now(), Kind: raftfsm.SubjectKind(in.Kind), Subject: in.ID})
	if errors.Is(err, raftfsm.ErrNotFound) {
		return "", huma.Error404NotFound(fmt.Sprintf("the use of %s is not stopped", describeStopped(in)))
	}
	return describeStopped(in), err
}

func describeStopped(in wire.AdmissionRequest) string {
	if in.Kind == string(raftfsm.RevokeEverything) {
		return "all upstreams"
	}
	return in.Kind + " " + in.ID
}

// admitUser unblocks a user who was suspended, or disabled because their email or login matched someone else's inactive SCIM account.
func (a *api) admitUser(ctx context.Context, c route.Action) (admitted string, err error) {
	command := &raftfsm.PutAccess{Time: a.Now(), User: c.User, LiftsSuspension: a.Store.Read().UsesLevel(raftfsm.RecoveryLevel)}
	_, err = a.Commit(ctx, c, command)
	switch {
	case errors.Is(err, raftfsm.ErrConflict):
		return "", huma.Error409Conflict(
			fmt.Sprintf("the account of user %s is not active at the identity provider: reactivate it there", c.User),
		)
	case errors.Is(err, raftfsm.ErrNotFound):
		return "", huma.Error404NotFound(fmt.Sprintf("%q is not a valid user id: write IDENTITY-PROVIDER#SUBJECT", c.User))
	}
	return "user " + c.User + ", who must sign in again", err
}
