package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/mcpclient"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
)

func (a *app) tools() *cobra.Command {
	var found connection
	c := &cobra.Command{
		Use:   "tools",
		Short: "List the tools that a gateway token may use",
		Long: `List the tools that a gateway token may use, across all servers, as an MCP client sees them. "call NAME"
calls one. -o json includes their schemas.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			access, err := found.callerAccess(c)
			if err != nil {
				return err
			}
			ctx, network, done := openNetwork(c.Context(), access)
			defer done()
			endpoint := listEndpoint(access)
			gateway := mcpclient.Client{Transport: network, Endpoint: endpoint, Token: access.Token, Version: a.version}
			list, failures, err := gateway.ListTools(ctx)
			if err != nil {
				return fmt.Errorf("list the tools of %s: %w", endpoint, err)
			}
			for _, upstream := range slices.Sorted(maps.Keys(failures.Unavailable)) {
				note(c, "warning: tools of %s are missing: %s", upstream, failures.Unavailable[upstream])
			}
			for _, upstream := range slices.Sorted(maps.Keys(failures.Outdated)) {
				note(c, "warning: tools of %s may be outdated: %s", upstream, failures.Outdated[upstream])
			}
			if len(list) > wire.ManyTools {
				note(c, "%d tools may be too many for a model: /mcp?tools=search offers just two, which find and call the others", len(list))
			}
			return a.printTools(c, list)
		},
	}
	found.flags(c)
	return c
}

// listEndpoint returns the MCP endpoint that the address names, or else /mcp.
func listEndpoint(access profile.Access) string {
	endpoint := access.Origin + cmp.Or(endpointPath(access.Address), "/mcp")
	if _, query, ok := strings.Cut(access.Address, "?"); ok {
		endpoint += "?" + query
	}
	return endpoint
}

func (a *app) printTools(c *cobra.Command, list []json.RawMessage) error {
	tools := make([]mcpclient.Tool, len(list))
	for i, raw := range list {
		if err := json.Unmarshal(raw, &tools[i]); err != nil {
			return fmt.Errorf("read the list of tools: %w", err)
		}
	}
	return a.print(c, map[string]any{"items": list}, func(t *table) {
		t.row("TOOL", "DESCRIPTION")
		for _, tool := range tools {
			t.row(tool.Name, firstLine(tool.Description))
		}
	})
}

// firstLine returns the first line of text, truncated to fit a table cell.
func firstLine(text string) string {
	const limit = 100
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if runes := []rune(line); len(runes) > limit {
		return string(runes[:limit]) + "..."
	}
	return line
}
