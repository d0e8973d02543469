package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

// Every byte of a result of many MiB arrives, and the node never buffers all of it.
func TestLargeResultsAreStreamedToTheClientInBoundedMemory_Long(t *testing.T) {
	const piece, pieces, bound = 1 << 20, 40, 20 << 20
	f := launch(t)
	var base, most atomic.Uint64
	liveHeap := func() uint64 {
		runtime.GC() // The amount of garbage depends on the collector's timing, so it must not be counted.
		var now runtime.MemStats
		runtime.ReadMemStats(&now)
		return now.HeapAlloc
	}
	sums := make(chan string, 1)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Header.Get("Mcp-Name") != "large" {
			serveSuccess(w, s)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		sum := sha256.New()
		out := io.MultiWriter(w, sum)
		fmt.Fprintf(out, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete","content":[{"type":"text","text":"`, s.ID)
		for i := range pieces {
			fmt.Fprint(out, strings.Repeat(string(rune('a'+i%26)), piece))
			if now := liveHeap(); now > base.Load() {
				most.Store(max(most.Load(), now-base.Load()))
			}
		}
		fmt.Fprint(out, `"}]}}`)
		sums <- string(sum.Sum(nil))
	})
	f.upstream("u", u.URL)
	for proto, rt := range f.protocols() {
		f.assertServes(rt, "u")
		base.Store(liveHeap())
		most.Store(0)
		resp, err := rt.RoundTrip(f.modern("u", "1", "large", "{}"))
		if err != nil {
			t.Fatal(err)
		}
		got := sha256.New()
		n, err := io.Copy(got, resp.Body)
		if err != nil || resp.Body.Close() != nil || n < pieces*piece || string(got.Sum(nil)) != <-sums {
			t.Errorf("%s: received %d bytes (err %v), want the whole result with its checksum", proto, n, err)
		}
		// The measured heap includes the test's own client and upstream, which run in the same process, so the bound leaves room for them.
		assertThat(t, "bounded memory use over "+proto, most.Load() < bound, most.Load())
	}
}

// The upstream sends a tool list that never ends. The gateway buffers lists, so it must give up at a size limit.
func TestEndlessToolListFailsAtTheResponseSizeLimit(t *testing.T) {
	t.Parallel()
	f := launch(t)
	endless := func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/list" {
			serveSuccess(w, s)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"tools":[`, s.ID)
		for s.Context().Err() == nil {
			if _, err := io.WriteString(w, `{"name":"t","inputSchema":{}},`); err != nil {
				return
			}
		}
	}
	f.upstream("new", newScriptedUpstream(t, onlyModernEra, endless).URL)
	f.upstream("old", newScriptedUpstream(t, onlyLegacyEra, endless).URL)
	rt := f.protocols()["HTTP/2.0"]
	for _, upstream := range []string{"new", "old"} {
		resp, body := f.do(rt, f.message(upstream, "1", "tools/list", ""))
		assertResponse(t, resp, body, http.StatusOK, 1003, "more than 16 MiB")
		f.assertServes(rt, upstream)
	}
}

// While one call hangs at the upstream, other calls must be served. When its client disconnects, the hanging call must be cancelled.
func TestDisconnectEndsTheWaitForAStalledUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	hanging, gone := make(chan string, 8), make(chan string, 8)
	hang := func(w http.ResponseWriter, s *upstreamRequest) {
		var name string
		for _, tool := range []string{"json", "events", "header"} {
			if strings.Contains(s.Body, `"name":"`+tool+`"`) {
				name = tool
			}
		}
		switch name {
		case "json":
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{`, s.ID)
		case "events":
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprintf(w, "data: %s\n\ndata: {\"jsonrpc\"", note)
		case "header":
		default:
			serveSuccess(w, s)
			return
		}
		if name != "header" {
			_ = http.NewResponseController(w).Flush()
		}
		hanging <- name
		<-s.Context().Done()
		gone <- name
	}
	f.upstream("new", newScriptedUpstream(t, onlyModernEra, hang).URL)
	f.upstream("old", newScriptedUpstream(t, onlyLegacyEra, hang).URL)
	for proto, rt := range f.protocols() {
		for _, upstream := range []string{"new", "old"} {
			for _, tool := range []string{"json", "events", "header"} {
				ctx, leave := context.WithCancel(t.Context())
				left := make(chan error, 1)
				go func() {
					resp, err := rt.RoundTrip(f.modern(upstream, "1", tool, "{}").WithContext(ctx))
					if err == nil {
						_, err = io.Copy(io.Discard, resp.Body)
						_ = resp.Body.Close()
					}
					left <- err
				}()
				<-hanging
				f.assertServes(rt, upstream)
				leave()
				// The cancelled request may also end without an error: the node sees the TLS close_notify first, and can finish the response before
				// the client notices its own cancellation.
				if err := <-left; err != nil && !errors.Is(err, context.Canceled) && proto != "HTTP/3.0" {
					t.Errorf("%s, %s: the cancelled call = %v, want context.Canceled", proto, tool, err)
				}
				select {
				case <-gone:
				case <-time.After(waitTimeout):
					t.Fatalf("%s, %s, %s: the upstream's call was not cancelled when the client disconnected", proto, upstream, tool)
				}
			}
		}
	}
	for _, use := range f.records(audit.Filter{Kind: string(auditrecord.KindUse)}) {
		if use.Method != "tools/call" || use.Item == "t" {
			continue
		}
		if o := f.outcome(use.ID); o.Status != "cancelled" {
			t.Errorf("%s: outcome = %+v, want cancelled", use.Item, o)
		}
	}
}

func TestCallEndsEvenIfTheUpstreamKeepsItsResponseOpen(t *testing.T) {
	t.Parallel()
	f := launch(t)
	keeps := func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Request.Method == http.MethodGet {
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		if s.ID == nil {
			w.Header().Set("Content-Length", "10")
			w.WriteHeader(http.StatusAccepted)
		} else {
			result := done
			if s.Method == "initialize" {
				result = `{"protocolVersion":"2025-11-25","capabilities":{},"serverInfo":{"name":"u","version":"1"}}`
				w.Header().Set("Mcp-Session-Id", "s")
			}
			send := startEventStream(w)
			send(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":` + result + `}`)
			send(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":{"content":[{"text":"second answer"}]}}`)
		}
		_ = http.NewResponseController(w).Flush()
		<-s.Context().Done()
	}
	f.upstream("new", newScriptedUpstream(t, onlyModernEra, keeps).URL)
	f.upstream("old", newScriptedUpstream(t, onlyLegacyEra, keeps).URL)
	rt := f.protocols()["HTTP/2.0"]
	var session string
	for _, one := range []struct {
		name string
		r    func() *http.Request
	}{
		{"modern to modern", func() *http.Request { return f.modern("new", "1", "t", "{}") }},
		{"modern to legacy", func() *http.Request { return f.modern("old", "1", "t", "{}") }},
		{"initialize", func() *http.Request {
			return f.legacy(
				"old", "", "0", "initialize", `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`,
			)
		}},
		{"notification", func() *http.Request { return f.legacy("old", session, "", "notifications/initialized", `{}`) }},
		{"legacy to legacy", func() *http.Request { return f.legacy("old", session, "1", "tools/call", `{"name":"t"}`) }},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		resp, err := rt.RoundTrip(one.r().WithContext(ctx))
		if err != nil {
			t.Fatalf("%s: the call failed: %v", one.name, err)
		}
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.Body.Close() != nil {
			t.Fatalf("%s: reading the response failed: %v after %q", one.name, err, body)
		}
		cancel()
		if one.name == "initialize" {
			session = resp.Header.Get("Mcp-Session-Id")
		}
		assertThat(t, "only the first response for "+one.name,
			resp.StatusCode < 300 && !strings.Contains(string(body), "second"), resp.StatusCode, string(body))
	}
}

// In MCP 2026-07-28, a server asks for input in a call's result, and may not send requests of its own. The client must not see one.
func TestRequestsFromAModernUpstreamAreNotForwardedToTheClient(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		send := startEventStream(w)
		send(note)
		send(`{"jsonrpc":"2.0","id":"theirs","method":"sampling/createMessage","params":{"secret":"prompt"}}`)
		send(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":` + done + `}`)
	})
	f.upstream("u", u.URL)
	resp, body := f.do(f.protocols()["HTTP/3.0"], f.modern("u", "1", "t", "{}"))
	all := messages(t, body)
	if resp.StatusCode != http.StatusOK || len(all) != 2 || all[0].Method != "notifications/message" || all[1].Result == nil ||
		strings.Contains(body, "prompt") {
		t.Fatalf("the client received %s, want the notification and the result, without the upstream's request", body)
	}
}

func TestCallIsRetriedOnceWithANewTokenAfterAnUpstream401_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var accepted atomic.Pointer[string]
	accept := func(token string) { accepted.Store(&token) }
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Header.Get("Authorization") != *accepted.Load() {
			// The 401 announces a body that never comes. The gateway must replace the token without waiting for that body.
			w.Header().Set("Content-Length", "1000")
			w.WriteHeader(http.StatusUnauthorized)
			_ = http.NewResponseController(w).Flush()
			<-s.Context().Done()
			return
		}
		serveSuccess(w, s)
	})
	issued := f.putOAuthUpstream("u", u.URL)
	rt := f.protocols()["HTTP/2.0"]
	accept("Bearer t1")
	f.assertServes(rt, "u")
	accept("Bearer t2")
	f.assertServes(rt, "u")
	assertThat(t, "2 tokens to be issued", issued.Load() == 2, issued.Load())
	var generations []uint64
	for _, r := range f.records(audit.Filter{Kind: string(auditrecord.KindUse)}) {
		generations = append(generations, r.Generation)
	}
	assertThat(t, "audit records of the generations [0 1 1 0 2], where 0 is the client secret",
		fmt.Sprint(generations) == "[0 1 1 0 2]", generations)

	accept("Bearer none")
	before := len(u.got(""))
	resp, body := f.do(rt, f.modern("u", "1", "t", "{}"))
	assertResponse(t, resp, body, http.StatusOK, 1003, "refuses the credential")
	assertThat(t, "2 upstream requests for one call", len(u.got("")) == before+2, len(u.got(""))-before)
	assertThat(t, "3 tokens to be issued", issued.Load() == 3, issued.Load())

	f.putStaticUpstream("fixed", u.URL, "X-Api-Key", "k")
	before = len(u.got(""))
	resp, body = f.do(rt, f.modern("fixed", "1", "t", "{}"))
	assertResponse(t, resp, body, http.StatusOK, 1003, "refuses the credential")
	assertThat(t, "a rejected static value to be sent only once", len(u.got("")) == before+1, len(u.got(""))-before)
}

func TestCustomNotificationsAreForwarded(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/call" {
			serveSuccess(w, s)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, "data: {\"jsonrpc\":\"2.0\",\"method\":\"codex/event\",\"params\":{}}\n\n"+
			"data: {\"jsonrpc\":\"2.0\",\"id\":%s,\"result\":{\"resultType\":\"complete\",\"content\":[]}}\n\n", s.ID)
	}).URL)
	_, body := f.do(f.protocols()["HTTP/2.0"], f.modern("u", "1", "t", "{}"))
	_, after, forwarded := strings.Cut(body, `"method":"codex/event"`)
	assertThat(t, "the notification and then the result",
		forwarded && strings.Contains(after, `"result"`) && !strings.Contains(body, `"error"`), body)
}
