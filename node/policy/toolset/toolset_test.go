package toolset

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestFindMatchesToolsetItemsByUpstreamLabelAndName(t *testing.T) {
	set := &raftfsm.Toolset{
		Include: []raftfsm.ToolsetChoice{
			{Upstream: "crm*", Tools: []string{"get_*"}}, {Labels: map[string]string{"team": "a"}}, {Tools: []string{"hr__find"}},
		},
		Items: []raftfsm.ToolsetItem{{Resource: "wiki/file:///a/b"}, {Tool: "db-*/read_*"}},
	}
	for _, c := range []struct {
		kind                 Kind
		upstream, team, name string
		covered, in          bool
	}{
		{Tool, "crm-eu", "", "get_x", true, true},
		{Tool, "crm", "", "put_x", true, false},
		{Prompt, "crm", "", "get_x", true, false},
		{Prompt, "mail", "a", "any", true, true},
		{Tool, "mail", "b", "get_x", false, false},
		{Tool, "hr", "", "find", true, true},
		{Tool, "db-1", "", "read_x", true, true},
		{Prompt, "db-1", "", "read_x", true, false},
		{Resource, "wiki", "", "file:///a/b", true, true},
		{Tool, "wiki", "", "file:///a/b", true, false},
	} {
		u := &raftfsm.Upstream{Name: c.upstream, Labels: map[string]string{"team": c.team}}
		if _, in := Find(set, c.kind, u, c.name); in != c.in || Covers(set, u) != c.covered {
			t.Errorf("Find or Covers disagrees with the case %+v", c)
		}
	}
}

func TestResourcesAreAlsoMatchedByTheirNormalizedURI(t *testing.T) {
	set := &raftfsm.Toolset{Include: []raftfsm.ToolsetChoice{{Resources: []string{"file:///public/*", "file:///a b"}}}}
	for uri, want := range map[string]bool{
		"file:///public/a": true, "file:///public/x/../a": true, "file:///a b": true,
		"file:///public/../secret": false, "file:///public/%2e%2e/secret": false, "file:///secret/../public/a": false,
	} {
		if _, got := Find(set, Resource, &raftfsm.Upstream{Name: "u"}, uri); got != want {
			t.Errorf("%s is in the set: %v, want %v", uri, got, want)
		}
	}
}
