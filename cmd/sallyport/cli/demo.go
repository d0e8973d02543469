package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/mcpserver"
)

func (a *app) demo() *cobra.Command {
	var exit, verbose, serveNotes bool
	c := &cobra.Command{
		Use:   "demo",
		Short: "Run a local cluster with a scripted tour",
		Long: `Run three nodes, an identity provider and four MCP servers on loopback, with a scripted tour. They keep running until
interrupted and leave no files behind.

The exit status is 0 if every step of the tour passed.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if serveNotes {
				return mcpserver.ServeNotes(c.Context())
			}
			program, err := os.Executable()
			if err != nil {
				return fmt.Errorf("find the path of this program: %w", err)
			}
			return demo.Run(c.Context(), demo.Config{Version: a.version, Executable: program, Out: c.OutOrStdout(), Exit: exit, Verbose: verbose})
		},
	}
	c.Flags().BoolVar(&exit, "exit", false, "exit after the tour")
	c.Flags().BoolVar(&verbose, "verbose", false, "show every request, check and example (the default when output is redirected)")
	c.Flags().BoolVar(&serveNotes, demo.NotesFlag, false, "act as the demo's stdio server")
	c.Flags().Lookup(demo.NotesFlag).Hidden = true
	return c
}
