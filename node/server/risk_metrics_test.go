package server

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlyTheLeaderExportsRisks_Long(t *testing.T) {
	t.Parallel()
	a := launchInRegion(t, "a", "eu")
	a.waitFor("a count of zero", func() bool { return a.riskCount("voters") == 0 })
	b := a.join("b", raftfsm.RoleVoter, "eu")
	a.waitForVoters(2)
	b.waitFor("the counts to move to the new leader", func() bool {
		_ = a.cluster.Transfer("b") // repeated until it succeeds
		return a.riskCount("voters") == -1 && b.riskCount("voters") == 1
	})
}
