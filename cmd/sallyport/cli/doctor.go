package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

func (a *app) doctor() *cobra.Command {
	var bundle string
	var all bool
	failOn := string(health.Warning)
	c := adminCommand(&cobra.Command{
		Use:   "doctor",
		Short: "Show the cluster's health conditions and risky setups, with remedies",
		Long: `Examine every background job and outside dependency on every node, and look for setups that are risky.

The exit status is 0 if nothing needs attention, 3 if something does, and 1 if the cluster could not be examined.
A risky setup counts as a warning.

--bundle also writes a tar.gz file for a bug report: this result, the nodes, the servers and identity providers, and the addressed
node's settings, metrics, goroutines and latest warnings. The file has no secrets and no values of headers, and URLs are cut to their
hosts. The warnings can name users. --bundle needs the role security or owner.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		found, err := node.Health(ctx)
		if err != nil {
			return err
		}
		if err := a.print(c, found, func(t *table) { healthReport(t, found, all || failOn == string(health.Unknown), all) }); err != nil {
			return err
		}
		if bundle != "" {
			if err := durable.Write(bundle, func(w io.Writer) error { return node.SaveBundle(ctx, w) }); err != nil {
				return fmt.Errorf("write the bundle: %w", err)
			}
			note(c, "wrote %s", bundle)
		}
		if worstSeverity(found) >= health.State(failOn).Severity() {
			return errDiffers
		}
		return nil
	})
	c.Flags().BoolVar(&all, "all", false, "also show checks whose result is OK or unknown")
	c.Flags().StringVar(&bundle, "bundle", "", "also write what a bug report needs to this `FILE`")
	choiceFlag(c, &failOn, "fail-on", "the mildest state that gives exit status 3",
		string(health.Failing), string(health.Warning), string(health.Unknown))
	return c
}

func worstSeverity(found wire.Health) (worst int) {
	if len(found.Risks) > 0 {
		worst = health.Warning.Severity()
	}
	for _, c := range found.Conditions {
		worst = max(worst, c.State.Severity())
	}
	return worst
}

// healthReport prints the conditions that need attention, and then the risks. It sums up the unknown conditions and those that are OK,
// unless it is to list them.
func healthReport(t *table, found wire.Health, listUnknown, listOK bool) {
	byState := map[health.State][]wire.ClusterCondition{}
	for _, c := range found.Conditions {
		byState[c.State] = append(byState[c.State], c)
	}
	finding := func(state, title, message, remedy string) {
		t.line(fmt.Sprintf("%-8s %s", strings.ToUpper(state), title))
		t.line("         " + message)
		t.line("         Remedy: " + remedy)
		t.line("")
	}
	conditions := func(state health.State) {
		for _, c := range byState[state] {
			title := c.Name() + " on " + strings.Join(c.Nodes, ", ")
			if !c.Since.IsZero() {
				title += fmt.Sprintf(", since %s (%s)", formatTime(c.Since), age(c.Since))
			}
			finding(string(state), title, c.Message, c.Remedy)
		}
	}
	conditions(health.Failing)
	conditions(health.Warning)
	for _, r := range found.Risks {
		finding("risk", strings.TrimSuffix(r.Kind+": "+r.Subject, ": "), r.Message, r.Remedy)
	}
	graceNotes(t, found.Grace)
	pendingUpgradeNote(t, found.PendingUpgrade)
	if listUnknown {
		conditions(health.Unknown)
	} else if unknown := byState[health.Unknown]; len(unknown) > 0 {
		t.line("UNKNOWN  " + sumUp(unknown))
		t.line("         These checks have no result yet, usually because there were too few recent calls. --all shows each.")
		t.line("")
	}
	if listOK {
		okNames(t, byState[health.OK])
	}
	t.line(fmt.Sprintf("failing: %d, warnings: %d, risks: %d, unknown: %d, ok: %d", len(byState[health.Failing]), len(byState[health.Warning]),
		len(found.Risks), len(byState[health.Unknown]), len(byState[health.OK])))
}

func graceNotes(t *table, counts []wire.AccountsInGrace) {
	for _, n := range counts {
		t.line("NOTE     identityprovider/" + n.Provider)
		t.line(fmt.Sprintf("         provisioning.grace keeps %s, to be destroyed from %s",
			counted(n.Accounts, "connected account"), formatTime(n.FirstDeadline)))
		t.line("         If their users have not left, correct the directory, and have them sign in before then.")
		t.line("")
	}
}

// sumUp names the conditions of each kind, or only counts them if there are more than a few.
func sumUp(list []wire.ClusterCondition) string {
	const mostNamed = 2
	byKind := map[health.Kind][]string{}
	for _, c := range list {
		byKind[c.Kind] = append(byKind[c.Kind], c.Name())
	}
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		if names := byKind[kind]; len(names) > mostNamed {
			parts = append(parts, fmt.Sprintf("%s (%d)", kind, len(names)))
		} else {
			parts = append(parts, names...)
		}
	}
	return strings.Join(parts, ", ")
}

// okNames lists conditions by name only, on as few lines as fit a terminal.
func okNames(t *table, list []wire.ClusterCondition) {
	const width = 100
	line := "OK      "
	for i, c := range list {
		if i > 0 {
			if line += ","; len(line)+len(c.Name()) >= width {
				t.line(line)
				line = "        "
			}
		}
		line += " " + c.Name()
	}
	if len(list) > 0 {
		t.line(line)
		t.line("")
	}
}

// conditionRows adds a node's conditions to its status. It only counts those that are OK.
func conditionRows(t *table, s wire.Status) {
	ok := 0
	for _, c := range s.Conditions {
		switch {
		case c.NeedsAttention():
			t.row("problem", fmt.Sprintf("%s (%s, %s for %s)", c.Message, c.Name(), c.State, age(c.Since)))
			t.row("remedy", c.Remedy)
		case c.State == health.OK:
			ok++
		default:
			t.row("unknown", c.Name()+": "+c.Message)
		}
	}
	t.row("conditions", fmt.Sprintf("%d of %d ok", ok, len(s.Conditions)))
}
