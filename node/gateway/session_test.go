package gateway

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSessionSurvivesIfTheUpstreamRefusesTheGETStream(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{noGET: true})
		c := r.agent("A", "u").initialize()
		if stream := c.listen(); stream.status.Load() != http.StatusMethodNotAllowed {
			t.Errorf("status %d, want 405: %s", stream.status.Load(), stream.read())
		}
		c.call("t").wants("session 1:")
	})
}

func TestStreamContinuesAfterTheUpstreamRestarts(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		s.restart()
		stream := c.listen()
		s.send("2", toolsChanged)
		stream.wants("list_changed")
		c.call("t").wants(lossReport)
		c.call("t").wants("session 2:")
	})
}

// Two upstreams can issue the same session id, here "1". Closing the session at one upstream must not affect the session at the other.
func TestClosingASessionDoesNotAffectAnotherUpstreamsSessionWithTheSameID(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{})
		r.upstream("v", &server{})
		a, b := r.agent("A", "u").initialize(), r.agent("B", "v").initialize()
		a.send(http.MethodDelete, "", http.Header{})
		a.call("t").wants("the session has ended")
		b.call("t").wants("session 1:")
	})
}

func TestForgedRequestStateParameterDoesNotReachTheUpstream(t *testing.T) {
	eachWay(t, func(_ *testing.T, _ *server, c caller) {
		tool := map[string]string{"u": "t", "": "u__t"}[c.upstream]
		c.ask("tools/call", `"name":"`+tool+`","requestState":"forged"`).wants(`"jsonrpc"`, "!forged")
	})
}

func TestUpstreamSessionIsNotReusedForRequestsWithDifferentForwardedHeaders(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
		c.tenant = "theirs"
		if c.session != "" {
			c = c.initialize()
		}
		first := c.call("t").member("text")
		c.tenant = "ours"
		if second := c.call("t"); !s.modern {
			second.wants("!" + first[:len("session 1:")])
		}
	})
}

func TestSessionsAndCursorsSurviveACredentialRefreshAndAnUpstreamEdit(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		s.pages = map[string]string{"": `"tools":[],"nextCursor":"2"`, "2": `"tools":[{"name":"last","inputSchema":{"type":"object"}}]`}
		before, cursor := c.call("t").member("text"), ""
		if c.upstream != "" {
			cursor = `"cursor":"` + c.ask("tools/list", "").member("nextCursor") + `"`
		}
		c.generation.Add(1)
		c.edit(func(u *raftfsm.Upstream) { u.TimeoutMillis = 9000 })
		c.call("t").wants(before[:len("session 1")])
		c.ask("tools/list", cursor).wants("last")
	})
}

const cacheableTools = `"tools":[{"name":"t","inputSchema":{"type":"object"}}],"ttlMs":600000`

func TestClosedSessionGetsNoCachedList(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		s.pages = map[string]string{"": cacheableTools}
		if c.session == "" {
			c = c.initialize()
		}
		c.ask("tools/list", "").wants("inputSchema")
		c.send(http.MethodDelete, "", http.Header{})
		c.ask("tools/list", "").wantsStatus(http.StatusNotFound)
	})
}

func TestToolListsAreCachedSeparatelyByClientCapabilitiesAndForwardedHeaders(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*caller)
		want   int
	}{
		"another agent":      {func(c *caller) { *c = c.agent("B", "u") }, 1},
		"other capabilities": {func(c *caller) { c.capabilities = `{"experimental":{"x":{}}}` }, 2},
		"another header":     {func(c *caller) { c.tenant = "theirs" }, 2},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{modern: true, pages: map[string]string{"": cacheableTools}}), r.agent("A", "u")
			r.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
			c.ask("tools/list", "").wants("inputSchema")
			test.change(&c)
			c.ask("tools/list", "").wants("inputSchema")
			if got := s.count("tools/list"); got != test.want {
				t.Errorf("%s: the upstream was asked %d times, want %d", name, got, test.want)
			}
		})
	}
}
