package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
)

func (a *app) diff() *cobra.Command {
	var from documents
	var change client.Change
	var exitCode bool
	c := streamingCommand(&cobra.Command{
		Use:   "diff -f FILE|DIR",
		Short: "Show what apply would change",
		Long: `Show the changes, losses and warnings that "sallyport apply" would cause. The role viewer is enough. A secret whose
valueFrom source is missing counts as unchanged.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		from.missing = func(field, problem string) { note(c, "%s is assumed to be unchanged: %s", field, problem) }
		change.DryRun = true
		wanted, result, err := changeFiles(ctx, c, node, &from, change)
		if err != nil {
			return err
		}
		results := resultsOf(result)
		err = addDiffs(results, result.Items, func(i int) string {
			if i >= len(wanted) {
				return ""
			}
			return "in " + wanted[i].At
		})
		if err != nil {
			return err
		}
		err = cmp.Or(a.print(c, results, printDetails(results)), noteChange(c, result, change.Strict))
		if err != nil || !exitCode || !slices.ContainsFunc(results, func(r applyResult) bool { return r.Diff != "" || r.Spared }) {
			return err
		}
		return errDiffers
	})
	from.flags(c)
	c.PreRunE = func(*cobra.Command, []string) error { return from.checkGiven() }
	pruneFlags(c, &change, "preview deleting")
	keepAccountsFlag(c, &change.ChangeTerms)
	c.Flags().BoolVar(&change.Strict, "strict", false, "fail if there is any warning")
	exitCodeFlag(c, &exitCode, "something would change, or if --prune would skip a protected resource")
	return c
}

func printDetails(results []applyResult) func(*table) {
	return func(t *table) {
		for _, r := range results {
			r.printDetails(t)
		}
	}
}
