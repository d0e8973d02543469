package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// stall simulates a fully loaded CPU: it pauses the gateway's scheduler, so that all requests wait in its queues.
func (r *rig) stall() {
	r.scheduler.Stall()
	r.t.Cleanup(r.scheduler.Resume)
}

// step lets the paused scheduler run queued work for one time slice, and waits until that work has finished or blocked.
func (r *rig) step() {
	r.scheduler.Step()
	synctest.Wait()
}

func (r *rig) wantsWaiting(in turn.Lane, want int) {
	r.t.Helper()
	if got := r.config.Turns.Stats(in).Waiting; got != want {
		r.t.Fatalf("the lane %s has %d waiters, want %d", in, got, want)
	}
}

func TestEachKindOfRequestWaitsInTheRightSchedulerQueue(t *testing.T) {
	for name, test := range map[string]struct {
		send func(caller) *received
		lane turn.Lane
		want string
	}{
		"call":      {func(c caller) *received { return c.call("t") }, turn.Calls, `"result"`},
		"ping":      {func(c caller) *received { return c.ask("ping", "") }, turn.Calls, `"jsonrpc"`},
		"list":      {func(c caller) *received { return c.ask("tools/list", "") }, turn.Starts, `"tools"`},
		"stream":    {caller.listen, turn.Starts, "acknowledged"},
		"malformed": {func(c caller) *received { return c.send(http.MethodPost, "{", http.Header{}) }, turn.Calls, `"error"`},
		"wrong token": {func(c caller) *received {
			c.token = "wrong"
			return c.call("t")
		}, turn.Anonymous, "401"},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(_ *testing.T, r *rig) {
				r.upstream("u", &server{modern: true})
				r.stall()
				got := test.send(r.agent("A", "u"))
				r.wantsWaiting(test.lane, 1)
				r.scheduler.Resume()
				got.wants(test.want)
			})
		})
	}
}

func TestRequestFloodDoesNotDelayAnotherCaller(t *testing.T) {
	for name, tokenOf := range map[string]func(*rig) string{
		"one agent with many tokens": func(r *rig) string { return r.agentToken("Heavy", "u").token },
		"without a token":            func(*rig) string { return "" },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.upstream("u", &server{modern: true})
				heavy, bystander := r.agent("Heavy", "u"), r.agent("Bystander", "u")
				r.stall()
				for range 300 {
					heavy.token = tokenOf(r)
					heavy.call("t")
				}
				call := bystander.call("t")
				r.step()
				r.step()
				call.wants(`"result"`)
				if left := r.config.Turns.Stats(turn.Calls).Waiting + r.config.Turns.Stats(turn.Anonymous).Waiting; left < 150 {
					t.Errorf("%d requests of the flood are still waiting, want most of the 300", left)
				}
			})
		})
	}
}

func TestFullMemoryBudgetRefusesNewStreamsButNotSessionDeletion(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{})
		c := r.agent("A", "u").initialize()
		r.stall()
		for payer := r.gateway.Memory().Payer("A", ""); payer.TryBeginWait(0); {
		}
		c.listen().wantsDelay(3 * time.Second)
		c.send(http.MethodDelete, "", http.Header{}).wantsStatus(http.StatusNoContent)
	})
}

func TestRevocationStopsStreamsAndQueuedCallsWhileTheSchedulerIsStalled(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		stream := c.listen()
		c.stall()
		call := c.call("t")
		c.wantsWaiting(turn.Calls, 1)
		c.revoke(raftfsm.RevokeAgent, "A")
		call.wants("revoked")
		if !stream.ended.Load() || !call.ended.Load() || s.count("tools/call") > 0 {
			t.Errorf("ended: the stream %t, the call %t; %d calls were sent; want both ended and none sent",
				stream.ended.Load(), call.ended.Load(), s.count("tools/call"))
		}
	})
}

func TestQueuedCallIsRefusedIfAccessIsLostWhileItWaits(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"policy":        func(r *rig) { r.policy("no", `forbid (principal, action, resource);`) },
		"role":          func(r *rig) { r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}) },
		"end of a rule": func(r *rig) { time.Sleep(time.Until(r.allowFor(2 * time.Second))) },
		"staleness":     func(r *rig) { r.stale.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				c.stall()
				call := c.call("t")
				change(c.rig)
				c.scheduler.Resume()
				if got := call.read(); s.count("tools/call") > 0 || !call.ended.Load() {
					t.Errorf("%d calls were sent, and the client got %q, want none and a refusal", s.count("tools/call"), got)
				}
			})
		})
	}
}

func TestProcessingOfALargeResultIsQueuedWhileTheCPUIsOverloaded(t *testing.T) {
	for name, test := range map[string]struct {
		size int
		// isModern selects a server of MCP 2026-07-28, whose response the gateway streams in chunks. It parses an older
		// server's response as a whole.
		isModern bool
	}{"before it is filtered": {10_000, false}, "before a chunk is written": {200_000, true}} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.upstream("u", &server{modern: test.isModern})
				r.stall()
				call := r.agent("A", "u").call("t", `"arguments":{"echo":"`+strings.Repeat("x", test.size)+`"}`)
				r.step()
				r.wantsWaiting(turn.Steps, 1)
				r.scheduler.Resume()
				call.wants("xxx")
			})
		})
	}
}

// listUntilItsPage requests a tool list that has one tool of the given size, with the scheduler paused. It then advances the scheduler step
// by step, until all that remains is to write the response.
func (r *rig) listUntilItsPage(size int) *received {
	r.t.Helper()
	description := `"description":"` + strings.Repeat("x", size) + `"`
	r.upstream("u", newListServer(true, func(*http.Request, int32) string { return tool("t", description) }))
	r.storeCredential()
	r.stall()
	list := r.agent("A", "").ask("tools/list", "")
	for _, lane := range []turn.Lane{turn.Starts, turn.Lists, turn.Steps} {
		r.wantsWaiting(lane, 1)
		for r.config.Turns.Stats(lane).Waiting > 0 {
			r.step()
		}
	}
	return list
}

func TestSmallToolListIsSentWithoutQueueingBehindOtherLists(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) { r.listUntilItsPage(3_000).wants("u__t") })
}

func TestQueuedToolListRespectsAPolicyChangeOrRevocationMadeWhileItWaits(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"none":       func(*rig) {},
		"policy":     func(r *rig) { r.policy("hide", `forbid (principal, action, resource == Tool::"u/t");`) },
		"credential": func(r *rig) { r.revoke(raftfsm.RevokeCredential, raftfsm.CredentialID("u", raftfsm.SubjectGateway)) },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				list := r.listUntilItsPage(300_000)
				r.wantsWaiting(turn.Lists, 1)
				change(r)
				r.scheduler.Resume()
				if got, want := list.read(), name == "none"; strings.Contains(got, "u__t") != want || !strings.Contains(got, `"tools"`) {
					t.Errorf("got %.300s, want a list, with the tool: %t", got, want)
				}
			})
		})
	}
}

func TestListChangeDetectionWaitsInTheSchedulersQueue(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", newListServer(true, func(*http.Request, int32) string { return tool("t") }))
		c := r.agent("A", "")
		c.ask("tools/list", "").wants("u__t")
		stream := c.listen()
		r.stall()
		r.policy("hide", `forbid (principal, action, resource == Tool::"u/t");`)
		time.Sleep(5 * time.Second)
		r.wantsWaiting(turn.Lists, 1)
		r.scheduler.Resume()
		stream.wants("list_changed")
	})
}

func TestBusyNodeWaitsLongerForTheToolListsOfUpstreams(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", newListServer(true, slowly))
		list := r.agent("First", "").ask("tools/list", "")
		r.stall()
		r.agent("Second", "").ask("tools/list", "")
		time.Sleep(10 * time.Second)
		list.wants("u__t")
	})
}

func TestSecondPageOfAToolListDoesNotQueueBehindOtherListRequests(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var fullPage []string
		for i := range 1000 {
			fullPage = append(fullPage, tool(fmt.Sprint("t", i)))
		}
		r.upstream("a", newListServer(true, func(*http.Request, int32) string { return strings.Join(fullPage, ",") }))
		r.upstream("b", newListServer(true, func(_ *http.Request, fetches int32) string { return tool(fmt.Sprint("t", fetches)) }))
		c := r.agent("A", "")
		cursor := c.ask("tools/list", "").member("nextCursor")
		time.Sleep(2 * catalog.ShareTime)
		r.scheduler.Busy.Store(true)
		c.ask("tools/list", `"cursor":"`+cursor+`"`).wants("b__t2")
		if got := r.config.Turns.Stats(turn.Lists).Turns; got != 0 {
			t.Errorf("the second page took %d turns among the lists, want 0", got)
		}
	})
}
