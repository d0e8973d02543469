package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func testOpenStreamsOnOtherNodes(t *testing.T, g group) {
	modern, legacy := newStreamingUpstream(t, onlyModernEra), newStreamingUpstream(t, onlyLegacyEra)
	legacy.gone = modern.gone
	g.a.putStaticUpstream("new", modern.URL, "X-Api-Key", "k")
	g.a.putStaticUpstream("old", legacy.URL, "X-Api-Key", "k")
	g.a.put("agents/Streaming", `{"roles":["r"]}`)
	for kind, through := range map[string]*fixture{"token": g.b, "agent": g.e} {
		made, _ := g.b.newToken("Streaming")
		open, held := map[string]*stream{}, 0
		for _, n := range g.all() {
			n.catchUpWith(g.a)
			for what, r := range n.openStreamRequests(n.protocols()["HTTP/3.0"], made.Token) {
				s := n.stream(n.protocols()["HTTP/2.0"], r)
				if got := s.next(); got != note {
					t.Fatalf("%s of %s received %s, want %s", what, n.ID(), got, note)
				}
				open[n.ID()+" "+what] = s
				held++
			}
		}
		others := g.c.stream(g.c.protocols()["HTTP/2.0"], g.c.modern("new", "9", "slow", "{}"))
		assertThat(t, "another agent's stream to continue", others.next() == note)
		subject := map[string]string{"token": made.ID, "agent": "Streaming"}[kind]
		through.assertAdmin(
			through.admin("POST", "/v1/revocations", fmt.Sprintf(`{"kind":%q,"id":%q}`, kind, subject)), http.StatusCreated, "committed",
		)
		for what, s := range open {
			last := strings.Join(s.rest(), "")
			if !strings.Contains(last, "revoked") {
				t.Errorf("%s ended with %q, want \"revoked\"", what, last)
			}
		}
		select {
		case line, ok := <-others.lines:
			t.Errorf("another agent's stream received %q (open = %v), want it undisturbed", line, ok)
		default:
		}
		_ = others.resp.Body.Close()
		for range held + 1 {
			modern.cancelled(t)
		}
	}
}

func testSessionsOnAnyNode(t *testing.T, g group) {
	legacy, modern := newScriptedUpstream(t, onlyLegacyEra, serveSuccess), newScriptedUpstream(t, onlyModernEra, serveSuccess)
	g.a.putStaticUpstream("carried-old", legacy.URL, "X-Api-Key", "k")
	g.a.putStaticUpstream("carried-new", modern.URL, "X-Api-Key", "k")
	for _, n := range g.all() {
		n.catchUpWith(g.a)
	}
	for _, upstream := range []string{"carried-old", "carried-new"} {
		for i, begins := range g.all() {
			session := begins.openSession(begins.protocols()["HTTP/2.0"], upstream)
			for _, goesOn := range g.all() {
				resp, body := goesOn.do(goesOn.protocols()["HTTP/3.0"], goesOn.legacy(upstream, session, "1", "tools/call", `{"name":"t"}`))
				assertThat(
					t, "a session with "+upstream+" from "+begins.ID()+" to work on "+goesOn.ID(),
					resp.StatusCode == http.StatusOK && strings.Contains(body, "done"), resp.StatusCode, body,
				)
			}
			other, status := g.all()[(i+1)%4], http.StatusOK
			resp, body := other.do(
				other.protocols()["HTTP/2.0"],
				other.request(http.MethodDelete, upstream, "", "Mcp-Session-Id", session, "Mcp-Protocol-Version", "2025-11-25"),
			)
			assertThat(
				t, "the session to be deletable on another node", resp.StatusCode/100 == status/100 || resp.StatusCode == http.StatusMethodNotAllowed,
				resp.StatusCode, body,
			)
		}
	}
	for _, s := range legacy.got("tools/call") {
		assertThat(t, "the upstream's own session id at the upstream", s.Header.Get("Mcp-Session-Id") == "upstream-session", s.Header)
	}
}
