package userpages

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestServersPageListsOnlyToolsThatTheUserMayCall(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	f.putServer("forbidden-hr", raftfsm.Listing{Summary: "Holidays"})
	for _, u := range []raftfsm.Upstream{{Name: "pinned", Pin: true}, {Name: "tenants", PassHeaders: []string{"X-Tenant"}}} {
		u.URL = "https://internal.example/mcp"
		u.Grant = raftfsm.GrantNone
		f.state.Must(&raftfsm.PutUpstream{Upstream: u})
	}
	put := func(upstream, name, description string) {
		tool := raftfsm.Tool{Name: name, Digest: []byte(description), Description: description}
		f.state.Must(&raftfsm.PutTools{Upstream: upstream, Tools: []raftfsm.Tool{tool}})
	}
	for upstream, c := range map[string]struct{ shows, lacks string }{
		"open":         {"tool-added New. tool-changed Second. tool-kept Reads <b>.", "for the model"},
		"pinned":       {"Your tools tool-kept", "tool-changed"},
		"crm":          {"each person different tools", "tool-"},
		"tenants":      {"each person different tools", "tool-"},
		"forbidden-hr": {"do not have access", "tool-"},
	} {
		put(upstream, "tool-kept", "Reads <b>.\n\nMore for the model.")
		put(upstream, "forbidden-purge", "Deletes.")
		put(upstream, "tool-changed", "First.")
		f.state.Must(&raftfsm.ApproveTools{Time: 1, Upstream: upstream})
		put(upstream, "tool-changed", "Second.")
		put(upstream, "tool-added", "New.")
		page := f.browser.get(f.gateway.URL + "/servers?name=" + upstream)
		page.assertPage(t, http.StatusOK, c.shows)
		page.assertLacks(t, c.lacks, "forbidden-purge")
	}
	for i := range unfoldedTools {
		put("open", fmt.Sprint("a", i), strings.Repeat("ü", 200))
	}
	f.browser.get(f.gateway.URL+"/servers?name=open").assertPage(t, http.StatusOK, "üü… Show 3 more tool-added")
}
