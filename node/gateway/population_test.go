package gateway

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// office is a test gateway with many upstreams. Half of them use sessions, a quarter speak MCP 2026-07-28, and a quarter speak an earlier
// revision without sessions. The first four receive each caller's identity.
type office struct {
	*rig
	all     []*server
	editors int
}

func newOffice(r *rig, upstreams int) *office {
	o := &office{rig: r}
	r.allowAssertions()
	for i := range upstreams {
		name, s := fmt.Sprint("u", i), &server{modern: i%4 == 1, stateless: i%4 == 3}
		r.servers.Store(name, s)
		u := raftfsm.Upstream{Name: name, URL: "http://" + name + ".example/mcp", Grant: raftfsm.GrantNone}
		u.Assertion.Enabled = i < 4
		r.apply(&raftfsm.PutUpstream{Upstream: u})
		o.all = append(o.all, s)
	}
	return o
}

func (r *rig) allowAssertions() {
	r.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gw.example"}})
}

// declareEditors creates n agents, and returns a client for each. Call it before measuring, so that the work caused by this
// configuration change is not counted.
func (o *office) declareEditors(n int) (editors []caller) {
	for range n {
		o.editors++
		c := o.lastingAgent(fmt.Sprint("Editor", o.editors))
		c.capabilities = "{}"
		editors = append(editors, c)
	}
	return editors
}

// start sends the requests that an editor sends at startup, and returns the editor's stream.
func (o *office) start(c caller, modern bool) *received {
	o.t.Helper()
	if !modern {
		c = c.initialize()
	}
	stream, list := c.listen(), c.ask("tools/list", "").read()
	if got := strings.Count(list, "inputSchema"); got != len(o.all) {
		o.t.Fatalf("the list has %d tools, want %d", got, len(o.all))
	}
	return stream
}

// cost is a snapshot of the resources that the node and the upstreams have used.
type cost struct{ requests, streams, sessions, records, goroutines, heapBytes int }

func (o *office) cost() cost {
	c := cost{records: o.recordCount(), goroutines: runtime.NumGoroutine()}
	for _, s := range o.all {
		c.requests += s.total()
		c.streams += s.openStreams()
		c.sessions += s.openSessions()
	}
	var memory runtime.MemStats
	runtime.GC()
	// Collect a second time, because objects in a sync.Pool survive one garbage collection.
	runtime.GC()
	runtime.ReadMemStats(&memory)
	c.heapBytes = int(memory.HeapAlloc)
	return c
}

func (c cost) eachSince(before cost, n int) cost {
	return cost{
		(c.requests - before.requests) / n, c.streams - before.streams, c.sessions - before.sessions, (c.records - before.records) / n,
		(c.goroutines - before.goroutines) / n, (c.heapBytes - before.heapBytes) / n,
	}
}

func TestIdleClientUsesFewResourcesRegardlessOfTheNumberOfUpstreams_Long(t *testing.T) {
	const editors = 10
	for _, test := range []struct {
		upstreams int
		modern    bool
	}{{40, false}, {40, true}, {200, false}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				o := newOffice(r, test.upstreams)
				hired := o.declareEditors(2 + editors)
				o.start(hired[0], test.modern)
				time.Sleep(2 * time.Minute)
				// A second client refreshes the cached tool lists that all clients share, so that this one-time work is not measured below.
				o.start(hired[1], test.modern)
				time.Sleep(30 * time.Second)
				before := o.cost()
				for _, c := range hired[2:] {
					o.start(c, test.modern)
				}
				if got := o.cost().eachSince(before, editors); got.requests > 20 || got.records > 20 {
					t.Errorf("a start costs %d requests at upstreams and %d audit records, want at most 20 of each", got.requests, got.records)
				}
				time.Sleep(2 * time.Minute)
				idle := o.cost()
				// A real idle client may cost 6 goroutines and 150 kB. The limits here are lower, because this test has no network connections, which
				// account for 2 goroutines and half of the memory.
				if got := idle.eachSince(before, editors); got.streams != 0 || got.sessions != 0 || got.goroutines > 4 || got.heapBytes > 75_000 {
					t.Errorf("an idle editor costs %+v, want no stream or session, at most 4 goroutines and at most 75 kB", got)
				}
				time.Sleep(5 * time.Minute)
				if got := o.cost().eachSince(idle, 1); got.requests != 0 || got.records != 0 {
					t.Errorf("five idle minutes cost %d requests and %d audit records, want none", got.requests, got.records)
				}
			})
		})
	}
}

func TestSharedUpstreamStreamStaysOpenUntilItsLastClientLeaves(t *testing.T) {
	eachEra(t, func(t *testing.T, r *rig, modern bool) {
		version := 0
		s := r.upstream("u", newListServer(modern, func(*http.Request, int32) string { return tool(fmt.Sprint("t", version)) }))
		opener := r.lastingAgent("Opener").listen()
		other := r.idleClients(1)[0]
		watchers := len(r.recorded(auditrecord.KindUse, "subscriptions/listen"))
		r.revoke(raftfsm.RevokeAgent, "Opener")
		opener.wants("revoked")
		time.Sleep(time.Minute)
		version++
		s.send("", toolsChanged+`,"params":{"note":"private"}`)
		other.wants("tools/list_changed", "!private")
		opener.wants("!list_changed")
		if got := len(r.recorded(auditrecord.KindUse, "subscriptions/listen")) - watchers; got != 0 {
			t.Errorf("the revocation caused %d new streams, want none", got)
		}
		r.revoke(raftfsm.RevokeAgent, "Idle0")
		if time.Sleep(15 * time.Second); s.openStreams() != 0 {
			t.Errorf("the upstream has %d streams after the last member was revoked, want none", s.openStreams())
		}
	})
}

func TestListChangedNotificationCausesOneUpstreamFetchForAllClients(t *testing.T) {
	eachEra(t, func(t *testing.T, r *rig, modern bool) {
		s := r.upstream("u", newListServer(modern, func(_ *http.Request, n int32) string {
			time.Sleep(100 * time.Millisecond)
			return tool(fmt.Sprint("t", n))
		}))
		streams := r.idleClients(10)
		before := s.count("tools/list")
		s.send("", toolsChanged)
		for _, stream := range streams {
			stream.wants("tools/list_changed")
		}
		if got := s.count("tools/list") - before; got != 1 {
			t.Errorf("the upstream listed %d times, want once", got)
		}
	})
}

// bySession returns a session-based server with one tool. The tool's name contains the request's session id and X-Tenant header, so a test
// can see where a list came from.
func bySession() *server {
	return newListServer(false, func(r *http.Request, _ int32) string {
		return tool("in" + r.Header.Get("Mcp-Session-Id") + r.Header.Get("X-Tenant"))
	})
}

func TestClientGetsItsOwnUpstreamSessionAtItsFirstCall(t *testing.T) {
	eachClient(t, bySession, func(t *testing.T, s *server, c caller) {
		c.listen()
		c.ask("tools/list", "").wants("u__in")
		shared := s.openSessions()
		other := c.agent("B", "").initialize()
		if other.ask("tools/list", "").wants("u__in"); s.openSessions() != shared {
			t.Errorf("a second client has opened %d sessions without a call, want none", s.openSessions()-shared)
		}
		own := fmt.Sprint(shared + 1)
		c.call("t").wants("session " + own + ":")
		c.ask("tools/list", "").wants("u__in" + own)
		other.ask("tools/list", "").wants("u__in", "!u__in"+own)
		c.agent("C", "").ask("tools/list", "").wants("u__in", "!u__in"+own)
	})
}

func TestClientsShareAToolListOnlyIfTheirHeadersAndCapabilitiesMatch(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", bySession())
		r.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
		var names []string
		for i, client := range []struct{ tenant, capabilities string }{{"a", "{}"}, {"a", "{}"}, {"b", "{}"}, {"a", `{"roots":{}}`}} {
			c := r.agent(fmt.Sprint("A", i), "")
			c.tenant, c.capabilities = client.tenant, client.capabilities
			c.listen()
			names = append(names, c.ask("tools/list", "").member("name"))
		}
		if distinct := slices.Compact(slices.Sorted(slices.Values(names))); names[0] != names[1] || len(distinct) != 3 {
			t.Errorf("the clients got the tools %q, want only the first two to be equal", names)
		}
		if got := s.count("tools/list"); got != 3 {
			t.Errorf("the upstream listed %d times, want 3", got)
		}
	})
}

func TestRepeatedToolListRequestFromOneClientBypassesTheSharedCache(t *testing.T) {
	counting := func() *server {
		return newListServer(true, func(_ *http.Request, n int32) string { return tool(fmt.Sprint("t", n)) })
	}
	eachClient(t, counting, func(_ *testing.T, _ *server, c caller) {
		c.listen()
		c.ask("tools/list", "").wants("u__t1")
		c.agent("B", "").ask("tools/list", "").wants("u__t1")
		c.ask("tools/list", "").wants("u__t2")
		time.Sleep(time.Minute)
		c.agent("C", "").ask("tools/list", "").wants("u__t3")
	})
}

func TestUnsupportedListIsRequestedFromTheUpstreamOnlyOnce(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "prompts/list" {
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32601,"message":"no"}}`, m.ID)
			}
			return m.Method == "prompts/list"
		}})
		r.idleClients(1)
		for _, name := range []string{"A", "B"} {
			r.agent(name, "").ask("prompts/list", "").wants(`"prompts":[]`, "!unavailable")
		}
		if got := s.count("prompts/list"); got != 1 {
			t.Errorf("the upstream was asked %d times, want once", got)
		}
	})
}

func TestClientIsNotifiedWhenItsFirstCallChangesTheToolList(t *testing.T) {
	var s *server
	growing := func() *server {
		s = newListServer(false, func(*http.Request, int32) string {
			return tool("enable") + map[bool]string{true: "," + tool("extra")}[s.count("tools/call") > 0]
		})
		list := s.intercept
		s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			if m.Method == "tools/call" {
				s.send(r.Header.Get("Mcp-Session-Id"), toolsChanged)
			}
			return list(w, r, m)
		}
		return s
	}
	eachClient(t, growing, func(_ *testing.T, _ *server, c caller) {
		stream := c.listen()
		c.ask("tools/list", "").wants("!extra")
		c.call("enable").wants("session ")
		stream.wants("tools/list_changed")
	})
}

func TestUpstreamWithIdentityAssertionsIsWatchedForChangesOnlyAfterARecentCall(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", newListServer(true, func(_ *http.Request, n int32) string { return tool(fmt.Sprint("t", min(n, 2))) }))
		r.allowAssertions()
		r.edit(func(u *raftfsm.Upstream) { u.Assertion.Enabled = true })
		c := r.lastingAgent("A")
		stream := c.listen()
		if c.ask("tools/list", "").wants("u__t1"); s.openStreams() != 0 {
			t.Errorf("the upstream has %d streams before any call, want none", s.openStreams())
		}
		c.call("t1").wants("session ")
		// The call makes the gateway start watching the upstream. It finds that the tools have changed in the meantime,
		// and must notify the client.
		if stream.wants("tools/list_changed"); s.openStreams() != 1 {
			t.Errorf("the upstream has %d streams after a call, want 1", s.openStreams())
		}
		if time.Sleep(12 * time.Minute); s.openStreams() != 0 {
			t.Errorf("the upstream has %d streams long after the call, want none", s.openStreams())
		}
	})
}

// cacheable returns a server whose tool list may be cached for an hour. Its only tool is named "t" followed by the
// current value of version.
func cacheable(version *atomic.Int32) *server {
	s := &server{modern: true}
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		if m.Method == "tools/list" {
			s.reply(w, m, `"ttlMs":3600000,"tools":[`+tool(fmt.Sprint("t", version.Load()))+`]`)
		}
		return m.Method == "tools/list"
	}
	return s
}

func TestToolListChangeIsDetectedEvenWhileTheListIsCached(t *testing.T) {
	for name, test := range map[string]struct{ arrange, change func(*rig, *server, caller) }{
		"the upstream restarts at once": {
			arrange: func(*rig, *server, caller) {},
			change:  func(_ *rig, s *server, _ caller) { s.restart() },
		},
		"the client calls an upstream that nobody has watched": {
			arrange: func(r *rig, _ *server, _ caller) {
				r.allowAssertions()
				r.edit(func(u *raftfsm.Upstream) { u.Assertion.Enabled = true })
			},
			change: func(_ *rig, _ *server, c caller) { c.call("t0") },
		},
		"another node of the upstream's region has heard of it": {
			arrange: func(r *rig, _ *server, _ caller) {
				r.moveToAnotherRegion()
				listens := r.peer
				r.moveToAnotherRegion()
				lists := r.peer
				r.peer = func(request *http.Request) (*http.Response, error) {
					if request.Header.Get("Mcp-Method") == "subscriptions/listen" {
						return listens(request)
					}
					return lists(request)
				}
			},
			change: func(_ *rig, s *server, _ caller) { s.send("", toolsChanged) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(_ *testing.T, r *rig) {
				var version atomic.Int32
				s, c := r.upstream("u", cacheable(&version)), r.lastingAgent("A")
				test.arrange(r, s, c)
				stream := c.listen()
				c.ask("tools/list", "").wants("u__t0")
				time.Sleep(time.Minute)
				version.Add(1)
				test.change(r, s, c)
				stream.wants("tools/list_changed")
				c.ask("tools/list", "").wants("u__t1")
			})
		})
	}
}

func TestBrokenUpstreamStreamCausesOneListFetchAndNoNotification(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		streams := r.idleClients(5)
		// Break the stream once before counting, because the first time the gateway has no earlier tool list to compare with.
		s.restart()
		time.Sleep(time.Minute)
		before := s.count("tools/list")
		for range 3 {
			s.restart()
			time.Sleep(time.Minute)
		}
		if streams[0].wants("!list_changed"); s.count("tools/list")-before != 3 {
			t.Errorf("three cuts caused %d lists, want 3", s.count("tools/list")-before)
		}
	})
}

func TestClientGetsThePreviouslySharedToolListWhenTheUpstreamBecomesSlow(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", newListServer(true, func(r *http.Request, n int32) string {
			if n > 1 {
				return slowly(r, n)
			}
			return tool("t")
		}))
		r.idleClients(1)
		c := r.agent("A", "").initialize()
		c.ask("tools/list", "").wants("u__t")
		time.Sleep(2 * time.Minute)
		again := c.ask("tools/list", "")
		time.Sleep(5 * time.Second)
		again.wants("u__t")
	})
}

// To simulate an overloaded CPU, the upstreams together answer only one list request at a time, and each takes 3 ms.
func TestBurstOfClientsOnAnOverloadedNodeGetsCompleteToolLists_Long(t *testing.T) {
	t.Parallel()
	withRig(t, func(t *testing.T, r *rig) {
		processor := make(chan struct{}, 1)
		for i := range 20 {
			r.upstream(fmt.Sprint("u", i), newListServer(true, func(*http.Request, int32) string {
				processor <- struct{}{}
				defer func() { <-processor }()
				time.Sleep(3 * time.Millisecond)
				return tool("t")
			}))
		}
		flood, other := r.agent("Flood", ""), r.agent("Other", "")
		var lists []*received
		for i := range 150 {
			// Give each client different capabilities, so that the gateway cannot answer them all from one cached list.
			flood.capabilities = fmt.Sprintf(`{"extensions":{"io.modelcontextprotocol/ui":{"mimeTypes":["%d"]}}}`, i)
			lists = append(lists, flood.ask("tools/list", ""))
		}
		others := other.ask("tools/list", "")
		time.Sleep(2 * time.Second)
		others.wants("u19__t", "!unavailable")
		time.Sleep(10 * time.Second)
		for _, list := range lists {
			list.wants("u19__t", "!unavailable")
		}
	})
}

func TestActiveSessionStaysOpenForDays_Long(t *testing.T) {
	t.Parallel()
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "").initialize()
		time.Sleep(25 * time.Hour)
		later := r.agentToken("A", "")
		later.session = c.session
		later.call("t").wants("session ")
	})
}

// writeRecorder records the size of the largest write to a response, because that size bounds the frames that HTTP/2 sends.
type writeRecorder struct {
	*httptest.ResponseRecorder
	longest int
}

func (w *writeRecorder) Write(p []byte) (int, error) {
	w.longest = max(w.longest, len(p))
	return w.ResponseRecorder.Write(p)
}

func TestLargeToolListIsWrittenInChunksThatFillHTTP2Frames(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		description := strings.Repeat("x", 50_000)
		r.upstream("u", newListServer(true, func(*http.Request, int32) string { return tool("t", `"description":"`+description+`"`) }))
		c := r.agent("A", "")
		body, header := c.request("1", "tools/list", "")
		header.Set("Authorization", "Bearer "+c.token)
		header.Set("Content-Type", "application/json")
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/mcp", strings.NewReader(body))
		request.Header, request.ProtoMajor = header, 2
		w := &writeRecorder{ResponseRecorder: httptest.NewRecorder()}
		r.gateway.ServeHTTP(w, request)
		if !strings.Contains(w.Body.String(), description) || w.longest < 16<<10 {
			t.Errorf("got %.200s in writes of up to %d bytes, want the whole list in writes that fill frames of 16 KiB", w.Body, w.longest)
		}
	})
}

// Two stateless clients share a token, so the gateway cannot tell them apart. One fetches the changed tool list. The other is listening,
// and must still be notified.
func TestListenerIsNotifiedOfChangedToolsEvenIfAnotherClientFetchedThemFirst(t *testing.T) {
	eachEra(t, func(t *testing.T, r *rig, modern bool) {
		var version atomic.Int32
		s := r.upstream("u", newListServer(modern, func(*http.Request, int32) string { return tool(fmt.Sprint("t", version.Load())) }))
		c := r.lastingAgent("A")
		c.ask("tools/list", "").wants("t0")
		stream := c.listen()
		version.Add(1)
		s.send("", toolsChanged)
		c.ask("tools/list", "")
		time.Sleep(time.Second)
		stream.wants("tools/list_changed")
	})
}

func TestListenerIsNotifiedOfAHiddenToolEvenIfAnotherClientFetchedTheListFirst(t *testing.T) {
	eachEra(t, func(t *testing.T, r *rig, modern bool) {
		r.upstream("u", newListServer(modern, func(*http.Request, int32) string { return tool("kept") + "," + tool("hidden") }))
		c := r.lastingAgent("A")
		c.ask("tools/list", "").wants("hidden")
		stream := c.listen()
		r.policy("hide", `forbid (principal, action, resource == Tool::"u/hidden");`)
		c.ask("tools/list", "").wants("!hidden")
		time.Sleep(time.Second)
		stream.wants("tools/list_changed")
	})
}
