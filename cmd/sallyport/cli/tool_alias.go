package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// resolveAlias returns UPSTREAM/TOOL for a name that a tool set gives to a tool, and any other name unchanged. It fails if the name can
// mean several tools.
func resolveAlias(ctx context.Context, node *client.Client, name string) (string, error) {
	if _, _, isQualified := toolname.Split(name); isQualified || name == "" || toolname.IsPattern(name) {
		return name, nil
	}
	sets, err := node.List(ctx, manifest.KindToolset)
	if err != nil {
		return "", fmt.Errorf("look up %s in the tool sets: %w", name, err)
	}
	var meanings []string
	for _, set := range sets {
		for _, item := range set.(*manifest.Toolset).Spec.Items {
			if item.Name == name && item.Tool != "" {
				meanings = append(meanings, toolname.Canonical(item.Tool))
			}
		}
	}
	if len(meanings) == 0 {
		return name, nil
	}
	tools, err := node.Tools(ctx, "")
	if err != nil {
		return "", fmt.Errorf("look up %s in the listed tools: %w", name, err)
	}
	for _, t := range tools {
		if t.Name == name {
			meanings = append(meanings, t.Upstream+"/"+t.Name)
		}
	}
	slices.Sort(meanings)
	if meanings = slices.Compact(meanings); len(meanings) > 1 {
		return "", fmt.Errorf("%s can mean several tools: give one of %s", name, strings.Join(meanings, ", "))
	}
	return meanings[0], nil
}
