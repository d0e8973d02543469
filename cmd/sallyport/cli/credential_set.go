package cli

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/textproto"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) credentialSet() *cobra.Command {
	var path string
	c := adminCommand(&cobra.Command{
		Use:   "set ID",
		Short: "Store a user's keys for a server with eachUser",
		Long: `Store a user's personal API keys for a server that sets eachUser.

The input has one line of the form "Header: value" for each header that users enter.`,
		Args: args(1, 1, credentialArg),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		text, err := readInput(path, manifest.MaxBytes, c.InOrStdin())
		if err != nil {
			return err
		}
		header, err := textproto.NewReader(bufio.NewReader(strings.NewReader(strings.TrimSpace(string(text))))).ReadMIMEHeader()
		if !errors.Is(err, io.EOF) { // the error would quote the line, and so the key
			return errors.New(`the input must have one line of the form "Header: value" for each key, and no empty lines`)
		}
		keys := wire.PersonalKeys{Headers: map[string]string{}}
		for name := range header {
			keys.Headers[name] = header.Get(name)
		}
		stored, err := node.SetPersonalKeys(ctx, args[0], keys)
		if err != nil {
			return err
		}
		return a.print(c, stored, func(t *table) { t.line("stored the keys of " + stored.ID) })
	})
	c.Flags().StringVarP(&path, "filename", "f", "-", "file with the keys, - for stdin")
	return c
}
