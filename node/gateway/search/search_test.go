package search

import (
	"encoding/json"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/bench/corpus"
)

func TestTextIsSplitIntoStemmedWords(t *testing.T) {
	for text, want := range map[string]string{
		"list_the-issues": "list issu", "getHTTPCode": "get http code gethttpcod", "URLs": "url", "GitHub": "git hub github",
		"发票": "发 票 发票", " ?": "",
	} {
		if got := strings.Join(stemmer{}.words(text), " "); got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestToolIsHiddenIfAnyDefinitionWithTheSameNameIsHidden(t *testing.T) {
	index := NewIndex([]Tool{{"crm", "note", []byte(`{}`), true}, {"crm", "note", []byte(`{}`), false}})
	if _, hidden := index.Lookup("note"); !hidden || len(index.tools) != 0 {
		t.Errorf("hidden: %v, searchable tools: %d; want the tool to be hidden and not searchable", hidden, len(index.tools))
	}
}

func sample() []Tool {
	return []Tool{
		{"crm", "note", []byte(`{"description":"Adds a remark to an invoice."}`), false},
		{"crm", "send_invoice", []byte(`{"inputSchema":{"properties":{"recipient":{}}}}`), false},
		{"crm", "x", []byte(`{"name":"refund","title":"Money back","description":7}`), false},
	}
}

func TestRankOrdersToolsByRelevanceAcrossIndexes(t *testing.T) {
	indexes := []*Index{NewIndex(nil), NewIndex(sample()[:1]), NewIndex(sample()[1:])}
	for query, want := range map[string]string{
		"invoices": "send_invoice note", "remarks on invoices": "note send_invoice", "recipient": "send_invoice", "money": "x", "refund": "x",
		"crm refund invoice": "x send_invoice", "weather": "", "the": "",
	} {
		var got []string
		for _, tool := range Rank(indexes, query, 2) {
			got = append(got, tool.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %s", query, got, want)
		}
	}
}

func FuzzRank(f *testing.F) {
	f.Add("getHTTPCode", []byte(`{"description":"İy's \ud800"}`))
	f.Fuzz(func(t *testing.T, name string, definition []byte) {
		found := Rank([]*Index{NewIndex([]Tool{{"u", name, definition, false}})}, name, 1)
		if len(name) < maxText/2 && len(found) < min(1, len(stemmer{}.words(name))) {
			t.Errorf("searching found %d tools for the tool's own name %q, want at least 1", len(found), name)
		}
	})
}

func TestSearchRanksAnExactNameMatchFirst(t *testing.T) {
	tools := []Tool{{"crm", "get_it", []byte(`{"name":"fetch"}`), false}, {"crm", "the", []byte(`{}`), false}}
	for _, name := range []string{"get_it_get", "get_get_crm_fetch"} {
		tools = append(tools, Tool{"crm", name, []byte(`{"description":"get it, fetch it from the crm"}`), false})
	}
	for query, want := range map[string]string{
		"get_it": "get_it", "`crm__get_it`": "get_it", "CRM/get_it": "get_it", "fetch": "get_it", "the": "the",
	} {
		if got := Rank([]*Index{NewIndex(tools)}, query, 1); len(got) != 1 || got[0].Name != want {
			t.Errorf("a search for %s found %v, want %s", query, got, want)
		}
	}
}

func TestSearchRanksTheExpectedToolInTheTopFive(t *testing.T) {
	var indexes []*Index
	servers := corpus.Servers()
	for _, server := range slices.Sorted(maps.Keys(servers)) {
		var tools []Tool
		for _, tool := range servers[server] {
			own := tool.Name
			tool.Name = server + "__" + own
			definition, _ := json.Marshal(tool)
			tools = append(tools, Tool{server, own, definition, false})
		}
		indexes = append(indexes, NewIndex(tools))
	}
	for name, set := range map[string]struct {
		tasks iter.Seq2[string, string]
		least int
	}{"tuning": {corpus.Tuning, 90}, "held-out": {corpus.Tasks, 90}} {
		found := 0
		for query, want := range set.tasks {
			if slices.ContainsFunc(Rank(indexes, query, 5), func(t Tool) bool { return t.Upstream+"__"+t.Name == want }) {
				found++
			}
		}
		if found < set.least {
			t.Errorf("the right tool is in the top five for %d of the %s tasks, want at least %d", found, name, set.least)
		}
	}
}
