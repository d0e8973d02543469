package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

func (a *app) tool() *cobra.Command {
	return a.group("tool", "List the tools of servers, accept their definitions, and switch them off",
		a.toolList(), a.toolApprove(), a.toolOff(), a.toolOn())
}

func (a *app) toolList() *cobra.Command {
	var schemas, all bool
	command := adminCommand(&cobra.Command{
		Use:   "list [SERVER | --all]",
		Short: "List tools, and whether their definitions have changed",
		Long: `List tools, and whether their definitions have changed.

With SERVER or --all, fetch the tools now, using each server's shared credential. Where each person has their own account,
this uses yours, if you have signed in with "sallyport login".

Without SERVER or --all, show the tools that the gateway has already seen.`,
		Args: args(0, 1, "a server"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		upstream := strings.Join(args, "")
		if all {
			if err := fetchAllTools(ctx, c, node); err != nil {
				return err
			}
		} else if upstream != "" {
			tools, err := node.FetchTools(ctx, upstream)
			if !client.IsNotFound(err) {
				defer notePin(ctx, c, node, upstream)
			}
			if err == nil && !schemas {
				return a.print(c, map[string]any{"items": tools}, func(t *table) { toolTableWithDescriptions(t, tools) })
			}
			if client.IsNotFound(err) {
				return err
			}
			if err != nil {
				note(c, noteNotFetched, upstream, err)
			}
		}
		tools, err := node.FindTools(ctx, client.ToolQuery{Upstream: upstream, Schemas: schemas})
		if err != nil {
			return err
		}
		return a.print(c, map[string]any{"items": tools}, func(t *table) { toolTable(t, tools) })
	})
	command.Flags().BoolVar(&schemas, "schemas", false, "include the input schemas in -o json and -o yaml")
	command.Flags().BoolVar(&all, "all", false, "fetch the current tools from every server")
	command.PreRunE = func(_ *cobra.Command, given []string) error {
		if all && len(given) > 0 {
			return usagef("--all cannot be combined with a server")
		}
		return nil
	}
	return command
}

const noteNotFetched = "cannot fetch the tools of %s, so showing those that agents have listed: %s"

// fetchAllTools has the node fetch the tools of every upstream. An upstream that fails gets a note, and does not hold up the others.
func fetchAllTools(ctx context.Context, c *cobra.Command, node *client.Client) error {
	upstreams, err := node.List(ctx, manifest.KindUpstream)
	if err != nil {
		return err
	}
	const concurrency = 8
	var running errgroup.Group
	running.SetLimit(concurrency)
	failures := make([]error, len(upstreams))
	for i, u := range upstreams {
		running.Go(func() error {
			_, failures[i] = node.FetchTools(ctx, u.Head().Metadata.Name)
			return ctx.Err()
		})
	}
	if err := running.Wait(); err != nil {
		return err
	}
	for i, err := range failures {
		if err != nil {
			note(c, noteNotFetched, upstreams[i].Head().Metadata.Name, err)
		}
	}
	return nil
}

func (a *app) toolApprove() *cobra.Command {
	var digests []string
	command := adminCommand(&cobra.Command{
		Use:   "approve SERVER [TOOL...] | SERVER/TOOL...",
		Short: "Accept the current definitions of the named tools, or of all changed and new tools",
		Long: `Accept the current definitions of the named tools, or of all changed and new tools.

Just after you set a server's "pin", new tools are accepted automatically. Once you run this command, new tools need approval,
even if this run accepts nothing.`,
		Args: args(1, -1, "a server, and the tools"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		approval := wire.ApproveTools{Upstream: args[0], Names: args[1:], Digests: digests}
		if upstream, _, ok := toolname.Split(args[0]); ok {
			approval.Upstream, approval.Names = upstream, args
		}
		tools, err := node.ApproveTools(ctx, approval)
		if err != nil {
			return err
		}
		defer notePin(ctx, c, node, approval.Upstream)
		return a.print(c, map[string]any{"items": tools}, func(t *table) {
			if len(tools) == 0 {
				t.line("nothing has changed, so there is no definition to accept")
			}
			for _, tool := range tools {
				t.line(tool.Upstream + "/" + tool.Name + " accepted")
			}
			approvalHints(t, tools) // for a tool that has changed again meanwhile
		})
	})
	command.Flags().StringSliceVar(&digests, "digest", nil, "accept only the definitions with these digests, which tool list shows")
	return command
}

// notePin says whether an upstream's pin holds new tools.
func notePin(ctx context.Context, c *cobra.Command, node *client.Client, name string) {
	resource, _, err := node.Get(ctx, manifest.KindUpstream, name)
	if err != nil {
		note(c, "cannot tell whether %s is pinned: %s", name, err)
		return
	}
	switch pin := resource.(*manifest.Upstream).Status.Pin; pin.State {
	case manifest.PinClosed:
		note(c, "the pin of %s is closed, so new tools must be accepted", name)
	case manifest.PinOpen:
		note(c, "the pin of %s is open, so new tools are served without review: %s", name, pin.Reason)
	}
}

// approvalHints writes the commands that approve exactly the changed definitions that were listed.
func approvalHints(t *table, tools []*wire.Tool) {
	for _, tool := range tools {
		if tool.Waits != "" {
			t.line(tool.Name + " waits for review, because " + tool.Waits + ": if so, give the restriction the new name")
		}
		approvalHint(t, tool)
	}
}

func approvalHint(t *table, tool *wire.Tool) {
	if !tool.Approved && tool.Digest != "" {
		t.line("to accept this definition of " + tool.Name + ": sallyport tool approve " + tool.Upstream + " --digest " + tool.Digest)
	}
}

func toolTable(t *table, tools []*wire.Tool) {
	t.row("TOOL", "DEFINITION", "EFFECT HINT", "SEEN")
	for _, tool := range tools {
		t.row(toolCells(tool)...)
	}
	approvalHints(t, tools)
}

// toolTableWithDescriptions prints the table of tools with an extra column for the upstream's description of each tool.
func toolTableWithDescriptions(t *table, tools []*wire.Tool) {
	t.row("TOOL", "DEFINITION", "EFFECT HINT", "SEEN", "DESCRIPTION")
	for _, tool := range tools {
		t.row(append(toolCells(tool), firstLine(tool.Description))...)
	}
	approvalHints(t, tools)
}

func toolCells(tool *wire.Tool) []string {
	state := tool.DefinitionLabel()
	if tool.Off {
		state += ",off" // without a space, so that scripts find the same columns
	}
	return []string{tool.Upstream + "/" + tool.Name, state, effectHint(tool), formatTime(tool.Seen)}
}

func effectHint(tool *wire.Tool) string {
	switch {
	case tool.ReadOnly:
		return "read-only"
	case tool.Destructive:
		return "destructive"
	}
	return "writes"
}
