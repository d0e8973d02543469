//go:build faults && upgrade

package faults

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The sallyport command in CI jobs and on laptops is often older than the cluster. Version 0.5.0 does not know a policy's deny
// rules, but its `get` followed by `apply` must not remove them.
func TestOldCLIKeepsDenyRulesWhenItReappliesAPolicyAfterAClusterUpgrade(t *testing.T) {
	t.Parallel()
	releases := filepath.Dir(requireOldReleases(t, "COMPATIBLE")[0])
	ctx, u := formEarlier(t, settings(t).Program)
	rules := []object{{"agents": []string{"intern"}, "tools": []string{"ledger/pay"}}}
	u.must(u.Cluster.put(ctx, "policies", "Policy", "except", object{"deny": rules}))
	read := func() string {
		out, err := u.CLI(ctx, 0, "get", "policy", "except", "-o", "yaml")
		u.must(err)
		return out.stdout
	}

	u.Cluster.program = filepath.Join(releases, "_0.5.0", "sallyport")
	file := filepath.Join(t.TempDir(), "except.yaml")
	u.must(os.WriteFile(file, []byte(read()), 0o600))
	_, err := u.CLI(ctx, 0, "apply", "-f", file)
	u.must(err)

	u.Cluster.program = u.today
	if got := read(); !strings.Contains(got, "deny:") {
		t.Errorf("after get and apply by 0.5.0, the policy is\n%s\nwant it to keep its deny rule", got)
	}
}
