package cli

import (
	"context"
	"io"

	"github.com/sallyport-gateway/sallyport/api/client"
)

// simulatedNode is the context key of the client that Simulate was given.
type simulatedNode struct{}

// Simulate runs an administrator's command against a server.Simulated node, which has no address to dial. It returns the exit status.
func Simulate(ctx context.Context, node *client.Client, args []string, in io.Reader, out, errOut io.Writer) int {
	return run(context.WithValue(ctx, simulatedNode{}, node), Build{Version: "simulated"}, args, in, out, errOut)
}
