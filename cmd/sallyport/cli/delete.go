package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) delete() *cobra.Command {
	var from documents
	var change client.Change
	var block bool
	named := kindArgs(2, 2, "a kind, such as agent or server, and a name, or -f FILE")
	c := streamingCommand(&cobra.Command{
		Use:   "delete KIND NAME | -f FILE|DIR",
		Short: "Delete a resource or those in files, or erase a user",
		Long: `Delete a resource, or those in files. Deleting an agent revokes its tokens. Deleting an identity provider ends its users'
sessions. Deleting a provider or a server destroys users' accounts at once, including disconnected accounts that a rollback could
have restored. At a terminal, the command says what a rollback cannot bring back and asks, unless the variable CI is set.

Deleting a server, agent, role or provider also removes its name from the allow rules that "sallyport access give" or the console
wrote, in the same revision. Deny rules, rules with an approval, Cedar text and policies from files stay.

"delete user USER" erases the name, email address, login and claims of a user who has left. The user stays suspended. Erasing
needs the role security.`,
		Args: func(c *cobra.Command, given []string) error {
			switch {
			case namesUser(given) && change.DryRun:
				return usagef("--dry-run does not apply to `delete user USER`")
			case len(from.paths) == 0 && namesUser(given):
				return nil
			case block:
				return usagef("--block applies only to `delete user USER`")
			case len(from.paths) == 0:
				return named(c, given)
			case len(given) > 0:
				return usagef("-f and a name cannot be used together")
			}
			return nil
		},
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		if len(args) == 0 {
			return a.deleteFiles(ctx, c, node.FromFiles(), &from, change)
		}
		if namesUser(args) {
			return a.eraseUser(ctx, c, node, args[1], change, block)
		}
		k, err := manifest.ParseKind(args[0])
		if err != nil {
			return err
		}
		change.Delete = []wire.ResourceName{{Kind: k, Name: args[1]}}
		result, err := deleteResources(ctx, c, node, change)
		if err != nil {
			return err
		}
		if err := checkDeleted(result.Items[0]); err != nil {
			return err
		}
		if change.DryRun {
			return a.printChange(c, result, resultsOf(result), true, change.Strict)
		}
		deleted := resultsOf(result)[0]
		return cmp.Or(a.print(c, deleted, func(t *table) { t.line(deleted.reference() + " deleted") }), noteChange(c, result, false))
	})
	from.flags(c)
	c.Flags().BoolVar(&change.Yes, "yes", false, "do not ask for confirmation")
	c.Flags().BoolVar(&change.DryRun, "dry-run", false, "show what would be destroyed, and what a rollback could bring back")
	c.Flags().BoolVar(&block, "block", false, "suspend and erase a user whose departure the identity provider has not reported")
	messageFlag(c, &change.Message)
	strictFlag(c, &change.Strict)
	return c
}

func (a *app) deleteFiles(ctx context.Context, c *cobra.Command, node *client.Client, from *documents, change client.Change) error {
	from.missing = func(string, string) {} // deleting a resource does not require its secrets
	named, err := from.read(c.InOrStdin())
	if err != nil {
		return err
	}
	for _, d := range slices.Backward(named) {
		change.Delete = append(change.Delete, wire.ResourceName{Kind: d.Head().Kind, Name: d.Head().Metadata.Name})
	}
	result, err := deleteResources(ctx, c, node, change)
	if err != nil {
		return err
	}
	results := resultsOf(result)
	for i, item := range result.Items {
		if err := checkDeleted(item); err != nil { // a resource that does not exist does not stop the others
			results[i].Outcome, results[i].Error = "failed", err.Error()
		}
	}
	return errors.Join(a.printChange(c, result, results, change.DryRun, change.Strict), joinFailures(results, "deleted"))
}

func checkDeleted(item wire.ChangedResource) error {
	if item.Outcome == wire.Unchanged {
		return fmt.Errorf("there is no %s %q: `sallyport get %s` lists them", item.Kind.Noun(), item.Name, item.Kind.PluralNoun())
	}
	return nil
}

// deleteResources makes a change that only deletes.
func deleteResources(ctx context.Context, c *cobra.Command, node *client.Client, change client.Change) (wire.ChangeAnswer, error) {
	if _, err := confirmLosses(ctx, c, node, change); err != nil {
		return wire.ChangeAnswer{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	result, err := node.Change(ctx, change)
	if err == nil && len(result.Items) != len(change.Delete) {
		err = errors.New("read the node's response: it lacks the results of some deletions")
	}
	for _, item := range result.Items {
		if change.DryRun && item.Outcome == wire.Deleted {
			noteRollbackProspect(c, item)
		}
	}
	return result, explainChangeError(err, nil, change.DryRun)
}
