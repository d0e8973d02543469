package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// misbehaving returns faulty upstream handlers, keyed by the name of the tool that triggers each.
func misbehaving(elsewhere string) map[string]func(http.ResponseWriter, *upstreamRequest) {
	raw := func(status int, contentType, body string) func(http.ResponseWriter, *upstreamRequest) {
		return func(w http.ResponseWriter, s *upstreamRequest) {
			w.Header().Set("Content-Type", contentType)
			w.WriteHeader(status)
			fmt.Fprint(w, strings.ReplaceAll(body, "ID", string(s.ID)))
		}
	}
	const isJSON, isEvents = "application/json", "text/event-stream"
	return map[string]func(http.ResponseWriter, *upstreamRequest){
		"status-500":   raw(500, "text/plain", "stack trace"),
		"status-418":   raw(418, isJSON, `{}`),
		"status-206":   raw(206, isJSON, `{"jsonrpc":"2.0","id":ID,"result":{}}`),
		"status-401":   raw(401, isJSON, `{}`),
		"status-403":   raw(403, isJSON, `{}`),
		"html":         raw(200, "text/html", "<p>hello"),
		"html-as-json": raw(200, isJSON, "<p>hello"),
		"no-type":      raw(200, "", `{"jsonrpc":"2.0","id":ID,"result":{}}`),
		"empty":        raw(200, isJSON, ""),
		"list":         raw(200, isJSON, `[{"jsonrpc":"2.0","id":ID,"result":{}}]`),
		"two":          raw(200, isJSON, `{"jsonrpc":"2.0","id":ID,"result":{}}{"jsonrpc":"2.0","id":ID,"result":{}}`),
		"wrong-id":     raw(200, isJSON, `{"jsonrpc":"2.0","id":"another","result":{}}`),
		"no-id":        raw(200, isJSON, `{"jsonrpc":"2.0","result":{}}`),
		"null-id":      raw(200, isJSON, `{"jsonrpc":"2.0","id":null,"result":{}}`),
		"no-result":    raw(200, isJSON, `{"jsonrpc":"2.0","id":ID}`),
		"both":         raw(200, isJSON, `{"jsonrpc":"2.0","id":ID,"result":{},"error":{"code":1,"message":"x"}}`),
		"cut":          raw(200, isJSON, `{"jsonrpc":"2.0","id":ID,"result":{"content":[`),
		"deep":         raw(200, isJSON, `{"jsonrpc":"2.0","id":ID,"result":`+nested(2000)+`}`),
		"task":         raw(200, isJSON, `{"jsonrpc":"2.0","id":ID,"result":{"resultType":"task","task":{"taskId":"1"}}}`),
		"broken-off": func(w http.ResponseWriter, s *upstreamRequest) {
			w.Header().Set("Content-Length", "1000")
			raw(200, isJSON, `{"jsonrpc":"2.0","id":ID,"result":{`)(w, s)
		},
		"redirect": func(w http.ResponseWriter, s *upstreamRequest) {
			http.Redirect(w, s.Request, elsewhere, http.StatusTemporaryRedirect)
		},
		"brotli": func(w http.ResponseWriter, s *upstreamRequest) {
			w.Header().Set("Content-Encoding", "br")
			reply(w, s, done)
		},
		"hangs-up": func(w http.ResponseWriter, _ *upstreamRequest) {
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_ = conn.Close()
			}
		},
		"long-header": func(w http.ResponseWriter, s *upstreamRequest) {
			w.Header().Set("X-Upstream", strings.Repeat("x", 128<<10))
			reply(w, s, done)
		},
		"stream-empty":     raw(200, isEvents, ""),
		"stream-comments":  raw(200, isEvents, ": hello\n\n: there\n\n"),
		"stream-cut":       raw(200, isEvents, `data: {"jsonrpc":"2.0","id":ID,"result":{`),
		"stream-bare-cr":   raw(200, isEvents, "data: {}\rdata: {}\n\n"),
		"stream-no-json":   raw(200, isEvents, "data: hello\n\n"),
		"stream-two-json":  raw(200, isEvents, "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/progress\"}{}\n\n"),
		"stream-wrong-id":  raw(200, isEvents, `data: {"jsonrpc":"2.0","id":"another","result":{}}`+"\n\n"),
		"stream-task":      raw(200, isEvents, `data: {"jsonrpc":"2.0","id":ID,"result":{"resultType":"task"}}`+"\n\n"),
		"stream-oversized": raw(200, isEvents, "data: "+strings.Repeat("x", 16<<20+10)+"\n\n"),
	}
}

// The caller's error must say what is wrong with the upstream's response, without passing on its content or headers. The test is not
// parallel, because its large messages would keep the voters of other tests from sending heartbeats.
func TestBadUpstreamResponsesBecomeClearErrors(t *testing.T) {
	f := launch(t)
	var strayed atomic.Int32
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { strayed.Add(1) }))
	t.Cleanup(elsewhere.Close)
	answers := misbehaving(elsewhere.URL)
	handler := func(w http.ResponseWriter, s *upstreamRequest) {
		for tool, answer := range answers {
			if strings.Contains(s.Body, `"name":"`+tool+`"`) && s.Method == "tools/call" {
				w.Header().Set("Set-Cookie", "a=b")
				w.Header().Set("WWW-Authenticate", "Bearer realm=x")
				w.Header().Set("X-Upstream", "x")
				answer(w, s)
				return
			}
		}
		serveSuccess(w, s)
	}
	for name, eras := range map[string]string{"new": onlyModernEra, "old": onlyLegacyEra} {
		f.putStaticUpstream(name, newScriptedUpstream(t, eras, handler).URL, "X-Api-Key", "k")
	}
	words := map[string]string{
		"status-500": "status 500", "status-401": "refuses the credential", "status-403": "status 403", "redirect": "redirect",
		"html": "", "brotli": "compressed",
		"wrong-id": "not a JSON-RPC response", "stream-wrong-id": "without a result", "stream-no-json": "without a result",
		"stream-oversized": "too large",
		"stream-bare-cr":   "without a result", "stream-cut": "ended within an event", "task": "task",
	}
	rt := f.protocols()["HTTP/2.0"]
	session := f.openSession(rt, "old")
	bridged := f.openSession(rt, "new")
	for tool := range answers {
		for way, r := range map[string]*http.Request{
			"modern to modern": f.modern("new", "1", tool, "{}"),
			"modern to legacy": f.modern("old", "1", tool, "{}"),
			"legacy to legacy": f.legacy("old", session, "1", "tools/call", `{"name":"`+tool+`","arguments":{}}`),
			"legacy to modern": f.legacy("new", bridged, "1", "tools/call", `{"name":"`+tool+`","arguments":{}}`),
		} {
			if strings.HasSuffix(tool, "task") && way != "modern to modern" && way != "legacy to legacy" {
				// Faulty task results are tested only where the client and the upstream speak the same MCP revision.
				continue
			}
			resp, body := f.do(rt, r)
			if resp.Header.Get("Content-Type") == "text/event-stream" {
				all := messages(t, body)
				if len(all) == 0 {
					t.Errorf("%s, %s: the stream has no response", tool, way)
					continue
				}
				body = body[strings.LastIndex(body, "data: ")+len("data: "):]
			}
			assertResponse(t, resp, body, http.StatusOK, 1003, words[tool])
			if a := decode(t, body); string(a.ID) != "1" || a.Result != nil || a.Error.Data.Advice == "" || a.Error.Data.RequestID == "" {
				t.Errorf("%s, %s: got %s, want an error for id 1 with advice and a request id", tool, way, body)
			}
			if t.Failed() {
				t.Fatalf("the failure above is for the tool %s, called as %s", tool, way)
			}
		}
	}
	assertThat(t, "no redirect to be followed", strayed.Load() == 0)
	f.assertServes(rt, "new")
	f.assertServes(rt, "old")
}

func TestDownOrSlowUpstreamsReturnClearErrors_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Header.Get("Mcp-Name") == "slow" {
			<-s.Context().Done()
			return
		}
		serveSuccess(w, s)
	})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "slow", URL: u.URL, Grant: raftfsm.GrantNone, TimeoutMillis: shortTimeout}})
	f.upstream("down", unreachableURL)
	elsewhere := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(elsewhere.Close)
	f.upstream("elsewhere", elsewhere.URL)
	for _, rt := range f.protocols() {
		resp, body := f.do(rt, f.modern("slow", "1", "slow", "{}"))
		assertResponse(t, resp, body, http.StatusOK, 1003, "timeout")
		resp, body = f.do(rt, f.modern("down", "1", "t", "{}"))
		assertResponse(t, resp, body, http.StatusOK, 1003, "connection refused")
		assertThat(t, "the error not to reveal the upstream's address",
			!strings.Contains(body, strings.TrimPrefix(unreachableURL, "http://")), body)
		resp, body = f.do(rt, f.modern("elsewhere", "1", "t", "{}"))
		assertResponse(t, resp, body, http.StatusOK, 1003, "answered with status 404: check spec.url")
		f.assertServes(rt, "slow")
	}
}

func TestFailingToolDoesNotBlockItsUpstream_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Header.Get("Mcp-Name") {
		case "gateway-timeout":
			w.WriteHeader(http.StatusGatewayTimeout)
		case "slow":
			<-s.Context().Done()
		default:
			serveSuccess(w, s)
		}
	})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: u.URL, Grant: raftfsm.GrantNone, TimeoutMillis: shortTimeout}})
	rt := f.protocols()["HTTP/2.0"]
	for _, tool := range []string{"gateway-timeout", "slow"} {
		var calls sync.WaitGroup
		for range 6 {
			calls.Go(func() {
				if resp, err := rt.RoundTrip(f.modern("u", "1", tool, "{}")); err != nil || resp.Body.Close() != nil {
					t.Errorf("%s: the call failed: %v", tool, err)
				}
			})
		}
		calls.Wait()
		f.assertServes(rt, "u")
	}
}

func TestUpstreamHeadersDoNotReachTheClient(t *testing.T) {
	t.Parallel()
	f := launch(t)
	for name, eras := range map[string]string{"new": onlyModernEra, "old": onlyLegacyEra} {
		f.upstream(name, newScriptedUpstream(t, eras, func(w http.ResponseWriter, s *upstreamRequest) {
			for _, h := range []string{
				"Set-Cookie", "WWW-Authenticate", "Proxy-Authenticate", "X-Upstream", "Server", "Location", "Access-Control-Allow-Origin", "Alt-Svc",
				"Strict-Transport-Security", "Clear-Site-Data", "Mcp-Session-Id",
			} {
				w.Header().Set(h, "canary-of-a-header")
			}
			serveSuccess(w, s)
		}).URL)
	}
	for proto, rt := range f.protocols() {
		session := f.openSession(rt, "old")
		for _, r := range []*http.Request{
			f.modern("new", "1", "t", "{}"), f.modern("old", "1", "t", "{}"), f.legacy("old", session, "1", "tools/call", `{"name":"t"}`),
			f.legacy("old", session, "", "notifications/initialized", `{}`), f.message("new", "1", "server/discover", ""),
		} {
			resp, _ := f.do(rt, r)
			assertThat(t, "no upstream header at the client over "+proto,
				!strings.Contains(fmt.Sprint(resp.Header), "canary-of-a-header"), resp.Header)
			assertThat(t, "a 2xx status", resp.StatusCode < 300, resp.StatusCode)
		}
	}
}

func TestOverlongUpstreamSessionIDIsRefused(t *testing.T) {
	t.Parallel()
	f := launch(t)
	length := 8 << 10
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		w.Header().Set("Mcp-Session-Id", strings.Repeat("s", length))
		reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`)
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/1.1"]
	f.openSession(rt, "u")
	length++
	resp, body := f.do(
		rt, f.legacy("u", "", "1", "initialize", `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`),
	)
	assertResponse(t, resp, body, http.StatusOK, 1003, "more than 8192 bytes")
	resp, body = f.do(rt, f.modern("u", "1", "t", "{}"))
	assertResponse(t, resp, body, http.StatusOK, 1003, "more than 8192 bytes")
}
