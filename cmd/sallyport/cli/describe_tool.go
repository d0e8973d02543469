package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// toolDescription has the tool's definition under "resource", as the descriptions of all other kinds do.
type toolDescription struct {
	Resource *wire.Tool `json:"resource,omitempty"`
	wire.ToolReport
}

func (a *app) describeTool(ctx context.Context, c *cobra.Command, node *client.Client, name string) error {
	name, err := resolveAlias(ctx, node, name)
	if err != nil {
		return err
	}
	r, err := node.ToolReport(ctx, name, client.Page{Limit: maxAccessItems})
	if err != nil {
		return err
	}
	if isKnown := r.Definition != nil || r.Usage != nil || r.Off; !isKnown { // a client can call a tool without listing it
		return fmt.Errorf("there is no tool %q among the listed ones: `sallyport tool list --all` fetches the tools of all servers", name)
	}
	d := toolDescription{Resource: r.Definition, ToolReport: r}
	d.Definition = nil
	return a.print(c, d, func(t *table) {
		toolSummary(t, r)
		t.section("Use in the last 30 days:")
		toolUsageLines(t, r)
		t.section("Latest failures:")
		toolFailureLines(t, r)
		t.section("Who may use it:") // last, because the list can be long
		toolAccessLines(t, r)
	})
}

func toolSummary(t *table, r wire.ToolReport) {
	t.row("tool", r.ID())
	tool := r.Definition
	if r.Off {
		t.row("switch", "off: every call is denied")
	} else if tool != nil {
		t.row("switch", "on")
	}
	if r.Stopped {
		t.row("server", "stopped: every call is denied")
	}
	if tool == nil {
		t.section("Definition: unknown")
		t.line(r.DescribeDefinition())
		return
	}
	t.row("effect hint", effectHint(tool))
	t.row("seen", formatTime(tool.Seen))
	t.section("Definition: " + tool.DefinitionLabel())
	t.line(r.DescribeDefinition())
	approvalHint(t, tool)
	definitionLines(t, tool.Description, tool.InputSchema)
	if earlier := tool.ApprovedVersion; earlier != nil {
		t.section("Earlier definition:")
		definitionLines(t, earlier.Description, earlier.InputSchema)
	}
}

// definitionLines marks each line of the server's text, so that a description cannot pass for a section of the report.
func definitionLines(t *table, description string, schema json.RawMessage) {
	var indented bytes.Buffer
	_ = json.Indent(&indented, schema, "", "  ") // fails only if there is no schema
	for _, part := range [][2]string{{"description", description}, {"input schema", indented.String()}} {
		label, text := part[0], part[1]
		if text == "" {
			t.line("  no " + label + " is stored")
			continue
		}
		t.line("  " + label + ":")
		for line := range strings.Lines(text) {
			t.line("  | " + strings.TrimRight(line, "\r\n"))
		}
	}
}

func toolUsageLines(t *table, r wire.ToolReport) {
	if r.Usage == nil {
		t.line(r.Gaps.Usage)
		return
	}
	t.line("Calls: " + describeUsageTotal(*r.Usage))
	missingNodeLines(t, r.Usage.Missing)
	if r.Usage.Incomplete {
		t.line("warning: there were too many names to count each apart, so some calls may be missing")
	}
	byAgent := wire.UsageTable{By: "agent", Usage: *r.Usage}
	byAgent.Omitted = 0 // the table would recommend a flag that this command lacks
	writeUsageTable(t, byAgent)
	if r.Usage.Omitted > 0 {
		t.line(fmt.Sprintf("and %d more, which `sallyport usage` can show", r.Usage.Omitted))
	}
}

func toolFailureLines(t *table, r wire.ToolReport) {
	if r.Failures == nil {
		t.line(r.Gaps.Failures)
		return
	}
	if len(r.Failures.Records)+len(r.Failures.Missing) == 0 {
		t.line("The audit log has none from the last 7 days.")
	}
	for _, call := range slices.Backward(r.Failures.Records) {
		t.line(fmt.Sprintf("  %s  %s, by %s, id %s", formatTime(call.Time), call.Status, cmp.Or(call.Caller, call.Agent), call.ID))
		t.line("    " + call.Explanation())
	}
	if r.Failures.Older != "" {
		t.line("`sallyport audit search --only failures` has the earlier ones")
	}
	missingNodeLines(t, r.Failures.Missing)
}

func missingNodeLines(t *table, missing map[string]string) {
	for _, node := range slices.Sorted(maps.Keys(missing)) {
		t.line("warning: the calls at node " + node + " are missing: " + missing[node])
	}
}

func toolAccessLines(t *table, r wire.ToolReport) {
	if r.Access == nil {
		t.line(r.Gaps.Access)
		return
	}
	accessRows(t, r.Access)
	if r.Access.Next != "" {
		t.line("note: The list ends at " + r.Access.Next + ". The console has the rest.")
	}
}
