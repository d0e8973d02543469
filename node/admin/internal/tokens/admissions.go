package tokens

import (
	"context"
	"errors"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type admitInput struct{ Body wire.AdmissionRequest }

// serveAdmit lifts the blocks which never expire: on a suspended agent and the clients of a revoked one, on a user who was
// suspended or mistaken for a deactivated account, and on a stopped upstream.
func (a *API) serveAdmit(ctx context.Context, in *admitInput) (*wire.Admission, error) {
	if in.Body.Kind == string(raftfsm.RevokeAgent) {
		return a.admitAgent(ctx, in.Body.ID)
	}
	admitted, err := a.admitAgain(ctx, in.Body)
	if err != nil {
		return nil, err
	}
	return &wire.Admission{Admitted: admitted}, nil
}

func (a *API) admitAgain(ctx context.Context, in wire.AdmissionRequest) (admitted string, err error) {
	c := route.Action{Method: "admit", Kind: in.Kind, Name: in.ID}
	switch in.Kind {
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
		admitted = wire.AdmittedEverything
	default:
		admitted = in.Kind + " " + in.ID
	}
	_, err = a.Commit(ctx, c, &raftfsm.Admit{Time: a.Now(), Kind: raftfsm.SubjectKind(in.Kind), Subject: in.ID})
	if errors.Is(err, raftfsm.ErrNotFound) {
		return "", huma.Error404NotFound(fmt.Sprintf("the use of %s is not stopped", wire.Admission{Admitted: admitted}.Describe()))
	}
	return admitted, err
}

// admitUser unblocks a user who was suspended, or disabled because their email or login matched someone else's inactive SCIM account.
func (a *API) admitUser(ctx context.Context, c route.Action) (admitted string, err error) {
	command := &raftfsm.PutAccess{Time: a.Now(), User: c.User, LiftsSuspension: a.Store.Read().Has(raftfsm.FeatureSuspension)}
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

// admitPod lets a Kubernetes pod join again after it was blocked as compromised.
func (a *API) admitPod(ctx context.Context, c route.Action) error {
	view := a.Store.Read()
	if !view.PodBarred(c.Name) {
		return huma.Error404NotFound(fmt.Sprintf("pod %s is not barred", c.Name))
	}
	for m := range view.Nodes() {
		if m.BarredPod != c.Name {
			continue
		}
		if _, err := a.Commit(ctx, c, &raftfsm.BarPod{Node: m.ID}); err != nil {
			return err
		}
	}
	return nil
}
