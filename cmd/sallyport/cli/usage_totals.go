package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func (a *app) usageTotals() *cobra.Command {
	q := client.UsageQuery{Period: "24h"}
	var tool client.AuditQuery
	c := adminCommand(&cobra.Command{
		Use:   "usage",
		Short: "Count calls by user, group, agent, server or tool",
		Long: `Count the calls of all nodes by user, group, agent, server or tool.

Without --by, the command prints a table for each of these, but -o json has only totals. Counting by user or group needs the role
auditor. A group's count covers its present members, and cannot be split by tool. Counting by both user and tool searches the
audit log for at most ten seconds, so it may miss older calls.

--unused lists the servers and known tools that had no allowed call in --period (here 30d by default). A server or tool shows
"unknown" if it was added during the period, or if the counts are incomplete.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		if err := resolveToolFlag(ctx, c, node, &tool); err != nil {
			return err
		}
		q.Upstream, q.Tool = tool.Upstream, tool.Item
		if q.Unused {
			return a.printUnused(ctx, c, node, q)
		}
		whole, err := node.Usage(ctx, q)
		if err != nil {
			return err
		}
		parts := []usageTable{{q.By, whole}}
		if q.By == "" && a.format == "table" && len(whole.UnknownNames) == 0 {
			tables, err := readUsageTables(ctx, c, node, q)
			if err != nil {
				return err
			}
			parts = append(parts, tables...)
		}
		err = a.print(c, whole, func(t *table) {
			t.line("Calls since " + formatTime(whole.Since) + ": " + describeUsageTotal(whole))
			if strings.Contains(q.By, "user") || strings.Contains(q.By, "group") {
				t.line("The calls that agents make for themselves are left out.")
			}
			for _, part := range parts {
				part.write(t)
			}
		})
		noteUsageGaps(c, parts)
		noteUnknownNames(c, whole.UnknownNames)
		return err
	})
	choiceFlag(c, &q.Period, "period", "how far back to count", wire.UsagePeriods()...)
	c.Flags().StringVar(&q.By, "by", "", "one row for each user, group, agent, upstream or tool; combine them with commas")
	c.Flags().StringVar(&q.User, "user", "", "only the calls of this user"+callerForms)
	c.Flags().StringVar(&q.Group, "group", "", "only the calls of this group's members, as IDP#NAME")
	c.Flags().StringVar(&q.Agent, "agent", "", "only the calls of this agent")
	c.Flags().StringVar(&tool.Upstream, "upstream", "", "only the calls to this server; * matches anything")
	c.Flags().StringVar(&tool.Item, "tool", "", "only the calls of this tool, as UPSTREAM/TOOL; * matches anything")
	c.Flags().BoolVar(&q.Unused, "unused", false, "list the servers and tools that nobody has used")
	c.Flags().IntVar(&q.Limit, "limit", 10, "maximum number of rows in a table, the busiest first; 0 for all")
	c.PreRunE = func(*cobra.Command, []string) error {
		for by := range strings.SplitSeq(q.By, ",") {
			if all := (client.UsageQuery{}).Breakdowns(); q.By != "" && !slices.Contains(all, by) {
				return usagef("calls cannot be counted by %q: give --by one or more of %s", by, strings.Join(all, ", "))
			}
		}
		if q.Unused && q.By+q.User+q.Group != "" {
			return usagef("--unused cannot be combined with --by, --user or --group: filter with --agent, --upstream or --tool")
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

// usageTable is the answer for one value of --by.
type usageTable struct {
	by string
	wire.Usage
}

// readUsageTables reads each breakdown that the caller may see, and that the node's release has.
func readUsageTables(ctx context.Context, c *cobra.Command, node *client.Client, q client.UsageQuery) (tables []usageTable, _ error) {
	for _, by := range q.Breakdowns() {
		q.By = by
		u, err := node.Usage(ctx, q)
		refused, isRefused := errors.AsType[*client.Error](err)
		switch {
		case isRefused && refused.Status == http.StatusUnprocessableEntity: // the node has accepted the same query without By
			note(c, "no table by %s: the node's release does not count that, so ask an upgraded voter", by)
		case isRefused && refused.Status == http.StatusForbidden:
			note(c, "no table by %s: %s", by, err)
		case err != nil:
			return nil, err
		default:
			tables = append(tables, usageTable{by, u})
		}
	}
	return tables, nil
}

func (u usageTable) write(t *table) {
	if len(u.Groups) == 0 {
		return
	}
	columns := strings.Split(strings.Replace(u.by, "user", "user,name", 1)+",calls,denied,failed", ",")
	if u.Total.P50 != 0 {
		columns = append(columns, "median", "p95")
	}
	t.line("")
	t.row(strings.Fields(strings.ToUpper(strings.Join(columns, " ")))...)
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
func noteUsageGaps(c *cobra.Command, tables []usageTable) {
	missing := map[string]string{}
	var groupsUnknown uint64
	var countedSince time.Time
	for _, u := range tables {
		maps.Copy(missing, u.Missing)
		groupsUnknown = max(groupsUnknown, u.GroupsUnknown)
		if u.CountedSince.After(countedSince) {
			countedSince = u.CountedSince
		}
	}
	noteMissing(c, missing)
	if !countedSince.IsZero() {
		note(c, "warning: the search for users' calls of tools ran out of time, and reaches back only to %s: add a filter",
			formatTime(countedSince))
	}
	if slices.ContainsFunc(tables, func(u usageTable) bool { return u.Incomplete }) {
		note(c, "warning: there were too many names to count each apart, so some calls are missing")
	}
	if groupsUnknown > 0 {
		note(c, "calls that count for no group, because their users' groups are unknown: %d", groupsUnknown)
	}
}
