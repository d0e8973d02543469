package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// launchWithSmallBudget starts a node whose memory budget allows each caller 32 MiB.
func launchWithSmallBudget(t *testing.T) *fixture {
	f := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	f.cfg.MemoryBudget = 64 << 20
	f.begin()
	return f
}

// fillBudget reserves an agent's whole share of the memory budget, which is half of the total.
func (f *fixture) fillBudget(agent string) (release func()) {
	f.t.Helper()
	memory := f.gateway.Memory()
	hold := memory.Payer(agent, "").NewHold()
	if err := hold.Reserve(f.t.Context(), memory.Stats().Size/2, 0); err != nil {
		f.t.Fatal(err)
	}
	return hold.Release
}

func (f *fixture) awaitEmptyBudget() {
	f.t.Helper()
	f.waitFor("an empty budget", func() bool {
		s := f.gateway.Memory().Stats()
		return s.Used == 0 && s.Backlog == 0 && s.Waiting == 0
	})
}

func fileArguments(size int) string { return `{"file":"` + strings.Repeat("x", size) + `"}` }

func textResult(size int) string {
	return `{"resultType":"complete","content":[{"type":"text","text":"` + strings.Repeat("x", size) + ` the end"}]}`
}

// sendRaw writes the headers of r and the first bodyBytes of its body over HTTP/1.1. It returns the connection without reading from it.
func (f *fixture) sendRaw(r *http.Request, bodyBytes int64) *tls.Conn {
	f.t.Helper()
	conn, err := tls.Dial("tcp", r.URL.Host, &tls.Config{RootCAs: f.roots})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = conn.Close() })
	var head strings.Builder
	fmt.Fprintf(&head, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n", r.URL.Path, r.URL.Host, r.ContentLength)
	_ = r.Header.Write(&head)
	if _, err := io.Copy(conn, io.MultiReader(strings.NewReader(head.String()+"\r\n"), io.LimitReader(r.Body, bodyBytes))); err != nil {
		f.t.Fatalf("write the request: %v", err)
	}
	return conn
}

func (f *fixture) rawStatus(conn *tls.Conn) int {
	f.t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		f.t.Fatalf("read the response: %v", err)
	}
	return resp.StatusCode
}

func TestUploadsOverTheMemoryBudgetAreRefusedBeforeReachingTheUpstream_Long(t *testing.T) {
	t.Parallel()
	f := launchWithSmallBudget(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Roles: []string{"r"}}})
	_, other := f.issue("B")
	release, large := f.fillBudget("A"), fileArguments(4e6)
	clients := f.protocols()
	for name, rt := range clients {
		resp, body := f.do(rt, f.modern("u", "1", "t", large))
		if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") == "" {
			t.Errorf("%s: got %d %q, want 503 with Retry-After", name, resp.StatusCode, body)
		}
	}
	rt := clients["HTTP/2.0"]
	chunked := f.modern("u", "1", "t", large)
	chunked.ContentLength = -1
	if resp, body := f.do(rt, chunked); resp.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("without Content-Length: got %d %q, want 503", resp.StatusCode, body)
	}
	if got := f.rawStatus(f.sendRaw(f.modern("u", "1", "t", large), 5e6)); got != http.StatusServiceUnavailable {
		t.Errorf("a client that writes everything before it reads got %d, want 503", got)
	}
	for size, want := range map[int]int{4e6: http.StatusServiceUnavailable, 5e6: http.StatusRequestEntityTooLarge} {
		if got := f.rawStatus(f.sendRaw(f.modern("u", "1", "t", fileArguments(size), "Expect", "100-continue"), 0)); got != want {
			t.Errorf("a client that asks before it sends %d bytes got %d, want %d", size, got, want)
		}
	}
	if sent := len(u.got("tools/call")); sent > 0 {
		t.Errorf("the upstream got %d of the refused calls", sent)
	}

	for what, r := range map[string]*http.Request{
		"a small call":           f.modern("u", "1", "t", "{}"),
		"another agent's upload": f.modern("u", "1", "t", large, "Authorization", "Bearer "+other),
	} {
		if _, body := f.do(rt, r); !strings.Contains(body, "done") {
			t.Errorf("%s got %q, want its result", what, body)
		}
	}
	f.assertAdmin(f.admin(http.MethodGet, "/readyz", ""), http.StatusOK, "")
	f.assertAdmin(f.admin(http.MethodGet, "/v1/agents", ""), http.StatusOK, "")
	c := f.condition("capacity/memory")
	if !f.hasCondition("capacity/memory", health.Warning) || !strings.Contains(c.Message, "agent A with 32 MiB") {
		t.Errorf("the condition is %+v, want a warning that names agent A", c)
	}
	for _, want := range []string{
		"sallyport_memory_budget_bytes 6.7108864e+07\n", `sallyport_memory_budget_shed_total{reason="refused"} 6` + "\n",
	} {
		if !strings.Contains(f.scrapeMetrics(), want) {
			t.Errorf("the metrics lack %q", want)
		}
	}
	f.waitFor("an audit record of the refusal", func() bool {
		return len(f.records(audit.Filter{Agent: "A", Decision: auditrecord.Denied})) > 0
	})

	release()
	if _, body := f.do(rt, f.modern("u", "1", "t", large)); !strings.Contains(body, "done") {
		t.Errorf("after the shortage an upload got %q, want its result", body)
	}
	f.awaitEmptyBudget()
}

func TestConcurrencyLimitAppliesBeforeALargeBodyIsRead(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, bothEras, serveSuccess)
	f.upstream("u", u.URL)
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, Limits: raftfsm.Limits{AtOnce: 1}}})
	rt, large := f.protocols()["HTTP/2.0"], fileArguments(1e6)
	session := f.openSession(rt, "u")
	f.waitFor("an upload that uses its own slot", func() bool {
		_, body := f.do(rt, f.modern("u", "1", "t", large))
		return strings.Contains(body, "done")
	})
	f.awaitEmptyBudget()

	unfinished := f.sendRaw(f.modern("u", "1", "t", large), 1000)
	f.waitFor("the charge for an unfinished upload", func() bool { return f.gateway.Memory().Stats().Used > 0 })
	if got := f.rawStatus(f.sendRaw(f.modern("u", "1", "t", large, "Expect", "100-continue"), 0)); got != http.StatusTooManyRequests {
		t.Errorf("a second upload got %d before it sent its body, want 429", got)
	}
	for arguments, want := range map[string]string{"{}": `"code":1005`, large: `"status":429`} {
		r := f.modern("u", "1", "t", arguments)
		r.ContentLength = -1
		if _, body := f.do(rt, r); !strings.Contains(body, want) {
			t.Errorf("arguments of %d bytes without Content-Length got %q, want %s", len(arguments), body, want)
		}
	}
	answer := f.post("u", `{"jsonrpc":"2.0","id":7,"result":`+large+`}`, "Mcp-Protocol-Version", "2025-11-25", "Mcp-Session-Id", session)
	before := len(u.got(""))
	if _, body := f.do(rt, answer); len(u.got("")) == before {
		t.Errorf("a large answer did not reach the upstream, although a call in flight may be waiting for it: %q", body)
	}

	_ = unfinished.Close()
	f.awaitEmptyBudget()
	f.waitFor("the slot of the abandoned upload", func() bool {
		_, body := f.do(rt, f.modern("u", "1", "t", large))
		return strings.Contains(body, "done")
	})
}

func TestLargeResultsWaitForFreeMemoryAtEveryEndpointAndMCPRevision(t *testing.T) {
	t.Parallel()
	f := launchWithSmallBudget(t)
	result := textResult(300e3)
	for name, isStream := range map[string]bool{"json": false, "events": true} {
		handler := func(w http.ResponseWriter, s *upstreamRequest) {
			switch {
			case s.Method != "tools/call":
				serveSuccess(w, s)
			case isStream:
				startEventStream(w)(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":` + result + `}`)
			default:
				reply(w, s, result)
			}
		}
		f.upstream("new-"+name, newScriptedUpstream(t, onlyModernEra, handler).URL)
		f.upstream("old-"+name, newScriptedUpstream(t, onlyLegacyEra, handler).URL)
	}
	f.redaction(raftfsm.Redaction{Name: "r", Classes: []string{"email"}}) // a redaction makes the node buffer every result
	rt := f.protocols()["HTTP/2.0"]
	var requests []*http.Request
	for _, upstream := range []string{"new-json", "new-events", "old-json", "old-events"} {
		for _, r := range f.callVariants(rt, upstream) {
			requests = append(requests, r)
		}
	}

	f.wantWaiting(rt, requests...)
}

// wantWaiting fills the agent's share of the memory budget, and sends the requests. It checks that their results first wait for memory,
// and that they all arrive in the end, even though the share is still full.
func (f *fixture) wantWaiting(rt http.RoundTripper, requests ...*http.Request) {
	f.t.Helper()
	release := f.fillBudget("A")
	overdrawn, err := f.gateway.Memory().Payer("A", "").Await(f.t.Context(), 1e6, 1)
	if err != nil {
		f.t.Fatal(err)
	}
	var calls sync.WaitGroup
	for _, r := range requests {
		calls.Go(func() {
			if _, body := f.do(rt, r); !strings.Contains(body, "the end") {
				f.t.Errorf("%s got %.200q, want its result", r.URL, body)
			}
		})
	}
	f.waitFor("all results to wait", func() bool { return f.gateway.Memory().Stats().Waiting == len(requests) })
	overdrawn.Release()
	calls.Wait()
	release()
	f.awaitEmptyBudget()
}

func TestForwardedCallsCountAgainstTheMemoryBudgetOfBothNodes_Long(t *testing.T) {
	t.Parallel()
	f := launchInRegion(t, "one", "here")
	other := f.join("two", raftfsm.RoleEdge, "there")
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		startEventStream(w)(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":` + textResult(300e3) + `}`)
	})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: u.URL, Grant: raftfsm.GrantNone, Regions: []string{"there"}}})
	other.catchUpWith(f)
	rt := f.protocols()["HTTP/2.0"]
	f.waitFor("a forwarded call", func() bool {
		_, body := f.do(rt, f.modern("u", "1", "t", "{}"))
		return strings.Contains(body, "the end")
	})
	f.awaitEmptyBudget()
	f.wantWaiting(rt, f.modern("u", "1", "t", "{}"))

	defer other.fillBudget("A")()
	resp, body := f.do(rt, f.modern("u", "1", "t", fileArguments(1e6)))
	if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") == "" {
		t.Errorf("an upload that the other node refuses got %d %q, want 503 with Retry-After", resp.StatusCode, body)
	}
}

func TestCachedListsCountAgainstTheMemoryBudget_Long(t *testing.T) {
	t.Parallel()
	f := launchWithSmallBudget(t)
	description := strings.Repeat("x", 1000) + " the end"
	var tools []string
	for i := range 100 {
		tools = append(tools, fmt.Sprintf(`{"name":"t%d","description":%q,"inputSchema":{"type":"object"}}`, i, description))
	}
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		reply(w, s, `{"resultType":"complete","ttlMs":3600000,"cacheScope":"public","tools":[`+strings.Join(tools, ",")+`]}`)
	}).URL)
	rt := f.protocols()["HTTP/2.0"]
	f.do(rt, f.message("u", "1", "tools/list", ""))
	f.awaitEmptyBudget()
	f.wantWaiting(rt, toAggregateEndpoint(f.message("", "1", "tools/list", "")), f.message("u", "1", "tools/list", ""))
}

func TestStalledClientIsCutOffWhenTheMemoryBudgetIsFull_Long(t *testing.T) {
	t.Parallel()
	f := launchWithSmallBudget(t)
	result := textResult(15e6)
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) { reply(w, s, result) }).URL)
	rt := f.protocols()["HTTP/2.0"]
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range 3 { // three unread results of 15 MB exceed the caller's memory budget of 32 MiB
		unread := toAggregateEndpoint(f.modern("", "1", "u__t", "{}")).WithContext(ctx)
		go func() { _, _ = rt.RoundTrip(unread) }()
	}
	f.waitFor("the end of an unread result", func() bool {
		return slices.ContainsFunc(f.records(audit.Filter{Kind: string(auditrecord.KindOutcome)}), func(r audit.Record) bool {
			return strings.Contains(r.Error, "less than 32 KiB/s")
		})
	})
	cancel()
	f.awaitEmptyBudget()
}

func TestSlowUpstreamIsCutOffWhenTheMemoryBudgetIsFull_Long(t *testing.T) {
	t.Parallel()
	f := launchWithSmallBudget(t)
	start := textResult(15e6)[:15e6]
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		writeJSON(w, http.StatusOK, start)
		for s.Context().Err() == nil {
			writeInPieces(w, "x")
			time.Sleep(50 * time.Millisecond)
		}
	}).URL)
	rt := f.protocols()["HTTP/2.0"]
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const calls = 3 // three unfinished results of 15 MB exceed the caller's memory budget of 32 MiB
	failures := make(chan string, calls)
	for range calls {
		trickling := toAggregateEndpoint(f.modern("", "1", "u__t", "{}")).WithContext(ctx)
		go func() {
			if resp, err := rt.RoundTrip(trickling); err == nil {
				body, _ := io.ReadAll(resp.Body)
				failures <- string(body)
			}
		}()
	}
	if got := <-failures; !strings.Contains(got, "less than 32 KiB/s") || !strings.Contains(got, "may have run") {
		t.Errorf("got %q, want the reason and a warning that the call may have run", got)
	}
	cancel()
	f.awaitEmptyBudget()
}

func TestUnreadStreamsUseMemoryOnlyForTheirBuffers_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	filler := strings.Repeat("x", 10e3)
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if strings.Contains(s.Body, "events") {
			for send := startEventStream(w); s.Context().Err() == nil; {
				send(`{"jsonrpc":"2.0","method":"notifications/message","params":{"level":"info","data":"` + filler + `"}}`)
			}
			return
		}
		writeJSON(w, http.StatusOK, `{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"text","text":"`)
		for s.Context().Err() == nil {
			_, _ = io.WriteString(w, filler)
		}
	}).URL)
	for name, rt := range f.protocols() {
		for _, tool := range []string{"json", "events"} {
			resp, err := rt.RoundTrip(f.modern("u", "1", tool, "{}"))
			if err != nil {
				t.Fatal(err)
			}
			f.waitFor(name+": the backlog of unread "+tool, func() bool { return f.gateway.Memory().Stats().Backlog > 0 })
			if used := f.gateway.Memory().Stats().Used; used > 0 {
				t.Errorf("%s: unread %s holds %d bytes of the budget, want none", name, tool, used)
			}
			_ = resp.Body.Close()
			f.awaitEmptyBudget()
		}
	}
}

func TestUnterminatedStreamEventsAreLimitedInSize(t *testing.T) {
	t.Parallel()
	f := launch(t)
	parts := map[string]string{"line": strings.Repeat("x", 10e3), "lines": strings.Repeat("x", 10e3) + "\ndata: "}
	rt := f.protocols()["HTTP/2.0"]
	for name, part := range parts {
		f.upstream(name, newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
			startEventStream(w)
			for _, err := io.WriteString(w, "data: "); err == nil; {
				_, err = io.WriteString(w, part)
			}
		}).URL)
		if _, body := f.do(rt, f.modern(name, "1", "t", "{}")); !strings.Contains(body, "too large") {
			t.Errorf("endless %s: got %.200q, want an error", name, body)
		}
		f.awaitEmptyBudget()
	}
}

// The test is not parallel, because its large messages would keep the voters of other tests from sending heartbeats.
func TestListSizeLimitAppliesAcrossPages_Long(t *testing.T) {
	f := launch(t)
	description := strings.Repeat("x", 20e3)
	var page int
	var mu sync.Mutex
	endless := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method != "tools/list" {
			serveSuccess(w, s)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		page++
		var tools []string
		for i := range 100 {
			tools = append(tools, fmt.Sprintf(`{"name":"t%d_%d","description":%q,"inputSchema":{"type":"object"}}`, page, i, description))
		}
		reply(w, s, `{"resultType":"complete","nextCursor":"`+strconv.Itoa(page)+`","tools":[`+strings.Join(tools, ",")+`]}`)
	})
	f.upstream("endless", endless.URL)
	f.upstream("short", newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		reply(w, s, `{"resultType":"complete","tools":[{"name":"t","inputSchema":{"type":"object"}}]}`)
	}).URL)
	rt := f.protocols()["HTTP/2.0"]

	const pagesOverLimit = 9
	// To check the Mcp-Param header, the gateway needs the tool's definition, so this call makes it page through the endless list.
	f.do(rt, f.modern("endless", "1", "unlisted", "{}", "Mcp-Param-Region", "eu"))
	if got := len(endless.got("tools/list")); got != pagesOverLimit {
		t.Errorf("the search for a tool read %d pages of 2 MB, want %d", got, pagesOverLimit)
	}
	f.waitFor("a list that reports the endless upstream", func() bool {
		_, body := f.do(rt, toAggregateEndpoint(f.message("", "1", "tools/list", "")))
		return strings.Contains(body, "more than 16 MiB together") && strings.Contains(body, "short__t")
	})
	f.awaitEmptyBudget()
}
