package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/forward"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestLeaderTrustsVotersButNotEdges(t *testing.T) {
	t.Parallel()
	leader := launchInRegion(t, "a", "eu")
	voter, edge := leader.join("b", raftfsm.RoleVoter, "eu"), leader.join("e", raftfsm.RoleEdge, "us")
	leader.waitForVoters(2)
	listed := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/list" {
			serveSuccess(w, s)
			return
		}
		reply(w, s, `{"resultType":"complete","ttlMs":0,"cacheScope":"private","tools":[{"name":"t","inputSchema":{}}]}`)
	})
	for _, name := range []string{"lied-about", "listed", "near"} {
		leader.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, URL: listed.URL, Grant: raftfsm.GrantNone}})
	}
	near := `forbid (principal, action, resource in Upstream::"near") unless { context.network.isInRange(ip("192.0.2.0/24")) };`
	leader.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "near", Cedar: near}})
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, `{"access_token":"t","token_type":"Bearer","expires_in":3600}`)
	}))
	t.Cleanup(tokens.Close)
	spec := fmt.Sprintf(`{"url":%q,"regions":["eu"],"credential":{"grant":"client_credentials","tokenURL":%q,"clientID":"c",`+
		`"clientSecret":"s"}}`,
		listed.URL, tokens.URL)
	leader.assertAdmin(leader.put("upstreams/european", spec), http.StatusCreated, "")
	for _, n := range []*fixture{voter, edge} {
		n.catchUpWith(leader)
	}

	// asks sends a node-to-node request to the leader, and reports whether the leader answers with 200.
	asks := func(from *fixture, path, question string) bool {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+leader.ID()+path, strings.NewReader(question))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := from.cluster.PeerTransport().RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	}
	for _, c := range []struct {
		message  string
		believed func(from *fixture) bool
	}{
		{"what a tool says of itself", func(from *fixture) bool {
			asks(from, "/tools/seen", `{"upstream":"lied-about","tools":[{"Name":"`+from.ID()+`","Digest":"ZA==","ReadOnly":true}]}`)
			_, known := leader.cluster.Read().Tool("lied-about", from.ID())
			return known
		}},
		{"where a client calls from", func(from *fixture) bool {
			call, answer := from.modern("near", "1", "t", "{}"), httptest.NewRecorder()
			call.RemoteAddr = "192.0.2.7:1"
			forward.NewPeers(from.ID(), from.cluster, from.log).Proxy(leader.ID(), "").ServeHTTP(answer, call)
			return decode(t, answer.Body.String()).Error.Code == 0
		}},
		{"that it uses an upstream of another region", func(from *fixture) bool {
			return asks(from, "/credentials/obtain", `{"credential":"european:gateway"}`)
		}},
		{"that somebody wants to see the audit", func(from *fixture) bool { return asks(from, "/audit/read", `{}`) }},
		{"that a user wants to see who acted for him", func(from *fixture) bool { return asks(from, "/callers/latest", `"corp#ann"`) }},
	} {
		for _, from := range []*fixture{edge, voter} {
			leader.lead()
			if got, want := c.believed(from), from == voter; got != want {
				t.Errorf("%s sent by %s: accepted = %v, want %v", c.message, from.ID(), got, want)
			}
		}
	}

	// A voter fetches a tool's definition itself, instead of trusting an edge's report.
	rt := edge.protocols()["HTTP/2.0"]
	// List the tools in every poll, because the edge's first report of the new tool may not reach a voter.
	leader.waitFor("the tool to be known to the cluster", func() bool {
		_, body := edge.do(rt, edge.message("listed", "1", "tools/list", ""))
		assertThat(t, "the tool t in the list at the edge", strings.Contains(body, `"t"`), body)
		tool, known := leader.cluster.Read().Tool("listed", "t")
		return known && tool.Destructive
	})
}
