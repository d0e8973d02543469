package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
)

func (a *app) agent() *cobra.Command {
	return a.group("agent", "Lift the block on suspended or revoked agents", a.agentAdmit())
}

func (a *app) agentAdmit() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "admit AGENT",
		Short: `Lift the block on a suspended or revoked agent, like "admit agent NAME"`,
		Args:  args(1, 1, "an agent"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		agent, err := node.AdmitAgent(ctx, args[0])
		if err != nil {
			return err
		}
		return a.print(c, &agent, func(t *table) { t.line("agent/" + args[0] + " admitted") })
	})
}
