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
	old := earlierProgram(t, "0.5.0")
	ctx, u := formEarlier(t, settings(t).Program)
	rules := []object{{"agents": []string{"intern"}, "tools": []string{"ledger/pay"}}}
	u.must(u.Cluster.put(ctx, "policies", "Policy", "except", object{"deny": rules}))
	read := func() string {
		out, err := u.CLI(ctx, 0, "get", "policy", "except", "-o", "yaml")
		u.must(err)
		return out.stdout
	}

	u.Cluster.program = old
	file := filepath.Join(t.TempDir(), "except.yaml")
	u.must(os.WriteFile(file, []byte(read()), 0o600))
	_, err := u.CLI(ctx, 0, "apply", "-f", file)
	u.must(err)

	u.Cluster.program = u.today
	if got := read(); !strings.Contains(got, "deny:") {
		t.Errorf("after get and apply by 0.5.0, the policy is\n%s\nwant it to keep its deny rule", got)
	}
}

// Version 0.7.0 does not know a rule's `after`. Without that field, the rule would always deny.
func TestOldCLICannotDropAfterFromARuleAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	old := earlierProgram(t, "0.7.0")
	ctx, u := formEarlier(t, settings(t).Program)
	rules := []object{{"everyone": true, "tools": []string{"mail/send"}, "after": object{"tools": []string{"hr/*"}, "within": "1h"}}}
	u.must(u.Cluster.put(ctx, "policies", "Policy", "after", object{"deny": rules}))
	refuses := func(program string, args ...string) {
		u.Cluster.program = program
		if out, err := u.CLI(ctx, 0, args...); err == nil || !strings.Contains(err.Error()+out.stderr, "after") {
			t.Errorf("sallyport %s ends with %v, want a refusal that names after", strings.Join(args, " "), err)
		}
	}
	for _, format := range []string{"yaml", "json"} {
		u.Cluster.program = old
		out, err := u.CLI(ctx, 0, "get", "policy", "after", "-o", format)
		u.must(err)
		file := filepath.Join(t.TempDir(), "policy."+format)
		u.must(os.WriteFile(file, []byte(out.stdout), 0o600))
		refuses(old, "apply", "-f", file)
		refuses(u.today, "apply", "-f", file)
	}
	refuses(old, "set", "policy", "after", "deny.0.tools+=web/fetch")
	u.Cluster.program = u.today
}
