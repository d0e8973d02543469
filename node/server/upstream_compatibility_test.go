package server

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestLegacyUpstreamsWorkHoweverTheyAnswerTheMCPVersionProbe_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	respondWith := func(status int, media, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", media)
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
	}
	for name, answer := range map[string]http.HandlerFunc{
		"text":      respondWith(500, "text/plain", "no handler"),
		"json":      respondWith(500, "application/json", `{"message":"no handler"}`),
		"rpc":       respondWith(500, "application/json", `{"jsonrpc":"2.0","id":"probe","error":{"code":-32601,"message":"x"}}`),
		"forbidden": respondWith(403, "text/plain", ""),
		"own":       respondWith(400, "application/json", `{"error":{"code":"invalid_payload"}}`),
		"null":      respondWith(200, "application/json", `{"jsonrpc":"2.0","id":null,"error":{"code":-32601,"message":"x"}}`),
		"page":      respondWith(200, "text/html", "<p>hello"),
		"nothing":   respondWith(204, "", ""),
		"many":      respondWith(429, "text/plain", "slow down"),
		"hangs-up":  func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"silent":    func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			serve := newScriptedUpstream(t, onlyLegacyEra, serveSuccess).Config.Handler
			u := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, err := io.ReadAll(r.Body)
				if err == nil && strings.Contains(string(body), `"server/discover"`) {
					answer(w, r)
					return
				}
				r.Body = io.NopCloser(strings.NewReader(string(body)))
				serve.ServeHTTP(w, r)
			}))
			t.Cleanup(func() { closeServerAndStreams(u) })
			f.upstream(name, u.URL)
			for way, r := range f.callVariants(f.protocols()["HTTP/2.0"], name) {
				_, body := f.do(f.protocols()["HTTP/1.1"], r)
				assertThat(t, "the call of a "+way+" client to succeed", strings.Contains(body, `"done"`), body)
			}
		})
	}
}

func TestUpstreamThatRefusesTheNewestVersionGetsOneItSupports(t *testing.T) {
	t.Parallel()
	f := launch(t)
	for name, refusal := range map[string]string{
		"data": `{"code":-32602,"message":"Unsupported protocol version","data":{"supported":["2024-11-05","2025-06-18"],` +
			`"requested":"2025-11-25"}}`,
		"text": `{"code":-32000,"message":"Unsupported protocol version (supported versions: 2025-06-18, 2025-03-26)"}`,
	} {
		u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
			switch {
			case s.Method == "initialize" && strings.Contains(s.Body, "2025-11-25"):
				writeJSON(w, http.StatusBadRequest, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"error":`+refusal+`}`)
			case s.Method == "initialize":
				reply(w, s, `{"protocolVersion":"2025-06-18","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`)
			default:
				serveSuccess(w, s)
			}
		})
		f.upstream(name, u.URL)
		f.assertServes(f.protocols()["HTTP/2.0"], name)
		sent := u.got("tools/call")[0].Header.Get("Mcp-Protocol-Version")
		assertThat(t, "the protocol version 2025-06-18 at the upstream", sent == "2025-06-18", sent)
	}
}

func TestUnusuallyFormattedResultsReachTheClient(t *testing.T) {
	t.Parallel()
	f := launch(t)
	const result = `{"resultType":"complete","content":[{"type":"text","text":"done"}]`
	tree := strings.Repeat(`{"children":[`, 50) + strings.Repeat("]}", 50)
	answers := map[string]struct{ media, body string }{
		"half a character": {"application/json", `{"jsonrpc":"2.0","id":ID,"result":` + result + `,"x":"\ud83d"}}`},
		"half in a stream": {"text/event-stream", `data: {"jsonrpc":"2.0","id":ID,"result":` + result + `,"x":"\ud83d"}}` + "\n\n"},
		"a tree":           {"application/json", `{"jsonrpc":"2.0","id":ID,"result":` + result + `,"structuredContent":` + tree + `}}`},
		"a tree in events": {
			"text/event-stream", `data: {"jsonrpc":"2.0","id":ID,"result":` + result + `,"structuredContent":` + tree + "}}\n\n",
		},
		"a ping before": {
			"text/event-stream", "event: ping\ndata: ping\n\ndata: {\"jsonrpc\":\"2.0\",\"id\":ID,\"result\":" + result + "}}\n\n",
		},
		"no message before": {
			"text/event-stream", "data: hello\n\n: hello\n\ndata: {\"jsonrpc\":\"2.0\",\"id\":ID,\"result\":" + result + "}}\n\n",
		},
		"no last line":  {"text/event-stream", `data: {"jsonrpc":"2.0","id":ID,"result":` + result + `}}`},
		"old line ends": {"text/event-stream", "event: message\rdata: {\"jsonrpc\":\"2.0\",\"id\":ID,\"result\":" + result + "}}\r\r"},
		"an id as text": {"application/json", `{"jsonrpc":"2.0","id":"ID","result":` + result + `}}`},
	}
	for name, eras := range map[string]string{"new": onlyModernEra, "old": onlyLegacyEra} {
		var now atomic.Pointer[struct{ media, body string }]
		f.upstream(name, newScriptedUpstream(t, eras, func(w http.ResponseWriter, s *upstreamRequest) {
			if s.Method != "tools/call" {
				serveSuccess(w, s)
				return
			}
			answer := now.Load()
			w.Header().Set("Content-Type", answer.media)
			ids := strings.NewReplacer(`"ID"`, `"`+strings.Trim(string(s.ID), `"`)+`"`, "ID", string(s.ID))
			_, _ = io.WriteString(w, ids.Replace(answer.body))
		}).URL)
		rt := f.protocols()["HTTP/3.0"]
		for what, one := range answers {
			now.Store(&one)
			for way, r := range f.callVariants(rt, name) {
				_, body := f.do(rt, r)
				lines := strings.Split(strings.TrimSpace(body), "\n")
				last := strings.TrimPrefix(lines[len(lines)-1], "data: ")
				if a := decode(t, last); string(a.ID) != "1" || !strings.Contains(string(a.Result), `"done"`) {
					t.Errorf("%s from the %s upstream to a client that is %s, want its id and \"done\": %s", what, name, way, body)
				}
			}
		}
	}
}

func TestUpstreamErrorsReachTheClientUnderAnyHTTPStatus(t *testing.T) {
	t.Parallel()
	f := launch(t)
	for name, eras := range map[string]string{"new": onlyModernEra, "old": onlyLegacyEra} {
		f.upstream(name, newScriptedUpstream(t, eras, func(w http.ResponseWriter, s *upstreamRequest) {
			if s.Method != "tools/call" {
				serveSuccess(w, s)
				return
			}
			writeJSON(
				w, http.StatusInternalServerError, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"error":{"code":17,"message":"the shop is closed"}}`,
			)
		}).URL)
		for way, r := range f.callVariants(f.protocols()["HTTP/2.0"], name) {
			resp, body := f.do(f.protocols()["HTTP/1.1"], r)
			assertThat(t, "200 with the upstream's error 17 for "+way+" at "+name,
				resp.StatusCode == http.StatusOK && decode(t, body).Error.Code == 17, body)
		}
	}
}

func TestStreamsClosedByALegacyUpstreamAreResumed(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var id string
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Method == "tools/call":
			id = string(s.ID)
			w.Header().Set("Content-Type", "text/event-stream")
			_, _ = io.WriteString(w, "id: e-1\nretry: 10\ndata:\n\n")
		case s.Header.Get("Last-Event-Id") == "e-1":
			startEventStream(w)(`{"jsonrpc":"2.0","id":` + id + `,"result":` + done + `}`)
		default:
			serveSuccess(w, s)
		}
	})
	f.upstream("u", u.URL)
	f.assertServes(f.protocols()["HTTP/2.0"], "u")
}

// A client's MCP session must survive a restart of the upstream, because some clients never start a new session by themselves.
func TestClientSessionSurvivesARestartOfTheUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	life := "one"
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Method == "initialize":
			w.Header().Set("Mcp-Session-Id", life)
			reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`)
		case s.Header.Get("Mcp-Session-Id") != life:
			http.Error(w, "Session not found", http.StatusNotFound)
		case s.Request.Method == http.MethodDelete:
			w.WriteHeader(http.StatusNoContent)
		default:
			serveSuccess(w, s)
		}
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	calls := map[string]func() *http.Request{}
	session, all := f.openSession(rt, "u"), f.openAll(rt, "{}")
	calls["one"] = func() *http.Request { return f.legacy("u", session, "1", "tools/call", `{"name":"t","arguments":{}}`) }
	calls["all"] = func() *http.Request {
		return toAggregateEndpoint(f.legacy("", all, "1", "tools/call", `{"name":"u__t","arguments":{}}`))
	}
	for _, life = range []string{"one", "two", "three"} {
		for round := range 2 {
			for at, call := range calls {
				_, body := f.do(rt, call())
				if life != "one" && round == 0 {
					assertThat(t, "a report of the loss at "+at, strings.Contains(body, lossReport), body)
					continue
				}
				assertThat(t, "the call at "+at+" to succeed in the upstream's run "+life, strings.Contains(body, `"done"`), body)
			}
		}
	}
	f.do(rt, f.request(http.MethodDelete, "u", "", "Mcp-Session-Id", session))
	life = "four"
	resp, _ := f.do(rt, calls["one"]())
	assertThat(t, "404 for a session that its client deleted", resp.StatusCode == http.StatusNotFound, resp.StatusCode)
	assertThat(t, "7 initialize requests, one of them for discovery", len(u.got("initialize")) == 7, len(u.got("initialize")))
}

func TestClientsGetSeparateSessionsAtStatefulUpstreams(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var stateless bool
	opened := 0
	u := func() *scriptedUpstream {
		return newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
			if s.Method == "initialize" {
				if opened++; !stateless {
					w.Header().Set("Mcp-Session-Id", fmt.Sprint("s", opened))
				}
				reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`)
				return
			}
			serveSuccess(w, s)
		})
	}
	rt := f.protocols()["HTTP/2.0"]
	for _, stateless = range []bool{false, true} {
		name, server := fmt.Sprintf("u%v", stateless), u()
		f.upstream(name, server.URL)
		sessions := map[string]bool{}
		for range 2 {
			session := f.openAll(rt, "{}")
			for id := range 2 {
				f.do(rt, toAggregateEndpoint(f.legacy("", session, fmt.Sprint(id), "tools/call", `{"name":"`+name+`__t","arguments":{}}`)))
			}
		}
		for _, s := range server.got("tools/call") {
			sessions[s.Header.Get("Mcp-Session-Id")] = true
		}
		wanted := 2
		if stateless {
			wanted = 1
		}
		assertThat(t, "one session per client at a stateful upstream, and otherwise a shared one",
			len(sessions) == wanted, len(sessions), stateless)
	}
}

// Servers built on the TypeScript SDK send their requests on the session's GET stream, and not on the call's stream.
func TestUpstreamRequestsOnTheSessionStreamReachTheClient(t *testing.T) {
	t.Parallel()
	f := launch(t)
	questions := map[string]chan string{}
	answers := make(chan string)
	opened := 0
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		session := s.Header.Get("Mcp-Session-Id")
		asks := questions[session]
		switch {
		case s.Method == "initialize":
			opened++
			session = fmt.Sprint("s", opened)
			questions[session] = make(chan string)
			w.Header().Set("Mcp-Session-Id", session)
			reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`)
		case s.Request.Method == http.MethodGet:
			send := startEventStream(w)
			for {
				select {
				case q := <-asks:
					send(q)
				case <-s.Context().Done():
					return
				}
			}
		case s.Method == "" && s.ID != nil:
			answers <- s.Body
			w.WriteHeader(http.StatusAccepted)
		case s.Method == "tools/call":
			asks <- `{"jsonrpc":"2.0","id":"q","method":"elicitation/create","params":{"message":"Who?","requestedSchema":{"type":"object"}}}`
			heard := <-answers
			assertThat(t, "the upstream to receive the client's answer",
				strings.Contains(heard, `"id":"q"`) && strings.Contains(heard, `"accept"`), heard)
			reply(w, s, done)
		default:
			serveSuccess(w, s)
		}
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]

	_, body := f.do(rt, f.requestWithCapabilities("u", "1", `"arguments":{},`))
	asked := decode(t, body).wanted(t)
	assertThat(t, "an input_required result", asked.ResultType == "input_required", body)
	_, body = f.do(rt, f.requestWithCapabilities("u", "2", `"arguments":{},"requestState":"`+asked.RequestState+
		`","inputResponses":{"upstream":{"action":"accept","content":{}}},`))
	assertThat(t, "the modern client's call to succeed", strings.Contains(body, `"done"`), body)

	session := f.openAll(rt, everyCapability)
	s := f.stream(rt, toAggregateEndpoint(f.legacy("", session, "1", "tools/call", `{"name":"u__t","arguments":{}}`)))
	question := decode(t, s.next())
	assertThat(t, "an elicitation/create request at the legacy client", question.Method == "elicitation/create", question)
	f.do(rt, toAggregateEndpoint(f.post("", `{"jsonrpc":"2.0","id":`+string(question.ID)+`,"result":{"action":"accept","content":{}}}`,
		"Mcp-Protocol-Version", "2025-11-25", "Mcp-Session-Id", session)))
	last := s.next()
	assertThat(t, "the legacy client's call to succeed", strings.Contains(last, `"done"`), last)
}

func TestListsSurviveInvalidToolsAndBrokenCursors(t *testing.T) {
	t.Parallel()
	f := launch(t)
	const tools = `{"tools":[{"name":"good","description":null,"inputSchema":{"type":"object"}},{"name":"bad","inputSchema":{}}]`
	for name, cursor := range map[string]string{"empty": `""`, "same": `"again"`, "none": ``} {
		u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
			if s.Method != "tools/list" {
				serveSuccess(w, s)
				return
			}
			if cursor != "" {
				reply(w, s, tools+`,"nextCursor":`+cursor+`}`)
				return
			}
			reply(w, s, tools+`}`)
		})
		f.upstream(name, u.URL)
	}
	rt := f.protocols()["HTTP/2.0"]
	session := f.openSession(rt, "same")
	_, body := f.do(rt, f.legacy("same", session, "1", "tools/list", `{}`))
	names, _ := parseListItems(t, body)
	assertThat(
		t, "only the valid tool, and the invalid one under sallyport/leftOut",
		slices.Equal(names, []string{"good"}) && strings.Contains(
			body, `"sallyport/leftOut":{"bad":"its inputSchema`,
		) && !strings.Contains(body, "null"), body,
	)
	_, after, _ := strings.Cut(body, `"nextCursor":"`)
	cursor, _, _ := strings.Cut(after, `"`)
	_, body = f.do(rt, f.legacy("same", session, "2", "tools/list", `{"cursor":"`+cursor+`"}`))
	assertThat(t, "no nextCursor for a page that points to itself", !strings.Contains(body, "nextCursor"), body)
	_, body = f.do(rt, f.legacy("empty", f.openSession(rt, "empty"), "1", "tools/list", `{}`))
	assertThat(t, "no nextCursor for an empty cursor", !strings.Contains(body, "nextCursor"), body)
	_, body = f.do(rt, toAggregateEndpoint(f.message("", "1", "tools/list", "")))
	assertThat(t, "the invalid tool reported and left out of the aggregate list",
		strings.Contains(body, `"none__bad":"its inputSchema`) && !strings.Contains(body, `"name":"none__bad"`), body)
}

func TestProtocolViolationsAreRefusedAtPerUpstreamAndAggregateEndpoints(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method == "subscriptions/listen" {
			writeJSON(w, http.StatusNotFound, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"error":{"code":-32601,"message":"x"}}`)
			return
		}
		serveShop(w, s)
	})
	f.upstream("shop", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	for name, at := range map[string]func(tool string) *http.Request{
		"one": func(tool string) *http.Request {
			return f.modern("shop", "1", tool, `{"to":"Ada"}`, "Mcp-Param-To", "Bob")
		},
		"all": func(tool string) *http.Request {
			return toAggregateEndpoint(f.modern("shop", "1", "shop__"+tool, `{"to":"Ada"}`, "Mcp-Param-To", "Bob"))
		},
	} {
		resp, body := f.do(rt, at("sell"))
		assertThat(
			t, "400 with error -32020 at "+name+" for a header that differs from its argument",
			resp.StatusCode == http.StatusBadRequest && decode(t, body).Error.Code == -32020, body,
		)
	}
	assertThat(t, "no call to reach the upstream", len(u.got("tools/call")) == 0)

	r := f.post("shop", `{"jsonrpc":"2.0","id":1,"method":"tasks/get","params":{"taskId":"t",`+
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`,
		"Mcp-Protocol-Version", "2026-07-28", "Mcp-Method", "tasks/get", "Mcp-Name", "t")
	resp, body := f.do(rt, r)
	assertThat(t, "400 with error -32021 for a method of an undeclared extension", resp.StatusCode == http.StatusBadRequest &&
		decode(t, body).Error.Code == -32021 && strings.Contains(body, `"requiredCapabilities":{"extensions":`), body)

	old := f.openSession(rt, "shop")
	resp, body = f.do(
		rt,
		f.legacy("shop", old, "1", "initialize", `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`),
	)
	session := resp.Header.Get("Mcp-Session-Id")
	assertThat(t, "a new session from initialize with an old session id", session != "" && session != old, body)
	resp, _ = f.do(rt, f.request(http.MethodGet, "shop", "", "Accept", "text/event-stream", "Mcp-Session-Id", session))
	assertThat(t, "405 for a GET stream that could deliver nothing", resp.StatusCode == http.StatusMethodNotAllowed, resp.StatusCode)
}

func TestErrorsSayWhenACallMayHaveRun_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Method != "tools/call":
			serveSuccess(w, s)
		case strings.Contains(s.Body, "slow"):
			<-s.Context().Done()
		default:
			writeJSON(w, http.StatusOK, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"result":{"content":[`)
		}
	})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: u.URL, Grant: raftfsm.GrantNone, TimeoutMillis: shortTimeout}})
	for way, r := range f.callVariants(f.protocols()["HTTP/2.0"], "u") {
		body, _ := io.ReadAll(r.Body)
		for argument, says := range map[string]string{"{}": "not a JSON-RPC response", `{"x":"slow"}`: "spec.timeout"} {
			text := strings.ReplaceAll(string(body), `"arguments":{}`, `"arguments":`+argument)
			r.Body, r.ContentLength = io.NopCloser(strings.NewReader(text)), int64(len(text))
			_, answer := f.do(f.protocols()["HTTP/1.1"], r)
			a := decode(t, answer)
			assertThat(t, "an error for "+way+" with the advice that the call may have run",
				strings.Contains(a.Error.Message, says) && strings.Contains(a.Error.Data.Advice, "may have run"), answer)
		}
	}
}

func TestWhoAmIDescribesTheCallersAccess(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("crm", "http://127.0.0.1:1/mcp")
	f.upstream("secret", "http://127.0.0.1:1/mcp")
	f.policy("no", `forbid (principal, action, resource in Upstream::"secret");`)
	ask := func(token string) (int, string) {
		r := f.request(http.MethodGet, "", "", "Authorization", "Bearer "+token)
		r.URL.Path = "/v1/whoami"
		resp, body := f.do(f.protocols()["HTTP/2.0"], r)
		return resp.StatusCode, body
	}
	if status, body := ask(f.token); status != http.StatusOK || body != `{"agent":"A","upstreams":["crm"],"accounts":[]}` {
		t.Errorf("status %d, want 200 with agent A and upstream crm: %s", status, body)
	}
	if status, body := ask("spt_unknown"); status != http.StatusUnauthorized {
		t.Errorf("status %d, want 401: %s", status, body)
	}
}

func TestAgentCanBeConfiguredToReceivePolicyDenialsAsToolResults(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Model", RefusalsAsResults: true}})
	f.policy(
		"few", `permit (principal == Agent::"Model", action, resource) when { context.arguments has limit && context.arguments.limit <= 5 };`,
	)
	_, token := f.issue("Model")
	for _, era := range []string{"modern", "legacy"} {
		r := f.modern("u", "1", "t", `{"limit":6}`, "Authorization", "Bearer "+token)
		if era == "legacy" {
			r = f.legacy("u", "", "1", "tools/call", `{"name":"t","arguments":{"limit":6}}`, "Authorization", "Bearer "+token)
		}
		_, body := f.do(f.protocols()["HTTP/2.0"], r)
		a := decode(t, body)
		assertThat(
			t, "the denial as a failed tool call for a "+era+" client",
			a.Error.Code == 0 && strings.Contains(string(a.Result), `"isError":true`) &&
				strings.Contains(string(a.Result), "over the limit of 5 (policy few); correct the arguments, or ask an operator"), body,
		)
	}
	_, body := f.do(f.protocols()["HTTP/2.0"], f.message("u", "1", "prompts/get", `"name":"p"`, "Authorization", "Bearer "+token))
	assertThat(t, "error 1001 for a denied request that is not a tool call", decode(t, body).Error.Code == 1001, body)
}
