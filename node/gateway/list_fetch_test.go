package gateway

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newListServer returns a server that answers its nth tools/list request with the result of the function list. If that function returns "",
// the server responds with status 429.
func newListServer(modern bool, list func(r *http.Request, n int32) string) *server {
	s := &server{modern: modern}
	var count atomic.Int32
	s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		if m.Method != "tools/list" {
			return false
		}
		if tools := list(r, count.Add(1)); tools == "" {
			w.WriteHeader(http.StatusTooManyRequests)
		} else {
			s.reply(w, m, `"tools":[`+tools+`]`)
		}
		return true
	}
	return s
}

func tool(name string, members ...string) string {
	return `{` + strings.Join(append(members, `"name":"`+name+`","inputSchema":{"type":"object"}`), ",") + `}`
}

func slowly(r *http.Request, _ int32) string {
	_ = retry.Sleep(r.Context(), 7*time.Second)
	return tool("t")
}

// eachClient runs a test at /mcp twice: with a stateless client of MCP 2026-07-28, and with a session-based client of an earlier revision.
func eachClient(t *testing.T, s func() *server, test func(*testing.T, *server, caller)) {
	for _, era := range []string{"modern", "legacy"} {
		t.Run(era, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s, c := r.upstream("u", s()), r.agent("A", "")
				if era == "legacy" {
					c = c.initialize()
				}
				test(t, s, c)
			})
		})
	}
}

func (c caller) searching() caller {
	c.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, SearchTools: true}})
	return c
}

func (c caller) find(query string) *received {
	return c.ask("tools/call", `"name":"find_tools","arguments":{"query":"`+query+`"}`)
}

func TestClientIsNotifiedWhenAnUnavailableToolListBecomesAvailable(t *testing.T) {
	for name, list := range map[string]func(*http.Request, int32) string{
		"slow": slowly,
		"busy at first": func(_ *http.Request, n int32) string {
			return map[bool]string{true: tool("t")}[n > 3]
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachClient(t, func() *server { return newListServer(false, list) }, func(t *testing.T, s *server, c caller) {
				stream, first := c.listen(), c.ask("tools/list", "")
				time.Sleep(30 * time.Second)
				first.wants("sallyport/unavailable", "!u__t")
				stream.wants("tools/list_changed")
				c.ask("tools/list", "").wants("u__t", "!unavailable")
				c.ask("tools/list", "").wants("u__t", "!unavailable")
				time.Sleep(30 * time.Second)
				before := s.count("tools/list")
				time.Sleep(2 * time.Minute)
				stream.wants("!list_changed")
				if got := s.count("tools/list") - before; got != 0 {
					t.Errorf("the upstream was asked %d more times, want none", got)
				}
			})
		})
	}
}

func TestToolListThatArrivesLateIsCachedForLaterSessionsAndSearches(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", newListServer(false, slowly))
		c := r.agent("A", "")
		c.initialize().ask("tools/list", "")
		time.Sleep(10 * time.Second)
		c.initialize().ask("tools/list", "").wants("u__t")
		c.searching().find("t")
		time.Sleep(10 * time.Second)
		c.find("t").wants("u__t")
	})
}

func TestFailedToolListFetchIsRetriedOnlyWhileAClientListensForChanges(t *testing.T) {
	busy := func() *server { return newListServer(true, func(*http.Request, int32) string { return "" }) }
	eachClient(t, busy, func(t *testing.T, s *server, c caller) {
		c.ask("tools/list", "")
		if time.Sleep(time.Minute); s.count("tools/list") != 1 {
			t.Errorf("the upstream was asked %d times without a listener, want 1", s.count("tools/list"))
		}
		c.listen()
		time.Sleep(2 * time.Minute)
		if got := s.count("tools/list"); got < 4 || got > 10 || len(c.recorded(auditrecord.KindUse, "tools/list")) != got {
			t.Errorf("got %d requests and %d audit records, want one each for 4 to 10 requests", got,
				len(c.recorded(auditrecord.KindUse, "tools/list")))
		}
		c.revoke(raftfsm.RevokeAgent, "A")
		before := s.count("tools/list")
		if time.Sleep(2 * time.Minute); s.count("tools/list") != before {
			t.Errorf("the upstream was asked %d times after the revocation, want 0", s.count("tools/list")-before)
		}
	})
}

func TestBackgroundFetchStopsWhenTheCallerLosesAccess(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var hasEnded atomic.Bool
		r.upstream("u", newListServer(true, func(r *http.Request, _ int32) string {
			<-r.Context().Done()
			hasEnded.Store(true)
			return ""
		}))
		r.agent("A", "").ask("tools/list", "")
		time.Sleep(time.Minute)
		wasRunning := !hasEnded.Load()
		r.revoke(raftfsm.RevokeAgent, "A")
		if time.Sleep(time.Second); !wasRunning || !hasEnded.Load() {
			t.Errorf("the fetch was running: %t, and ended with the revocation: %t; want both", wasRunning, hasEnded.Load())
		}
	})
}

func TestClientIsNotifiedOfAChangeOnlyIfItsToolListDiffers(t *testing.T) {
	byHost := func() *server {
		return newListServer(false, func(r *http.Request, _ int32) string {
			return tool("t") + "," + tool(strings.TrimPrefix(strings.Split(r.Host, ".")[0], "same-"))
		})
	}
	eachClient(t, byHost, func(t *testing.T, _ *server, c caller) {
		stream := c.listen()
		c.ask("tools/list", "").wants("u__u")
		for _, step := range []struct {
			change func()
			want   string
		}{
			{func() { c.policy("other", `forbid (principal == Agent::"B", action, resource);`) }, "!tools/list_changed"},
			{func() { c.policy("no", `forbid (principal, action, resource == Tool::"u/t");`) }, "tools/list_changed"},
			{func() { c.edit(func(u *raftfsm.Upstream) { u.TimeoutMillis = 9000 }) }, "!tools/list_changed"},
			{func() { c.edit(func(u *raftfsm.Upstream) { u.URL = "http://same-u.example/mcp" }) }, "!tools/list_changed"},
			{func() { c.edit(func(u *raftfsm.Upstream) { u.URL = "http://v.example/mcp" }) }, "tools/list_changed"},
		} {
			step.change()
			time.Sleep(2 * relistenDelay)
			if stream.wants(step.want); step.want[0] != '!' {
				c.ask("tools/list", "").read()
			}
		}
	})
}

func TestToolListThatDiffersOnEveryFetchCausesNoNotificationLoop(t *testing.T) {
	volatile := func() *server {
		return newListServer(true, func(_ *http.Request, n int32) string { return tool(fmt.Sprint("t", n)) })
	}
	eachClient(t, volatile, func(t *testing.T, _ *server, c caller) {
		stream := c.listen()
		for range 3 {
			c.ask("tools/list", "").wants("u__t")
		}
		stream.wants("!list_changed")
	})
}

func TestSearchFindsAToolThatACallHasAdded(t *testing.T) {
	var s *server
	growing := func() *server {
		s = newListServer(false, func(*http.Request, int32) string {
			return tool("enable") + map[bool]string{true: "," + tool("extra")}[s.count("tools/call") > 0]
		})
		return s
	}
	eachClient(t, growing, func(t *testing.T, s *server, c caller) {
		c.searching().find("extra").wants("!u__extra")
		for range 2 {
			c.ask("tools/call", `"name":"call_tool","arguments":{"name":"u__enable"}`).wants("session ")
		}
		c.find("extra").wants("u__extra")
		if got := s.count("tools/list"); got != 2 {
			t.Errorf("the upstream listed %d times, want 2", got)
		}
	})
}

func TestPolicyOnToolAnnotationsAppliesEvenIfTheClientNeverListedTools(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		s.intercept = newListServer(s.modern, func(r *http.Request, _ int32) string {
			return tool("write") + "," + tool("read", fmt.Sprintf(`"annotations":{"readOnlyHint":%t}`, r.Header.Get("X-Tenant") == ""))
		}).intercept
		c.policy("all", `permit (principal, action, resource) when { context.readOnly };`)
		c.call("read").wants("session ")
		c.call("write").wants(`"code":1001`)
		c.call("unknown").wants(`"code":1001`)
		if got := s.count("tools/list"); got != 1 {
			t.Errorf("the upstream listed %d times, want 1", got)
		}

		c.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
		other := c
		other.tenant = "theirs"
		if c.session != "" {
			other = other.initialize()
		}
		other.call("read").wants(`"code":1001`)
		c.call("read").wants("session ")
	})
}

func TestListFromAnotherRegionIsCachedUntilItExpires(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{})
		r.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
		var trips atomic.Int32
		r.peer = func(*http.Request) (*http.Response, error) {
			trips.Add(1)
			const body = `{"jsonrpc":"2.0","id":1,"result":{"resultType":"complete","ttlMs":60000,"capabilities":{},"tools":[%s]}}`
			return &http.Response{
				StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}},
				Body: io.NopCloser(strings.NewReader(fmt.Sprintf(body, tool("t")))),
			}, nil
		}
		c := r.agent("A", "")
		for _, want := range []int32{2, 2, 4} {
			c.initialize().ask("tools/list", "").wants("u__t")
			if time.Sleep(40 * time.Second); trips.Load() != want {
				t.Errorf("got %d trips, want %d", trips.Load(), want)
			}
		}
		r.stale.Store(true)
		if c.ask("tools/list", ""); trips.Load() != 5 {
			t.Errorf("a stale node has made %d trips in all, want 5, since it may not serve the stored list", trips.Load())
		}
	})
}

func TestToolNamedCallToolExplainsInvalidArgumentsInItsResult(t *testing.T) {
	eachClient(t, func() *server { return &server{} }, func(t *testing.T, _ *server, c caller) {
		c.searching().rig.upstream("v", &server{})
		for arguments, want := range map[string][]string{
			`{"name":"u__t","arguments":" {\"a\":1}"}`:        {`\"arguments\":{\"a\":1}`, "!isError"},
			`{"name":"u__t","arguments":"{\"a\":1,\"a\":2}"}`: {"call_tool takes", "isError"},
			`{"name":"u__t","arguments":"[]"}`:                {"call_tool takes", "isError"},
			`{"name":"u__t","a":1}`:                           {"call_tool takes", "isError"},
			`{"arguments":{"name":"u__t"}}`:                   {"call_tool takes", "isError"},
			`{"name":"t"}`:                                    {"Candidates: u__t, v__t", "isError"},
			`{"name":"uu__t"}`:                                {"Candidates: u__t, v__t", "isError"},
			`{"name":"u__x"}`:                                 {"there is no tool u__x", "isError"},
		} {
			c.ask("tools/call", `"name":"call_tool","arguments":`+arguments).wants(want...)
		}
	})
}

func TestToolThatRequiresTasksIsHiddenIfClientAndServerRevisionsDiffer(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		s.pages = map[string]string{"": `"tools":[` + tool("work", `"execution":{"taskSupport":"required"}`) + `]`}
		if s.modern == (c.session != "") {
			c.ask("tools/list", "").wants("runs only as a task", "!inputSchema")
			return
		}
		if c.ask("tools/list", "").wants("required"); s.modern {
			return
		}
		s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			beginsTask := strings.Contains(string(m.Params), `"task":`)
			if beginsTask {
				s.reply(w, m, `"task":{"taskId":"own-id","status":"working"}`)
			}
			return beginsTask
		}
		handle := c.call("work", `"task":{}`).member("taskId")
		if handle == "own-id" {
			t.Error("the client got the upstream's task id, want a sealed one")
		}
		c.ask("tasks/result", `"taskId":"`+handle+`"`).wants("own-id")
		if c.upstream == "" {
			c.searching().find("work").wants("!u__work")
		}
	})
}

// The upstream refuses every second tools/list request. When a retry succeeds, the gateway notifies the client, which asks for the list
// again. Fetching the list once more would fail, and the cycle would never stop.
func TestToolListFetchedByABackgroundRetryIsServedWithoutAnotherFetch(t *testing.T) {
	limited := func() *server {
		return newListServer(false, func(_ *http.Request, n int32) string { return map[bool]string{true: tool("t")}[n%2 == 0] })
	}
	eachClient(t, limited, func(t *testing.T, _ *server, c caller) {
		stream := c.listen()
		c.ask("tools/list", "").wants("sallyport/unavailable")
		time.Sleep(10 * time.Second)
		stream.wants("tools/list_changed")
		c.ask("tools/list", "").wants("u__t", "!unavailable")
		time.Sleep(time.Minute)
		stream.wants("!list_changed")
	})
}

func TestUnavailableUpstreamIsAssumedToSupportEveryKindOfList(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "")
		c.ask("server/discover", "").wants(`!"prompts"`)
		s.down.Store(true)
		c.ask("server/discover", "").wants(`"prompts":{"listChanged":true}`, `"resources":{"listChanged":true,"subscribe":true}`)
	})
}

const callEnable = `"name":"call_tool","arguments":{"name":"u__enable"}`

func TestToolSearchUsesTheToolsOfTheClientsOwnUpstreamSession(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", newListServer(false, func(r *http.Request, _ int32) string {
			return tool("enable") + map[bool]string{true: "," + tool("extra")}[r.Header.Get("Mcp-Session-Id") == "3"]
		}))
		c := r.agent("A", "").searching()
		first, second := c.initialize(), c.initialize()
		first.find("extra").wants("!u__extra")
		first.ask("tools/call", callEnable).wants("session 2:")
		second.ask("tools/call", callEnable).wants("session 3:")
		first.find("extra").wants("!u__extra")
		second.find("extra").wants("u__extra")
	})
}

func TestSearchFindsAToolThatACallHasAddedInAnotherRegion(t *testing.T) {
	for ttlMs, want := range map[int]string{0: "u__extra", 60000: "!u__extra"} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{})
			r.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
			var wasCalled atomic.Bool
			r.peer = func(request *http.Request) (*http.Response, error) {
				if request.Header.Get("Mcp-Method") == "tools/call" {
					wasCalled.Store(true)
				}
				tools := tool("enable") + map[bool]string{true: "," + tool("extra")}[wasCalled.Load()]
				body := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"result":{"resultType":"complete","ttlMs":%d,"tools":[%s]}}`, ttlMs, tools)
				return &http.Response{
					StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader(body)),
				}, nil
			}
			c := r.agent("A", "").searching()
			c.find("extra").wants("!u__extra")
			c.ask("tools/call", callEnable).wants("complete")
			c.find("extra").wants(want)
		})
	}
}
