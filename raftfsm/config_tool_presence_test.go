package raftfsm

import (
	"slices"
	"testing"
)

func TestNewURLKeepsTheNamesOfToolsOnlyAfterTheUpgrade(t *testing.T) {
	for _, level := range []uint16{ReleasedLevel, Level} {
		r := clustered(t)
		put := func(url string) Command {
			return &PutUpstream{Upstream: Upstream{Name: "wiki", URL: url, Grant: GrantNone}}
		}
		see := &PutTools{Upstream: "wiki", Tools: []Tool{{Name: "t", Digest: []byte{1}}}}
		r.must(&RaiseLevel{Level: level}, put("https://a.example"), see, put("https://b.example"))
		view := restored(t, snapshotOf(t, r.State)).Read()
		if _, isKept := view.ToolRecord("wiki", "t"); isKept != (level >= FeatureRenamedTools.Level()) {
			t.Errorf("at level %d, the name is kept: %t", level, isKept)
		}
		if listed := slices.Collect(view.Tools("")); len(listed) > 0 || view.CountDefinitions("wiki") > 0 {
			t.Errorf("at level %d, got the tools %v, want none", level, listed)
		}
	}
}

func TestOnlyAnApprovalClearsTheReasonForWhichAToolWaits(t *testing.T) {
	r := clustered(t)
	see := func(t Tool) Command {
		t.Name = "t"
		return &PutTools{Time: 1, Upstream: "wiki", Tools: []Tool{t}}
	}
	r.must(&RaiseLevel{Level: Level}, &PutUpstream{Upstream: Upstream{Name: "wiki", URL: "https://a.example", Grant: GrantNone}})
	r.must(see(Tool{Digest: []byte{1}, ListedWithout: []string{"old"}}))
	for i, c := range []Command{
		see(Tool{Digest: []byte{2}}), see(Tool{Digest: []byte{3}, IsProvisional: true}), &ApproveTools{Upstream: "wiki"},
		&PutTools{Time: 2, Upstream: "wiki", Gone: []string{"t"}}, see(Tool{Digest: []byte{3}}),
	} {
		r.must(c)
		if tool, _ := r.Read().ToolRecord("wiki", "t"); !slices.Equal(tool.ListedWithout, []string{"old"}) {
			t.Fatalf("after command %d, the record is %+v, want it to keep ListedWithout", i, tool)
		}
	}
	r.must(&ApproveTools{Upstream: "wiki", Names: []string{"t"}}, see(Tool{Digest: []byte{4}, ListedWithout: []string{"old"}}))
	if tool, _ := r.Read().Tool("wiki", "t"); len(tool.ListedWithout) > 0 {
		t.Errorf("after the approval and a late report, the record is %+v, want no ListedWithout", tool)
	}
}
