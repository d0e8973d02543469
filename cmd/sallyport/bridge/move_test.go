package bridge

import (
	"cmp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
)

func TestSessionReturnsToTheNearestNodeIfThatLosesNoState(t *testing.T) {
	for name, test := range map[string]struct {
		nearSays, farSays move.Scope
		want, level       string
		nearStreams       int
	}{
		"no state":              {move.All, move.All, "near", "debug", 1},
		"session at the server": {move.Calls, move.Calls, "near", "", 0},
		"state":                 {move.All, move.Nothing, "far", "", 0},
		"old far node":          {move.All, move.Unknown, "far", "", 0},
		"old near node":         {move.Unknown, move.All, "far", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			withNearAndFar(t, func(t *testing.T, c *client, near, far *memoryNode) {
				near.set(func(s *memoryState) { s.scope = test.nearSays })
				far.set(func(s *memoryState) { s.scope = test.farSays })
				c.initialize()
				c.interrupt(near)
				c.send(`{"jsonrpc":"2.0","id":1,"method":"logging/setLevel","params":{"level":"debug"}}`)
				c.next()
				time.Sleep(time.Minute)
				c.wantServedBy(test.want)
				if got := near.get(); got.level != test.level || got.streams != test.nearStreams || got.streams+far.get().streams != 1 {
					t.Errorf("the near node has %+v and the far one %+v, want one stream in all, and %+v", got, far.get(), test)
				}
			})
		})
	}
}

func TestClientDoesNotReturnToAReadyNodeThatIsCutOff(t *testing.T) {
	withNearAndFar(t, func(t *testing.T, c *client, near, _ *memoryNode) {
		c.initialize()
		near.set(func(s *memoryState) { s.refuses = true })
		c.wantServedBy("far")
		time.Sleep(5 * time.Minute)
		if near.get().streams != 0 {
			t.Error("the client has returned to the node that is cut off")
		}
		near.setStale(false)
		time.Sleep(time.Minute)
		c.wantServedBy("near")
	})
}

func TestSubscriptionThatMovesBackIsToldToListAgain(t *testing.T) {
	withNearAndFar(t, func(t *testing.T, c *client, near, _ *memoryNode) {
		c.interrupt(near)
		c.send(modern("2", listenMethod, `,"notifications":{"toolsListChanged":true}`))
		c.next()
		if got := c.next(); !strings.Contains(got, "tools/list_changed") || near.get().streams != 1 {
			t.Errorf("got %s with %d streams at the near node, want a list change and one stream", got, near.get().streams)
		}
	})
}

func TestRunningCallPostponesTheMove(t *testing.T) {
	withNearAndFar(t, func(_ *testing.T, c *client, near, _ *memoryNode) {
		c.interrupt(near)
		c.startTool("slow")
		time.Sleep(3 * time.Minute)
		c.expect(`{"jsonrpc":"2.0","id":1,"result":"far"}`)
		c.wantServedBy("far")
	})
}

// A client calls without a pause, and one call creates state. That call is placed at each moment around the move.
func TestCallsAroundAMoveRunOnceAndKeepTheirState(t *testing.T) {
	keptAt := map[string]int{}
	for offset := time.Duration(0); offset < time.Second; offset += 40 * time.Millisecond {
		withNearAndFar(t, func(t *testing.T, c *client, near, far *memoryNode) {
			c.interrupt(near)
			time.Sleep(2 * minScanInterval)
			c.runTool("forge") // its error triggers a round of measurements, which finds the near node ready
			time.Sleep(minSettling)
			calls := 4 // two so far, and the last two
			for end := time.Now().Add(offset); time.Now().Before(end); calls++ {
				c.runTool("look")
			}
			holder := c.runTool("keep")
			keptAt[holder]++
			time.Sleep(time.Minute)
			c.wantServedBy(holder)
			if runs := near.get().runs + far.get().runs; runs != calls {
				t.Errorf("after %v, %d calls ran %d times", offset, calls, runs)
			}
		})
	}
	if keptAt["near"] == 0 || keptAt["far"] == 0 {
		t.Errorf("state was created at %v, want some before the move and some after it", keptAt)
	}
}

func TestClientReturnsEverMoreSlowlyToANodeThatKeepsFailing(t *testing.T) {
	withNearAndFar(t, func(t *testing.T, c *client, near, _ *memoryNode) {
		returns := 0
		for range 20 {
			near.setStale(true)
			c.wantServedBy("far")
			time.Sleep(time.Minute)
			near.setStale(false)
			time.Sleep(time.Minute)
			if c.runTool("look") == "near" {
				returns++
			}
		}
		if returns == 0 || returns > 3 {
			t.Errorf("the client returned after %d of 20 failures, want 1 to 3", returns)
		}
		time.Sleep(maxSettling)
		c.wantServedBy("near")
	})
}

func TestRefusedCallIsRepeatedOnlyIfItDidNotRun(t *testing.T) {
	stale := memoryState{isUnready: true, refuses: true}
	refusing := memoryState{refuses: true, scope: move.All}
	for name, test := range map[string]struct {
		near, far        memoryState
		tool, want, next string
		runs             int
	}{
		"stale node":              {near: stale, want: "far", next: "far", runs: 1},
		"token newer than a node": {near: memoryState{isUnready: true, lacksToken: true}, want: "far", next: "far", runs: 1},
		"503 of a ready node":     {near: memoryState{lacksToken: true}, next: "near"},
		"all nodes stale":         {near: stale, far: stale},
		"ready node":              {near: refusing, want: "far", next: "far", runs: 1},
		"ready node with state":   {near: memoryState{refuses: true, scope: move.Nothing}, next: "near"},
		"all ready nodes refuse":  {near: refusing, far: refusing, next: "near"},
		"server's own error 1002": {near: memoryState{isUnready: true}, tool: "forge", runs: 1},
	} {
		t.Run(name, func(t *testing.T) {
			withNearAndFar(t, func(t *testing.T, c *client, near, far *memoryNode) {
				near.set(func(s *memoryState) { *s = test.near })
				far.set(func(s *memoryState) { *s = test.far })
				got := c.runTool(cmp.Or(test.tool, "look"))
				if runs := near.get().runs + far.get().runs; got != test.want || runs != test.runs {
					t.Errorf("the call was served by %q and ran %d times, want %q and %d", got, runs, test.want, test.runs)
				}
				if test.next != "" {
					near.set(func(s *memoryState) { *s = memoryState{} })
					c.wantServedBy(test.next)
				}
			})
		})
	}
}

// slowlyOpened is a connection whose smoothed RTT still reflects a slow handshake.
type slowlyOpened struct {
	*memoryNode
	connections
}

func (slowlyOpened) RTT(string) (time.Duration, bool) { return time.Second, true }

func TestSlowHandshakeDoesNotHideANearNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const want = 10 * time.Millisecond
		n := find(t, Node{URL: "https://near/mcp", Transport: slowlyOpened{memoryNode: &memoryNode{rtt: want}}})
		defer n.close()
		n.measure(t.Context(), n.current)
		if got := n.current.rtt; got != want {
			t.Errorf("the measured RTT is %v, want %v", got, want)
		}
	})
}

func TestOneSlowMeasurementDoesNotMakeANodeDistant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fast, slow = 10 * time.Millisecond, 200 * time.Millisecond
		link := &memoryNode{}
		n := find(t, Node{URL: "https://near/mcp", Transport: link})
		defer n.close()
		for i, step := range []struct{ actual, want time.Duration }{{fast, fast}, {slow, fast}, {slow, slow}, {fast, fast}} {
			link.rtt = step.actual
			n.measure(t.Context(), n.current)
			if got := n.current.rtt; got != step.want {
				t.Errorf("after measurement %d the RTT is %v, want %v", i, got, step.want)
			}
		}
	})
}
