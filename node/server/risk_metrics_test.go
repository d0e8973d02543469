package server

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlyTheLeaderExportsTheMetricOfConfigurationRisks_Long(t *testing.T) {
	t.Parallel()
	a := launchInRegion(t, "a", "eu")
	a.waitFor("a count of zero", func() bool { return a.riskCount("voters") == 0 })
	b := a.join("b", raftfsm.RoleVoter, "eu")
	a.waitForVoters(2)
	b.waitFor("the counts to move to the new leader", func() bool {
		_ = a.cluster.Transfer("b") // a failed transfer is tried again in the next poll
		return a.riskCount("voters") == -1 && b.riskCount("voters") == 1
	})
}
