package toolreport

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEdgeNodeMayReportToolChangesOnlyForPinnedUpstreamsInRegionsWithoutVoters(t *testing.T) {
	nodes := []*raftfsm.Node{
		{ID: "voter", Role: raftfsm.RoleVoter, Region: "eu"},
		{ID: "eu-edge", Role: raftfsm.RoleEdge, Region: "eu"},
		{ID: "us-edge", Role: raftfsm.RoleEdge, Region: "us"},
		{ID: "former", Role: raftfsm.RoleVoter, Region: "us", RemovedIndex: 1},
	}
	for name, c := range map[string]struct {
		edge     string
		upstream raftfsm.Upstream
		want     bool
	}{
		"no voter in the regions": {"us-edge", raftfsm.Upstream{Pin: true, Regions: []string{"us"}}, true},
		"not pinned":              {"us-edge", raftfsm.Upstream{Regions: []string{"us"}}, true},
		"all regions":             {"us-edge", raftfsm.Upstream{Pin: true}, false},
		"a voter in the regions":  {"us-edge", raftfsm.Upstream{Pin: true, Regions: []string{"us", "eu"}}, false},
		"an edge elsewhere":       {"eu-edge", raftfsm.Upstream{Pin: true, Regions: []string{"us"}}, false},
	} {
		if got := mayEdgeReport(slices.Values(nodes), c.edge, &c.upstream); got != c.want {
			t.Errorf("%s: the edge may report: %t, want %t", name, got, c.want)
		}
	}
}
