package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// keptNames is the value of --keep-accounts.
type keptNames []wire.ResourceName

func keepAccountsFlag(c *cobra.Command, terms *wire.ChangeTerms) {
	c.Flags().Var((*keptNames)(&terms.KeepAccounts), "keep-accounts",
		"as an owner, keep users' accounts at the new url, caCert or issuer of `KIND/NAME`; may be repeated")
}

// Set implements pflag.Value.
func (n *keptNames) Set(text string) error {
	kind, name, _ := strings.Cut(text, "/")
	k, err := manifest.ParseKind(kind)
	if err != nil || name == "" || k != manifest.KindUpstream && k != manifest.KindIdentityProvider {
		return fmt.Errorf("%q cannot keep accounts: write upstream/NAME or identityprovider/NAME", text)
	}
	*n = append(*n, wire.ResourceName{Kind: k, Name: name})
	return nil
}

// String implements pflag.Value.
func (n *keptNames) String() string { return fmt.Sprint(*n) }

// Type implements pflag.Value.
func (*keptNames) Type() string { return "stringArray" }

// confirmLosses asks at a terminal before a change that costs accounts, users or the cluster's settings, or whose prune destroys anything.
// It reports whether the user was asked and has agreed. Elsewhere it lets the change go on, so that pipelines need no --yes.
func confirmLosses(ctx context.Context, c *cobra.Command, node *client.Client, change client.Change) (isConfirmed bool, err error) {
	if change.Yes || change.DryRun || !isAttended(c) {
		return false, nil
	}
	removed, err := node.RemovedSettings(ctx, change.Documents...)
	if err != nil {
		return false, err
	}
	if len(removed) == 0 && !change.Prune && !mayCostAccounts(change) {
		return false, nil
	}
	change.ChangeMode = wire.ChangeMode{DryRun: true}
	planned, err := node.Change(ctx, change)
	if err != nil {
		return false, err
	}
	needsConsent := func(item wire.ChangedResource) bool {
		return item.Losses.HasAccountsOrUsers() || change.Prune && item.Outcome == wire.Deleted && len(item.Losses) > 0
	}
	if len(removed) == 0 && !slices.ContainsFunc(planned.Items, needsConsent) {
		return false, nil
	}
	verb, listed := "delete ", 0
	for _, item := range planned.Items {
		switch {
		case item.Kind == manifest.KindCluster && len(removed) > 0:
			effects := append(item.Losses.Effects(), "removes these settings: "+strings.Join(removed, ", "))
			note(c, "%s would be replaced, which %s", item.ResourceName, strings.Join(effects, " and "))
			note(c, "to keep them, add your fields to the output of `sallyport get cluster -o yaml`, and apply that")
		case len(item.Losses) > 0:
			note(c, "%s would be %s, which %s", item.ResourceName, item.Outcome, strings.Join(item.Losses.Effects(), " and "))
		case item.Outcome == wire.Deleted:
			note(c, "%s would be deleted", item.ResourceName)
		default:
			continue
		}
		listed++
		if item.Outcome != wire.Deleted {
			verb = "change "
		}
	}
	noteAccounts(c, planned)
	return true, confirm(c, verb+counted(listed, "resource"))
}

func mayCostAccounts(change client.Change) bool {
	hasAccounts := func(k manifest.Kind) bool { return k == manifest.KindUpstream || k == manifest.KindIdentityProvider }
	return slices.ContainsFunc(change.Documents, func(r manifest.Resource) bool { return hasAccounts(r.Head().Kind) }) ||
		slices.ContainsFunc(change.Delete, func(name wire.ResourceName) bool { return hasAccounts(name.Kind) })
}

// noteAccounts says what a change, or its dry run, does to users' accounts, and how to undo it.
func noteAccounts(c *cobra.Command, change wire.ChangeAnswer) {
	undo := "undoing the change"
	if change.Revision != "" {
		undo = "applying the earlier files, or `sallyport rollback " + change.Revision + "` if no secret was replaced,"
	}
	for _, item := range change.Items {
		say := func(n int, text string) {
			if n > 0 {
				note(c, "note: %s: "+text, item.ResourceName, counted(n, "connected account"))
			}
		}
		say(item.Accounts.SetAside, "the change sets aside %s: "+undo+" within 7 days brings them back")
		if item.Accounts.SetAside > 0 && item.Outcome == wire.Changed {
			note(c, "note: %s: if only its address has changed, an owner can make the change with --keep-accounts %[1]s instead", item.ResourceName)
		}
		say(item.Accounts.Restored, "the change brings back %s")
		say(item.Accounts.AfterSignIn, "the change brings back %s, each at its user's next sign-in")
		say(item.Accounts.Kept, "the change keeps %s")
	}
}
