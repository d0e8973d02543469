package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// maxListedNames is how many names a note lists.
const maxListedNames = 5

// preparePrune fills in the team of the caller's token, and returns the stored teams and those of the change.
func preparePrune(ctx context.Context, node *client.Client, change *client.Change) ([]*manifest.Team, error) {
	stored, err := client.ResourcePage[manifest.Team](ctx, node, manifest.KindTeam, client.Page{})
	if err != nil {
		return nil, err
	}
	teams := stored.Items
	for _, r := range change.Documents {
		if team, ok := r.(*manifest.Team); ok {
			teams = append(teams, team)
		}
	}
	if len(teams) > 0 && change.Team == "" {
		self, err := node.Self(ctx)
		if err != nil {
			return nil, err
		}
		change.Team = self.Team
	}
	return teams, nil
}

// unprunedNotes names the stored resources that a prune leaves in force because the files have no document of their kind.
func unprunedNotes(ctx context.Context, node *client.Client, change client.Change, teams []*manifest.Team) (notes []string) {
	if change.Team != "" {
		return nil // the prune covers every kind that the team can own
	}
	page := client.Page{Limit: maxListedNames}
	if len(teams) > 0 {
		page.Limit, notes = 0, []string{"--prune leaves alone the names that teams own"}
	}
	for _, k := range manifest.Kinds() {
		if slices.ContainsFunc(change.Documents, func(r manifest.Resource) bool { return r.Head().Kind == k }) {
			continue
		}
		stored, err := client.ResourcePage[manifest.Envelope](ctx, node, k, page)
		var names []string
		for _, r := range stored.Items {
			if manifest.OwningTeam(teams, k, r.Metadata.Name) == "" {
				names = append(names, r.Metadata.Name)
			}
		}
		switch {
		case client.IsNotFound(err): // the node's release lacks this kind
		case err != nil:
			names = []string{"they could not be listed: " + err.Error()}
		case stored.Next != "" || len(names) > maxListedNames:
			names = append(names[:min(len(names), maxListedNames)], "and more")
		}
		if len(names) > 0 {
			notes = append(notes, "--prune leaves all "+k.PluralNoun()+" alone, because the files have none: "+strings.Join(names, ", "))
		}
	}
	return notes
}
