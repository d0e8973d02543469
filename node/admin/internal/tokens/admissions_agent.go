package tokens

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// serveAdmitAgent is serveAdmit for an agent, and returns the agent's document.
func (a *API) serveAdmitAgent(ctx context.Context, in *route.NameInput) (*route.GetOutput[manifest.Agent], error) {
	if _, err := a.admitAgent(ctx, in.Name); err != nil {
		return nil, err
	}
	agent := a.Store.Read().AgentOrEmpty(in.Name)
	return &route.GetOutput[manifest.Agent]{ETag: route.ETag(agent.ModifyIndex), Body: manifest.AgentOf(agent)}, nil
}

// admitAgent lifts an agent's suspension, and the block on its clients after a revocation. Applying the agent's document deliberately does
// neither, because a pipeline that applies documents automatically would then undo them. The suspension is lifted last, so that the calls
// stay stopped if the request fails.
func (a *API) admitAgent(ctx context.Context, name string) (*wire.Admission, error) {
	if err := a.CatchUp(ctx); err != nil { // a lagging node would find nothing to lift, and report success
		return nil, err
	}
	view := a.Store.Read()
	_, exists := view.Agent(name)
	isSuspended := view.IsAgentSuspended(name)
	if !exists && !isSuspended && name != raftfsm.AgentInteractive {
		return nil, route.ErrNoResource(manifest.KindAgent, name)
	}
	wasBlocked, err := a.unblockClients(ctx, name)
	if err != nil {
		return nil, err
	}
	if isSuspended {
		if err := a.liftSuspension(ctx, name); err != nil {
			return nil, err
		}
	}
	return &wire.Admission{Admitted: "agent " + name, LiftedSuspension: isSuspended, LiftedRevocation: wasBlocked}, nil
}

func (a *API) liftSuspension(ctx context.Context, name string) error {
	action := route.Action{Method: "admit", Kind: "agent", Name: name, Agent: name, Reason: "end of the suspension"}
	_, err := a.Commit(ctx, action, &raftfsm.Admit{Time: a.Now(), Kind: raftfsm.SuspendAgent, Subject: name})
	if errors.Is(err, raftfsm.ErrNotFound) {
		return huma.Error409Conflict(
			fmt.Sprintf("the suspension of agent %q is not committed yet, or has just been lifted: repeat the request", name),
		)
	}
	return err
}

// unblockClients lifts the block that a revocation has left on an agent, and reports whether there was one.
func (a *API) unblockClients(ctx context.Context, name string) (wasBlocked bool, err error) {
	var revoked uint64
	for attempt := 1; ; attempt++ {
		agent := a.Store.Read().AgentOrEmpty(name)
		if !agent.IsBlocked() {
			return false, nil
		}
		if revoked = cmp.Or(revoked, agent.RevokedIndex); agent.RevokedIndex != revoked {
			return false, huma.Error409Conflict(
				fmt.Sprintf("the agent %q has just been revoked again: find out why, then repeat the request", name),
			)
		}
		command := &raftfsm.PutAgent{Time: a.Now(), Agent: *agent, Expect: &agent.ModifyIndex, Admit: true}
		_, err := a.Commit(ctx, route.Action{Method: "admit", Kind: "agent", Name: name, Agent: name}, command)
		if errors.Is(err, raftfsm.ErrConflict) && attempt < route.MaxAttempts {
			continue
		}
		return err == nil, err
	}
}
