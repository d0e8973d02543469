package server

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// riskCount returns the node's sallyport_risks for a kind, or -1 if it exports none.
func (f *fixture) riskCount(kind string) float64 {
	families, err := f.metrics.Gather()
	if err != nil {
		f.t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == "sallyport_risks" && m.GetLabel()[0].GetValue() == kind {
				return m.GetGauge().GetValue()
			}
		}
	}
	return -1
}

func TestOnlyTheLeaderExportsRisks_Long(t *testing.T) {
	t.Parallel()
	a := inRegion(t, "a", "eu")
	a.reached("a count of zero", func() bool { return a.riskCount("voters") == 0 })
	b := a.join("b", raftfsm.RoleVoter, "eu")
	a.voters(2)
	b.reached("the counts to move to the new leader", func() bool {
		_ = a.cluster.Transfer("b") // repeated until it succeeds
		return a.riskCount("voters") == -1 && b.riskCount("voters") == 1
	})
}
