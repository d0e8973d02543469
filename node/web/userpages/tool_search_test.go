package userpages

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSetupPageOffersToolSearchToAUserWithTooManyTools(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	addTools := func(upstream, prefix string, count int) {
		for i := range count {
			tool := raftfsm.Tool{Upstream: upstream, Name: fmt.Sprint(prefix, i), Digest: make([]byte, 32)}
			f.state.Must(&raftfsm.PutTools{Upstream: upstream, Tools: []raftfsm.Tool{tool}})
		}
	}
	offers := func(query, name, endpoint string, texts ...string) {
		t.Helper()
		page := f.browser.get(f.gateway.URL + "/servers?" + query)
		page.assertPage(t, http.StatusOK, texts...)
		got, _ := url.QueryUnescape(strings.Join(page.links("vscode:"), ""))
		if !strings.Contains(got, f.gateway.URL+endpoint+`"`) || !strings.Contains(got, `"name":"`+name+`"`) {
			t.Errorf("%s installs %s, want %s at %s", query, got, name, endpoint)
		}
	}
	f.putServer("forbidden-hr", raftfsm.Listing{Summary: "Holidays"})
	addTools("forbidden-hr", "get", 5)
	addTools("crm", "forbidden", 5)
	addTools("crm", "get", maxListedTools)
	offers("setup=all", "sallyport", "/mcp", "Use search instead")
	offers("setup=all&tools=search", "sallyport", "/mcp?tools=search", "List all tools instead")
	addTools("crm", "put", 1)
	offers("setup=all", "sallyport", "/mcp?tools=search", "at least 101 tools")
	addTools("open", "get", 2)
	offers("setup=all&tools=nonsense", "sallyport", "/mcp?tools=search", "you 103 tools", "List all tools instead")
	offers("setup=all&tools=list", "sallyport", "/mcp", "you 103 tools", "Use search instead")
	offers("name=crm", "crm", "/mcp?upstreams=crm&tools=search", "you 101 tools")
	offers("name=open", "open", "/mcp/open")
	for name, pattern := range map[string]string{"large": "crm/*", "small": "crm/put*"} {
		f.state.Must(&raftfsm.PutToolset{Toolset: raftfsm.Toolset{Name: name, Include: []raftfsm.ToolsetChoice{{Tools: []string{pattern}}}}})
	}
	offers("set=large", "large", "/mcp/sets/large?tools=search", "you 101 tools")
	offers("set=small", "small", "/mcp/sets/small")
	f.state.Must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: raftfsm.AgentInteractive, SearchTools: true}})
	offers("set=small", "small", "/mcp/sets/small", "List all tools instead")
	offers("set=small&tools=list", "small", "/mcp/sets/small?tools=list")
}
