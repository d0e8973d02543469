package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRateLimitsAreSharedBetweenNodes_Long(t *testing.T) {
	t.Parallel()
	f, other := launchTwoNodes(t)
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Busy", Roles: []string{"r"}, Limits: raftfsm.Limits{
		PerMinute: 5, ClusterWide: true,
	}}})
	_, token := f.issue("Busy")
	other.waitFor("the token to be replicated", func() bool { return other.cluster.State().Applied() >= f.cluster.State().Applied() })
	call := func(at *fixture) (*http.Response, string) {
		return at.do(at.protocols()["HTTP/2.0"], at.modern("u", "1", "t", "{}", "Authorization", "Bearer "+token))
	}
	for i := range 5 {
		resp, body := call(f)
		assertThat(t, "a call within the limit to succeed", resp.StatusCode == http.StatusOK && decode(t, body).Error.Code == 0, body, i)
	}
	resp, body := call(f)
	assertResponse(t, resp, body, http.StatusOK, 1005, "limited to 5 calls a minute on all nodes together")
	other.waitFor("the other node to enforce the shared limit", func() bool {
		_, body := call(other)
		return decode(t, body).Error.Code == 1005 && strings.Contains(body, "all nodes together")
	})
}

func TestRateLimitsCountPerUserAndPerTool(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: "u", URL: newScriptedUpstream(t, onlyModernEra, serveSuccess).URL, Grant: raftfsm.GrantNone,
		ToolLimits: map[string]raftfsm.Limits{"rare": {PerMinute: 1}},
	}})
	rt := f.protocols()["HTTP/2.0"]
	resp, body := f.do(rt, f.modern("u", "1", "rare", "{}"))
	assertResponse(t, resp, body, http.StatusOK, 0, "")
	resp, body = f.do(rt, f.modern("u", "1", "rare", "{}"))
	assertResponse(t, resp, body, http.StatusOK, 1005, "tool u/rare is limited to 1 call a minute")
	f.assertServes(rt, "u")

	f.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "corp", Issuer: "https://127.0.0.1:1", UserLimits: raftfsm.Limits{PerMinute: 1},
	}})
	f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann"}})
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Roles: []string{"r"}}})
	// Both agents act for the same user, so the second agent's call exceeds that user's rate limit.
	for i, agent := range []string{"A", "B"} {
		_, token := f.issueFor(agent, "corp#ann")
		resp, body := f.do(rt, f.modern("u", "1", "t", "{}", "Authorization", "Bearer "+token))
		assertResponse(t, resp, body, http.StatusOK, []int{0, 1005}[i], []string{"", "user corp#ann is limited"}[i])
	}
}
