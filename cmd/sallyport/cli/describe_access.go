package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

const maxAccessItems = 1000

// readAccess returns nil if the node cannot answer or the role may not ask, which must not fail the command.
func readAccess(ctx context.Context, c *cobra.Command, node *client.Client, q client.AccessQuery) *wire.AccessReport {
	report, err := node.Access(ctx, q, client.Page{Limit: maxAccessItems})
	if err != nil {
		note(c, "who may use what is not shown: %s", err)
		return nil
	}
	if report.Next != "" {
		note(c, "who may use what is shown only up to %s: the console and /v1/access have the rest", report.Next)
	}
	return &report
}

// maxTermsWidth keeps one long condition from widening every row. -o json has the whole text.
const maxTermsWidth = 160

func accessTable(t *table, report *wire.AccessReport) {
	if len(report.Items) == 0 {
		t.line("no policy permits anything")
	}
	accessRows(t, report)
}

// accessRows writes the items of a report, if it has any, and then its notes.
func accessRows(t *table, report *wire.AccessReport) {
	header := []string{"WHO", "MAY USE", "ACCESS", "POLICIES", "TERMS"}
	if slices.ContainsFunc(report.Items, hasDescriptions) { // the report about an upstream has none
		header = append(header, "DESCRIPTION")
	}
	if len(report.Items) > 0 {
		t.row(header...)
	}
	var notes []string
	for _, a := range report.Items {
		who := a.String()
		if a.UserName != "" {
			who += " (" + a.UserName + ")"
		}
		for i, item := range slices.Concat(a.Tools, a.Others) {
			name := a.Upstream + "/" + item.Name
			if i >= len(a.Tools) {
				name = item.Name + " of " + a.Upstream
			}
			var policies, terms []string
			for _, c := range item.Clauses {
				policies = append(policies, c.Policy+" ("+c.Holder+")")
				if text := c.Terms(); text != "" {
					terms = append(terms, shorten(text, maxTermsWidth))
				}
			}
			for _, g := range item.Guards {
				terms = append(terms, strings.ToLower(string(g.Kind))+" "+g.Name)
			}
			if item.Note != "" {
				terms = append(terms, item.Note)
			}
			deciding := strings.Join(slices.Compact(policies), ", ")
			cells := []string{who, name, item.Verdict, deciding, strings.Join(terms, "; "), firstLine(item.Description)}
			t.row(cells[:len(header)]...)
		}
		notes = append(notes, a.Notes...)
	}
	for _, c := range report.Permits {
		notes = append(notes, "Policy "+c.Policy+" has a permit for "+c.Holder+".")
	}
	for _, text := range slices.Compact(append(notes, report.Notes...)) {
		t.line("note: " + text)
	}
}

func hasDescriptions(a *wire.UpstreamAccess) bool {
	return slices.ContainsFunc(a.Tools, func(tool wire.ItemAccess) bool { return tool.Description != "" })
}
