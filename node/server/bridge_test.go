package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Clients of MCP 2026-07-28 have no sessions, so the gateway opens one for all of them at an upstream of an older revision. If the
// upstream forgets that session, the gateway opens exactly one new one.
func TestSessionlessClientsShareOneSessionAtALegacyUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var opened atomic.Int32
	var current atomic.Pointer[string]
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method == "initialize" {
			id := fmt.Sprint("session-", opened.Add(1))
			current.Store(&id)
			w.Header().Set("Mcp-Session-Id", id)
			reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`)
			return
		}
		if s.Header.Get("Mcp-Session-Id") != *current.Load() {
			http.NotFound(w, s.Request)
			return
		}
		serveSuccess(w, s)
	})
	f.upstreamWithoutSessionState("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	parallel := func() {
		var calls sync.WaitGroup
		for i := range 50 {
			calls.Go(func() {
				resp, err := rt.RoundTrip(f.modern("u", fmt.Sprint(i), "t", "{}"))
				if err != nil || resp.StatusCode != http.StatusOK {
					t.Errorf("call %d did not return 200 (err %v)", i, err)
					return
				}
				defer resp.Body.Close()
				var a rpcResponse
				if err := json.NewDecoder(resp.Body).Decode(&a); err != nil || string(a.ID) != fmt.Sprint(i) ||
					!strings.Contains(string(a.Result), "done") {
					t.Errorf("call %d = %+v, %v, want its own id and \"done\"", i, a, err)
				}
			})
		}
		calls.Wait()
	}
	parallel()
	assertThat(t, "1 upstream session for 50 calls", opened.Load() == 1, opened.Load())
	ids := map[string]bool{}
	for _, s := range u.got("tools/call") {
		assertThat(t, "unique request ids within the session", !ids[string(s.ID)], string(s.ID))
		ids[string(s.ID)] = true
	}
	gone := "forgotten"
	current.Store(&gone)
	parallel()
	assertThat(t, "a second session after the upstream lost the first", opened.Load() == 2, opened.Load())
	for _, s := range u.got("") {
		for _, h := range []string{"Mcp-Method", "Mcp-Name", "Authorization"} {
			assertThat(t, "no header "+h+" at the upstream", s.Header.Get(h) == "", s.Header)
		}
		assertThat(t, "no modern _meta fields at a legacy upstream", !strings.Contains(s.Body, "io.modelcontextprotocol/"), s.Body)
	}
}

// A list request starts to open an upstream session, which hangs, and a tool call waits for the same session. When the list request times
// out, the call must not fail with it.
func TestCallSucceedsAfterAListRequestTimesOutOpeningTheSharedSession_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var opened atomic.Int32
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method == "initialize" && opened.Add(1) == 1 {
			<-s.Context().Done()
			return
		}
		serveSuccess(w, s)
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	list := f.message("", "1", "tools/list", "")
	list.URL.Path = "/mcp"
	var listing sync.WaitGroup
	defer listing.Wait()
	listing.Go(func() {
		if resp, err := rt.RoundTrip(list); err == nil {
			_ = resp.Body.Close()
		}
	})
	waitUntil(t, func() bool { return opened.Load() == 1 })
	f.assertServes(rt, "u")
}

// A restarted upstream has forgotten its sessions, and servers report that in different ways. The gateway opens a new session, but does
// not retry a call that the upstream may have processed.
func TestGatewayOpensANewSessionAfterTheUpstreamRestarts(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var life, calls atomic.Int32
	var refusal atomic.Value
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		id := fmt.Sprint("session-", life.Load())
		switch {
		case s.Method == "initialize":
			w.Header().Set("Mcp-Session-Id", id)
			reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`)
		case s.Header.Get("Mcp-Session-Id") != id:
			if s.Method == "tools/call" {
				calls.Add(1)
			}
			writeJSON(w, http.StatusBadRequest, strings.ReplaceAll(refusal.Load().(string), "$id", string(s.ID)))
		default:
			serveSuccess(w, s)
		}
	})
	f.upstreamWithoutSessionState("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	f.assertServes(rt, "u")
	for _, text := range []string{
		`{"jsonrpc":"2.0","error":{"code":-32000,"message":"Bad Request: No valid session ID provided"},"id":null}`,
		`{"jsonrpc":"2.0","error":{"code":-32000,"message":"Bad Request: Server not initialized"},"id":null}`,
		`Bad Request: No valid session`,
	} {
		refusal.Store(text)
		life.Add(1)
		f.assertServes(rt, "u")
	}
	refusal.Store(`{"jsonrpc":"2.0","id":$id,"error":{"code":-32602,"message":"the session of the shop has ended"}}`)
	life.Add(1)
	calls.Store(0)
	_, body := f.do(rt, f.modern("u", "1", "t", "{}"))
	assertThat(t, "the upstream's own error, after a single call", strings.Contains(body, "of the shop") && calls.Load() == 1, body)
	f.assertServes(rt, "u")
}

func TestGatewayAnswersPingsAndRefusesUnsupportedRequestsFromALegacyUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	replies := make(chan string, 16)
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Method == "" && s.ID != nil:
			replies <- s.Body
			w.WriteHeader(http.StatusAccepted)
		case s.Method == "tools/call":
			send := startEventStream(w)
			send(`{"jsonrpc":"2.0","id":"s-1","method":"sampling/createMessage","params":{"messages":[]}}`)
			send(`{"jsonrpc":"2.0","id":9007199254740993,"method":"elicitation/create","params":{"message":"?"}}`)
			send(`{"jsonrpc":"2.0","id":"p-1","method":"ping"}`)
			var got []string
			for range 3 {
				select {
				case r := <-replies:
					got = append(got, r)
				case <-s.Context().Done():
					return
				}
			}
			text, _ := json.Marshal(got)
			send(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":{"content":[],"replies":` + string(text) + `}}`)
		default:
			serveSuccess(w, s)
		}
	})
	f.upstream("u", u.URL)
	resp, body := f.do(f.protocols()["HTTP/3.0"], f.modern("u", "1", "t", "{}"))
	var result struct {
		Replies    []string
		ResultType string
	}
	if err := json.Unmarshal(decode(t, body).Result, &result); err != nil || resp.StatusCode != http.StatusOK ||
		result.ResultType != "complete" {
		t.Fatalf("got %d %s, want 200 with a complete result", resp.StatusCode, body)
	}
	for i, id := range []string{`"s-1"`, `9007199254740993`, `"p-1"`} {
		a := decode(t, result.Replies[i])
		assertThat(t, "an empty result for ping and error -32601 for other requests, with the request's id",
			string(a.ID) == id && ((i == 2 && string(a.Result) == "{}") || (i < 2 && a.Error.Code == -32601)), result.Replies[i])
	}
}

// The test pairs a new client with an old upstream, and the reverse. The client's progress token and log level must apply in both.
func TestProgressAndLogMessagesAreTranslatedBetweenProtocolVersions(t *testing.T) {
	t.Parallel()
	f := launch(t)
	noisy := func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/call" {
			serveSuccess(w, s)
			return
		}
		var p struct {
			Meta struct {
				Token json.RawMessage `json:"progressToken"`
			} `json:"_meta"`
		}
		assertThat(t, "the call's params to be valid JSON", json.Unmarshal(s.Params, &p) == nil)
		send := startEventStream(w)
		if p.Meta.Token != nil {
			send(`{"jsonrpc":"2.0","method":"notifications/progress","params":{"progressToken":` + string(p.Meta.Token) + `,"progress":1}}`)
		}
		for _, level := range []string{"debug", "warning", "emergency"} {
			send(`{"jsonrpc":"2.0","method":"notifications/message","params":{"level":"` + level + `","data":"x"}}`)
		}
		send(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":` + done + `}`)
	}
	old, modern := newScriptedUpstream(t, onlyLegacyEra, noisy), newScriptedUpstream(t, onlyModernEra, noisy)
	f.upstream("old", old.URL)
	f.upstream("new", modern.URL)
	rt := f.protocols()["HTTP/2.0"]
	call := func(token, level string) string {
		meta := `"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}`
		if token != "" {
			meta += `,"progressToken":` + token
		}
		if level != "" {
			meta += `,"io.modelcontextprotocol/logLevel":"` + level + `"`
		}
		_, body := f.do(rt, f.post("old", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"t","arguments":{},"_meta":{`+meta+
			`}}}`,
			"Mcp-Protocol-Version", "2026-07-28", "Mcp-Method", "tools/call", "Mcp-Name", "t"))
		return body
	}
	for _, c := range []struct {
		token, level    string
		progress, noise int
	}{
		{"", "", 0, 0},
		{`"my-token"`, "", 1, 0},
		{`9007199254740993`, "warning", 1, 2},
		{"", "debug", 0, 3},
		{"", "emergency", 0, 1},
		{"", "warning", 0, 2},
	} {
		body := call(c.token, c.level)
		if strings.Count(body, `"progressToken":`+c.token) != c.progress || strings.Count(body, "notifications/message") != c.noise ||
			!strings.Contains(body, "done") {
			t.Errorf("want a result and the notification counts of %+v, got %s", c, body)
		}
	}
	var levels []string
	for _, s := range old.got("logging/setLevel") {
		levels = append(levels, string(s.Params))
	}
	assertThat(t, "the log levels warning, then debug, at the upstream",
		fmt.Sprint(levels) == `[{"level":"warning"} {"level":"debug"}]`, levels)

	session := f.openSession(rt, "new")
	_, body := f.do(rt, f.legacy("new", session, "2", "logging/setLevel", `{"level":"error"}`))
	assertThat(t, "an empty result for logging/setLevel", string(decode(t, body).Result) == "{}", body)
	_, body = f.do(rt, f.legacy("new", session, "3", "tools/call", `{"name":"t","arguments":{},"_meta":{"progressToken":"mine"}}`))
	assertThat(t, "progress with the client's token, and no resultType",
		strings.Contains(body, `"progressToken":"mine"`) && !strings.Contains(body, "resultType"), body)
	sent := modern.got("tools/call")[0]
	assertThat(t, "the log level \"error\" in the upstream request's _meta",
		strings.Contains(sent.Body, `"io.modelcontextprotocol/logLevel":"error"`), sent.Body)
}

// With x-mcp-header, a tool's schema asks for an argument to be repeated in an HTTP header. Clients older than MCP 2026-07-28 do not know
// this, so the gateway must add the header for them.
func TestGatewayCopiesToolArgumentsIntoHeadersForLegacyClients(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/list" {
			serveSuccess(w, s)
			return
		}
		if !strings.Contains(s.Body, "page-2") {
			reply(w, s, `{"tools":[{"name":"other","inputSchema":{}}],"nextCursor":"page-2"}`)
			return
		}
		reply(w, s, `{"tools":[{"name":"t","inputSchema":{"properties":{"region":{"type":"string","x-mcp-header":"Region"},`+
			`"n":{"type":"integer","x-mcp-header":"Count"},"deep":{"properties":{"on":{"type":"boolean","x-mcp-header":"On"}}},`+
			`"gone":{"type":"string","x-mcp-header":"Gone"},"list":{"type":"array","x-mcp-header":"List"}}}}]}`)
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/1.1"]
	session := f.openSession(rt, "u")
	for range 2 {
		resp, body := f.do(
			rt,
			f.legacy(
				"u", session, "1", "tools/call", `{"name":"t","arguments":{"region":"ü ","n":9007199254740993,"deep":{"on":true},"list":[1]}}`,
			),
		)
		assertThat(t, "the call to succeed", resp.StatusCode == http.StatusOK && strings.Contains(body, "done"), body)
	}
	for _, s := range u.got("tools/call") {
		got := fmt.Sprint(
			s.Header["Mcp-Param-Region"], s.Header["Mcp-Param-Count"], s.Header["Mcp-Param-On"], s.Header["Mcp-Param-Gone"],
			s.Header["Mcp-Param-List"], s.Header["Mcp-Name"], s.Header["Mcp-Protocol-Version"],
		)
		if got != "[=?base64?w7wg?=] [9007199254740993] [true] [] [] [t] [2026-07-28]" {
			t.Errorf("the upstream received the headers %s, want the encoded parameters, the tool's name and the version", got)
		}
	}
	assertThat(t, "2 tools/list requests at the upstream", len(u.got("tools/list")) == 2, len(u.got("tools/list")))
}

func TestModernClientsSubscribeAtLegacyUpstreams(t *testing.T) {
	t.Parallel()
	f := launch(t)
	updates := make(chan string)
	var streams atomic.Int32
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Request.Method != http.MethodGet {
			serveSuccess(w, s)
			return
		}
		streams.Add(1)
		defer streams.Add(-1)
		send := startEventStream(w)
		for {
			select {
			case uri := <-updates:
				send(`{"jsonrpc":"2.0","method":"notifications/resources/updated","params":{"uri":"` + uri + `"}}`)
			case <-s.Context().Done():
				return
			}
		}
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	listen := func(id, uri string) *stream {
		s := f.stream(
			rt, f.message("u", id, "subscriptions/listen", `"notifications":{"toolsListChanged":true,"resourceSubscriptions":["`+uri+`"]}`),
		)
		ack := s.next()
		assertThat(t, "an acknowledgement with the subscription's id and URI, and without toolsListChanged",
			strings.Contains(ack, "notifications/subscriptions/acknowledged") &&
				strings.Contains(ack, `"io.modelcontextprotocol/subscriptionId":`+id) &&
				strings.Contains(ack, uri) && !strings.Contains(ack, "toolsListChanged"), ack)
		return s
	}
	updated := func(s *stream, id, uri string) {
		t.Helper()
		var got string
		for deadline := time.Now().Add(waitTimeout); got == ""; {
			select {
			// The loop repeats the update until one arrives, because the upstream may send it on a stream that has just been closed.
			case updates <- uri:
			case <-time.After(waitTimeout):
			}
			select {
			case got = <-s.lines:
			case <-time.After(100 * time.Millisecond):
			}
			if time.Now().After(deadline) {
				t.Fatal("timed out waiting for a resource update")
			}
		}
		assertThat(t, "a resource update with the URI and the subscription's id",
			strings.Contains(got, uri) && strings.Contains(got, `"io.modelcontextprotocol/subscriptionId":`+id), got)
	}
	for round := range 3 {
		first, second := listen(`"one"`, "test://one"), listen(`2`, "test://two")
		updated(first, `"one"`, "test://one")
		updated(second, `2`, "test://two")
		_ = first.resp.Body.Close()
		updated(second, `2`, "test://two")
		third := listen(`3`, "test://three")
		updated(third, `3`, "test://three")
		waitUntil(t, func() bool { return streams.Load() == 1 })
		assertThat(t, "1 stream for the upstream session", streams.Load() == 1, streams.Load())
		_ = second.resp.Body.Close()
		_ = third.resp.Body.Close()
		added, removed := len(u.got("resources/subscribe")), len(u.got("resources/unsubscribe"))
		assertThat(t, "3 subscriptions at the upstream, which outlast each round", added-removed == 3, round, added, removed)
	}
}

// When the upstream refuses the credential, the gateway must close the client's subscription. The client then subscribes again, which
// uses the current credential.
func TestSubscriptionClosesWhenItsCredentialIsRefused(t *testing.T) {
	t.Parallel()
	f := launch(t)
	acknowledged := make(chan struct{})
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Request.Method == http.MethodGet {
			select {
			case <-acknowledged:
			case <-s.Context().Done():
			}
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		serveSuccess(w, s)
	})
	f.upstream("u", u.URL)
	s := f.stream(
		f.protocols()["HTTP/3.0"], f.message("u", "1", "subscriptions/listen", `"notifications":{"resourceSubscriptions":["test://r"]}`),
	)
	assertThat(t, "the subscription to be acknowledged", strings.Contains(s.next(), "acknowledged"))
	close(acknowledged)
	end := s.next()
	assertThat(t, "the subscription to end with an error about the credential",
		strings.Contains(end, `"id":1`) && strings.Contains(end, "credential"), end)
}

// A restarted upstream has lost its session, so the gateway closes the clients' subscriptions to make them subscribe again. If an upstream
// merely offers no event stream, the gateway keeps the session.
func TestSubscriptionsCloseWhenTheUpstreamLosesTheSession_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	life, restart := context.WithCancel(t.Context())
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		gone := life.Err() != nil && s.Header.Get("Mcp-Session-Id") == "first"
		switch {
		case s.Method == "initialize" && life.Err() == nil:
			w.Header().Set("Mcp-Session-Id", "first")
			reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{"tools":{"listChanged":true}},"serverInfo":{"name":"u","version":"1"}}`)
		case gone, s.Request.Method == http.MethodGet && life.Err() != nil:
			http.NotFound(w, s.Request)
		case s.Request.Method == http.MethodGet:
			startEventStream(w)
			<-life.Done()
		default:
			serveSuccess(w, s)
		}
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	listen := func(id string) *stream {
		s := f.stream(rt, f.message("u", id, "subscriptions/listen", `"notifications":{"toolsListChanged":true}`))
		assertThat(t, "the subscription to be acknowledged", strings.Contains(s.next(), "acknowledged"))
		return s
	}
	first, second := listen("1"), listen("2")
	restart()
	for _, s := range []*stream{first, second} {
		end := s.next() + s.next()
		assertThat(t, "the stream to end with list_changed and advice to listen again",
			strings.Contains(end, "tools/list_changed") && strings.Contains(end, "listen again"), end)
	}
	listen("3")
	waitUntil(t, func() bool { return len(u.got("ping")) == 2 })
	f.assertServes(rt, "u")
	assertThat(t, "2 initialize requests at the upstream", len(u.got("initialize")) == 2, len(u.got("initialize")))
}

func TestLegacyClientCanSubscribeToResourcesAtAModernUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	filters := make(chan string, 16)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "subscriptions/listen" {
			serveSuccess(w, s)
			return
		}
		send := startEventStream(w)
		_, _ = io.WriteString(w, "retry: 3000\n\n")
		meta := `"_meta":{"io.modelcontextprotocol/subscriptionId":` + string(s.ID) + `}`
		send(`{"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{` + meta + `}}`)
		if strings.Contains(s.Body, "test://r") {
			send(`{"jsonrpc":"2.0","method":"notifications/resources/updated","params":{"uri":"test://r",` + meta + `}}`)
		}
		filters <- string(s.Params)
		<-s.Context().Done()
	})
	f.upstream("u", u.URL)
	f.redaction(raftfsm.Redaction{Name: "r", Classes: []string{"email"}})
	rt := f.protocols()["HTTP/3.0"]
	session := f.openSession(rt, "u")
	s := f.stream(rt, f.request(http.MethodGet, "u", "", "Accept", "text/event-stream", "Mcp-Session-Id", session))
	first := <-filters
	assertThat(t, "a first filter with toolsListChanged and no resources",
		strings.Contains(first, `"toolsListChanged":true`) && !strings.Contains(first, "resourceSubscriptions"), first)
	_, body := f.do(rt, f.legacy("u", session, "1", "resources/subscribe", `{"uri":"test://r"}`))
	assertThat(t, "an empty result for resources/subscribe", string(decode(t, body).Result) == "{}", body)
	assertThat(t, "the next filter to include test://r", strings.Contains(<-filters, `"resourceSubscriptions":["test://r"]`))
	if got := s.next(); !strings.Contains(got, "test://r") || strings.Contains(got, "subscriptionId") {
		t.Errorf("update = %s, want test://r without a subscriptionId", got)
	}
	f.do(rt, f.legacy("u", session, "2", "resources/unsubscribe", `{"uri":"test://r"}`))
	assertThat(t, "the next filter to have no resources", !strings.Contains(<-filters, "resourceSubscriptions"))
	_, body = f.do(rt, f.legacy("u", session, "2", "resources/subscribe", `{"uri":"test://r/`+strings.Repeat("x", 4<<10)+`"}`))
	assertThat(t, "a refusal of the overlong URI", strings.Contains(body, "too long to subscribe to"), body)
	_, body = f.do(rt, f.legacy("u", session, "2", "logging/setLevel", `{"level":"loud"}`))
	assertThat(t, "a refusal that lists the valid log levels", strings.Contains(body, "one of: debug info"), body)
	resp, _ := f.do(rt, f.request(http.MethodDelete, "u", "", "Mcp-Session-Id", session))
	assertThat(t, "status 204 for deleting the session", resp.StatusCode == http.StatusNoContent, resp.StatusCode)
	resp, body = f.do(rt, f.legacy("u", session, "3", "ping", `{}`))
	assertResponse(t, resp, body, http.StatusNotFound, 0, "initialize a new session")
	_ = s.resp.Body.Close()
}
