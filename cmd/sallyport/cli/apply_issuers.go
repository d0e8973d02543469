package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// issuerPatience is how long apply waits for all issuers together.
const issuerPatience = 2 * time.Second

// noteIssuerProblems prints a note for each identity provider that a change has written, and whose issuer the node cannot use. That is
// no warning, because an outage at the provider must not fail a pipeline.
func noteIssuerProblems(ctx context.Context, c *cobra.Command, node *client.Client, wanted []*manifest.Document, made wire.ChangeAnswer) {
	if made.Revision == "" { // a dry run, or nothing has changed
		return
	}
	var names []string
	for i, d := range wanted {
		if d.Head().Kind == manifest.KindIdentityProvider && made.Items[i].Outcome != wire.Unchanged {
			names = append(names, d.Head().Metadata.Name)
		}
	}
	problems := node.IssuerProblems(ctx, names, issuerPatience)
	for _, name := range names {
		if problem, ok := problems[name]; ok {
			note(c, "note: identityprovider/%s: %s", name, problem)
		}
	}
}
