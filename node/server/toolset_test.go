package server

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/gateway/downstream"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// asker sends an MCP request and returns the response body. The argument params is a JSON object without its outer braces.
type asker func(method, params string) string

// bothEras returns two clients for a path below /mcp/: one of MCP 2026-07-28, and one with a session of MCP 2025-11-25.
func (f *fixture) bothEras(at string) []asker {
	rt := f.protocols()["HTTP/2.0"]
	session := f.openSession(rt, at)
	body := func(_ *http.Response, body string) string { return body }
	return []asker{
		func(method, params string) string { return body(f.do(rt, f.message(at, "1", method, params))) },
		func(method, params string) string {
			return body(f.do(rt, f.legacy(at, session, "1", method, "{"+params+"}")))
		},
	}
}

func (ask asker) assertListEquals(t *testing.T, method, want string) {
	t.Helper()
	if names, _ := parseListItems(t, ask(method, "")); strings.Join(names, " ") != want {
		t.Errorf("%s: %q, want %s", method, names, want)
	}
}

func (ask asker) assertReplyContains(t *testing.T, method, params, want string) {
	t.Helper()
	if body := ask(method, params); !strings.Contains(body, want) {
		t.Errorf("%s %s: %s, want %s", method, params, body, want)
	}
}

// assertListChangeNotified subscribes to changes, calls the given function, and expects a tools/list_changed notification.
func (f *fixture) assertListChangeNotified(at string, change func()) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), waitTimeout)
	defer cancel()
	listen := f.message(at, "1", "subscriptions/listen", `"notifications":{"toolsListChanged":true}`).WithContext(ctx)
	resp, err := f.protocols()["HTTP/2.0"].RoundTrip(listen)
	if err != nil {
		f.t.Fatal(err)
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), "acknowledged") {
			change()
		} else if strings.Contains(lines.Text(), "tools/list_changed") {
			return
		}
	}
	f.t.Error("no change was heard at " + at)
}

func TestToolsetServesOnlyItsSelectedToolsUnderTheirConfiguredNames(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("shop", newScriptedUpstream(t, onlyModernEra, serveShop).URL)
	f.upstream("old", newScriptedUpstream(t, onlyLegacyEra, serveLists).URL)
	f.upstream("other", newScriptedUpstream(t, onlyModernEra, serveShop).URL)
	f.policy("no", `forbid (principal, action, resource == Tool::"old/closed");`)
	for spec, says := range map[string]string{
		`{}`:                            "is empty",
		`{"include":[{"tools":["x"]}]}`: "selects no server",
		`{"items":[{"tool":"sell"}]}`:   "SERVER/NAME",
		`{"items":[{"tool":"a/x","prompt":"a/x"}]}`:                       "exactly one",
		`{"items":[{"tool":"a/x","name":"b__x"}]}`:                        "single underscores",
		`{"items":[{"tool":"a/x","name":"call_tool"}]}`:                   "built-in tool",
		`{"items":[{"tool":"a/x","name":"x"},{"tool":"b/x","name":"x"}]}`: "two tools are called x",
	} {
		f.assertAdmin(f.put("toolsets/desk", spec), http.StatusUnprocessableEntity, says)
	}
	f.assertAdmin(f.put("toolsets/desk", `{"include":[{"labels":{"a":"b"}}]}`), http.StatusCreated, "matches no server")
	clients := f.bothEras("sets/desk")
	clients[0].assertListEquals(t, "tools/list", "")
	f.assertAdmin(f.put("toolsets/desk", `{"include":[{"upstream":"ol*","tools":["*o*"],"resources":["test://open*"]}],"items":[
		{"tool":"shop/sell","name":"vend","description":"Ours.","pinned":true},{"prompt":"shop/offer","name":"bid"}]}`), http.StatusOK, "")
	for _, ask := range clients {
		ask.assertListEquals(t, "tools/list", "old__open vend")
		ask.assertListEquals(t, "prompts/list", "bid")
		ask.assertListEquals(t, "resources/templates/list", "old+test://open/{id}")
		ask.assertReplyContains(t, "tools/list", "", "Ours.")
		ask.assertReplyContains(t, "tools/call", `"name":"vend"`, "done")
		ask.assertReplyContains(t, "prompts/get", `"name":"bid"`, "done")
		ask.assertReplyContains(t, "completion/complete", `"ref":{"type":"ref/prompt","name":"bid"},"argument":{"name":"a","value":"b"}`, "done")
		ask.assertReplyContains(t, "tools/call", `"name":"old__closed"`, "1001")
		ask.assertReplyContains(t, "tools/call", `"name":"old__limited"`, "not served at this address")
		ask.assertReplyContains(t, "resources/read", `"uri":"shop+shop://stock"`, "not served at this address")
	}
	for _, ask := range f.bothEras("sets/desk?tools=search") {
		ask.assertListEquals(t, "tools/list", "find_tools call_tool vend")
		ask.assertReplyContains(t, "tools/call", `"name":"find_tools","arguments":{"query":"limited"}`, `"tools":[]`)
		ask.assertReplyContains(t, "tools/call", `"name":"call_tool","arguments":{"name":"vend"}`, "done")
		ask.assertReplyContains(t, "tools/call", `"name":"call_tool","arguments":{"name":"other__sell"}`, "not served at this address")
	}
	for _, ask := range f.bothEras("?upstreams=old,typo") {
		ask.assertListEquals(t, "tools/list", "old__open old__limited")
		ask.assertReplyContains(t, "tools/list", "", `no server \"typo\"`)
		ask.assertReplyContains(t, "tools/call", `"name":"shop__sell"`, "not served at this address")
	}
	for at, status := range map[string]int{"sets/none": 404, "?tools=all": 400, "?upstreams=,": 400} {
		resp, body := f.do(f.protocols()["HTTP/2.0"], f.message(at, "1", "tools/list", ""))
		assertThat(t, "the expected status at "+at, resp.StatusCode == status, body)
	}
	f.assertListChangeNotified("sets/desk?upstreams=shop", func() { f.put("toolsets/desk", `{"include":[{"upstream":"shop"}]}`) })
}

func TestSearchModeFindsAndCallsTools(t *testing.T) {
	t.Parallel()
	f := launch(t)
	seller, grow := newScriptedUpstream(t, onlyModernEra, serveShop), make(chan struct{})
	var grown atomic.Bool
	many := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "tools/list":
			tools := []string{fmt.Sprintf(`{"name":"grown_%t","inputSchema":{"type":"object"}}`, grown.Load())}
			for i := range wire.ManyTools {
				tools = append(tools, fmt.Sprintf(`{"name":"t%d","inputSchema":{"type":"object"}}`, i))
			}
			reply(w, s, `{"resultType":"complete","tools":[`+strings.Join(tools, ",")+`]}`)
		case "subscriptions/listen":
			send, meta := startEventStream(w), `"_meta":{"io.modelcontextprotocol/subscriptionId":`+string(s.ID)+`}}}`
			send(`{"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{"notifications":{},` + meta)
			select {
			case <-grow:
				grown.Store(true)
				send(`{"jsonrpc":"2.0","method":"notifications/tools/list_changed","params":{` + meta)
			case <-s.Context().Done():
			}
		default:
			serveShop(w, s)
		}
	})
	f.upstream("shop", seller.URL)
	f.upstream("many", many.URL)
	f.upstream("old", newScriptedUpstream(t, onlyLegacyEra, serveLists).URL)
	f.upstream("gone", "http://127.0.0.1:1/mcp")
	f.policy("no", `forbid (principal, action, resource == Tool::"old/closed");
		forbid (principal, action, resource == Tool::"shop/sell") when { context.arguments has to && context.arguments.to == "Eve" };`)
	f.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
		Name: "r", Tools: []string{"sell"}, Patterns: []raftfsm.RedactionPattern{{Name: "hidden", Expression: "done"}},
		Action: raftfsm.RedactionMask,
	}})
	f.assertListChangeNotified("?upstreams=shop", func() {
		f.put("agents/A", `{"roles":["r"],"tools":"search","pinnedTools":["old/open","old/closed"]}`)
	})
	find := func(query string) string { return `"name":"find_tools","arguments":{"query":"` + query + `"}` }
	clients := f.bothEras("")
	for _, ask := range clients {
		ask.assertListEquals(t, "tools/list", "find_tools call_tool old__open")
		ask.assertReplyContains(t, "tools/list", "", `"destructiveHint":true`)
		ask.assertReplyContains(t, "tools/call", find("selling"), `"tools":[{"name":"shop__sell","inputSchema"`)
		ask.assertReplyContains(t, "tools/call", find("closed"), `"tools":[],"unavailable":{"gone":`)
		ask.assertReplyContains(t, "tools/call", find(" "), `"isError":true`)
		for arguments, want := range map[string]string{
			`{"name":"shop__sell","arguments":{"to":"Ada"}}`: "hidden",
			`{"name":"shop__sell","arguments":{"to":"Eve"}}`: "not allowed to call the tool shop/sell",
			`{"name":"shop__sell","to":"Ada"}`:               "call_tool takes",
			`{"name":"shop__sell","arguments":"[]"}`:         "call_tool takes",
			`{"name":"call_tool"}`:                           "there is no",
			`{"name":"old__open"}`:                           "done",
		} {
			ask.assertReplyContains(t, "tools/call", `"name":"call_tool","arguments":`+arguments, want)
		}
	}
	for _, call := range seller.got("tools/call") {
		assertThat(t, "the real tool's Mcp-Name and parameter headers at the upstream",
			call.Header.Get("Mcp-Name") == "sell" && call.Header.Get("Mcp-Param-To") == "Ada", call.Header)
	}
	f.assertAdmin(f.admin(http.MethodGet, wire.PathAudit+"?upstream=shop", ""), http.StatusOK, `"item":"sell"`)
	assertThat(t, "one tools/list for all searches", len(many.got("tools/list")) == 1)

	ask := clients[0]
	f.assertListChangeNotified("?tools=list&upstreams=many", func() { close(grow) })
	ask.assertReplyContains(t, "tools/call", find("grown"), "many__grown_true")
	f.policy("no", `forbid (principal, action, resource == Tool::"shop/sell");`)
	ask.assertReplyContains(t, "tools/call", find("sell"), `"tools":[]`)
	ask.assertReplyContains(t, "tools/call", find("closed"), "old__closed")
	f.bothEras("?tools=list&upstreams=old")[0].assertListEquals(t, "tools/list", "old__open old__closed old__limited")

	f.waitFor("advice for a new agent", func() bool {
		return strings.Contains(f.put("agents/N"+rand.Text(), `{"roles":["r"]}`).body, "spec.tools: search")
	})
	assertThat(t, "no advice to search for an agent that may use nothing", !strings.Contains(f.put("agents/Few", `{}`).body, "search"))
}

func testTokenIsLimitedToItsToolset(c *callers) {
	c.apply("Toolset", "toolsets/desk", `{"include":[{"upstream":"notes"}]}`)
	n := c.nodes[0]
	base := addresses.ClusterURL(n.cluster.Read())
	resource := base + "/mcp/sets/desk"
	assertThat(c.t, "the tool set's URL as the resource in its metadata",
		c.metadata(n, base+downstream.PathMetadata+"/mcp/sets/desk")["resource"] == resource)
	bearer, rt := "Bearer "+c.ownToken(map[string]string{"resource": resource + "?tools=search"}), n.protocols()["HTTP/2.0"]
	for at, want := range map[string]int{"sets/desk": 200, "notes": 401, "": 401} {
		resp, body := n.do(rt, n.message(at, "1", "server/discover", "", "Authorization", bearer, "Sallyport-Toolset", "desk"))
		assertThat(c.t, "the expected status and no unavailable upstream at "+at,
			resp.StatusCode == want && !strings.Contains(body, "unavailable"), body)
	}
}

// The agent may make two calls a minute. It searches once, and then calls a tool from the result, which offers to connect an account.
func TestToolSearchAcrossUpstreamsCountsAsOneCallAgainstTheRateLimit(t *testing.T) {
	t.Parallel()
	const long = "a-calendar-with-a-long-name"
	f, url := launch(t), newScriptedUpstream(t, onlyModernEra, serveShop).URL
	f.upstream("a", url)
	f.upstream("b", url)
	f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: publicAddress}})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: long, URL: url, Grant: raftfsm.GrantAuthorizationCode}})
	f.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://127.0.0.1:1"}})
	f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann"}})
	_, f.token = f.issueFor("A", "corp#ann")
	ask := f.bothEras("?tools=search")[0]
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, Limits: raftfsm.Limits{PerMinute: 2}}})
	body := ask("tools/call", `"name":"find_tools","arguments":{"query":"sell"}`)
	connect := regexp.MustCompile(long + `__\w+`).FindString(body)
	assertThat(t, "the tools of both upstreams and a connect tool in the search result",
		strings.Contains(body, "a__sell") && strings.Contains(body, "b__sell") && connect != "", body)
	ask.assertReplyContains(t, "tools/call", `"name":"call_tool","arguments":{"name":"`+connect+`"}`, "/connect/"+long)
}
