package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestClusterSurvivesMembershipChanges_Long(t *testing.T) {
	t.Parallel()
	g := newGroup(t)
	g.a.putStaticUpstream("u", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL, "X-Api-Key", "k")
	for _, part := range []struct {
		name string
		test func(*testing.T, group)
	}{
		{"an edge becomes a voter", testEdgeBecomesAVoter},
		{"a node leaves", testNodeLeavesTheCluster},
		{"the leader stops", testLeaderFailover},
		{"it comes back", testRestartedNodeRejoins},
		{"a node is removed", testNodeRemoval},
		{"a revocation without a majority", testRevocationWithoutAMajority},
		{"it is committed by a majority", testPendingRevocationIsCommitted},
	} {
		switch part.name {
		case "it comes back":
			// Before this subtest, the node "a" restarts at a new address, which it must report to the leader.
			g.a.cfg.Bootstrap = false
			g.a.cfg.ClusterListen = testnode.FreeAddr()
			g.a.restart()
		case "it is committed by a majority":
			// Before this subtest, the node "a" restarts at the same address, because there is no leader that could record a new one.
			g.a.restart()
		}
		if !t.Run(part.name, func(t *testing.T) { part.test(t, g.in(t)) }) {
			t.FailNow()
		}
	}
}

func testEdgeBecomesAVoter(t *testing.T, g group) {
	if _, err := g.e.cluster.Keys().Keyring(raftfsm.KeyringControl); err == nil {
		t.Error("an edge holds the keyring of voters")
	}
	for id, status := range map[string]int{"nobody": http.StatusNotFound, "e": http.StatusNoContent} {
		g.b.assertAdmin(g.b.admin("POST", "/v1/members/"+id+"/promote", ""), status, "")
	}
	g.a.waitForVoters(4)
	g.e.waitFor("the keys of a voter", func() bool {
		_, err := g.e.cluster.Keys().Keyring(raftfsm.KeyringControl)
		return err == nil
	})
	g.e.assertAdmin(g.e.admin("GET", "/v1/status", ""), http.StatusOK, `"role":"voter"`)
	// The former edge is now a full voter, so it can become the leader.
	g.c.transferLeadership(g.a, g.e)
	g.e.lead()
	g.b.assertAdmin(g.b.put("upstreams/made-by-e", `{"url":"https://u.example","credential":{"grant":"client_credentials",`+
		`"issuer":"https://login.example","clientID":"c","clientSecret":"s"}}`), http.StatusCreated, "")
	g.b.assertAdmin(g.b.admin("POST", "/v1/transfer", `{"to":"nobody"}`), http.StatusNotFound, "there is no node nobody")
	g.e.transferLeadership(g.e, g.a)
	g.a.lead()
	g.assertCalls("u", g.a.token, http.StatusOK, "done")
}

func testNodeLeavesTheCluster(t *testing.T, g group) {
	g.b.assertAdmin(g.b.admin("POST", "/v1/leave", "", "Authorization", "Bearer "+g.b.token), http.StatusUnauthorized, "")
	g.b.assertAdmin(g.b.admin("POST", "/v1/leave", ""), http.StatusNoContent, "")
	select {
	case <-g.b.Done():
		if err := g.b.Err(); err != nil {
			t.Errorf("the node left with an error: %v", err)
		}
	case <-time.After(waitTimeout):
		t.Fatalf("the node did not stop in time:\n%s", g.b.logs.last())
	}
	g.b.stop()
	g.a.waitForVoters(3)
	for _, n := range []*fixture{g.a, g.c, g.e} {
		n.waitFor("node b to be removed", func() bool { return !strings.Contains(n.admin("GET", "/v1/members", "").body, `"id":"b"`) })
	}
	g.a.assertAdmin(g.a.admin("POST", "/v1/members/b/promote", ""), http.StatusConflict, "removed")
	began := time.Now()
	_, err := Start(context.Background(), g.b.cfg, "test", g.b.logger())
	if err == nil || !strings.Contains(err.Error(), "node b was removed") || time.Since(began) > waitTimeout {
		t.Errorf("restarting a node that left failed after %s with %v, want a prompt \"node b was removed\"", time.Since(began), err)
	}
	g.a.assertAdmin(g.a.put("agents/AfterLeave", `{}`), http.StatusCreated, "")
}

// testLeaderFailover stops the leader, and checks that calls continue and that writes reach the next leader.
func testLeaderFailover(t *testing.T, g group) {
	left := []*fixture{g.c, g.e}
	var made, failed atomic.Int32
	stop := make(chan struct{})
	ended := make(chan struct{}, len(left))
	for _, n := range left {
		rt := n.protocols()["HTTP/2.0"]
		go func() {
			defer func() { ended <- struct{}{} }()
			for {
				select {
				case <-stop:
					return
				default:
				}
				resp, err := rt.RoundTrip(n.modern("u", "1", "t", "{}"))
				if err != nil {
					failed.Add(1)
					t.Errorf("a call on %s failed: %v", n.ID(), err)
					return
				}
				body, err := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				if err != nil || !strings.Contains(string(body), "done") {
					failed.Add(1)
					t.Errorf("call on %s = %d %s, %v, want \"done\"", n.ID(), resp.StatusCode, body, err)
				}
				made.Add(1)
			}
		}()
	}
	g.a.waitFor("calls", func() bool { return made.Load() > 10 })
	g.a.lead()
	g.a.stop()
	began := time.Now()
	for i, n := range left {
		n.assertAdmin(n.put(fmt.Sprint("agents/WithoutLeader", i), `{}`), http.StatusCreated, "")
	}
	if took := time.Since(began); took > waitTimeout {
		t.Errorf("writes were blocked for %s, want at most %s", took, waitTimeout)
	}
	so := made.Load()
	g.c.waitFor("more calls", func() bool { return made.Load() > so+10 })
	close(stop)
	for range left {
		<-ended
	}
	if n := failed.Load(); n > 0 {
		t.Errorf("%d calls failed, want 0", n)
	}
}

// testRestartedNodeRejoins checks that a restarted node finds the others at their old addresses, and tells them its new one.
func testRestartedNodeRejoins(t *testing.T, g group) {
	g.a.catchUpWith(g.c)
	g.a.assertAdmin(g.a.put("agents/Back", `{}`), http.StatusCreated, "")
	_, body := g.a.do(g.a.protocols()["HTTP/2.0"], g.a.modern("u", "1", "t", "{}"))
	assertThat(t, "the call to succeed", strings.Contains(body, "done"), body)
}

func testNodeRemoval(t *testing.T, g group) {
	primary := func() (id uint32) {
		k, ok := g.e.cluster.Read().Keyring(raftfsm.KeyringControl)
		if ok {
			id = k.Primary
		}
		return id
	}
	before := primary()
	g.e.assertAdmin(g.e.admin("DELETE", "/v1/members/nobody", ""), http.StatusNotFound, "")
	g.e.assertAdmin(g.e.admin("DELETE", "/v1/members/c", ""), http.StatusOK, `"exposedCredentials":["u:gateway"]`)
	select {
	case <-g.c.Done():
		if err := g.c.Err(); err == nil || !strings.Contains(err.Error(), "node c was removed from the cluster: join it again") {
			t.Errorf("the node stopped with %v, want a report that it was removed", err)
		}
	case <-time.After(waitTimeout):
		t.Fatalf("the node did not stop in time:\n%s", g.c.logs.last())
	}
	// Until its process ends, the removed node reaches no peer and serves no call.
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for _, n := range []*fixture{g.a, g.e} {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+n.ID()+"/index", nil)
		if err != nil {
			t.Fatal(err)
		}
		// Wait instead of checking once, because the removed node may learn of its removal before its peers do.
		n.waitFor("the refusal of the removed node, and the end of its connections", func() bool {
			resp, err := g.c.cluster.PeerTransport().RoundTrip(r)
			if err == nil {
				_ = resp.Body.Close()
			}
			_, connected := rtt(n, "c")
			return err != nil && ctx.Err() == nil && !connected
		})
	}
	resp, body := g.c.do(g.c.protocols()["HTTP/2.0"], g.c.modern("u", "1", "t", "{}"))
	assertThat(t, "the call on a removed node to fail", !strings.Contains(body, "done"), resp.StatusCode, body)
	g.c.stop()
	if _, err := Start(context.Background(), g.c.cfg, "test", g.c.logger()); err == nil ||
		!strings.Contains(err.Error(), "node c was removed") {
		t.Errorf("restarting a removed node = %v, want \"node c was removed\"", err)
	}

	g.a.waitForVoters(2)
	g.e.waitFor("new keys that the removed node never held", func() bool { return primary() != before })
	g.a.assertAdmin(g.a.put("agents/AfterRemoval", `{}`), http.StatusCreated, "")
	for _, n := range []*fixture{g.a, g.e} {
		_, body := n.do(n.protocols()["HTTP/2.0"], n.modern("u", "1", "t", "{}"))
		assertThat(t, "the call to succeed", strings.Contains(body, "done"), body)
	}
}

// testRevocationWithoutAMajority checks that a node enforces a revocation that cannot be committed.
func testRevocationWithoutAMajority(t *testing.T, g group) {
	g.e.put("agents/Doomed", `{"roles":["r"]}`)
	g.e.put("upstreams/endless", fmt.Sprintf(`{"url":%q}`, newStreamingUpstream(t, onlyModernEra).URL))
	made, index := g.e.newToken("Doomed")
	g.a.waitForIndex(index)
	g.e.waitForIndex(index)
	rt := g.e.protocols()["HTTP/2.0"]
	running := g.e.stream(rt, g.e.modern("endless", "1", "slow", "{}", "Authorization", "Bearer "+made.Token))
	assertThat(t, "the stream's first event", running.next() == note)
	g.a.stop()
	got := g.e.assertAdmin(
		g.e.admin("POST", "/v1/revocations", fmt.Sprintf(`{"kind":"token","id":%q}`, made.ID)), http.StatusAccepted, `"state":"pending"`,
	)
	for _, text := range []string{`"confirmed":["e"]`, `"missing":["a"]`, `"stopsServing":"20`} {
		assertThat(t, text+" in the response to a pending revocation", strings.Contains(got.body, text), got.body)
	}
	last := strings.Join(running.rest(), "")
	assertThat(t, "the open call to end with \"revoked\"", strings.Contains(last, "revoked"), last)
	resp, body := g.e.do(rt, g.e.modern("u", "1", "t", "{}", "Authorization", "Bearer "+made.Token))
	assertResponse(t, resp, body, http.StatusUnauthorized, 0, "revoked")
	// Without a majority, the node still serves its status. Once its state is stale, it refuses calls and reads, and is not ready.
	g.e.assertAdmin(g.e.admin("GET", "/v1/status", ""), http.StatusOK, `"applied`)
	g.e.waitFor("the edge to become stale", func() bool { return g.e.cluster.Freshness().Check() != nil })
	_, body = g.e.do(rt, g.e.modern("u", "1", "t", "{}"))
	assertThat(t, "error 1002 from the stale node", strings.Contains(body, `"code":1002`), body)
	g.e.assertAdmin(g.e.admin("GET", "/v1/agents", ""), http.StatusServiceUnavailable, "cannot confirm that its state is fresh")
	g.e.assertAdmin(g.e.admin("GET", "/readyz", ""), http.StatusServiceUnavailable, "not ready")
}

func testPendingRevocationIsCommitted(t *testing.T, g group) {
	for _, n := range []*fixture{g.a, g.e} {
		n.waitFor("the revocation to be committed", func() bool {
			for r := range n.cluster.Read().RevocationsAfter(0) {
				if r.Origin == "e" && r.Kind == raftfsm.RevokeToken {
					return true
				}
			}
			return false
		})
		rt := n.protocols()["HTTP/2.0"]
		n.waitFor("the node to serve again", func() bool {
			_, body := n.do(rt, n.modern("u", "1", "t", "{}"))
			return strings.Contains(body, "done")
		})
	}
}

// rtt returns the round-trip time from n to another node, and whether the two are connected.
func rtt(n *fixture, other string) (time.Duration, bool) {
	for _, m := range n.cluster.Members() {
		if m.Record.ID == other && m.RoundTripUDP > 0 {
			return m.RoundTripUDP, true
		}
	}
	return 0, false
}

func TestLastVoterCannotLeaveOrBeRemoved_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	for _, test := range []struct{ method, path string }{{"DELETE", "/v1/members/" + f.ID()}, {"POST", "/v1/leave"}} {
		f.assertAdmin(f.admin(test.method, test.path, ""), http.StatusConflict, "is the last voter")
	}
	f.assertAdmin(f.admin("POST", "/v1/transfer", `{}`), http.StatusConflict, "no other voter")
	f.assertAdmin(f.put("agents/B", `{}`), http.StatusCreated, "")
}
