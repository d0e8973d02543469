package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
)

// matrixList is the machine-readable output of `access matrix`.
type matrixList struct {
	Items []spreadsheet.MatrixEntry `json:"items"`
	Notes []string                  `json:"notes,omitempty"`
}

func (a *app) accessMatrix() *cobra.Command {
	var by, search, server string
	c := streamingCommand(&cobra.Command{
		Use:   "matrix",
		Short: "Show which groups, people or agents may use which servers",
		Long: `Show a row for each group, person or agent and each server that it may use. -o csv writes a spreadsheet. Groups and people
need the role auditor.

ACCESS is the strictest verdict on the permitted tools: allowed, conditional (it depends on the call), approval, or unknown (the
tools or the facts are not known). A group's row is what its members may do under all rules together. It is conditional if they
differ, for example because one has an exception or is in another group, or if a new member would get something else.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) (err error) {
		by = cmp.Or(by, "agent")
		query := url.Values{"of": {by + "s"}, "search": {search}, "upstream": {server}}
		list := matrixList{Items: []spreadsheet.MatrixEntry{}}
		if a.format == formatCSV {
			list.Notes, err = spreadsheet.Matrix(ctx, c.OutOrStdout(), spreadsheet.OnlyRecords, node, query)
		} else {
			list.Notes, err = spreadsheet.EachMatrixEntry(ctx, node, query, func(e spreadsheet.MatrixEntry) { list.Items = append(list.Items, e) })
			if err == nil {
				err = a.print(c, list, func(t *table) { matrixTable(t, by, list.Items) })
			}
		}
		for _, text := range list.Notes {
			note(c, "note: %s", text)
		}
		return err
	})
	choiceFlag(c, &by, "by", "what each row is about (agent by default)", "group", "user", "agent")
	c.Flags().StringVar(&search, "search", "", "only the groups, people or agents whose name contains this text")
	c.Flags().StringVar(&server, "server", "", "only the servers whose name contains this text")
	return c
}

func matrixTable(t *table, by string, entries []spreadsheet.MatrixEntry) {
	if len(entries) == 0 {
		t.line("No " + by + " has such access.")
		return
	}
	header := map[string][]string{
		"agent": {"AGENT", "SERVER", "ACCESS", "TOOLS", "NOTES"},
		"user":  {"USER", "NAME", "SERVER", "ACCESS", "TOOLS", "NOTES"},
		"group": {"GROUP", "NAME", "SERVER", "ACCESS", "TOOLS", "MEMBERS", "NOTES"},
	}[by]
	t.row(header...)
	for _, e := range entries {
		cells := []string{e.ID, e.Name, e.Upstream, e.Verdict, e.ToolCount(), fmt.Sprintf("%d of %d", e.MembersWithAccess, e.Members), e.Notes()}
		if by != "group" {
			cells = slices.Delete(cells, 5, 6)
		}
		if by == "agent" {
			cells = slices.Delete(cells, 1, 2)
		}
		t.row(cells...)
	}
}
