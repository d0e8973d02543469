package cli

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/keys/kms"
)

func (a *app) keysRewrap() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "rewrap URL|FILE --data-dir DIR",
		Short: "Move a running node's key to a key management service, or back to a file",
		Long: `Move the key-encryption key of a running node to a key management service, to another one, or back to a file. URL begins
with awskms://, gcpkms://, azurekeyvault:// or hashivault://. The node calls the service with the credentials in its own environment.

The key stays the same and the node keeps serving. A move to a service deletes the key file. Change --key before the next start.`,
		Args: args(1, 1, "the URL of a key in a service, or a file"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) (err error) {
		to := wire.RewrapRequest{Key: args[0]}
		if !kms.IsURL(to.Key) {
			to.Key, err = crypto.KEKPath(to.Key)
			if err != nil {
				return err
			}
			to.Key, err = filepath.Abs(to.Key) // the node has a different working directory
			if err != nil {
				return err
			}
		}
		if err := node.Rewrap(ctx, to); err != nil {
			return err
		}
		return a.print(c, to, func(t *table) {
			t.line(fmt.Sprintf("moved the key: start the node with --key %q from now on, and save a new backup", to.Key))
		})
	})
}
