package cli

import (
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/bridge"
)

// reportStartupError reports a startup error to the MCP client in response to its requests, and then returns the error. If the command just
// exited, the client would show only "connection closed". It does not wait for requests if stdin is a terminal.
func reportStartupError(c *cobra.Command, reason error) error {
	if in, ok := c.InOrStdin().(*os.File); !ok || !term.IsTerminal(int(in.Fd())) {
		bridge.Explain(c.Context(), c.InOrStdin(), c.OutOrStdout(), withAdvice(reason))
	}
	return reason
}
