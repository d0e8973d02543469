package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// keptNames is the value of --keep-accounts.
type keptNames []wire.ResourceName

func keepAccountsFlag(c *cobra.Command, terms *wire.ChangeTerms) {
	c.Flags().Var((*keptNames)(&terms.KeepAccounts), "keep-accounts",
		"keep users' accounts connected when the url, caCert or issuer of `KIND/NAME` changes (owner role only); may be repeated")
}

// Set implements pflag.Value.
func (n *keptNames) Set(text string) error {
	kind, name, _ := strings.Cut(text, "/")
	k, err := manifest.ParseKind(kind)
	if err != nil || name == "" || (k != manifest.KindUpstream && k != manifest.KindIdentityProvider) {
		return fmt.Errorf("%q cannot keep accounts: write server/NAME or identityprovider/NAME", text)
	}
	*n = append(*n, wire.ResourceName{Kind: k, Name: name})
	return nil
}

// String implements pflag.Value.
func (n *keptNames) String() string { return fmt.Sprint(*n) }

// Type implements pflag.Value.
func (*keptNames) Type() string { return "stringArray" }

// noteAccounts says what a change, or its dry run, does to users' accounts, and how to undo it.
func noteAccounts(c *cobra.Command, change wire.ChangeAnswer) {
	undo := "undoing the change"
	if change.Revision != "" {
		undo = "applying the earlier files, or `sallyport rollback " + change.Revision + "`,"
	}
	for _, item := range change.Items {
		say := func(n int, text string) {
			if n > 0 {
				note(c, "note: %s: "+text, item.ResourceName, counted(n, "connected account"))
			}
		}
		say(item.Accounts.SetAside, "the change removes %s, recoverable for 7 days: "+undo+" brings them back")
		if item.Accounts.SetAside > 0 && item.Outcome == wire.Changed {
			note(c, "note: %s: if only its address has changed, an owner can make the change with --keep-accounts %[1]s instead", item.ResourceName)
		}
		say(item.Accounts.Restored, "the change brings back %s")
		say(item.Accounts.AfterSignIn, "the change brings back %s, each at its user's next sign-in")
		say(item.Accounts.Kept, "the change keeps %s")
	}
}
