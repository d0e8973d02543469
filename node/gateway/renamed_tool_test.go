package gateway

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const waitsForReview = "waits for review"

// promptReporter stores each report at once.
type promptReporter struct{ *rig }

func (p promptReporter) Seen(u *raftfsm.Upstream, tools []raftfsm.Tool, gone []string, _ *http.Request) {
	p.apply(&raftfsm.PutTools{Time: time.Now().UnixMilli(), Upstream: u.Name, Tools: tools, Gone: gone})
}

// setTools gives the server a page for each argument, with the tools that it names. The page "!" is malformed.
func (s *server) setTools(pages ...string) {
	s.pages = map[string]string{}
	for i, names := range pages {
		var tools []string
		for name := range strings.FieldsSeq(names) {
			tools = append(tools, `{"name":"`+name+`","inputSchema":{"type":"object"}}`)
		}
		page := `"ttlMs":0,"tools":[` + strings.Join(tools, ",") + `]`
		if names == "!" {
			page = `"tools":7`
		}
		if i+1 < len(pages) {
			page += fmt.Sprintf(`,"nextCursor":%q`, strings.Repeat("c", i+1))
		}
		s.pages[strings.Repeat("c", i)] = page
	}
}

// withRestrictedTool runs a test once the upstream "u" has listed its tools "search" and "delete", of which a policy forbids the latter.
func withRestrictedTool(t *testing.T, test func(*testing.T, *server, caller)) {
	withRig(t, func(t *testing.T, r *rig) {
		r.config.Tools = promptReporter{r}
		r.reconfigure()
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		r.policy("off", `forbid (principal, action, resource == Tool::"u/delete");`)
		c.listAs(s, "search delete")
		test(t, s, c)
	})
}

// listAs has the server list other tools, and returns the first page as the caller gets it.
func (c caller) listAs(s *server, pages ...string) string {
	time.Sleep(time.Second)
	s.setTools(pages...)
	return c.ask("tools/list", "").read()
}

func (r *rig) wantsStoredTools(want ...string) {
	r.t.Helper()
	var got []string
	for tool := range r.Read().Tools("u") {
		got = append(got, tool.Name)
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("the stored tools are %q, want %q", got, want)
	}
}

// The rig's own reporter stores nothing, as on a node that cannot reach the leader.
func TestRenamedToolIsRefusedAndHiddenBeforeAnyReportIsStored(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.policy("off", `forbid (principal, action, resource == Tool::"u/delete");`)
		c.apply(&raftfsm.PutTools{Upstream: "u", Tools: []raftfsm.Tool{{Name: "search", Digest: []byte{1}}, {Name: "delete", Digest: []byte{1}}}})
		s.setTools("search delete")
		c.call("unlisted").wants(`"content"`)
		s.setTools("search remove")
		c.call("remove").wants(waitsForReview)
		c.call("search").wants(`"content"`)
		if list := c.ask("tools/list", "").read(); strings.Contains(list, "remove") || !strings.Contains(list, "search") {
			t.Errorf("got the list %s, want only the tool search", list)
		}
	})
}

func TestWaitingToolIsReleasedByAcceptingItOrByCorrectingTheRule(t *testing.T) {
	for name, release := range map[string]raftfsm.Command{
		"accepted":  &raftfsm.ApproveTools{Upstream: "u", Names: []string{"export"}},
		"corrected": &raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "off", Cedar: `forbid (principal, action, resource == Tool::"u/remove");`}},
	} {
		t.Run(name, func(t *testing.T) {
			withRestrictedTool(t, func(t *testing.T, s *server, c caller) {
				c.listAs(s, "search remove export")
				c.wantsStoredTools("export", "remove", "search")
				c.call("export").wants(waitsForReview)
				merged := c.agent("B", "")
				merged.ask("tools/list", "").wants("u__search")
				stream := merged.listen()
				c.apply(release)
				time.Sleep(10 * time.Second)
				synctest.Wait()
				stream.wants("notifications/tools/list_changed")
				merged.ask("tools/list", "").wants("u__export")
				c.call("export").wants(`"content"`)
				c.call("remove").wants(`"error"`)
			})
		})
	}
}

func TestNewToolWaitsOnlyIfItsFirstCompleteListLacksARestrictedTool(t *testing.T) {
	for name, test := range map[string]struct {
		lists [][]string
		waits bool
	}{
		"beside the restricted tool":         {[][]string{{"search delete new"}}, false},
		"before the restricted tool went":    {[][]string{{"search delete new"}, {"search new"}}, false},
		"after the restricted tool went":     {[][]string{{"search"}, {"search new"}}, true},
		"in place of another tool":           {[][]string{{"delete new"}}, false},
		"on the page before it":              {[][]string{{"new", "search delete"}}, false},
		"on the first of two pages":          {[][]string{{"new", "search"}}, true},
		"in a list that broke off":           {[][]string{{"new", "!"}, {"new", "delete"}}, false},
		"although the restricted tool is in": {[][]string{{"search new"}, {"search delete new"}}, true},
		"back after an empty list":           {[][]string{{"delete new"}, {""}, {"new"}}, false},
		"back in place of it":                {[][]string{{"delete new"}, {"delete"}, {"new"}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			withRestrictedTool(t, func(t *testing.T, s *server, c caller) {
				for _, pages := range test.lists {
					c.listAs(s, pages...)
				}
				for range 2 { // the first call may have to complete the list
					got := c.call("new").read()
					if strings.Contains(got, waitsForReview) != test.waits || strings.Contains(got, `"content"`) == test.waits {
						t.Errorf("got %s, want the tool to wait: %t", got, test.waits)
					}
				}
				if tool, _ := c.Read().Tool("u", "new"); !tool.IsSettled() || (len(tool.ListedWithout) > 0) != test.waits {
					t.Errorf("the record is %+v, want it settled, and waiting: %t", tool, test.waits)
				}
			})
		})
	}
}

func TestUnknownNameIsRefusedWhileTheListFailsAndNoToolCountsAsGone(t *testing.T) {
	withRestrictedTool(t, func(_ *testing.T, s *server, c caller) {
		s.setTools("search remove", "!")
		c.call("remove").wants("has failed to list its tools")
		c.call("search").wants(`"content"`)
		c.wantsStoredTools("delete", "remove", "search")
	})
}

func TestUnknownNamesFetchTheListAtABoundedRateAndOnlyWhereAToolIsNamed(t *testing.T) {
	withRestrictedTool(t, func(t *testing.T, s *server, c caller) {
		listsFor := func(prefix string) int {
			before := s.count("tools/list")
			for i := range 40 {
				c.call(fmt.Sprint(prefix, i)).wants(`"content"`)
			}
			return s.count("tools/list") - before
		}
		if got := listsFor("typo"); got == 0 || got > 10 {
			t.Errorf("40 unknown names have fetched %d lists, want 1 to 10", got)
		}
		time.Sleep(time.Minute)
		c.policy("off", `forbid (principal, action, resource) when { resource.name like "delete*" };`)
		if got := listsFor("other"); got != 0 {
			t.Errorf("under a pattern, unknown names have fetched %d lists, want none", got)
		}
	})
}

func TestOneCallersShorterListHoldsOnlyANameThatNobodyHasListed(t *testing.T) {
	withRestrictedTool(t, func(_ *testing.T, s *server, c caller) {
		c.edit(func(u *raftfsm.Upstream) { u.PassHeaders = []string{"X-Tenant"} })
		c.listAs(s, "search")
		c.wantsStoredTools("delete", "search")
		c.call("unlisted").wants(`"content"`)
		c.listAs(s, "search delete export")
		c.listAs(s, "search export remove")
		c.call("export").wants(`"content"`)
		c.call("remove").wants(waitsForReview)
	})
}

func TestNewURLDoesNotLetARenamedToolEscape(t *testing.T) {
	withRestrictedTool(t, func(_ *testing.T, s *server, c caller) {
		s.setTools("search remove")
		for _, url := range []string{"http://u.example/v2", "http://u.example/v3"} {
			c.edit(func(u *raftfsm.Upstream) { u.URL = url })
			c.wantsStoredTools()
			c.call("remove").wants(waitsForReview)
			c.call("search").wants(`"content"`)
		}
	})
}

func TestToolThatOnlySomeListsHaveCostsFewWritesAndKeepsItsPin(t *testing.T) {
	withRestrictedTool(t, func(t *testing.T, s *server, c caller) {
		c.edit(func(u *raftfsm.Upstream) { u.Pin = true })
		c.apply(&raftfsm.ApproveTools{Upstream: "u"})
		before := c.state.Applied()
		for range 5 {
			c.listAs(s, "delete")
			c.call("search").wants(`"content"`)
			c.listAs(s, "search delete")
		}
		if writes := c.state.Applied() - before; writes != 2 {
			t.Errorf("alternating lists have caused %d writes, want 2", writes)
		}
	})
}

func TestWaitingToolCanBeAcceptedAfterAListThatLacksIt(t *testing.T) {
	withRestrictedTool(t, func(t *testing.T, s *server, c caller) {
		c.listAs(s, "search enabled")
		c.listAs(s, "search")
		c.wantsStoredTools("enabled", "search")
		c.apply(&raftfsm.ApproveTools{Upstream: "u", Names: []string{"enabled"}})
		c.listAs(s, "search enabled")
		c.call("enabled").wants(`"content"`)
	})
}
