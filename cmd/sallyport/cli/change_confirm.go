package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// confirmLosses asks at a terminal before a change that has any loss, removes settings of the cluster, or replaces a key with one that
// fails its test. It reports whether the user was asked and has agreed. Elsewhere it lets the change go on, so pipelines need no --yes.
func confirmLosses(ctx context.Context, c *cobra.Command, node *client.Client, change client.Change) (isConfirmed bool, err error) {
	if change.Yes || change.DryRun || !isAttended(c) {
		return false, nil
	}
	removed, err := node.RemovedSettings(ctx, change.Documents...)
	if err != nil {
		return false, err
	}
	change.ChangeMode = wire.ChangeMode{DryRun: true}
	planned, err := node.Change(ctx, change)
	if err != nil {
		return false, err
	}
	needsConsent := func(item wire.ChangedResource) bool {
		if slices.Contains(change.Delete, item.ResourceName) { // deleting a resource by name implies its own tokens and secrets
			return item.Losses.HasAccountsOrUsers()
		}
		return len(item.Losses) > 0
	}
	badKeys := testReplacedKeys(ctx, c, node, change.Documents, planned)
	if len(removed)+len(badKeys) == 0 && !slices.ContainsFunc(planned.Items, needsConsent) {
		return false, nil
	}
	verb, listed := "delete ", 0
	for _, item := range planned.Items {
		switch {
		case item.Kind == manifest.KindCluster && len(removed) > 0:
			effects := append(item.Losses.Effects(), "removes these settings: "+strings.Join(removed, ", "))
			note(c, "%s would be replaced, which %s", item.ResourceName, strings.Join(effects, " and "))
		case len(item.Losses) > 0:
			notePlannedLosses(c, item)
		case item.Outcome == wire.Deleted:
			note(c, "%s would be deleted", item.ResourceName)
		case slices.Contains(badKeys, item.ResourceName):
			note(c, "%s would lose its present key permanently", item.ResourceName)
		default:
			continue
		}
		listed++
		if item.Outcome != wire.Deleted {
			verb = "change "
		}
	}
	if len(removed) > 0 || slices.ContainsFunc(planned.Items, omitsSecret) {
		note(c, "a document replaces its whole resource: to change single fields, use `sallyport set`")
	}
	noteAccounts(c, planned)
	return true, confirm(c, verb+counted(listed, "resource"))
}

func omitsSecret(item wire.ChangedResource) bool {
	return item.Outcome == wire.Changed && slices.ContainsFunc(item.Losses, func(l wire.Loss) bool { return l.Kind == wire.LostStoredSecret })
}

func notePlannedLosses(c *cobra.Command, item wire.ChangedResource) {
	note(c, "%s would be %s, which %s", item.ResourceName, item.Outcome, strings.Join(item.Losses.Effects(), " and "))
}

// testReplacedKeys returns the existing upstreams whose new keys fail their tests.
func testReplacedKeys(
	ctx context.Context, c *cobra.Command, node *client.Client, documents []manifest.Resource, planned wire.ChangeAnswer,
) (failed []wire.ResourceName) {
	for i, item := range planned.Items {
		if i < len(documents) && item.Outcome == wire.Changed && item.SecretChanged && testKey(ctx, c, node, documents[i]).HasFailed {
			failed = append(failed, item.ResourceName)
		}
	}
	return failed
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
