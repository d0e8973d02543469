package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) apply() *cobra.Command {
	var from documents
	var change client.Change
	c := streamingCommand(&cobra.Command{
		Use:   "apply -f FILE|DIR",
		Short: "Create or update the resources declared in files",
		Long: `Create or update the resources declared in files.

All changes take effect together, as one revision, or none does. A secret's valueFrom can be {env: NAME}, or {file: PATH} relative
to the document. Both are read on this machine. With {vault: {path: PATH, key: KEY}}, the cluster's leader reads the secret from
Vault.

--dry-run also reports what would be lost. For up to ten seconds, it checks which of the last day's calls would get a different
policy decision.

If a change disconnects users' accounts, undoing the change within 7 days reconnects them.

Each document replaces its whole resource. To change single fields, use "sallyport set".

The command reports when it overwrites edits made by hand (in the console or with other commands). --strict refuses to overwrite a
hand-edited policy, redaction or check, and to lift a restriction that was made by hand in a server, role, agent or the cluster.
--prune skips hand-edited redactions and checks, hand-edited policies that forbid calls or require approval, and access that was
given by hand until a date.
It also skips agents for which people have created their own tokens.

At a terminal, the command asks before it removes secrets, tokens, accounts or settings. It also asks before an untested or
failing secret replaces a stored one. It never asks if the variable CI is set. If the cluster has teams, a prune that destroys
tokens, accounts or secrets needs confirmation or --yes. A team's admin token implies --team.

One command takes up to 100,000 documents and 32 MiB. -R leaves out directories whose names begin with a dot. --prune is refused
if a subdirectory has documents that were not read.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		change.Preview = change.DryRun
		wanted, result, err := changeFiles(ctx, c, node, &from, change)
		if err != nil {
			return err
		}
		for i, d := range wanted {
			if u, ok := d.Resource.(*manifest.Upstream); ok && result.Items[i].Outcome != wire.Unchanged && u.MaskingNote() != "" {
				note(c, "note: upstream/%s: %s", u.Metadata.Name, u.MaskingNote())
			}
			if u, ok := d.Resource.(*manifest.Upstream); ok && u.Spec.Credential.Shared && !change.DryRun {
				noteSharedAccount(ctx, c, node, u.Metadata.Name)
			}
		}
		noteIssuerProblems(ctx, c, node, wanted, result)
		return a.printChange(c, result, resultsOf(result), change.DryRun, change.Strict)
	})
	from.flags(c)
	c.PreRunE = func(*cobra.Command, []string) error { return from.checkGiven() }
	c.Flags().BoolVar(&change.DryRun, "dry-run", false, "show the changes without making them")
	pruneFlags(c, &change, "delete")
	c.Flags().BoolVar(&change.Yes, "yes", false, "do not ask, and let --prune destroy tokens, accounts and secrets")
	keepAccountsFlag(c, &change.ChangeTerms)
	messageFlag(c, &change.Message)
	strictFlag(c, &change.Strict)
	return c
}

func pruneFlags(c *cobra.Command, change *client.Change, does string) {
	c.Flags().BoolVar(&change.Prune, "prune", false, does+" resources missing from the files, but only of kinds that the files contain")
	c.Flags().StringVar(&change.Team, "team", "",
		"accept only this team's resources; --prune then considers the team's resources of every kind")
}

func messageFlag(c *cobra.Command, message *string) {
	c.Flags().StringVarP(message, "message", "m", "", "reason for the change, kept in the history and the audit log")
}

func strictFlag(c *cobra.Command, strict *bool) {
	c.Flags().BoolVar(strict, "strict", false, "fail if there is any warning, and change nothing")
}

// changeFiles sends a change with the documents in files. The result's first items belong to the returned documents.
func changeFiles(
	ctx context.Context, c *cobra.Command, node *client.Client, from *documents, change client.Change,
) (wanted []*manifest.Document, result wire.ChangeAnswer, err error) {
	node = node.FromFiles()
	if wanted, err = from.read(c.InOrStdin()); err == nil && change.Prune {
		err = from.checkAllRead()
	}
	if err != nil {
		return nil, result, err
	}
	// A strict change with a warning that the node cannot see is sent as a dry run, to collect the other warnings.
	hasClientWarning := func(d *manifest.Document) bool { return len(d.ClientWarnings()) > 0 }
	isRefused := change.Strict && !change.DryRun && slices.ContainsFunc(wanted, hasClientWarning)
	change.DryRun = change.DryRun || isRefused
	for _, d := range wanted {
		change.Documents = append(change.Documents, d.Resource)
	}
	var teams []*manifest.Team
	if change.Prune {
		if teams, err = preparePrune(ctx, node, &change); err != nil {
			return nil, result, explainChangeError(err, wanted, true)
		}
	}
	notes := clusterNotes(ctx, node, change.Documents)
	if slices.Contains(from.paths, "-") {
		defer reopenTerminal(c)()
	}
	isConfirmed, err := confirmLosses(ctx, c, node, change)
	if err != nil {
		return nil, result, explainChangeError(err, wanted, true)
	}
	change.Yes = change.Yes || isConfirmed
	if result, err = node.Change(ctx, change); err != nil {
		return nil, result, explainChangeError(err, wanted, change.DryRun)
	}
	if change.Prune {
		notes = append(notes, unprunedNotes(ctx, node, change, teams)...)
	}
	for _, text := range notes {
		note(c, "note: %s", text)
	}
	if len(result.Items) < len(wanted) {
		return nil, result, errors.New("read the node's response: it lacks the results of some documents")
	}
	for i, d := range wanted {
		for _, warning := range d.ClientWarnings().Texts() {
			if item := &result.Items[i]; !slices.Contains(item.Warnings, warning) {
				item.Warnings = append(item.Warnings, warning)
			}
		}
	}
	if isRefused {
		err = errors.New(strings.Join(append([]string{wire.MessageStrict}, result.AllWarnings()...), "\n  "))
	}
	return wanted, result, err
}

// clusterNotes names the settings that a Cluster among documents removes, also where no question is asked.
func clusterNotes(ctx context.Context, node *client.Client, documents []manifest.Resource) []string {
	i := slices.IndexFunc(documents, func(r manifest.Resource) bool { return r.Head().Kind == manifest.KindCluster })
	if i < 0 {
		return nil
	}
	replacement, _ := node.ReadReplacement(ctx, documents[i], documents[i]) // the change will meet the same error
	if removed := replacement.RemovedSettings(); len(removed) > 0 {
		return []string{"cluster/default: the document replaces all settings, and removes these: " + strings.Join(removed, ", ")}
	}
	return nil
}

// explainChangeError adds file positions to the problems of documents, and says what to do if the outcome of a change is unknown.
func explainChangeError(err error, wanted []*manifest.Document, dryRun bool) error {
	refused, isRefusal := errors.AsType[*wire.Error](err)
	if err == nil || (dryRun && !isRefusal) {
		return err
	}
	if !dryRun && (!isRefusal || refused.Status == http.StatusServiceUnavailable) {
		return fmt.Errorf("the change was not confirmed, and `sallyport history` shows whether it was made: %w", err)
	}
	var all manifest.Problems
	for _, p := range refused.Problems() {
		number, pointer, _ := strings.Cut(strings.TrimPrefix(p.Pointer, "/documents/"), "/")
		i, notNumber := strconv.Atoi(number)
		if notNumber != nil || i < 0 || i >= len(wanted) {
			return err
		}
		p.Pointer = strings.TrimSuffix("/"+pointer, "/")
		located, _ := errors.AsType[manifest.Problems](wanted[i].Locate(manifest.Problems{p}))
		all = append(all, located...)
	}
	if len(all) == 0 {
		return err
	}
	return all
}
