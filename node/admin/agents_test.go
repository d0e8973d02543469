package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A CI job may apply a revoked agent's definition again. That must not unblock the agent: only a call to the admit endpoint does.
func TestRevokedAgentStaysBlockedUntilAnAdministratorAdmitsItAgain(t *testing.T) {
	b := newBench(t)
	const path, spec = "/v1/agents/Robot", `{"clients":["https://robot.example/agent.json"]}`
	shutOut := func() bool {
		agent, ok := b.store.Read().Agent("Robot")
		return ok && agent.IsBlocked()
	}
	b.wants(b.put(path, spec), http.StatusCreated, "")
	if got := b.put(path, spec); strings.Contains(got.body, "revoked") || shutOut() {
		t.Errorf("an agent that was never revoked is reported as revoked or is blocked: %s", got.body)
	}
	b.apply(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "rv-1", Kind: raftfsm.RevokeAgent, Subject: "Robot"}})
	for _, again := range []string{spec, `{"clients":["https://robot.example/agent.json"],"roles":["r"]}`} {
		b.wants(b.put(path, again), http.StatusOK, "sallyport admit agent Robot")
		if !shutOut() {
			t.Errorf("applying %s unblocked the revoked agent", again)
		}
	}
	b.wants(b.do(wire.RoleViewer, http.MethodPost, path+"/admit", ""), http.StatusForbidden, "")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, "/v1/agents/Nobody/admit", ""), http.StatusNotFound, "no agent")
	b.store.before = func() {
		b.apply(&raftfsm.Revoke{Time: 2, Revocation: raftfsm.Revocation{ID: "rv-2", Kind: raftfsm.RevokeAgent, Subject: "Robot"}})
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, path+"/admit", ""), http.StatusConflict, "revoked again")
	b.store.before = func() {
		b.apply(&raftfsm.PutAgent{Time: 2, Agent: raftfsm.Agent{
			Name: "Robot", Clients: []string{"https://robot.example/agent.json"}, Roles: []string{"r"}, Labels: map[string]string{"by": "another"},
		}})
	}
	// The request that unblocks the agent is sent twice, to check that it is idempotent.
	for range 2 {
		b.wants(b.do(wire.RoleOwner, http.MethodPost, path+"/admit", ""), http.StatusOK, `"by":"another"`)
		if shutOut() {
			t.Error("the agent is still blocked after it was admitted")
		}
	}
}
