package userpages

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// putServer stores an upstream with personal accounts. The fixture's users may use it unless its name begins with "forbidden".
func (f *fixture) putServer(name string, listing raftfsm.Listing) {
	f.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: name, URL: "https://internal.example/mcp", Description: "for administrators", Grant: raftfsm.GrantAuthorizationCode,
		Listing: listing,
	}})
}

// links returns the targets of a page's links that begin with prefix.
func (v *view) links(prefix string) (targets []string) {
	for n := range v.root.Descendants() {
		if target := browsertest.Attribute(n, "href"); n.Data == "a" && strings.HasPrefix(target, prefix) {
			targets = append(targets, target)
		}
	}
	return targets
}

func TestCatalogueShowsHowToSetUpOrRequestEachServer(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutTeam{Team: raftfsm.Team{Name: "finance", Owns: []raftfsm.NamePattern{"upstream/forbidden-l*"}}})
	f.putServer("forbidden-ledger", raftfsm.Listing{Summary: "Invoices <b>", Request: "https://access.example/ledger"})
	f.putServer("forbidden-hr", raftfsm.Listing{Summary: "Holidays", Owner: "People", Request: "mailto:hr@corp.example?subject=Access"})
	f.putServer("forbidden-wiki", raftfsm.Listing{Title: "Handbook", Summary: "Pages", Owner: "Kim"})
	f.provider.Behave(oauthtest.Behaviour{Subject: "alice"})
	f.newBrowser().get(f.gateway.URL+"/servers?name=forbidden-hr").assertPage(t, http.StatusOK, "Holidays", "do not have access")

	page := f.browser.get(f.gateway.URL + "/")
	page.assertPage(t, http.StatusOK, "Your servers crm state unknown Connect your account at crm",
		"Not connected. open state unknown Set up open",
		"Holidays Run by People Request access to forbidden-hr hr@corp.example",
		"Invoices <b> Run by the team finance Request access to forbidden-ledger access.example",
		"Handbook Pages Run by Kim To get access, ask Kim.")
	if len(page.links("https://access.example/ledger")) != 1 || len(page.links("mailto:hr@corp.example?subject=Access")) != 1 {
		t.Errorf("the request links are missing:\n%s", page.body)
	}
	for _, path := range []string{"/servers", "/servers?name=forbidden-hr", "/connect/forbidden-hr"} {
		body := f.browser.get(f.gateway.URL + path).body
		if strings.Contains(body, "internal.example") || strings.Contains(body, "for administrators") || strings.Contains(body, "/mcp") {
			t.Errorf("%s shows a URL, a description or settings:\n%s", path, body)
		}
	}
	f.browser.get(f.consentUntilCallback(f.browser))
	f.browser.get(f.gateway.URL+"/servers").assertPage(t, http.StatusOK, "Set up crm Your account is connected open")
}

func TestSetupPageShowsInstallLinksAndCommandsForTheUsersOperatingSystem(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	for query, endpoint := range map[string]string{"name=crm": "/mcp/crm", "setup=all": "/mcp"} {
		page := f.browser.get(f.gateway.URL + "/servers?" + query)
		page.assertPage(t, http.StatusOK, "Add to Cursor", "Add to VS Code", "Claude Desktop", "Claude Code", "TypeScript SDK", "in a terminal")
		code := page.links("vscode:mcp/install?")
		if len(page.links("cursor://")) != 1 || len(code) != 1 || !strings.Contains(code[0], url.QueryEscape(f.gateway.URL+endpoint+`"`)) {
			t.Errorf("%s lacks the install links for %s:\n%s", query, endpoint, page.body)
		}
	}
	f.state.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{
		Name: raftfsm.SettingsName, PublicURL: f.gateway.URL, MCPURL: "https://nearest.example",
	}})
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.gateway.URL+"/servers?name=crm", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("User-Agent", "Mozilla/5.0 (Windows NT 10.0; Win64; x64)")
	f.browser.do(req).assertPage(t, http.StatusOK, "Run this in PowerShell", "https://nearest.example/mcp/crm")
}

func TestUnlistedServerIsInvisibleToUsersWithoutAccess(t *testing.T) {
	f := newFixture(t)
	a := newAuthorizations(f)
	a.asked.Resource = f.gateway.URL
	f.signIn(f.browser, "alice")
	f.token("gt-alice", "corp#alice", nil)
	form := f.browser.get(f.gateway.URL+"/connect/crm").form(t, "/connect/crm", url.Values{"do": {"connect"}})
	visit := func() map[string]string {
		seen := map[string]string{}
		for _, path := range []string{
			"/servers", "/servers?q=forbidden", "/servers?q=internal", "/servers?page=2", "/servers?name=forbidden-0", "/servers?setup=all",
			"/connect", "/connect?q=forbidden", "/connect/forbidden-0", "/connect/forbidden-0?token=gt-alice", request,
		} {
			v := f.browser.get(f.gateway.URL + path)
			seen[path] = v.Status + v.body
		}
		v := f.browser.post(f.gateway.URL+"/connect/forbidden-0", form)
		seen["the form"] = v.Status + v.body
		return seen
	}
	before := visit()
	for i := range serversPerPage + 1 {
		f.putServer(fmt.Sprint("forbidden-", i), raftfsm.Listing{})
	}
	for path, got := range visit() {
		if got != before[path] {
			t.Errorf("%s reveals unlisted servers:\n%s\nwithout them it is\n%s", path, got, before[path])
		}
	}
}

func TestHundredsOfServersArePagedAndSearched(t *testing.T) {
	f := newFixture(t)
	f.signIn(f.browser, "alice")
	for i := range 300 {
		f.putServer(fmt.Sprintf("s%03d", i), raftfsm.Listing{Summary: fmt.Sprint("Reports & charts of kind", i%2), Owner: "Übersee"})
	}
	var found []string
	for next := []string{"/servers?q=" + url.QueryEscape("übersee & KIND1")}; len(next) > 0; {
		page := f.browser.get(f.gateway.URL + next[0])
		page.assertPage(t, http.StatusOK, "150 servers match", "of 3")
		found = append(found, page.links("/servers?name=")...)
		if next = page.links("/servers?q="); strings.Contains(page.text(), "Next page") {
			next = next[len(next)-1:]
		} else {
			next = nil
		}
	}
	if len(found) != 150 || len(slices.Compact(found)) != 150 {
		t.Errorf("the pages show %d servers, want 150 different ones", len(found))
	}
	for query, want := range map[string]string{
		"page=-1": "Page 1 of 7", "page=x": "Page 1 of 7", "page=99999999999999999999": "Page 7 of 7", "q=S299": "One server matches",
		"q=" + strings.Repeat("%C3%BC", 500): "No server matches",
	} {
		f.browser.get(f.gateway.URL+"/servers?"+query).assertPage(t, http.StatusOK, want)
	}
}

func TestCatalogueListsToolSetsWithAnItemThatTheUserMayUse(t *testing.T) {
	f := newFixture(t)
	f.putServer("forbidden-hr", raftfsm.Listing{})
	f.state.Must(&raftfsm.PutTools{Upstream: "crm", Tools: []raftfsm.Tool{
		{Upstream: "crm", Name: "read", Digest: make([]byte, 32)}, {Upstream: "crm", Name: "forbidden-purge", Digest: make([]byte, 32)},
	}})
	for name, tools := range map[string][]string{
		"crm": {"crm/read", "forbidden-hr/read"}, "secret-people": {"forbidden-hr/read"}, "secret-cleanup": {"crm/forbidden-purge"},
	} {
		set := raftfsm.Toolset{Name: name, Description: "for administrators", Include: []raftfsm.ToolsetChoice{{Tools: tools}}}
		f.state.Must(&raftfsm.PutToolset{Toolset: set})
	}
	f.signIn(f.browser, "alice")
	page := f.browser.get(f.gateway.URL + "/servers")
	page.assertPage(t, http.StatusOK, "Your tool sets crm A selection from crm. Set up crm")
	if strings.Contains(page.body, "secret-") || strings.Contains(page.body, "forbidden") || strings.Contains(page.body, "administrators") {
		t.Errorf("the catalogue shows what the user may not use:\n%s", page.body)
	}
	f.browser.get(f.gateway.URL+"/servers?set=crm").assertPage(t, http.StatusOK, "/mcp/sets/crm")
	f.browser.get(f.gateway.URL+"/servers?set=secret-people").assertPage(t, http.StatusNotFound, "not offered to you")
}
