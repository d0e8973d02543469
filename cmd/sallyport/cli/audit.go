package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/node/admin"
)

func (a *app) audit() *cobra.Command {
	return a.group("audit", "Read the audit log", a.auditTail(), a.auditSearch(), a.auditVerify())
}

// auditFlags adds the flags that filter audit records.
func auditFlags(c *cobra.Command, q *client.AuditQuery) {
	c.Flags().StringVar(&q.Agent, "agent", "", "only records about this agent")
	c.Flags().StringVar(&q.Upstream, "server", "", "only records about this server"+alsoUpstream)
	c.Flags().StringVar(&q.Item, "item", "", "only records about this tool, prompt or URI; * matches anything")
	c.Flags().StringVar(&q.Item, "tool", "", "only records about this tool, as SERVER/TOOL; * matches anything")
	c.Flags().StringVar(&q.User, "user", "", "only records about this user"+callerForms)
	c.Flags().StringVar(&q.Token, "token", "", "only records about this token: its id, name or secret; the secret stays on this machine")
	c.Flags().StringVar(&q.Node, "node", "", "only records written by this node")
	c.Flags().StringVar(&q.Trace, "trace", "", "only records with this OpenTelemetry trace id")
	choiceFlag(c, &q.Kind, "kind", "only records of this kind",
		"use", "outcome", "admin", "login", "node", "key", "revocation", "approval", "user")
	choiceFlag(c, &q.Decision, "decision", "only records with this decision", "allowed", "denied", "asked")
	c.Flags().StringVar(&q.ID, "id", "", "only the records of this request or change, with any recorded content")
	c.Flags().StringVar(&q.Approval, "approval", "", "only the records of this approval: the request, the decisions and the call")
	choiceFlag(c, &q.Only, "only", "only records in this category (\"activity\" omits only protocol traffic)",
		"calls", "failures", "activity")
}

// resolveToolFlag splits the name in --tool, which is in q.Item, into the upstream and the original name, as records have them. A name
// that begins with another upstream than --upstream stays whole, so that the node applies both filters.
func resolveToolFlag(ctx context.Context, c *cobra.Command, node *client.Client, q *client.AuditQuery) (err error) {
	if !c.Flags().Changed("tool") {
		return nil
	}
	if _, _, isQualified := toolname.Split(q.Item); !isQualified && q.Upstream == "" {
		q.Item, err = resolveAlias(ctx, node, q.Item)
		if err != nil {
			return err
		}
	}
	if upstream, tool, ok := toolname.Split(q.Item); ok && (q.Upstream == "" || q.Upstream == upstream) {
		q.Upstream, q.Item = upstream, tool
	}
	return nil
}

func (a *app) auditSearch() *cobra.Command {
	var q client.AuditQuery
	c := adminCommand(&cobra.Command{
		Use:   "search",
		Short: "Find audit records",
		Long: `Find audit records on all nodes.

A date without a time means the start of that day. You can search by a token's name until a day after the token expires. The
records of a node that is down or removed come from a voter's copy. The search says on stderr which records may be missing.
Damaged files are skipped, and cause exit status 1.

-o csv writes a spreadsheet of all matching records, up to any --limit, with one row for a call and its outcome. The export exits
with status 1 if a node's records are missing, or a filter names something unknown. The last records of a removed node cause
only a warning.

--slower-than shows two durations. GATEWAY is the time before the call was forwarded. SERVER is the rest, including checking and
delivering the result. A wait for approval is not counted.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		if err := resolveToolFlag(ctx, c, node, &q); err != nil {
			return err
		}
		if a.format == formatCSV {
			return exportAudit(c, node, q)
		}
		found, err := node.SearchAudit(ctx, q)
		if err != nil {
			return err
		}
		err = a.print(c, found.Records, func(t *table) {
			if q.SlowerThan > 0 {
				slowCallTable(t, found.Records)
				return
			}
			t.row("TIME", "NODE", "KIND", "WHO", "WHAT", "RESULT", "WHY")
			for _, r := range found.Records {
				recordRow(t, r)
			}
			if q.ID != "" {
				printContent(t, found)
			}
		})
		noteMissing(c, found.Missing)
		noteUnknownNames(c, found.UnknownNames)
		if found.Older != "" {
			remedy := "add --before " + found.Older
			if len(found.Records) == q.Limit { // otherwise recorded content may have filled the page
				remedy = "raise --limit (at most 5000) or " + remedy
			}
			note(c, "showing the newest %d records; for older ones, %s", len(found.Records), remedy)
		}
		if err == nil && len(found.Damaged) > 0 {
			return errors.New("the search skipped damaged audit files: `sallyport audit verify` on their node shows the damage")
		}
		return err
	})
	auditFlags(c, &q)
	timetext.TimeFlag(
		c.Flags(), &q.Since, "since", `only records since a time ("2026-01-31 14:30", 2026-01-31, RFC 3339) or an age (24h, 7d)`,
	)
	timetext.TimeFlag(c.Flags(), &q.Until, "until", "only records until this time, in the same formats as --since")
	timetext.DurationFlag(c.Flags(), &q.SlowerThan, "slower-than", 0, "only calls that took longer than this, such as 2s")
	c.Flags().StringVar(&q.Before, "before", "", "continue from the position that an earlier search printed")
	c.Flags().IntVar(&q.Limit, "limit", 100, "maximum number of records; the newest are shown")
	c.PreRunE = func(*cobra.Command, []string) (err error) {
		q.Token, err = tokenReference(q.Token)
		return err
	}
	return c
}

// noteMissing warns about nodes whose records could not be read, grouped by reason.
func noteMissing(c *cobra.Command, missing map[string]string) {
	nodes := map[string][]string{}
	for _, node := range slices.Sorted(maps.Keys(missing)) {
		nodes[missing[node]] = append(nodes[missing[node]], node)
	}
	for _, why := range slices.Sorted(maps.Keys(nodes)) {
		note(c, "warning: records of %s are missing: %s", strings.Join(nodes[why], ", "), why)
	}
}

// noteUnknownNames warns that a result is empty because a filter names nothing known.
func noteUnknownNames(c *cobra.Command, problems []string) {
	for _, problem := range problems {
		note(c, "warning: %s: check the spelling", problem)
	}
}

func (a *app) auditVerify() *cobra.Command {
	var retention time.Duration
	var formerCluster string
	c := adminCommand(&cobra.Command{
		Use:   "verify DIR",
		Short: "Verify that a node's audit log has not been altered",
		Long: `Verify the directory "audit" of a node's data directory, or a copy of it. This finds records that were changed, removed,
inserted or moved, up to the last hash that the node reported to the cluster. Point --addr at another node, so that the audited
node does not supply that hash. Crashes are listed, but do not fail verification.

For a node that is gone, verify "audit-copies/NODE" in a voter's data directory. For a running node, verify the directory in
place, because a copy that you make lacks the newest records.

--retention can miss records that were deleted up to a day early.`,
		Args: args(1, 1, "a directory with audit segments"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, given []string) error {
		heads, err := node.AuditHeads(ctx)
		if err != nil {
			return err
		}
		found, failed := verifyWhenCopied(ctx, given[0], heads, formerCluster)
		isPartlyRead := found.Records > 0 && len(found.Unchecked) > 0
		if failed != nil && len(found.Breaks) == 0 && !isPartlyRead {
			return failed
		}
		if !found.CopiedSince.IsZero() {
			note(c, "this copy begins at %s, later than the node's log", formatTime(found.CopiedSince))
			failed = errors.Join(failed, found.CheckCopiedSince(time.Now(), retention))
		}
		if deletion := found.YoungestDeletion; retention > 0 {
			failed = errors.Join(failed, found.CheckRetention(retention))
		} else if !deletion.Time.IsZero() {
			note(c, "node %s has deleted records at an age of %.1f days: pass --retention to check that it should have", found.Node,
				deletion.Time.Sub(deletion.Before).Hours()/24)
		}
		return errors.Join(failed, a.print(c, found, func(t *table) { verifiedRows(t, found) }))
	})
	c.Flags().StringVar(&formerCluster, "former-cluster", "", "after a restore into a new cluster: id of the cluster that wrote the log")
	timetext.DurationFlag(c.Flags(), &retention, "retention", 0, "fail if the node has deleted records younger than this (default: 24h)")
	return c
}

// verifyWhenCopied verifies a voter's copy again if the last reported record may still be on its way.
func verifyWhenCopied(ctx context.Context, dir string, heads []*wire.AuditHead, formerCluster string) (admin.AuditVerified, error) {
	const copyDelay = 2 * time.Second
	found, err := admin.VerifyAudit(dir, heads, formerCluster)
	if !found.IsBehind {
		return found, err
	}
	if err := retry.Sleep(ctx, copyDelay); err != nil {
		return admin.AuditVerified{}, err
	}
	return admin.VerifyAudit(dir, heads, formerCluster)
}

func verifiedRows(t *table, found admin.AuditVerified) {
	t.row("NODE", "RECORDS", "PROVEN", "UNTIL", "CUT OFF BY CRASHES")
	t.row(found.Node, strconv.Itoa(found.Records), strconv.Itoa(found.Proven), formatTime(found.Until), strconv.Itoa(found.Cut))
	for _, stop := range found.UncleanStops {
		since := "the start of the log"
		if !stop.MissingSince.IsZero() {
			since = formatTime(stop.MissingSince)
		}
		t.text("Unclean stop: records of calls may be missing from " + since + " to " + formatTime(stop.Restarted))
	}
}

func (a *app) auditTail() *cobra.Command {
	var q client.AuditQuery
	var last int
	c := streamingCommand(&cobra.Command{
		Use:   "tail",
		Short: "Follow the audit log until interrupted",
		Long: `Follow the audit logs of all nodes until interrupted. Records that a node writes while unreachable are not shown. Find them
with "audit search".`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		if err := resolveToolFlag(ctx, c, node, &q); err != nil {
			return err
		}
		return a.tail(ctx, c, node, q, last)
	})
	auditFlags(c, &q)
	c.PreRunE = func(*cobra.Command, []string) (err error) {
		q.Token, err = tokenReference(q.Token)
		return err
	}
	c.Flags().IntVarP(&last, "lines", "n", 10, "number of existing records to show first")
	return c
}

// tail prints the newest records, then streams new ones.
func (a *app) tail(ctx context.Context, c *cobra.Command, node *client.Client, q client.AuditQuery, last int) error {
	shown := map[string]bool{}
	show := func(r wire.AuditRecord) error {
		if a.format == "table" {
			return a.print(c, r, func(t *table) { recordRow(t, r) })
		}
		if a.format == "yaml" {
			if _, err := fmt.Fprintln(c.OutOrStdout(), "---"); err != nil {
				return err
			}
			return a.printData(c.OutOrStdout(), r)
		}
		return json.NewEncoder(visibleJSON{c.OutOrStdout()}).Encode(r)
	}
	var failed error
	// Fetch the past records only after the live stream is open, so that no record falls in between. A record found by both is printed once.
	begin := func() {
		if last <= 0 {
			return
		}
		newest := q
		newest.Limit = last
		found, err := node.SearchAudit(ctx, newest)
		noteMissing(c, found.Missing)
		noteUnknownNames(c, found.UnknownNames)
		failed = err
		for _, r := range found.Records {
			shown[auditRecordKey(r)] = true
			failed = errors.Join(failed, show(r))
		}
	}
	err := node.FollowAudit(ctx, q, begin, func(r wire.AuditRecord) bool {
		if failed != nil {
			return false
		}
		if !shown[auditRecordKey(r)] {
			failed = show(r)
		}
		return failed == nil
	})
	switch {
	case failed != nil:
		return failed
	case c.Context().Err() != nil:
		return nil // an interrupt is the normal way to stop
	}
	return err
}

func auditRecordKey(r wire.AuditRecord) string {
	return string(r.Kind) + " " + r.ID + " " + r.Time.String() + " " + r.Status
}

func recordRow(t *table, r wire.AuditRecord) {
	who := cmp.Or(r.Caller, r.Agent)
	what := subjectOfCall(r)
	result := r.Decision
	why := r.Reason
	adminToken := r.Token
	if r.Kind == "login" {
		why = r.Explanation()
		adminToken = "" // the token of such a record is the caller's own
	}
	if r.Subject != "" {
		who, what = cmp.Or(authorOf(r.By, adminToken), r.UserName, r.User, r.Agent), r.Change+" "+r.Subject
		why = strings.TrimSpace(r.Revision + " " + why)
	}
	if len(r.Groups) > 0 {
		what = r.Change + " " + strings.Join(r.Groups, ", ")
	}
	if r.Kind == "approval" {
		who, result = r.By, r.Change
	} else if r.Kind == "use" && r.By != "" {
		why = "approved by " + r.By
	}
	result = cmp.Or(r.Status, result)
	why = cmp.Or(r.Error, why)
	if r.Refusal != "" {
		why = r.Explanation()
	}
	if why == "" && len(r.Policies) > 0 {
		why = "policy " + fmt.Sprint(r.Policies)
	}
	why = cmp.Or(why, describeDuration(r))
	if r.Shadow != "" {
		why += ", " + r.Shadow
	}
	if r.After != "" {
		why += " (after " + r.After + ")"
	}
	if r.Kind == "outcome" && r.ContentBytes() > 0 {
		why += " (recorded: --id " + r.ID + ")"
	}
	t.row(recordTime(r), r.Node, string(r.Kind), who, what, result, why)
}

// printContent prints what the calls sent and got, as far as it was recorded.
func printContent(t *table, found wire.AuditList) {
	for _, call := range found.MergeCalls() {
		for _, part := range call.ContentParts() {
			t.text("\n" + part.Title + ":\n" + part.Text)
		}
		if call.Masked && call.ContentBytes() > 0 {
			t.text("\nSecrets are masked in this record. The server and the caller got the original.")
		}
		if call.ContentOmitted {
			t.text("\nContent was left out, because the node was short of disk space, or this is a copy outside the server's regions.")
		}
	}
}

func recordTime(r wire.AuditRecord) string { return r.Time.Local().Format("2006-01-02 15:04:05.000") }

func slowCallTable(t *table, calls []wire.AuditRecord) {
	t.row("TIME", "WHO", "WHAT", "RESULT", "TOOK", "GATEWAY", "SERVER", "ID", "APPROVAL")
	for _, r := range calls {
		var gateway, server string
		if r.HasParts() {
			gateway, server = roundDuration(r.InGateway()), roundDuration(r.AtServer())
		}
		result := cmp.Or(r.Status, r.Decision)
		t.row(recordTime(r), cmp.Or(r.Caller, r.Agent), subjectOfCall(r), result, roundDuration(r.Took()), gateway, server, r.ID, r.Approval)
	}
}

// describeDuration says how long a request took, or returns "" if the record has no duration.
func describeDuration(r wire.AuditRecord) string {
	if r.Took() == 0 {
		return ""
	}
	text := "took " + roundDuration(r.Took())
	if r.HasParts() {
		text += fmt.Sprintf(": %s in the gateway, %s at the server", roundDuration(r.InGateway()), roundDuration(r.AtServer()))
	}
	return text
}

func roundDuration(d time.Duration) string {
	if d < time.Millisecond {
		return "<1ms"
	}
	return d.Round(time.Millisecond).String()
}

// subjectOfCall returns what a request was for, as UPSTREAM/ITEM, or else its method and upstream.
func subjectOfCall(r wire.AuditRecord) string {
	if r.Item != "" {
		if r.Upstream == "" { // the call named no server that exists
			return r.Item
		}
		return r.Upstream + "/" + r.Item
	}
	return strings.TrimSpace(r.Method + " " + r.Upstream)
}
