package gateway

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// askingForRoots returns a server that requests the client's MCP roots after each roots/list_changed notification, until hasStopped is set.
// It imitates the official SDKs, whose initial request is lost if no stream is open. Its tools report whether the roots have arrived.
func askingForRoots(hasStopped *atomic.Bool) *server {
	s := &server{}
	var rooted sync.Map
	s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		id := r.Header.Get(mcp.HeaderSession)
		switch {
		case m.Method == "notifications/roots/list_changed" && !hasStopped.Load():
			time.AfterFunc(100*time.Millisecond, func() { s.send(id, `"id":"roots","method":"roots/list"`) })
		case string(m.ID) == `"roots"`:
			rooted.Store(id, true)
		case m.Method == "tools/call":
			_, hasRoots := rooted.Load(id)
			s.reply(w, m, fmt.Sprintf(`"content":[{"type":"text","text":"has roots: %t"}]`, hasRoots))
		}
		return m.Method == "tools/call"
	}
	return s
}

// callWithRoots calls the tool "t", and answers the roots/list request that the upstream sends before the tool runs.
func (c caller) callWithRoots(params string) *received {
	c.t.Helper()
	call := c.call("t", params)
	if c.session == "" {
		return c.call("t", params, `"requestState":"`+call.member("requestState")+`","inputResponses":{"upstream":{"roots":[]}}`)
	}
	c.send(http.MethodPost, fmt.Sprintf(`{"jsonrpc":"2.0","id":%q,"result":{"roots":[]}}`, call.member("id")), http.Header{})
	return call
}

func wantDelay(t *testing.T, response *received, want time.Duration) {
	t.Helper()
	began := time.Now()
	for !response.ended.Load() && time.Since(began) < time.Minute {
		time.Sleep(50 * time.Millisecond)
		synctest.Wait()
	}
	if got := time.Since(began); got != want {
		t.Errorf("the response took %v, want %v", got, want)
	}
}

func TestNewSessionDelaysACallUntilTheUpstreamHasTheClientsRoots(t *testing.T) {
	eachClient(t, func() *server { return askingForRoots(new(atomic.Bool)) }, func(t *testing.T, s *server, c caller) {
		// Give the agent a daily limit on calls. The call must keep its reserved quota while it waits for the client's roots.
		c.capAgent(100)
		c.ask("tools/list", "").read()
		call := c.callWithRoots(`"arguments":{}`)
		time.Sleep(100 * time.Millisecond)
		wantCalls(t, s, 1)
		call.wants("has roots: true")
		wantDelay(t, c.call("t"), 0)
	})
}

func TestApprovedCallInANewSessionWaitsForTheClientsRootsAndRunsOnce(t *testing.T) {
	eachClient(t, func() *server { return askingForRoots(new(atomic.Bool)) }, func(t *testing.T, s *server, c caller) {
		c.ask("tools/list", "").read()
		withApprovals(c.rig).approveAfterWait(c, "t")
		c.callWithRoots(largeRefund).wants("has roots: true")
		c.call("t", largeRefund).wants("!has roots")
		wantCalls(t, s, 1)
	})
}

func TestCallRevokedWhileWaitingForANewSessionIsNotSent(t *testing.T) {
	eachClient(t, func() *server { return askingForRoots(new(atomic.Bool)) }, func(t *testing.T, s *server, c caller) {
		c.ask("tools/list", "").read()
		c.call("t").wants("roots/list")
		c.revoke(raftfsm.RevokeAgent, "A")
		time.Sleep(time.Minute)
		wantCalls(t, s, 0)
	})
}

func TestCallsStopWaitingForClientRootsOnceTheUpstreamNoLongerAsksForThem(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var hasStopped atomic.Bool
		r.upstream("u", askingForRoots(&hasStopped))
		c := r.agent("A", "")
		c.ask("tools/list", "").read()
		// The client never answers the upstream's request for roots, so the gateway sends the call after its maximum wait of two seconds.
		wantDelay(t, c.initialize().call("t"), 2*time.Second)
		hasStopped.Store(true)
		wantDelay(t, c.initialize().call("t"), 2*time.Second)
		wantDelay(t, c.initialize().call("t"), 0)
	})
}

func TestNewSessionWaitsForAnUpstreamThatIsKnownToChangeItsToolsAfterInitialize(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const delay = 300 * time.Millisecond
		var hasStopped atomic.Bool
		s, c := r.upstream("u", &server{}), r.agent("A", "")
		s.intercept = func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
			if m.Method == "notifications/initialized" && !hasStopped.Load() {
				time.AfterFunc(delay, func() { s.send(r.Header.Get(mcp.HeaderSession), toolsChanged) })
			}
			return false
		}
		wantDelay(t, c.ask("tools/list", ""), 0)
		time.Sleep(time.Minute)
		wantDelay(t, r.listInRecentSession("tools/list", ""), delay)
		wantDelay(t, c.initialize().call("t"), delay)
		hasStopped.Store(true)
		wantDelay(t, c.initialize().call("t"), 2*time.Second)
		wantDelay(t, c.initialize().call("t"), 0)
	})
}

func TestCallAbandonedWhileWaitingForANewSessionIsNotCancelledAtTheUpstream(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", askingForRoots(new(atomic.Bool))), r.agent("A", "")
		c.ask("tools/list", "").read()
		c.call("t").wants("roots/list")
		r.gateway.Close()
		time.Sleep(time.Minute)
		if s.count("tools/call")+s.count("notifications/cancelled") != 0 {
			t.Errorf("the upstream received %v, want neither the call nor a cancellation", s.requests)
		}
	})
}

func TestListingToolsOpensNoMoreGETStreamsOnceTheUpstreamProvesSilent(t *testing.T) {
	for isQuiet, want := range map[bool]int{true: 1, false: 3} {
		withRig(t, func(t *testing.T, r *rig) {
			var hasStopped atomic.Bool
			hasStopped.Store(isQuiet)
			r.upstream("u", askingForRoots(&hasStopped))
			r.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gateway.example"}})
			r.edit(func(u *raftfsm.Upstream) { u.Assertion.Enabled = true })
			for _, name := range []string{"A", "B", "C"} {
				r.agent(name, "").ask("tools/list", "").wants("u__t")
				time.Sleep(5 * time.Second)
			}
			if got := len(r.recorded(auditrecord.KindUse, http.MethodGet)); got != want {
				t.Errorf("quiet %t: three callers' lists opened %d streams, want %d", isQuiet, got, want)
			}
		})
	}
}
