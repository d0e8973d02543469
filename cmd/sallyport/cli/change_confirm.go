package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// confirmLosses asks at a terminal before a change that has any loss, removes settings, or replaces a secret with one that is not known to
// work. It reports whether the user was asked and has agreed. Elsewhere it lets the change go on, so pipelines need no --yes.
func confirmLosses(ctx context.Context, c *cobra.Command, node *client.Client, change client.Change) (isConfirmed bool, err error) {
	if change.Yes || change.DryRun || !isAttended(c) {
		return false, nil
	}
	change.ChangeMode = wire.ChangeMode{DryRun: true}
	planned, err := node.Change(ctx, change)
	if err != nil {
		return false, err
	}
	needsConsent := func(item wire.ChangedResource) bool { return len(item.Losses) > 0 || item.RollbackObstacle != "" }
	risks, omitsSettings, err := examineDocuments(ctx, c, node, change.Documents, planned)
	if err != nil {
		return false, err
	}
	if len(risks) == 0 && !slices.ContainsFunc(planned.Items, needsConsent) {
		return false, nil
	}
	verb, listed := "delete ", 0
	for _, item := range planned.Items {
		switch {
		case len(risks[item.ResourceName]) > 0:
			effects := append(item.Losses.Effects(), risks[item.ResourceName]...)
			note(c, "%s would be replaced, which %s", item.ResourceName, strings.Join(effects, " and "))
		case len(item.Losses) > 0:
			notePlannedLosses(c, item)
		case item.Outcome == wire.Deleted:
			note(c, "%s would be deleted", item.ResourceName)
		default:
			continue
		}
		listed++
		if item.Outcome != wire.Deleted {
			verb = "change "
		} else if needsConsent(item) {
			noteRollbackProspect(c, item)
		}
	}
	if omitsSettings || slices.ContainsFunc(planned.Items, omitsSecret) {
		note(c, "a document replaces its whole resource: to change single fields, use `sallyport set`")
	}
	noteAccounts(c, planned)
	return true, confirm(c, verb+counted(listed, "resource"))
}

func omitsSecret(item wire.ChangedResource) bool {
	return item.Outcome == wire.Changed && slices.ContainsFunc(item.Losses, func(l wire.Loss) bool { return l.Kind == wire.LostStoredSecret })
}

func noteRollbackProspect(c *cobra.Command, item wire.ChangedResource) {
	note(c, "%s: a rollback %s", item.ResourceName, item.RollbackProspect())
}

func notePlannedLosses(c *cobra.Command, item wire.ChangedResource) {
	note(c, "%s would be %s, which %s", item.ResourceName, item.Outcome, strings.Join(item.Losses.Effects(), " and "))
}

// examineDocuments returns what each document puts at risk besides its losses, as phrases that continue "the change". It tests new keys.
func examineDocuments(
	ctx context.Context, c *cobra.Command, node *client.Client, documents []manifest.Resource, planned wire.ChangeAnswer,
) (risks map[wire.ResourceName][]string, omitsSettings bool, err error) {
	risks = map[wire.ResourceName][]string{}
	for i, item := range planned.Items[:min(len(documents), len(planned.Items))] {
		replacement, err := client.PlannedReplacement(documents[i], item)
		if err != nil {
			return nil, false, err
		}
		var phrases []string
		if item.Outcome == wire.Changed && item.SecretChanged {
			phrases = testKey(ctx, c, node, documents[i]).Risks(replacement)
		}
		if removed := replacement.RemovedSettings(); len(removed) > 0 {
			phrases = append(phrases, "removes these settings: "+strings.Join(removed, ", "))
			omitsSettings = true
		}
		if len(phrases) > 0 {
			risks[item.ResourceName] = phrases
		}
	}
	return risks, omitsSettings, nil
}

// testKey tests the key in r, if it has one, and prints the verdict.
func testKey(ctx context.Context, c *cobra.Command, node *client.Client, r manifest.Resource) client.KeyTest {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	tested := node.TestKey(ctx, r)
	if tested.Verdict != "" {
		note(c, "%s: the new key %s", reference(r), tested.Verdict)
	}
	return tested
}
