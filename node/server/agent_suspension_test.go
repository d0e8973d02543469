package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (f *fixture) suspendAgent(name string) {
	f.t.Helper()
	body := fmt.Sprintf(`{"kind":"agent","id":%q,"suspend":true,"wait":true}`, name)
	f.assertAdmin(f.admin(http.MethodPost, "/v1/revocations", body), http.StatusCreated, "committed")
}

func (f *fixture) admitAgent(name string) {
	f.t.Helper()
	body := fmt.Sprintf(`{"kind":"agent","id":%q}`, name)
	f.assertAdmin(f.admin(http.MethodPost, "/v1/admissions", body), http.StatusOK, "liftedSuspension")
}

func TestSuspensionStopsOneAgentOnEveryNodeUntilItIsAdmitted(t *testing.T) {
	t.Parallel()
	const refusal = "an operator has suspended agent Looping"
	first, second := launchTwoNodes(t)
	modern, legacy := newStreamingUpstream(t, onlyModernEra), newStreamingUpstream(t, onlyLegacyEra)
	first.upstream("new", modern.URL)
	first.upstream("old", legacy.URL)
	first.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "all", Cedar: "permit(principal, action, resource);"}})
	first.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Looping"}})
	first.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Bystander"}})
	_, token := first.issue("Looping")
	_, otherToken := first.issue("Bystander")
	auth, otherAuth := []string{"Authorization", "Bearer " + token}, []string{"Authorization", "Bearer " + otherToken}
	second.catchUpWith(first)

	nodes := []*fixture{first, second}
	open := map[string]*stream{}
	var others []*stream
	var reconnects []*http.Request
	for _, n := range nodes {
		rt := n.protocols()["HTTP/2.0"]
		requests := n.openStreamRequests(rt, token)
		for what, r := range requests {
			s := n.stream(rt, r)
			assertThat(t, "the first event of "+what, s.next() == note)
			open[what+" at "+n.ID()] = s
		}
		reconnects = append(reconnects, requests["GET"])
		other := n.stream(rt, n.modern("new", "9", "slow", "{}", otherAuth...))
		assertThat(t, "the first event of the other agent's call", other.next() == note)
		others = append(others, other)
	}

	second.suspendAgent("Looping")
	for what, s := range open {
		last := strings.Join(s.rest(), "")
		assertThat(t, what+" to end with the reason", strings.Contains(last, refusal), last)
	}
	calls := len(modern.got("tools/call"))
	for i, n := range nodes {
		rt := n.protocols()["HTTP/2.0"]
		resp, body := n.do(rt, n.modern("new", "1", "t", "{}", auth...))
		assertResponse(t, resp, body, http.StatusOK, 1001, refusal)
		resp, body = n.do(rt, reconnects[i])
		isChallenged := resp.StatusCode == http.StatusUnauthorized || resp.Header.Get("WWW-Authenticate") != ""
		assertThat(t, "a reconnect to be refused without a challenge", !isChallenged && strings.Contains(body, refusal), resp.StatusCode, body)
	}
	assertThat(t, "no refused call to reach the upstream", len(modern.got("tools/call")) == calls)
	close(modern.finish)
	for _, other := range others {
		last := strings.Join(other.rest(), "")
		assertThat(t, "the other agent's call to finish", strings.Contains(last, done), last)
	}

	first.admitAgent("Looping")
	second.catchUpWith(first)
	for _, n := range nodes {
		_, body := n.do(n.protocols()["HTTP/2.0"], n.modern("new", "2", "t", "{}", auth...))
		assertThat(t, "the same token to work again at "+n.ID(), strings.Contains(body, `"done"`), body)
	}
}

func TestEditorStaysSignedInWhileTheBuiltInAgentIsSuspended(t *testing.T) {
	t.Parallel()
	f := launch(t)
	c := newCallers(t, f)
	c.apply("Policy", "policies/users", `{"cedar":"permit(principal, action, resource);"}`)
	editor := c.newApp(f)
	access, refresh := editor.redeem(f, "", editor.code(c.browse()), nil)
	c.assertAllowed("notes", access)

	f.suspendAgent(raftfsm.AgentInteractive)
	renewed, _ := editor.renew(f, "", refresh)
	for _, token := range []string{access, renewed} {
		resp, body := c.callTool(f, "notes", token)
		assertResponse(t, resp, body, http.StatusOK, 1001, "an operator has suspended agent interactive")
	}

	f.admitAgent(raftfsm.AgentInteractive)
	c.assertAllowed("notes", access)
	c.assertAllowed("notes", renewed)
}

func TestSuspensionReachesAnAppThatWasListedAfterItsSignIn(t *testing.T) {
	t.Parallel()
	f := launch(t)
	c := newCallers(t, f)
	c.apply("Policy", "policies/users", `{"cedar":"permit(principal, action, resource);"}`)
	editor, other := c.newApp(f), c.newApp(f)
	access, _ := editor.redeem(f, "", editor.code(c.browse()), nil)
	othersAccess, _ := other.redeem(f, "", other.code(c.browse()), nil)

	c.apply("Agent", "agents/Editor", `{"clients":["`+editor.id+`"]}`)
	f.suspendAgent("Editor")
	resp, body := c.callTool(f, "notes", access)
	assertResponse(t, resp, body, http.StatusOK, 1001, "an operator has suspended agent Editor")
	c.assertAllowed("notes", othersAccess)
}

func TestConsoleSuspendsAgentsWithAndWithoutAResource(t *testing.T) {
	t.Parallel()
	site := newFormSite(t)
	o := site.signInOwner()
	site.apply("Agent", "agents/bot", `{}`)
	for _, name := range []string{"bot", raftfsm.AgentInteractive} {
		page := o.base + "agents/show?name=" + name
		o.assertPage(o.open(page), http.StatusOK, "Suspend its calls")
		o.assertPage(o.post("revoke", "kind=agent&suspend=true&id="+name), http.StatusOK, "keeps its tokens")
		o.assertPage(o.open(page), http.StatusOK, "Its calls are refused until you allow it again")
		o.assertPage(o.open(o.base), http.StatusOK, "Suspended agent: "+name)
	}
	site.leader.apply(&raftfsm.DeleteAgent{Name: "bot", RevocationID: "deleted"})
	site.edge.catchUpWith(site.leader)
	o.assertPage(o.open(o.base+"agents/show?name=bot"), http.StatusOK, "A new agent of this name cannot call")
	o.assertPage(o.post("admit", "kind=agent&id=bot"), http.StatusOK, "Its suspension has ended")
}
