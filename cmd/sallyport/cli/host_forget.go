package cli

import (
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
)

func hostForgetCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "forget FILE NAME",
		Short: "Remove the files that a host keeps for a user or an agent",
		Long: `Remove the directories that "sallyport host FILE" keeps for a caller. NAME is a user (IDP#SUB) or an agent. An agent's
directories include those that it has for each user. First revoke the caller, so that its processes stop. Run this command as the
host's system user. The host may keep running.`,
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
