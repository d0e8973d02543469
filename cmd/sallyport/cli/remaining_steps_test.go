package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestRemainingSetupStepsDependOnTheClustersState(t *testing.T) {
	triable := []wire.AccountSurvival{{Triable: 1}}
	quiet := wire.Restored{Archive: wire.BackupMeta{Cluster: "old"}, AssertionVerifiers: []string{"upstream/crm"}}
	lossy := quiet
	lossy.Accounts, lossy.Preview = triable, &wire.Foreseen{Ends: wire.Tokens{Gateway: 1, Admin: 1}}
	cluster := func(id string, voters int) wire.Status {
		return wire.Status{ClusterID: id, BackupKeys: make([]wire.BackupKey, voters)}
	}
	for name, c := range map[string]struct {
		steps remainingSteps
		// want lists, for each follow-up step that the operator should be shown, a text that the step must contain.
		want []string
	}{
		"a restore into the running cluster": {stepsAfterRestore(quiet, cluster("old", 1), true), nil},
		"a restore into three new voters": {
			stepsAfterRestore(quiet, cluster("new", 3), true), []string{"revocations", "edges", "ca.pem", "upstream/crm", "backup save"},
		},
		"a restore into one voter with another key": {
			stepsAfterRestore(lossy, cluster("new", 1), false),
			[]string{"revocations", "voters", "edges", "ca.pem", "--agent", "--admin", "crm", "try-once", "opens no new backup", "backup save"},
		},
		"a recovery of one voter": {
			stepsAfterRecovery(logPosition{Node: "a", Accounts: triable, Recovery: &recovery{Voters: []string{"a"}, Lost: []string{"b"}}}),
			[]string{"start a", "node remove b", "revocations", "join new voters", "try-once", "backup save"},
		},
		"a recovery of all voters": {
			stepsAfterRecovery(logPosition{Node: "a", Others: []string{"e"}, Recovery: &recovery{Voters: []string{"a", "b", "c"}}}),
			[]string{"command on b, c", "start a, b, c", "edges continue"},
		},
	} {
		if !slices.EqualFunc(c.steps, c.want, strings.Contains) {
			t.Errorf("after %s, the steps are %q, want %q", name, c.steps, c.want)
		}
	}
}
