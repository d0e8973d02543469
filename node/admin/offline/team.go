package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
)

// CheckTeam checks that a team may apply documents to a cluster that holds others, among which is its Team. It returns the others that
// the team's prune would leave. If the team may not apply documents, the error is a manifest.Problems.
func CheckTeam(ctx context.Context, name string, documents, others []*manifest.Document) ([]*manifest.Document, error) {
	stored, err := Load(ctx, nil, others, nil)
	if err != nil {
		return nil, err
	}
	team, ok := stored.state.Read().Team(name)
	if !ok {
		return nil, fmt.Errorf("the files of --context have no team %s: add the output of sallyport get team %[1]s -o yaml", name)
	}
	refusals := func(d *manifest.Document) manifest.Problems {
		if refused := manifest.DocumentFits(team, d.Resource); len(refused) > 0 {
			return refused
		}
		command, _ := d.Head().Kind.Info().Put(d.Resource, 0)
		if err := resources.TeamMay(stored.state.Read(), team, command); err != nil {
			return manifest.Problems{{Pointer: "/metadata/name", Message: err.Error()}}
		}
		return nil
	}
	var problems manifest.Problems
	for _, d := range documents {
		if refused := refusals(d); len(refused) > 0 {
			located, _ := errors.AsType[manifest.Problems](d.Locate(refused))
			problems = append(problems, located...)
		}
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return slices.DeleteFunc(slices.Clone(others), func(d *manifest.Document) bool { return len(refusals(d)) == 0 }), nil
}
