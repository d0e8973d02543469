package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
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
