package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// registerAgentAdmission adds the operation that unblocks a revoked agent. Applying the agent's document deliberately does not unblock it,
// because a pipeline that applies documents automatically would then undo every revocation.
func (a *api) registerAgentAdmission(routes route.Table) {
	admit := route.Operation(route.Operators, http.MethodPost, "/v1/agents/{name}/admit", "admitAgent",
		"Unblock the clients of a revoked agent")
	route.HandleRaw(routes, admit, func(ctx context.Context, in *route.NameInput) (*route.GetOutput[manifest.Agent], error) {
		agent, err := a.admitAgent(ctx, in.Name)
		if err != nil {
			return nil, err
		}
		return &route.GetOutput[manifest.Agent]{ETag: route.ETag(agent.ModifyIndex), Body: manifest.AgentOf(agent)}, nil
	})
}

func (a *api) admitAgent(ctx context.Context, name string) (*raftfsm.Agent, error) {
	var revoked uint64
	for attempt := 1; ; attempt++ {
		agent, ok := a.Store.Read().Agent(name)
		if !ok {
			return nil, route.ErrNoResource(manifest.KindAgent, name)
		}
		if !agent.IsBlocked() {
			return agent, nil
		}
		if revoked = cmp.Or(revoked, agent.RevokedIndex); agent.RevokedIndex != revoked {
			return nil, huma.Error409Conflict(fmt.Sprintf("the agent %q has just been revoked again: find out why, then repeat the request", name))
		}
		command := &raftfsm.PutAgent{Time: a.Now(), Agent: *agent, Expect: &agent.ModifyIndex, Admit: true}
		_, err := a.Commit(ctx, route.Action{Method: "admit", Kind: "agent", Name: name, Agent: name}, command)
		if errors.Is(err, raftfsm.ErrConflict) && attempt < route.MaxAttempts {
			continue
		}
		if now, ok := a.Store.Read().Agent(name); ok {
			agent = now
		}
		return agent, err
	}
}
