package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/mcpserver"
)

func sampleServerCommand() *cobra.Command {
	var address string
	c := &cobra.Command{
		Use:   "sample-server",
		Short: "Run an MCP server to try the gateway with",
		Long: `Run an MCP server to try the gateway with, until interrupted. /mcp has the tool greet. /crm has fictitious customers, and
requires the header "Authorization: Bearer ` + mcpserver.SampleKey + `".`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			listener, err := new(net.ListenConfig).Listen(c.Context(), "tcp", address)
			if err != nil {
				return fmt.Errorf("%w: free the address or give another --listen", err)
			}
			server := &http.Server{Handler: mcpserver.Sample(), ReadHeaderTimeout: 10 * time.Second}
			defer context.AfterFunc(c.Context(), func() { _ = server.Close() })()
			note(c, "the sample server is at http://%s/mcp", listener.Addr())
			if err := server.Serve(listener); c.Context().Err() == nil {
				return err
			}
			return nil
		},
	}
	c.Flags().StringVar(&address, "listen", "127.0.0.1:3000", "address to listen on, host:port")
	return c
}
