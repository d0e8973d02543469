package gateway

import (
	"net/http"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
)

func (c caller) wantMovable(want move.Scope) {
	c.t.Helper()
	reply := c.send(http.MethodHead, "", http.Header{move.HeaderWantScope: {"1"}})
	reply.read()
	if got := move.Scope(reply.header.Get(move.HeaderScope)); got != want {
		c.t.Errorf("the client may move %q, want %q", got, want)
	}
}

func TestClientMayMoveUnlessANodeHoldsItsState(t *testing.T) {
	for name, test := range map[string]struct {
		endpoint                            string
		hasSession, isStateless, hasCookies bool
		want                                move.Scope
	}{
		"editor, stateless server":        {hasSession: true, isStateless: true, want: move.All},
		"editor, pooled session":          {hasSession: true, want: move.Nothing},
		"modern client, stateless server": {endpoint: "u", isStateless: true, want: move.All},
		"modern client, pooled session":   {endpoint: "u", want: move.Nothing},
		"modern client at /mcp":           {want: move.Nothing},
		"session at the server":           {endpoint: "u", hasSession: true, want: move.Calls},
		"session with renewed cookies":    {endpoint: "u", hasSession: true, hasCookies: true, want: move.Nothing},
	} {
		for _, region := range []string{"here", "far"} {
			t.Run(name+", "+region, func(t *testing.T) {
				withRig(t, func(_ *testing.T, r *rig) {
					s, c := r.upstream("u", &server{modern: test.isStateless}), r.agent("A", test.endpoint)
					if test.hasCookies {
						balance(s)
					}
					if region == "far" {
						r.moveToAnotherRegion()
					}
					if test.hasSession {
						c = c.initialize()
					}
					c.call("t").wants(`"result"`)
					c.wantMovable(test.want)
					r.agent("B", test.endpoint).wantMovable(move.All)
				})
			})
		}
	}
}

func TestListsAndStreamsDoNotKeepAClientAtItsNode(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{})
		c := r.agent("A", "").initialize()
		c.ask("tools/list", "").wants("inputSchema")
		c.listen()
		time.Sleep(time.Second)
		c.wantMovable(move.All)
		c.token = "wrong"
		c.wantMovable(move.Unknown)
	})
}

func TestSubscriptionKeepsAClientAtItsNode(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u").initialize()
		c.ask("resources/subscribe", `"uri":"a:b"`).wants(`"result"`)
		c.wantMovable(move.Nothing)
		c.ask("resources/unsubscribe", `"uri":"a:b"`).wants(`"result"`)
		c.wantMovable(move.All)
	})
}

func TestClientStaysIfANodeInAnotherRegionCannotSayWhatItHolds(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		r.moveToAnotherRegion()
		r.peer = func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusMethodNotAllowed, Body: http.NoBody}, nil
		}
		r.agent("A", "").wantMovable(move.Nothing)
	})
}

func TestNodeSaysWhetherItIsCutOff(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		for _, isStale := range []bool{false, true} {
			c.stale.Store(isStale)
			reply := c.send(http.MethodHead, "", http.Header{move.HeaderWantScope: {"1"}})
			reply.read()
			if got := reply.header.Get(move.HeaderCutOff) != ""; got != isStale {
				t.Errorf("the answer has the header %v, want cut off = %t", reply.header, isStale)
			}
		}
	})
}

func TestStaleNodeMarksOnlyUnsentCallsAsNotServed(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		sent := c.call("waiting")
		c.stale.Store(true)
		unsent := c.call("t")
		unsent.wants(`"code":1002`)
		time.Sleep(time.Second)
		s.send("running", "done")
		c.monitor.Drain()
		sent.wants("may have run")
		if sent.header.Get(move.HeaderNotServed) != "" || unsent.header.Get(move.HeaderNotServed) == "" {
			t.Errorf("the sent call has the header %v and the unsent one %v, want only the second marked", sent.header, unsent.header)
		}
	})
}
