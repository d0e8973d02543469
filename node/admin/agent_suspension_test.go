package admin

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSuspendingAnAgentWaitsForTheUpgrade(t *testing.T) {
	b := newBenchAt(t, raftfsm.ReleasedLevel)
	b.wants(b.put("/v1/agents/Robot", `{}`), http.StatusCreated, "")
	b.wants(b.do(wire.RoleOperator, "POST", wire.PathRevocations, `{"kind":"agent","id":"Robot","suspend":true}`), http.StatusConflict,
		"needs the upgrade from 0.8.0 to be finished")
	for r := range b.store.Read().RevocationsAfter(0) {
		t.Errorf("the refused request left the revocation %+v", r)
	}
}

func TestOnlyOperatorsSuspendAndAdmitAgents(t *testing.T) {
	const suspension, admission = `{"kind":"agent","id":"sales-a","suspend":true}`, `{"kind":"agent","id":"sales-a"}`
	b := newCompany(t, "sales")
	b.wants(b.do("sales", "POST", wire.PathRevocations, suspension), http.StatusForbidden, "operator")
	b.wants(b.do(wire.RoleViewer, "POST", wire.PathRevocations, suspension), http.StatusForbidden, "operator")
	b.wants(b.do(wire.RoleOperator, "POST", wire.PathRevocations, suspension), http.StatusCreated, "until `sallyport admit agent sales-a`")
	b.wants(b.do("sales", "POST", "/v1/admissions", admission), http.StatusForbidden, "")
	b.wants(b.do("sales", "POST", "/v1/agents/sales-a/admit", ""), http.StatusForbidden, "")
	b.wants(b.do("sales", "GET", "/v1/agents/sales-a", ""), http.StatusOK, `"suspended":`)
	b.wants(b.do(wire.RoleViewer, "GET", wire.PathRevocations, ""), http.StatusOK, `"kind":"agent"`)
	b.wants(b.do(wire.RoleViewer, "GET", wire.PathRevocations, ""), http.StatusOK, `"suspend":true`)
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/admissions", admission), http.StatusOK, `"liftedSuspension":true`)
}

func TestNoChangeReleasesTheClientsOfASuspendedAgent(t *testing.T) {
	const path, client = "/v1/agents/Robot", "https://robot.example/agent.json"
	b := newBenchAt(t, raftfsm.Level)
	b.wants(b.put(path, `{}`), http.StatusCreated, "")
	b.wants(b.put(path, `{"clients":["`+client+`"]}`), http.StatusOK, "")
	b.wants(b.do(wire.RoleOperator, "POST", wire.PathRevocations, `{"kind":"agent","id":"Robot","suspend":true}`), http.StatusCreated, "")
	const refusal = "is suspended, and this would let " + client + " call again"
	b.wants(b.put(path, `{}`), http.StatusConflict, refusal)
	b.wants(b.do(wire.RoleOwner, "POST", b.lastRollback(), `{}`), http.StatusConflict, refusal)
	b.wants(b.do(wire.RoleOwner, "DELETE", path, ""), http.StatusConflict, "first run `sallyport admit agent Robot`")
	b.wants(b.put(path, `{"clients":["`+client+`","another"]}`), http.StatusOK, "")

	b.wants(b.do(wire.RoleOperator, "POST", path+"/admit", ""), http.StatusOK, "")
	b.wants(b.put(path, `{}`), http.StatusOK, "")
}

func TestNoAgentTakesTheClientsOfASuspendedOneWithABetterMatch(t *testing.T) {
	b := newBenchAt(t, raftfsm.Level)
	b.wants(b.put("/v1/identityproviders/ci", `{"issuer":"https://ci.example","claims":{"agent":"sub"}}`), http.StatusCreated, "")
	b.wants(b.put("/v1/agents/CI", `{"clients":["ci#repo:acme/*","robot"]}`), http.StatusCreated, "")
	b.wants(b.put("/v1/agents/Web", `{"clients":["ci#repo:acme/web:*","repo:acme/old:ref:main"]}`), http.StatusCreated, "")
	b.wants(b.do(wire.RoleOperator, "POST", wire.PathRevocations, `{"kind":"agent","id":"CI","suspend":true}`), http.StatusCreated, "")
	for _, better := range []string{"ci#repo:acme/api:*", "ci#repo:acme/old:ref:main", "repo:acme/api:ref:main", "ci#robot"} {
		b.wants(b.put("/v1/agents/Other", `{"clients":["`+better+`"]}`), http.StatusConflict, "CI is suspended, and this would let "+better)
	}
	b.wants(b.put("/v1/agents/Other", `{"clients":["ci#repo:acme/web:ref:main","ci#repo:*","ci#repo:else/*"]}`), http.StatusCreated, "")
	b.wants(b.put("/v1/agents/CI", `{"clients":["ci#repo:acme/*","robot","ci#robot"]}`), http.StatusOK, "")
}
