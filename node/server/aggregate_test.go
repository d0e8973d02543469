package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAggregateEndpointCombinesAllUpstreams(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveShop)
	f.putStaticUpstream("shop", u.URL, "X-Api-Key", "k")
	f.upstream("old", newScriptedUpstream(t, onlyLegacyEra, serveLists).URL)
	f.upstream("gone", "http://127.0.0.1:1/mcp")
	f.upstream("secret", newScriptedUpstream(t, onlyModernEra, serveShop).URL)
	f.policy("no", `forbid (principal, action, resource in Upstream::"secret");`)
	shortName := ""
	for proto, rt := range f.protocols() {
		session := ""
		legacy := func(id, method, params string) *http.Request {
			return toAggregateEndpoint(f.legacy("x", session, id, method, params))
		}
		resp, body := f.do(
			rt, legacy("0", "initialize", `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`),
		)
		session = resp.Header.Get("Mcp-Session-Id")
		assertThat(t, "a session, listChanged and the upstream's instructions from initialize",
			session != "" && strings.Contains(body, `"listChanged":true`) && strings.Contains(body, "shop: sell"), body)
		for era, ask := range map[string]func(method, params string) *http.Request{
			"modern": func(method, params string) *http.Request {
				to := ""
				if strings.Contains(params, "Ada") {
					to = "Ada"
				}
				return toAggregateEndpoint(f.message("x", "1", method, params, "Mcp-Param-To", to))
			},
			"legacy": func(method, params string) *http.Request { return legacy("1", method, `{`+params+`}`) },
		} {
			for method, want := range map[string][]string{
				"tools/list":               {"old__open", "old__closed", "old__limited", "shop__sell", "*"},
				"prompts/list":             {"old__open", "old__closed", "old__limited", "shop__offer"},
				"resources/list":           {"old+test://open", "old+test://closed", "old+test://limited", "shop+shop://stock"},
				"resources/templates/list": {"old+test://open/{id}", "old+test://closed/{id}", "old+test://limited/{id}", "shop+shop://stock/{id}"},
			} {
				_, body := f.do(rt, ask(method, ""))
				names, missing := parseListItems(t, body)
				if i := slices.Index(want, "*"); i >= 0 && len(names) > i {
					shortName, want[i] = names[i], names[i]
				}
				if !slices.Equal(names, want) || len(missing) != 1 || missing["gone"] == "" {
					t.Errorf("%s over %s to a %s client: %q without %q, want %q", method, proto, era, names, missing, want)
				}
			}
			assertThat(t, "a long tool name shortened to 44 characters",
				len(shortName) == 44 && strings.HasPrefix(shortName, "shop__a-tool"), shortName)
			for _, c := range []struct{ method, params, want string }{
				{"tools/call", `"name":"shop__sell","arguments":{"to":"Ada"}`, `"uri":"shop+shop://stock"`},
				{"tools/call", `"name":"` + shortName + `","arguments":{}`, `"done"`},
				{"tools/call", `"name":"old__open","arguments":{}`, `"done"`},
				{"prompts/get", `"name":"shop__offer"`, `"done"`},
				{"resources/read", `"uri":"shop+shop://stock"`, `"uri":"shop+shop://stock","text":"3"`},
				{"completion/complete", `"ref":{"type":"ref/prompt","name":"shop__offer"},"argument":{"name":"a","value":"b"}`, `"done"`},
				{"tools/call", `"name":"secret__sell","arguments":{}`, `there is no server \"secret\"`},
				{"tools/call", `"name":"sell","arguments":{}`, "there is no"},
				{"tools/call", `"name":"none__sell","arguments":{}`, "there is no server"},
				{"tools/call", `"name":"gone__sell","arguments":{}`, `"gone `},
				{"resources/read", `"uri":"shop://none"`, "resources have addresses such as"},
			} {
				_, body := f.do(rt, ask(c.method, c.params))
				assertThat(t, c.want+" in the response to "+c.method+" from a "+era+" client", strings.Contains(body, c.want), c.params, body)
			}
		}
	}
	for _, s := range u.got("tools/call") {
		var params struct{ Name string }
		_ = json.Unmarshal(s.Params, &params)
		sells := params.Name == "sell"
		assertThat(
			t, "the upstream to receive its own tool name and API key, and no Authorization",
			(sells || params.Name == longTool) && s.Header.Get("X-Api-Key") == "k" && s.Header.Get("Authorization") == "", s.Body,
		)
		assertThat(t, "the header Mcp-Param-To: Ada at the upstream", !sells || s.Header.Get("Mcp-Param-To") == "Ada", s.Header)
	}
	denials := f.records(audit.Filter{Upstream: "secret", Item: "sell", Decision: auditrecord.Denied})
	assertThat(t, "6 denial records for requests to a hidden upstream", len(denials) == 6, len(denials))
	uses := f.records(audit.Filter{Upstream: "shop", Item: "sell", Kind: string(auditrecord.KindUse)})
	assertThat(t, "each call to be recorded under its own upstream", len(uses) == len(u.got("tools/call"))/2, len(uses))
}

func TestAggregateEndpointRelaysNotificationsFromItsUpstreams(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("shop", newScriptedUpstream(t, onlyModernEra, serveShop).URL)
	f.upstream("deaf", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	r := toAggregateEndpoint(f.message("x", `"mine"`, "subscriptions/listen",
		`"notifications":{"toolsListChanged":true,"resourceSubscriptions":["shop+shop://stock"]}`))
	s := f.stream(f.protocols()["HTTP/2.0"], r)
	defer s.resp.Body.Close()
	for _, want := range []string{
		`"notifications":{"toolsListChanged":true,"resourceSubscriptions":["shop+shop://stock"]}`, `"notifications/resources/updated"`,
	} {
		got := s.next()
		assertThat(
			t, "a notification with "+want+" and the client's subscription id",
			strings.Contains(got, want) && strings.Contains(got, `"io.modelcontextprotocol/subscriptionId":"mine"`), got,
		)
	}
}

// A call to /mcp is forwarded to a node in the upstream's region. The upstream must still get the Mcp-Param headers that repeat the tool's
// arguments, although this client uses an older MCP revision and does not send them.
func TestAggregateCallsReachOtherRegions_Long(t *testing.T) {
	t.Parallel()
	f := launchInRegion(t, "one", "here")
	other := f.join("two", raftfsm.RoleEdge, "there")
	u := newScriptedUpstream(t, onlyModernEra, serveShop)
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "shop", URL: u.URL, Grant: raftfsm.GrantNone, Regions: []string{"there"}}})
	other.catchUpWith(f)
	rt := f.protocols()["HTTP/2.0"]
	// Call twice: before and after the node in the other region has learnt the tool's schema.
	for range 2 {
		resp, _ := f.do(rt, toAggregateEndpoint(f.legacy("x", "", "0", "initialize",
			`{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`)))
		_, body := f.do(
			rt,
			toAggregateEndpoint(f.legacy("x", resp.Header.Get("Mcp-Session-Id"),
				"1", "tools/call", `{"name":"shop__sell","arguments":{"to":"Ada"}}`)),
		)
		assertThat(t, "the call to succeed", strings.Contains(body, `"done"`), body)
	}
	for _, s := range u.got("tools/call") {
		assertThat(t, "the header Mcp-Param-To: Ada at the upstream", s.Header.Get("Mcp-Param-To") == "Ada", s.Header)
	}
	resp, body := f.do(rt, f.modern("shop", "1", "sell", `{"to":"Ada"}`, "Mcp-Param-To", "Bob"))
	assertResponse(t, resp, body, http.StatusBadRequest, -32020, "differs")
}

func TestUpstreamsAreAskedOnlyForWhatTheClientRequested(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveShop)
	f.upstream("shop", u.URL)
	f.do(f.protocols()["HTTP/2.0"], toAggregateEndpoint(f.message("x", "1", "prompts/list", "")))
	assertThat(t, "one upstream request for a list of prompts", len(u.got("")) == 1, len(u.got("")))
}

func TestMergedListOmitsOnlyTheItemsOfAHangingUpstream_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("shop", newScriptedUpstream(t, onlyModernEra, serveShop).URL)
	f.upstream("slow", newScriptedUpstream(t, onlyModernEra, func(_ http.ResponseWriter, s *upstreamRequest) { <-s.Context().Done() }).URL)
	_, body := f.do(f.protocols()["HTTP/1.1"], toAggregateEndpoint(f.message("x", "1", "tools/list", "")))
	names, missing := parseListItems(t, body)
	assertThat(t, "2 tools, and the slow upstream reported as not responding",
		len(names) == 2 && strings.Contains(missing["slow"], "did not respond"), body)
	_, body = f.do(f.protocols()["HTTP/1.1"], toAggregateEndpoint(f.message("x", "1", "prompts/list", "")))
	names, missing = parseListItems(t, body)
	assertThat(t, "1 tool in the next list, and the slow upstream reported", len(names) == 1 && missing["slow"] != "", body)
}

// Each of 30 agents may use a different subset of 40 upstreams. Every agent's tool list is checked before and after a policy change.
func TestEachAgentSeesOnlyItsPermittedTools(t *testing.T) {
	t.Parallel()
	const upstreams, agents = 40, 30
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveLists)
	for i := range upstreams {
		f.upstream(fmt.Sprintf("u%02d", i), u.URL)
	}
	f.apply(&raftfsm.DeletePolicy{Name: "all"})
	may := func(agent, upstream, salt int) bool { return (agent*7+upstream*3+salt)%5 == 0 }
	tokens := make([]string, agents)
	for a := range agents {
		name := fmt.Sprint("Agent", a)
		f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: name}})
		_, tokens[a] = f.issue(name)
	}
	rt := f.protocols()["HTTP/2.0"]
	for salt := range 2 {
		for a := range agents {
			var permits []string
			for i := range upstreams {
				if may(a, i, salt) {
					permits = append(permits, fmt.Sprintf(`Tool::"u%02d/open"`, i))
				}
			}
			f.policy(fmt.Sprint("of", a), fmt.Sprintf(`permit (principal == Agent::"Agent%d", action, resource) when { [%s].contains(resource) };`,
				a, strings.Join(permits, ", ")))
		}
		for a := range agents {
			var want []string
			for i := range upstreams {
				if may(a, i, salt) {
					want = append(want, fmt.Sprintf("u%02d__open", i))
				}
			}
			_, body := f.do(rt, toAggregateEndpoint(f.message("x", "1", "tools/list", "", "Authorization", "Bearer "+tokens[a])))
			if names, missing := parseListItems(t, body); !slices.Equal(names, want) || len(missing) > 0 {
				t.Fatalf("agent %d sees %q without %q, want %q", a, names, missing, want)
			}
		}
	}
}

// When a client reads the later pages of the merged tool list, the gateway must not ask the upstreams again, even those that
// forbid caching their lists.
func TestPagingThroughTheMergedToolListAsksEachUpstreamOnce(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var asked atomic.Int32
	tools := make([]string, 400)
	for i := range tools {
		tools[i] = fmt.Sprintf(`{"name":"t%d","inputSchema":{"type":"object"}}`, i)
	}
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		eras := map[bool]string{true: onlyModernEra, false: onlyLegacyEra}[name < "d"]
		f.upstream(name, newScriptedUpstream(t, eras, func(w http.ResponseWriter, s *upstreamRequest) {
			if s.Method != "tools/list" {
				serveSuccess(w, s)
				return
			}
			asked.Add(1)
			reply(w, s, `{"resultType":"complete","ttlMs":0,"cacheScope":"private","tools":[`+strings.Join(tools, ",")+`]}`)
		}).URL)
	}
	rt := f.protocols()["HTTP/2.0"]
	read := func() (names map[string]bool, pages int) {
		names = map[string]bool{}
		for cursor := ""; ; pages++ {
			params := ""
			if cursor != "" {
				params = `"cursor":"` + cursor + `"`
			}
			_, body := f.do(rt, toAggregateEndpoint(f.message("all", "1", "tools/list", params)))
			var answer struct {
				Result struct {
					Tools      []struct{ Name string }
					NextCursor string
					TTLMs      int
				}
			}
			if err := json.Unmarshal([]byte(body), &answer); err != nil || answer.Result.TTLMs != 0 {
				t.Fatalf("want a page with ttlMs 0 (err %v): %s", err, body[:min(len(body), 300)])
			}
			for _, tool := range answer.Result.Tools {
				names[tool.Name] = true
			}
			if cursor = answer.Result.NextCursor; cursor == "" {
				return names, pages + 1
			}
		}
	}
	for round := range int32(2) {
		names, pages := read()
		if len(names) != 6*400 || pages != 2 || asked.Load() != 6*(round+1) {
			t.Errorf("%d tools in %d pages after %d upstream requests, want 2400 in 2 and one request per upstream", len(names), pages, asked.Load())
		}
	}
}
