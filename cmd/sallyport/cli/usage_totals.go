package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) usageTotals() *cobra.Command {
	q := wire.UsageQuery{Period: "24h"}
	var tool client.AuditQuery
	c := adminCommand(&cobra.Command{
		Use:   "usage",
		Short: "Count calls by user, group, agent, server or tool",
		Long: `Count the calls of all nodes by user, group, agent, server or tool.

Without --by, the command prints a table for each of these, but -o json has only totals. Counting by user or group needs the role
auditor. A group's count covers its present members, and cannot be split by tool. Counting by both user and tool searches the
audit log for at most ten seconds, so it may miss older calls.

--unused lists the servers and known tools that had no allowed call in --period (here 30d by default). A server or tool shows
"unknown" if it was added during the period, or if the counts are incomplete.

-o csv writes a spreadsheet with all rows. Without --by, it holds the total, the count for each minute, hour or day, and every
table, so filter by its first column before you add numbers up.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		if err := resolveToolFlag(ctx, c, node, &tool); err != nil {
			return err
		}
		q.Upstream, q.Tool = tool.Upstream, tool.Item
		// The defaults for the busiest of today suit neither a search for what can be removed, nor a spreadsheet.
		if q.Unused && !c.Flags().Changed("period") {
			q.Period = "30d"
		}
		if (q.Unused || a.format == formatCSV) && !c.Flags().Changed("limit") {
			q.Limit = 0
		}
		if a.format == formatCSV {
			return exportUsage(c, node, q)
		}
		report, err := a.readUsage(ctx, node, q)
		if err != nil {
			return err
		}
		defer noteUsageGaps(c, report)
		whole := report.Tables[0].Usage
		if q.Unused {
			return a.printUnused(c, whole)
		}
		return a.print(c, whole, func(t *table) {
			t.line("Calls since " + formatTime(whole.Since) + ": " + describeUsageTotal(whole))
			if strings.Contains(q.By, "user") || strings.Contains(q.By, "group") {
				t.line("The calls that agents make for themselves are left out.")
			}
			for _, part := range report.Tables {
				writeUsageTable(t, part)
			}
		})
	})
	choiceFlag(c, &q.Period, "period", "how far back to count", wire.UsagePeriods()...)
	c.Flags().StringVar(&q.By, "by", "", "one row for each user, group, agent, server or tool; combine them with commas")
	c.Flags().StringVar(&q.User, "user", "", "only the calls of this user"+callerForms)
	c.Flags().StringVar(&q.Group, "group", "", "only the calls of this group's members, as IDP#NAME")
	c.Flags().StringVar(&q.Agent, "agent", "", "only the calls of this agent")
	c.Flags().StringVar(&tool.Upstream, "server", "", "only the calls to this server; * matches anything"+alsoUpstream)
	c.Flags().StringVar(&tool.Item, "tool", "", "only the calls of this tool, as SERVER/TOOL; * matches anything")
	c.Flags().BoolVar(&q.Unused, "unused", false, "list the servers and tools that nobody has used")
	c.Flags().IntVar(&q.Limit, "limit", 10, "maximum number of rows in a table, the busiest first; 0 for all")
	c.PreRunE = func(*cobra.Command, []string) error {
		q.By = apiWord(q.By)
		for by := range strings.SplitSeq(q.By, ",") {
			if all := (wire.UsageQuery{}).Breakdowns(); q.By != "" && !slices.Contains(all, by) {
				return usagef("calls cannot be counted by %q: give --by one or more of %s", by, commandWord(strings.Join(all, ", ")))
			}
		}
		if q.Unused && q.By+q.User+q.Group != "" {
			return usagef("--unused cannot be combined with --by, --user or --group: filter with --agent, --server or --tool")
		}
		if q.Limit < 0 {
			return usagef("--limit cannot be negative: use 0 for all rows")
		}
		return nil
	}
	return c
}

func describeUsageTotal(u wire.Usage) string {
	if !u.IsExact() {
		return u.FormatCount(u.Total.Calls)
	}
	return fmt.Sprintf("%d (%d denied, %d failed)", u.Total.Calls, u.Total.Denied, u.Total.Failed)
}

// readUsage reads the breakdowns only for tables. JSON and YAML hold one answer of the API.
func (a *app) readUsage(ctx context.Context, node *client.Client, q wire.UsageQuery) (wire.UsageReport, error) {
	if a.format == "table" {
		return wire.ReadUsageReport(ctx, node, q)
	}
	whole, err := node.Usage(ctx, q)
	return wire.UsageReport{Tables: []wire.UsageTable{{By: q.By, Usage: whole}}}, err
}

func writeUsageTable(t *table, u wire.UsageTable) {
	if len(u.Groups) == 0 {
		return
	}
	columns := strings.Split(strings.Replace(u.By, "user", "user,name", 1)+",calls,denied,failed", ",")
	if u.Total.P50 != 0 {
		columns = append(columns, "median", "p95")
	}
	t.line("")
	t.row(strings.Fields(strings.ToUpper(commandWord(strings.Join(columns, " "))))...)
	for _, g := range u.Groups {
		values := map[string]any{
			"user": g.User, "name": g.UserName, "group": g.Group, "agent": g.Agent, "upstream": g.Upstream, "tool": g.Upstream + "/" + g.Tool,
			"calls": u.FormatCount(g.Calls), "denied": u.FormatCount(g.Denied), "failed": u.FormatCount(g.Failed), "median": "", "p95": "",
		}
		if g.P50 != 0 {
			const precision = 100 * time.Microsecond
			values["median"], values["p95"] = time.Duration(g.P50).Round(precision), time.Duration(g.P95).Round(precision)
		}
		var cells []string
		for _, column := range columns {
			cells = append(cells, fmt.Sprint(values[column]))
		}
		t.row(cells...)
	}
	if u.Omitted > 0 {
		t.line(fmt.Sprintf("and %d more; --limit 0 shows all", u.Omitted))
	}
}

// noteUsageGaps warns once about each reason why figures may be too low.
func noteUsageGaps(c *cobra.Command, report wire.UsageReport) {
	for _, gap := range report.Gaps() {
		note(c, "warning: %s", gap)
	}
	for _, text := range report.Notes() {
		note(c, "%s", text)
	}
	noteUnknownNames(c, report.Tables[0].UnknownNames)
}
