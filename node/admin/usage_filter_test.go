package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// addToolsAged records that an upstream listed tools some time ago. It creates the upstream if necessary.
func (b *bench) addToolsAged(age time.Duration, upstream string, tools ...string) {
	at := b.now.Add(-age).UnixMilli()
	b.apply(&raftfsm.PutUpstream{Time: at, Upstream: raftfsm.Upstream{Name: upstream, URL: "https://mcp.example", Grant: raftfsm.GrantNone}})
	for _, name := range tools {
		b.apply(&raftfsm.PutTools{Time: at, Upstream: upstream, Tools: []raftfsm.Tool{{Name: name, Digest: []byte{1}}}})
	}
}

func readAsAuditor[T wire.Usage | wire.AuditList](b *bench, path string) (result T) {
	b.t.Helper()
	got := b.do(wire.RoleAuditor, "GET", path, "")
	if err := json.Unmarshal([]byte(got.body), &result); err != nil || got.StatusCode != http.StatusOK {
		b.t.Fatalf("%s: got %d %s (error %v), want 200 with JSON", path, got.StatusCode, got.body, err)
	}
	return result
}

func TestUsageAndAuditSearchTakeTheNamesThatPagesPrint(t *testing.T) {
	b := newOffice(t, raftfsm.User{Subject: "1", Name: "Ada Erdős", Email: "ada@corp.example"},
		raftfsm.User{Subject: "2", Name: "ada@corp.example"},
		raftfsm.User{Subject: "3", Name: "Bo Li"}, raftfsm.User{Subject: "4", Name: "Bo Li"})
	b.addToolsAged(0, "wiki", "search", "edit", "idle", "docs/read")
	b.addToolsAged(0, "mail", "search", "wiki/search")
	for i, call := range []string{"1 wiki search", "1 wiki search", "2 wiki edit", "3 wiki docs/read", "1 mail search", "9 gone search"} {
		names := strings.Fields(call)
		if err := b.audit.Append(t.Context(), audit.Record{
			Time: b.now, ID: fmt.Sprint(i), Kind: auditrecord.KindUse, Decision: auditrecord.Allowed, Method: "tools/call",
			Agent: raftfsm.AgentInteractive, User: "corp#" + names[0], Upstream: names[1], Item: names[2],
		}); err != nil {
			t.Fatal(err)
		}
	}
	for filter, want := range map[string]string{
		"tool=wiki/search":               "2 []",
		"tool=wiki__search":              "2 []",
		"tool=wiki/search&upstream=wiki": "2 []",
		"tool=search":                    "4 []",
		"tool=wiki/*":                    "4 []",
		"tool=*/se*&upstream=mail":       "1 []",
		"upstream=*i*":                   "5 []",
		"tool=docs/read":                 "1 []",
		"tool=wiki/docs/read":            "1 []",
		"tool=gone/search&user=corp%239": "1 []",
		"user=ada+erdos":                 "3 []",
		"user=ada@corp.example":          "3 []",
		"agent=People's+own+apps":        "6 []",
		"tool=wiki/idle":                 "0 []",
		"tool=wiki/serch":                `0 [the server wiki has listed no tool that matches "serch"]`,
		"tool=wiki/edit&upstream=mail":   `0 [the server mail has listed no tool that matches "wiki/edit"]`,
		"tool=x*":                        `0 [no server has listed a tool that matches "x*"]`,
		"tool=wki/search":                `0 [there is no server "wki"]`,
		"agent=B&user=corp%238":          `0 [there is no agent "B" there is no user "corp#8" among those who have signed in]`,
	} {
		u := readAsAuditor[wire.Usage](b, wire.PathUsage+"?by=user,tool&"+filter)
		if got := fmt.Sprint(u.Total.Calls, u.UnknownNames); got != want {
			t.Errorf("the usage for %s is %s, want %s", filter, got, want)
		}
		found := readAsAuditor[wire.AuditList](b, wire.PathAudit+"?kind=use&"+strings.Replace(filter, "tool=", "item=", 1))
		if got := fmt.Sprint(len(found.Records), found.UnknownNames); got != want {
			t.Errorf("the audit search for %s finds %s, want %s", filter, got, want)
		}
	}
	for _, path := range []string{wire.PathUsage, wire.PathAudit} {
		b.wants(b.do(wire.RoleAuditor, "GET", path+"?user=Bo+Li", ""), http.StatusConflict, "corp#3 (Bo Li), corp#4 (Bo Li)")
	}
}

func TestOnlyWhatWasFullyCountedForTheWholePeriodIsCalledUnused(t *testing.T) {
	b := newBench(t)
	b.addToolsAged(48*time.Hour, "mail")
	b.addToolsAged(48*time.Hour, "wiki", "search", "denied", "idle")
	b.addToolsAged(time.Hour, "wiki", "added")
	groups := []usage.Group{
		{Names: usage.Names{Upstream: "wiki"}, Figures: usage.Figures{Allowed: 1}},
		{Names: usage.Names{Upstream: "wiki", Tool: "search"}, Figures: usage.Figures{Allowed: 1}},
		{Names: usage.Names{Upstream: "wiki", Tool: "denied"}, Figures: usage.Figures{Denied: 1}},
	}
	for _, c := range []struct {
		query  string
		totals usage.Merged
		want   string // a question mark follows what is uncertain
	}{
		{want: "mail/ wiki/denied wiki/idle wiki/added?"},
		{query: "&tool=wiki/i*", want: "wiki/idle"},
		{query: "&limit=1", want: "mail/"},
		{query: "&agent=Typo", want: ""},
		{totals: usage.Merged{Missing: map[string]string{"n2": "the node is down"}}, want: "mail/? wiki/added? wiki/denied? wiki/idle?"},
		{totals: usage.Merged{Report: usage.Report{Incomplete: true}}, want: "mail/? wiki/added? wiki/denied? wiki/idle?"},
	} {
		b.usage = c.totals
		b.usage.Period = usage.Periods()[1]
		b.usage.Groups = groups
		var names []string
		for _, u := range readAsAuditor[wire.Usage](b, wire.PathUsage+"?unused=true"+c.query).Unused {
			name := raftfsm.ToolID(u.Upstream, u.Tool)
			if u.Uncertain != "" {
				name += "?"
			}
			names = append(names, name)
		}
		if got := strings.Join(names, " "); got != c.want {
			t.Errorf("%q with the totals %+v: got %q, want %q", c.query, c.totals, got, c.want)
		}
	}
	b.wants(b.do(wire.RoleAuditor, "GET", wire.PathUsage+"?unused=true&by=user", ""), http.StatusUnprocessableEntity, "leave out")
}
