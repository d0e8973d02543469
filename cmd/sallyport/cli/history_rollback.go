package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// rollback holds the arguments of `sallyport rollback`.
type rollback struct {
	revision    string
	request     wire.RollbackRequest
	secretFlags []string
	dryRun, yes bool
}

func (a *app) rollback() *cobra.Command {
	var r rollback
	c := streamingCommand(&cobra.Command{
		Use:   "rollback REVISION",
		Short: "Undo one revision of the configuration",
		Long: `Undo one revision of the configuration, as a new revision. You need permission to apply the revision's resources, and none
of them may have changed since. The rollback reconnects accounts that the revision disconnected within the last 7 days. It
lifts no revocation. A revision above 16 MiB, or with a change above 512 KiB in one resource, has no diff and cannot be undone.

The history has no secrets. The command asks for those that the revision destroyed or replaced, or reads them from --secret.
It skips a resource that needs a secret which you do not give. If it would also delete a resource, it changes nothing instead.

The command previews what it cannot restore, and asks for confirmation. Without a terminal it needs --yes.`,
		Args: args(1, 1, "a revision, as `sallyport history` shows it"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		r.revision = args[0]
		return a.rollBack(ctx, c, node, &r)
	})
	c.Flags().BoolVar(&r.dryRun, "dry-run", false, "show the preview without making the change")
	c.Flags().BoolVar(&r.yes, "yes", false, "do not ask for confirmation")
	c.Flags().StringArrayVar(&r.secretFlags, "secret", nil,
		"read a secret from a file or - for stdin, as `[KIND/NAME:FIELD=]FILE`; the preview names the secrets; may be repeated")
	c.Flags().BoolVar(&r.request.SkipMissingSecrets, "skip-missing-secrets", false,
		"ask for no secrets, and skip the resources that need them even if others are deleted")
	keepAccountsFlag(c, &r.request.ChangeTerms)
	messageFlag(c, &r.request.Message)
	strictFlag(c, &r.request.Strict)
	return c
}

func (a *app) rollBack(ctx context.Context, c *cobra.Command, node *client.Client, r *rollback) error {
	preview, err := r.preview(ctx, c, node)
	if err != nil {
		return err
	}
	if err := a.printRollbackPreview(c, preview, r); err != nil || r.dryRun {
		return err
	}
	if len(r.secretFlags) > 0 { // a secret may have come from stdin
		defer reopenTerminal(c)()
	}
	if _, canAsk := terminal(c); !r.yes && !canAsk {
		return usagef("nothing was changed: give --yes to confirm the rollback without a terminal")
	}
	if isAttended(c) && !r.request.SkipMissingSecrets {
		if err := r.askForSecrets(c, preview); err != nil {
			return err
		}
	}
	if !r.yes {
		if err := confirm(c, "roll back "+r.revision); err != nil {
			return err
		}
	}
	result, err := node.Rollback(ctx, r.revision, r.request, wire.ChangeMode{})
	if err != nil {
		return explainChangeError(err, nil, false)
	}
	result.Warnings = append(result.Warnings, node.TestGivenSecrets(ctx, r.request.Secrets, result)...)
	return cmp.Or(a.printChange(c, result, resultsOf(result), false, false), r.noteOutcome(c, result))
}

// preview reads the secrets of --secret, and returns the dry run of the rollback with them.
func (r *rollback) preview(ctx context.Context, c *cobra.Command, node *client.Client) (wire.ChangeAnswer, error) {
	if len(r.secretFlags) > 0 {
		bare, err := node.Rollback(ctx, r.revision, r.request, wire.ChangeMode{DryRun: true})
		if err != nil {
			return bare, err
		}
		if err := r.readSecrets(c, client.QuestionsOf(bare)); err != nil {
			return bare, err
		}
	}
	return node.Rollback(ctx, r.revision, r.request, wire.ChangeMode{DryRun: true, Preview: true})
}

func (r *rollback) readSecrets(c *cobra.Command, questions []client.SecretQuestion) error {
	for _, flag := range r.secretFlags {
		position := slices.IndexFunc(questions, func(q client.SecretQuestion) bool { return strings.HasPrefix(flag, q.Name()+"=") })
		if len(questions) == 1 && len(r.secretFlags) == 1 {
			position = 0
		}
		// The errors do not repeat the flag, because it may be the secret itself.
		if position < 0 {
			return usagef("--secret names no secret that the rollback asks for: --dry-run without it lists them")
		}
		q := questions[position]
		text, err := readInput(strings.TrimPrefix(flag, q.Name()+"="), manifest.MaxBytes, c.InOrStdin())
		value := strings.TrimSpace(string(text))
		if err != nil || value == "" {
			return usagef("the file for %s is empty or cannot be read: give --secret a file that holds the secret, or - for stdin", q.Name())
		}
		r.request.Secrets = append(r.request.Secrets, q.Answer(crypto.SecretString(value)))
		questions = slices.Delete(questions, position, position+1)
	}
	return nil
}

func (r *rollback) askForSecrets(c *cobra.Command, preview wire.ChangeAnswer) error {
	for _, q := range client.QuestionsOf(preview) {
		if q.HasSeveralLines() && q.Required {
			return usagef("nothing was changed: the %s has several lines, so give it with --secret %s=FILE", q.Label(), q.Name())
		}
		if q.HasSeveralLines() || (r.yes && !q.Required) {
			continue
		}
		prompt := "Value of the " + q.Label() + " of " + q.Resource.String()
		if !q.Required {
			prompt += ", or nothing to keep the present one"
		}
		typed, err := askSecret(c, prompt)
		if err != nil {
			return err
		}
		if value := strings.TrimSpace(typed.ExposeString()); value != "" {
			r.request.Secrets = append(r.request.Secrets, q.Answer(crypto.SecretString(value)))
		}
	}
	return nil
}

// printRollbackPreview prints what a rollback would do: to stdout in a dry run, and otherwise to stderr. It returns an error if the
// rollback cannot be made.
func (a *app) printRollbackPreview(c *cobra.Command, preview wire.ChangeAnswer, r *rollback) error {
	results := resultsOf(preview)
	err := addDiffs(results, preview.Items, func(int) string { return "after the rollback" })
	if err == nil && r.dryRun {
		err = a.print(c, results, printDetails(results))
	} else if err == nil {
		t := newTable(c.ErrOrStderr(), screenOf(c.ErrOrStderr()))
		printDetails(results)(t)
		err = t.end()
	}
	if err = cmp.Or(err, noteChange(c, preview, r.request.Strict)); err != nil {
		return err
	}
	for _, item := range preview.Items {
		if item.Forbidden != "" && !r.dryRun {
			return fmt.Errorf("%s was refused, because %s", item.ResourceName, item.Forbidden)
		}
	}
	if !slices.ContainsFunc(preview.Items, wire.ChangedResource.CanRollBack) {
		return errNothingToRollBack
	}
	if slices.ContainsFunc(preview.Items, wire.ChangedResource.RequiresSecrets) && !r.request.SkipMissingSecrets && !isAttended(c) {
		note(c, "note: a resource comes back only if you give each secret that it needs with --secret")
	}
	return nil
}

var errNothingToRollBack = errors.New("no part of the revision can be rolled back")

// noteOutcome says what has not come back.
func (r *rollback) noteOutcome(c *cobra.Command, result wire.ChangeAnswer) error {
	for _, item := range result.Items {
		for _, line := range item.Unrestored() {
			note(c, "warning: %s", line)
		}
	}
	if result.Revision == "" {
		return errNothingToRollBack
	}
	note(c, "revision %s is %s", r.revision, result.RollbackOutcome())
	return nil
}
