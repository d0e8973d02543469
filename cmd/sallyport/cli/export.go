package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/spreadsheet"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// formatCSV is the output format for spreadsheets.
const formatCSV = "csv"

var errIncompleteExport = errors.New("the export is incomplete: check those nodes with `sallyport doctor`, and repeat it")

func writesCSV(c *cobra.Command) bool {
	return slices.Contains([]string{"access export", "access matrix", "audit search", "usage"}, strings.Join(commandPath(c), " "))
}

func (a *app) accessExport() *cobra.Command {
	return streamingCommand(&cobra.Command{
		Use:   "export",
		Short: "Write a spreadsheet of who may use which tools until when",
		Long: `Write a CSV file to stdout, with a row for each agent or person, server, kind of access and end date. It needs the role auditor.

The column "access" is one of:

  allowed      the policies allow every call
  conditional  it depends on the call, as the column "conditions" says
  approval     each call waits for an approval
  unverified   the person must sign in again to confirm their groups
  unknown      the tools, or the facts about the person, are not known

If access will change when a rule expires, the column "from" gives the date. When an agent acts for a
person, both need access.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) (err error) {
		if a.format != "json" && a.format != "yaml" {
			notes, err := spreadsheet.Access(ctx, c.OutOrStdout(), spreadsheet.OnlyRecords, node)
			for _, text := range notes {
				note(c, "note: %s", text)
			}
			return err
		}
		all := wire.EntitlementList{Items: []wire.EntitledCaller{}}
		all.Notes, err = spreadsheet.EachCaller(ctx, node, func(caller wire.EntitledCaller) { all.Items = append(all.Items, caller) })
		if err != nil {
			return err
		}
		return a.printData(c.OutOrStdout(), all)
	})
}

// exportAudit writes an audit search as CSV. Each of its requests has a timeout, so it does not run under that of the whole command.
func exportAudit(c *cobra.Command, node *client.Client, q client.AuditQuery) error {
	if !c.Flags().Changed("limit") {
		q.Limit = 0
	} else if q.Limit < 0 {
		return usagef("--limit is negative: omit it to export all records")
	}
	summary, err := spreadsheet.Audit(c.Context(), c.OutOrStdout(), spreadsheet.OnlyRecords, node, q)
	noteUnknownNames(c, summary.UnknownNames)
	if err != nil {
		return err
	}
	noteMissing(c, summary.Missing)
	if summary.Older != "" {
		note(c, "exported the newest %d records; for older ones, omit --limit or add --before %s", summary.Rows, summary.Older)
	}
	if summary.IsIncomplete {
		return errIncompleteExport
	}
	return nil
}

// exportUsage writes usage as CSV. Like exportAudit, it does not run under the timeout of the whole command.
func exportUsage(c *cobra.Command, node *client.Client, q wire.UsageQuery) error {
	report, err := spreadsheet.Usage(c.Context(), c.OutOrStdout(), spreadsheet.OnlyRecords, node, q)
	if len(report.Tables) > 0 {
		noteUsageGaps(c, report)
	}
	if err != nil {
		return err
	}
	if slices.ContainsFunc(report.Tables, func(t wire.UsageTable) bool { return t.Omitted > 0 }) {
		note(c, "exported only the first %d rows of each table; omit --limit for all", q.Limit)
	}
	if report.LacksNodes() {
		return errIncompleteExport
	}
	return nil
}
