package server

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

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
