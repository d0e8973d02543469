package permissions

import (
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestReportsExamineOneToolOfEachClass(t *testing.T) {
	var tools list
	for i := range 100 {
		tools = append(tools, fmt.Sprint("get", i))
	}
	in := inspect(t, append(upstream("big", tools...), rules("p",
		raftfsm.PolicyRule{Agents: list{"A"}, Tools: list{"big/get*"}},
		raftfsm.PolicyRule{Deny: true, Agents: list{"A"}, Tools: list{"big/get7*"}},
	))...).forManyCallers()
	u, _ := in.View.Upstream("big")
	finder := in.newCellFinder("")
	cell := finder.usableBy(in.subject(wire.Grantee{Agent: "A"}), u).cell
	if cell.ToolCount() != "89 of 100" || finder.examinedTools != 2 {
		t.Errorf("got %s after examining %d tools, want 89 of 100 after 2", cell.ToolCount(), finder.examinedTools)
	}
	if got := len(in.forecast(in.subject(wire.Grantee{Agent: "A"}), u)); got != 1 {
		t.Errorf("the forecast has %d items, want one for all permitted tools", got)
	}
}

func TestToolWithAChangedDefinitionIsNoSampleOfTheOthers(t *testing.T) {
	pinned := raftfsm.Upstream{Name: "pinned", URL: "https://u.example", Grant: raftfsm.GrantNone, Pin: true}
	listed := &raftfsm.PutTools{Upstream: "pinned", Tools: []raftfsm.Tool{{Name: "a", Digest: []byte("d")}, {Name: "b", Digest: []byte("d")}}}
	changed := &raftfsm.PutTools{Upstream: "pinned", Tools: []raftfsm.Tool{{Name: "a", Digest: []byte("e")}, {Name: "b", Digest: []byte("d")}}}
	in := inspect(t, &raftfsm.PutUpstream{Upstream: pinned}, listed, changed,
		rules("p", raftfsm.PolicyRule{Agents: list{"A"}, Tools: list{"pinned/*"}}))
	m, err := in.Matrix(t.Context(), wholeMatrix)
	if got := cellsWithAccess(m)["A pinned"].ToolCount(); err != nil || got != "1 of 2" {
		t.Errorf("got %q tools (err %v), want 1 of 2", got, err)
	}
}
