package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The upstream answers the first attempt with "Session not found". When the gateway retries in a new session, the upstream asks for input.
func TestUpstreamCanAskForInputAfterACallIsRetriedInANewSession(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var gone atomic.Bool
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Method == "tools/call" && gone.CompareAndSwap(true, false):
			writeJSON(w, http.StatusNotFound, `{"jsonrpc":"2.0","id":null,"error":{"code":-32001,"message":"Session not found"}}`)
		case s.Method == "tools/call":
			startEventStream(w)(
				`{"jsonrpc":"2.0","id":"q","method":"elicitation/create","params":{"message":"Who?","requestedSchema":{"type":"object"}}}`,
			)
		default:
			serveSuccess(w, s)
		}
	})
	f.upstreamWithoutSessionState("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	for range 10 {
		gone.Store(true)
		_, body := f.do(rt, f.requestWithCapabilities("u", "1", `"arguments":{},`))
		assertThat(t, "an input_required result", decode(t, body).wanted(t).ResultType == "input_required", body)
	}
	assertThat(t, "no cancellation of requests that had already ended",
		len(u.got("notifications/cancelled")) == 0, len(u.got("notifications/cancelled")))
}

// The gateway turns an older upstream's elicitation into an input_required result of MCP 2026-07-28. The client may repeat the call
// with its answer at any node.
func TestLegacyUpstreamsCanAskModernClientsForInput_Long(t *testing.T) {
	t.Parallel()
	f, other := launchTwoNodes(t)
	u := newAskingUpstream(t)
	f.upstream("u", u.URL)
	for _, repeatAt := range []*fixture{f, other} {
		repeatAt.waitFor("the upstream to be replicated", func() bool { _, ok := repeatAt.cluster.Read().Upstream("u"); return ok })
		rt, again := f.protocols()["HTTP/3.0"], repeatAt.protocols()["HTTP/2.0"]
		_, body := f.do(rt, f.requestWithCapabilities("u", "1", `"arguments":{},`))
		first := decode(t, body).wanted(t)
		assertThat(t, "input_required with the upstream's elicitation", first.ResultType == "input_required" &&
			first.InputRequests["upstream"].Method == "elicitation/create" &&
			strings.Contains(string(first.InputRequests["upstream"].Params), "Who?"), body)

		missing := `"arguments":{},"requestState":"` + first.RequestState + `",`
		_, body = repeatAt.do(again, repeatAt.requestWithCapabilities("u", "2", missing))
		first = decode(t, body).wanted(t)
		assertThat(t, "the same elicitation when the retry has no answer", first.InputRequests["upstream"].Method == "elicitation/create", body)

		answer := `"arguments":{},"requestState":"` + first.RequestState +
			`","inputResponses":{"upstream":{"action":"accept","content":{"name":"Ada"}}},`
		_, body = repeatAt.do(again, repeatAt.requestWithCapabilities("u", "3", answer))
		second := decode(t, body).wanted(t)
		assertThat(t, "roots/list as the second input request", second.InputRequests["upstream"].Method == "roots/list", body)

		_, gone := repeatAt.do(again, repeatAt.requestWithCapabilities("u", "4", answer))
		assertThat(t, "a refusal of an answer that was already used", strings.Contains(gone, "no longer waits for this input"), gone)
		last := `"arguments":{},"requestState":"` + second.RequestState + `","inputResponses":{"upstream":{"roots":[]}},`
		_, body = repeatAt.do(again, repeatAt.requestWithCapabilities("u", "5", last))
		end := decode(t, body)
		assertThat(t, "the final result to show both answers as the upstream received them", string(end.ID) == "5" &&
			strings.Contains(end.wanted(t).Content[0].Text, `"id":"q-1","result":{"action":"accept","content":{"name":"Ada"}}`) &&
			strings.Contains(end.wanted(t).Content[0].Text, `"id":2,"result":{"roots":[]}`), body)
	}
	for _, s := range u.got("initialize") {
		assertThat(
			t, "the session to declare elicitation, sampling and roots",
			strings.Contains(s.Body, `"capabilities":{"elicitation":{"form":{},"url":{}},"sampling":{},"roots":{"listChanged":true}}`), s.Body,
		)
	}
	assertThat(t, "2 calls at the upstream", len(u.got("tools/call")) == 2, len(u.got("tools/call")))
}

func TestUpstreamsSignInURLReachesModernClientsAsAnInputRequest(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("u", newAskingUpstream(t).URL)
	rt := f.protocols()["HTTP/1.1"]
	_, body := f.do(rt, f.requestWithCapabilities("u", "1", `"arguments":{"a":"sign-in-first"},`))
	w := decode(t, body).wanted(t)
	assertThat(t, "input_required with the sign-in URL and no request state", w.ResultType == "input_required" &&
		strings.Contains(string(w.InputRequests["upstream0"].Params), "https://u.example/in") && w.RequestState == "", body)
	_, body = f.do(rt, f.modern("u", "1", "t", `{"a":"sign-in-first"}`))
	assertThat(t, "a failed result with the link for a client without elicitation",
		strings.Contains(body, `"isError":true`) && strings.Contains(body, "Sign in: open https://u.example/in"), body)
	_, body = f.do(rt, f.requestWithCapabilities("u", "1",
		`"arguments":{"a":"sign-in-first"},"inputResponses":{"upstream0":{"action":"accept"}},`))
	assertThat(t, "the retry to be treated as a new call", decode(t, body).wanted(t).ResultType == "input_required", body)
}

func TestUpstreamIsNotifiedWhenAClientLosesAccessDuringAnInputRequest(t *testing.T) {
	t.Parallel()
	f := launch(t)
	ended := make(chan struct{})
	f.upstream("u", newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/call" {
			serveSuccess(w, s)
			return
		}
		startEventStream(w)(`{"jsonrpc":"2.0","id":1,"method":"roots/list"}`)
		<-s.Context().Done()
		close(ended)
	}).URL)
	_, body := f.do(f.protocols()["HTTP/2.0"], f.requestWithCapabilities("u", "1", `"arguments":{},`))
	assertThat(t, "an input_required result", decode(t, body).wanted(t).ResultType == "input_required", body)
	f.revoke(raftfsm.RevokeAgent, "A")
	<-ended
}

// wanting starts an upstream of MCP 2026-07-28 that asks the client for input before it answers a tool call.
func wanting(t *testing.T) *scriptedUpstream {
	return newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Method == "server/discover":
			reply(w, s, `{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{"tools":{}}}`)
		case s.Method == "tools/list":
			reply(w, s, `{"resultType":"complete","tools":[{"name":"t","inputSchema":{"type":"object"}}]}`)
		case s.Method == "tools/call" && !strings.Contains(s.Body, "inputResponses"):
			reply(w, s, `{"resultType":"input_required","requestState":"s1","inputRequests":{"who":{"method":"elicitation/create",`+
				`"params":{"message":"Who?"}},"where":{"method":"roots/list"}}}`)
		case s.Method == "tools/call":
			var p struct {
				RequestState   string
				InputResponses json.RawMessage
			}
			_ = json.Unmarshal(s.Params, &p)
			text, _ := json.Marshal(p.RequestState + string(p.InputResponses))
			reply(w, s, `{"resultType":"complete","content":[{"type":"text","text":`+string(text)+`}]}`)
		default:
			serveSuccess(w, s)
		}
	})
}

// The gateway turns an upstream's input_required result into requests on the older client's response stream. The client may answer at any
// node. Both /mcp and /mcp/UPSTREAM are tested.
func TestModernUpstreamsCanAskLegacyClientsForInput_Long(t *testing.T) {
	t.Parallel()
	f, other := launchTwoNodes(t)
	u := wanting(t)
	f.upstream("new", u.URL)
	f.upstream("old", newAskingUpstream(t).URL)
	other.waitFor("the upstreams to be replicated", func() bool { _, ok := other.cluster.Read().Upstream("old"); return ok })
	at := func(r *http.Request, all bool) *http.Request {
		if all {
			return toAggregateEndpoint(r)
		}
		return r
	}
	for _, c := range []struct {
		tool     string
		all      bool
		answerAt *fixture
		heard    string
	}{
		{"t", false, f, `s1{"who":{"action":"accept","content":{}},"where":{"roots":[]}}`},
		{"t", false, other, `s1{"who":{"action":"accept","content":{}},"where":{"roots":[]}}`},
		{"new__t", true, f, `s1{"who":{"action":"accept","content":{}},"where":{"roots":[]}}`},
		{"new__t", true, other, `s1{"who":{"action":"accept","content":{}},"where":{"roots":[]}}`},
		{"old__t", true, other, `"id":2,"result":{"roots":[]}`},
	} {
		what := fmt.Sprintf("%s answered at %s: ", c.tool, c.answerAt.ID())
		rt, otherRT := f.protocols()["HTTP/2.0"], c.answerAt.protocols()["HTTP/3.0"]
		resp, body := f.do(rt, at(f.legacy("new", "", "0", "initialize", `{"protocolVersion":"2025-11-25","capabilities":`+everyCapability+
			`,"clientInfo":{"name":"t","version":"1"}}`), c.all))
		session := resp.Header.Get("Mcp-Session-Id")
		assertThat(t, "a session from initialize for "+what, session != "", body)
		s := f.stream(rt, at(f.legacy("new", session, `"mine"`, "tools/call", `{"name":"`+c.tool+`","arguments":{}}`), c.all))
		for range 2 {
			question := decode(t, s.next())
			result := `{"action":"accept","content":{}}`
			if question.Method == "roots/list" {
				result = `{"roots":[]}`
			}
			r := c.answerAt.post(
				"new", `{"jsonrpc":"2.0","id":`+string(question.ID)+`,"result":`+result+`}`, "Mcp-Protocol-Version", "2025-11-25", "Mcp-Session-Id",
				session,
			)
			resp, body := c.answerAt.do(otherRT, at(r, c.all))
			assertThat(t, "202 for the client's answer for "+what, resp.StatusCode == http.StatusAccepted, resp.StatusCode, body)
		}
		end := decode(t, s.next())
		assertThat(t, "a legacy result with the client's id and its answer for "+what,
			string(end.ID) == `"mine"` && strings.Contains(end.wanted(t).Content[0].Text, c.heard) &&
				!strings.Contains(string(end.Result), "resultType"), string(end.Result))
	}
	uses := f.records(audit.Filter{Upstream: "new", Item: "t", Kind: string(auditrecord.KindUse)})
	assertThat(t, "one audit record per upstream request", len(uses) == len(u.got("tools/call")), len(uses), len(u.got("tools/call")))
}

func TestLegacyClientGetsAnErrorIfTheUpstreamAsksForInputThatItCannotGive(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("u", wanting(t).URL)
	rt := f.protocols()["HTTP/2.0"]
	session := f.openSession(rt, "u")
	resp, body := f.do(rt, f.legacy("u", session, "1", "tools/call", `{"name":"t","arguments":{}}`))
	assertResponse(t, resp, body, http.StatusOK, 1003, "asks for input that this client cannot give")
}
