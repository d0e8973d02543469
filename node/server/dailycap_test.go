package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDailyCapIsEnforcedAcrossNodesAndReportsItsUsage_Long(t *testing.T) {
	leader, edge := launchWithEdge(t)
	p := newPeople(t, onlyModernEra, leader, edge)
	token := p.token("corp#alice").Token
	provider, _ := leader.cluster.Read().IdentityProvider("corp")
	capped := *provider
	capped.UserLimits.PerDay = 4
	leader.apply(&raftfsm.PutIdentityProvider{Provider: capped})
	url := newScriptedUpstream(t, onlyModernEra, serveSuccess).URL
	leader.assertAdmin(leader.put("upstreams/near", fmt.Sprintf(`{"url":%q}`, url)), http.StatusCreated, "")
	// The upstream "far" is outside the edge's region, so the edge forwards its calls to the leader.
	leader.assertAdmin(leader.put("upstreams/far", fmt.Sprintf(
		`{"url":%q,"regions":["eu"],"limits":{"perDay":1000},"toolLimits":{"far__t":{"perDay":50}},"onStale":{"serve":"1m"}}`, url,
	)), http.StatusCreated, "onStale does not apply to perDay")
	leader.assertAdmin(leader.put("agents/A", `{"roles":["r"],"limits":{"perDay":0}}`), http.StatusUnprocessableEntity, "is 0")
	leader.assertAdmin(leader.put("agents/A", `{"roles":["r"],"limits":{"perDay":70}}`), http.StatusOK, "")
	edge.catchUpWith(leader)

	call := func(at *fixture, upstream, token string, code int, says string) {
		t.Helper()
		resp, body := at.do(at.protocols()["HTTP/2.0"], at.modern(upstream, "1", "t", "{}", "Authorization", "Bearer "+token))
		assertResponse(t, resp, body, http.StatusOK, code, says)
	}
	for _, at := range []*fixture{leader, edge} {
		call(at, "near", token, 0, "")
		call(at, "far", token, 0, "")
	}
	for _, at := range []*fixture{leader, edge} {
		call(at, "near", token, 1005, "user corp#alice has reached its cap of 4 calls a day")
	}
	call(edge, "near", leader.token, 0, "")

	for path, says := range map[string][]string{
		"users/corp%23alice": {`"today":{"reserved":4,"perDay":4,`},
		"upstreams/far":      {`"today":{"reserved":10,"perDay":1000,`, `"far__t":{"reserved":2,"perDay":50,`},
		"agents/A":           {`"perDay":70,"resets":"`},
	} {
		for _, text := range says {
			leader.assertAdmin(leader.admin(http.MethodGet, "/v1/"+path, ""), http.StatusOK, text)
		}
	}
	o := p.operator(leader)
	o.post("signin", "token="+leader.owner)
	for path, says := range map[string]string{
		"users/show?id=corp%23alice": "4 of 4 used", "upstreams/show?name=far": "2 of 50 used", "agents/show?name=A": "of 70 used",
	} {
		o.assertPage(o.open(o.base+path), http.StatusOK, says)
	}
	if !leader.hasCondition("daily_cap/users/corp", health.Warning) {
		t.Errorf("the condition is %+v, want a warning", leader.condition("daily_cap/users/corp"))
	}
	leader.assertAdmin(leader.admin(http.MethodGet, "/readyz", ""), http.StatusOK, "ready")
}

func TestEdgeCannotSpendTheCapsOfOthers(t *testing.T) {
	leader, edge := launchWithEdge(t)
	for name, region := range map[string]string{"open": "us", "closed": "us", "european": "eu"} {
		spec := fmt.Sprintf(`{"url":"https://%s.example","regions":[%q],"limits":{"perDay":1}}`, name, region)
		leader.assertAdmin(leader.put("upstreams/"+name, spec), http.StatusCreated, "")
	}
	leader.assertAdmin(leader.put("agents/B", `{"limits":{"perDay":1}}`), http.StatusCreated, "")
	leader.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "c", Cedar: `forbid (principal, action, resource in Upstream::"closed");`}})
	for i, c := range []struct {
		kind                  raftfsm.CapKind
		name, upstream, token string
		want                  string
	}{
		{raftfsm.CapAgent, "B", "open", leader.token, "does not apply"},
		{raftfsm.CapAgent, "B", "open", "spt_invented", "refused"},
		{raftfsm.CapUpstream, "closed", "open", leader.token, "does not apply"},
		{raftfsm.CapUpstream, "closed", "closed", leader.token, "A may not use"},
		{raftfsm.CapUpstream, "european", "european", leader.token, "does not serve"},
		{raftfsm.CapTool, "open/invented", "open", leader.token, `"calls":0`},
		{raftfsm.CapUpstream, "open", "open", leader.token, `"calls":1`},
		{raftfsm.CapUpstream, "open", "open", leader.token, `"calls":0`},
	} {
		call := identity.ForwardedCall{Upstream: c.upstream, Header: http.Header{"Authorization": {"Bearer " + c.token}}}
		request, _ := json.Marshal(dailycap.Request{
			Want: dailycap.Want{Kind: c.kind, Name: c.name, ID: uint64(i + 1)},
			Call: &dailycap.Call{ForwardedCall: call, Audience: "/mcp", Tool: "invented"},
		})
		if _, text := edge.askPeer(leader, http.MethodPost, dailycap.PathReserve, string(request)); !strings.Contains(text, c.want) {
			t.Errorf("asking for calls of %s %s: got %s, want %s", c.kind, c.name, text, c.want)
		}
	}
	for count := range raftfsm.All[raftfsm.DailyCount](leader.cluster.Read()) {
		if count.Key.Name != "open" || count.Reserved != 1 {
			t.Errorf("%d calls of %s are reserved, want only one of upstream open", count.Reserved, count.Key)
		}
	}
}
