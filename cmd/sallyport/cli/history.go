package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// revision is a revision whose changes have diffs instead of documents.
type revision struct {
	wire.Revision
	Changes []applyResult `json:"changes"`
}

func (a *app) history() *cobra.Command {
	var withDiffs bool
	var limit int
	c := adminCommand(&cobra.Command{
		Use:   "history [KIND NAME | REVISION]",
		Short: "Show who changed the configuration, when and how",
		Long: `Show the revisions of the configuration, newest first, with author, time and message. Diffs appear if you name a resource
or revision, or pass --diff. Diffs never contain secrets.`,
		Args: func(c *cobra.Command, given []string) error {
			const what = "a kind and a name, a revision, or nothing"
			if _, err := manifest.ParseKind(strings.Join(given, "")); len(given) > 1 || err == nil {
				return kindArgs(2, 2, what)(c, given)
			}
			return nil
		},
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		q := client.RevisionQuery{Documents: withDiffs || len(args) > 0 || a.format != "table"}
		if len(args) == 1 {
			found, err := node.Revision(ctx, args[0])
			if err != nil {
				return err
			}
			r, err := revisionOf(&found, true)
			return cmp.Or(err, a.print(c, r, r.print))
		}
		if len(args) == 2 {
			q.Resource.Kind, _ = manifest.ParseKind(args[0]) // Args has checked it
			q.Resource.Name = args[1]
		}
		list, err := node.Revisions(ctx, q, client.Page{Limit: limit})
		if err != nil {
			return err
		}
		revisions := make([]revision, len(list.Items))
		for i, item := range list.Items {
			revisions[i], err = revisionOf(item, q.Documents)
			if err != nil {
				return err
			}
		}
		err = a.print(c, map[string][]revision{"items": revisions}, func(t *table) { printRevisions(t, revisions, q.Documents) })
		if len(revisions) == 0 {
			note(c, "there are no such revisions: the history begins when all nodes support it, and its oldest revisions are evicted")
		}
		if list.Next != "" {
			note(c, "there are older revisions: raise --limit to see them")
		}
		return err
	})
	c.Flags().BoolVar(&withDiffs, "diff", false, "show the diff of each revision")
	c.Flags().IntVar(&limit, "limit", 50, "maximum revisions to show, 0 for all")
	return c
}

func revisionOf(r *wire.Revision, withDiffs bool) (revision, error) {
	out := revision{Revision: *r, Changes: resultsOf(wire.ChangeAnswer{Items: r.Changes})}
	if !withDiffs {
		return out, nil
	}
	return out, addDiffs(out.Changes, r.Changes, func(int) string { return "in " + r.ID })
}

func printRevisions(t *table, revisions []revision, withDiffs bool) {
	if !withDiffs {
		t.row("REVISION", "TIME", "AUTHOR", "CHANGES", "MESSAGE")
	}
	for i, r := range revisions {
		if !withDiffs {
			t.row(r.ID, formatTime(r.Time), cmp.Or(r.Author, r.Token), r.summary(), r.reason())
			continue
		}
		if i > 0 {
			t.line("")
		}
		r.print(t)
	}
}

func (r revision) print(t *table) {
	t.row("revision", r.ID)
	t.row("author", authorOf(r.Author, r.Token))
	t.row("time", formatTime(r.Time))
	if reason := r.reason(); reason != "" {
		t.row("message", reason)
	}
	printDetails(r.Changes)(t)
}

// authorOf names whoever made a change, with the id of their admin token.
func authorOf(name, token string) string {
	if name != "" && token != "" {
		return name + " (" + token + ")"
	}
	return name + token
}

func (r revision) summary() string {
	if len(r.Changes) == 0 {
		return ""
	}
	text := r.Changes[0].reference() + " " + r.Changes[0].Outcome
	if more := len(r.Changes) - 1; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

func (r revision) reason() string {
	if r.Undoes == "" {
		return r.Message
	}
	return strings.TrimSuffix("rollback of "+r.Undoes+": "+r.Message, ": ")
}

func (a *app) rollback() *cobra.Command {
	var terms wire.ChangeTerms
	var dryRun, yes bool
	c := streamingCommand(&cobra.Command{
		Use:   "rollback REVISION",
		Short: "Undo one revision of the configuration",
		Long: `Undo one revision of the configuration, as a new revision. You need permission to apply the revision's resources, and none
of them may have changed since. The rollback reconnects accounts that the revision disconnected within the last 7 days. It
restores no secret and lifts no revocation.

The rollback skips a resource if the revision removed its secret or changed where the secret is sent. Apply that resource again, with its
secret. A revision above 16 MiB, or with a change above 512 KiB in one resource, has no diff and cannot be undone.

The command previews what it cannot restore, and asks for confirmation. Without a terminal it needs
--yes.`,
		Args: args(1, 1, "a revision, as `sallyport history` shows it"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) (err error) {
		result, err := node.Rollback(ctx, args[0], terms, wire.ChangeMode{DryRun: true, Preview: true})
		if err != nil {
			return err
		}
		if err := a.previewRollback(c, result, dryRun, terms.Strict); err != nil || dryRun {
			return err
		}
		if _, canAsk := terminal(c); !yes && !canAsk {
			return usagef("nothing was changed: give --yes to confirm the rollback without a terminal")
		}
		if !yes {
			if err := confirm(c, "roll back "+args[0]); err != nil {
				return err
			}
		}
		if result, err = node.Rollback(ctx, args[0], terms, wire.ChangeMode{}); err != nil {
			return explainChangeError(err, nil, false)
		}
		return a.printChange(c, result, resultsOf(result), false, false)
	})
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show the preview without making the change")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	keepAccountsFlag(c, &terms)
	messageFlag(c, &terms.Message)
	strictFlag(c, &terms.Strict)
	return c
}

// previewRollback prints what a rollback would do: to stdout in a dry run, and otherwise to stderr. It returns an error if the rollback
// cannot be made.
func (a *app) previewRollback(c *cobra.Command, preview wire.ChangeAnswer, dryRun, strict bool) error {
	results := resultsOf(preview)
	err := addDiffs(results, preview.Items, func(int) string { return "after the rollback" })
	if err == nil && dryRun {
		err = a.print(c, results, printDetails(results))
	} else if err == nil {
		t := newTable(c.ErrOrStderr(), screenOf(c.ErrOrStderr()))
		printDetails(results)(t)
		err = t.end()
	}
	if err = cmp.Or(err, noteChange(c, preview, strict)); err != nil {
		return err
	}
	changes := false
	for _, item := range preview.Items {
		if changes = changes || item.Outcome != wire.Unchanged; item.Forbidden != "" && !dryRun {
			return fmt.Errorf("%s was refused, because %s", item.ResourceName, item.Forbidden)
		}
	}
	if !changes {
		return errors.New("no part of the revision can be rolled back")
	}
	return nil
}
