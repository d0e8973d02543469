package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) toolOff() *cobra.Command {
	s := &wire.ToolSwitch{State: wire.SwitchOff}
	c := a.switchCommand(s, &cobra.Command{
		Use:   "off SERVER/TOOL",
		Short: "Switch a tool off for all people and agents",
		Long: `Deny a tool to all present and future callers, whatever other rules permit. The rule is stored as a separate policy. In
TOOL, * is a wildcard. The command shows who loses the tool, and at a terminal asks for confirmation.

Calls that are running will finish. To cancel all running calls to the server, use "revoke server".`,
	})
	c.Flags().BoolVar(&s.AllowUnknown, "allow-unknown", false, "switch the tool off even if the server has not listed it yet")
	return c
}

func (a *app) toolOn() *cobra.Command {
	return a.switchCommand(&wire.ToolSwitch{State: wire.SwitchOn}, &cobra.Command{
		Use:   "on SERVER/TOOL",
		Short: "Switch a tool on again",
		Long: `Delete the policy that "tool off" wrote, so that the other rules decide again. The command shows who gets the tool back,
and names other rules that deny it. At a terminal, it asks before it changes anything.`,
	})
}

func (a *app) switchCommand(s *wire.ToolSwitch, command *cobra.Command) *cobra.Command {
	var f accessFlags
	f.addTerms(command)
	command.Args = args(1, 1, "a tool, as SERVER/TOOL")
	return streamingCommand(command, func(ctx context.Context, c *cobra.Command, node *client.Client, targets []string) (err error) {
		s.Upstream, s.Tool, err = splitTarget(targets[0])
		if err != nil || s.Tool == "" {
			return usagef("%q names no tool: write SERVER/TOOL. For a whole server, use `revoke server` and `admit server`", targets[0])
		}
		return a.changeAccess(ctx, c, f, func(ctx context.Context, terms wire.AccessTerms, dryRun bool) (wire.AccessAnswer, error) {
			return node.SwitchTool(ctx, wire.SwitchRequest{ToolSwitch: *s, AccessTerms: terms}, dryRun)
		})
	})
}
