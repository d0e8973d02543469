package cli

import (
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
)

func hostForgetCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "forget FILE NAME",
		Short: "Remove the files that a host keeps for a user or an agent",
		Long: `Remove the home, temporary and working directories that the host of FILE keeps for a user, written as IDP#SUB, or for
an agent and all its users. Run it as the host's user, once a revocation has ended their processes. The host may keep running.`,
		Args: args(2, 2, "the host's file, and a user or an agent"),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := host.Load(args[0])
			if err != nil {
				return err
			}
			callers, err := host.Forget(cfg, args[1])
			if err == nil {
				note(c, "removed the files of %s (callers: %d)", args[1], callers)
			}
			return err
		},
	}
}
