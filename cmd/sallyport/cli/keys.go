package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
)

func (a *app) keys() *cobra.Command {
	return a.group("keys", "Inspect and rotate the cluster's encryption keys", a.keysStatus(), a.keysRotate(), a.keysRewrap())
}

func (a *app) keysStatus() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "status",
		Short: "Show the keyrings, the use of each key, and the progress of a rotation",
		Args:  noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		status, err := node.KeyStatus(ctx)
		if err != nil {
			return err
		}
		return a.print(c, status, func(t *table) {
			t.row("KEYRING", "KEY", "PRIMARY", "SINCE", "VALUES", "HELD BY", "ROTATION")
			for _, r := range status.Items {
				for i, k := range r.Keys {
					holders, step, primary := "", "", ""
					if i == 0 {
						holders, step = strings.Join(r.Holders, ","), strings.TrimSpace(r.Step+" "+r.Blocked)
					}
					if k.Primary {
						primary = "yes"
					}
					t.row(r.Name, fmt.Sprint(k.ID), primary, formatTime(k.Since), fmt.Sprint(k.Values), holders, step)
				}
			}
			if ca := status.Authority; ca != nil {
				t.line("")
				t.line("certificate authority: " + ca.Step + ": " + ca.Next)
			}
			if status.CAFingerprint != "" {
				t.line("fingerprint of ca.pem: " + status.CAFingerprint)
			}
		})
	})
}

func (a *app) keysRotate() *cobra.Command {
	const maxKeyrings = 64
	var force bool
	rotate := adminCommand(&cobra.Command{
		Use:   "rotate [KEYRING...]",
		Short: "Start rotating the named keyrings, or all of them",
		Long: `Start rotating the named keyrings, or all of them. In the background, the leader distributes a new key, re-encrypts
everything, and drops the old key once it is unused. "keys status" shows the progress.

"keys rotate ca" replaces the cluster's certificate authority in three steps, one each time you run it. The first announces the
new CA, which you then give to clients. The second starts signing with it. The third stops trusting the old CA. The second step is
refused for 24 hours after the first, unless you confirm with --force that all clients have the new CA.`,
		Args: args(0, maxKeyrings, "the names of keyrings"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, names []string) error {
		authority := slices.Equal(names, []string{"ca"})
		if force && !authority {
			return usagef("--force applies only to `keys rotate ca`")
		}
		what := cmp.Or(strings.Join(names, ", "), "all keyrings")
		if err := noteTarget(ctx, c, node, "rotating the keys (%s) of", what); err != nil {
			return err
		}
		if authority {
			step, err := node.RotateCA(ctx, force)
			if err != nil {
				return err
			}
			return a.print(c, step, func(t *table) { t.line(step.Step + ": " + step.Next) })
		}
		if err := node.RotateKeys(ctx, names); err != nil {
			return err
		}
		note(c, "the rotation has begun; `sallyport keys status` shows its progress")
		return nil
	})
	rotate.Flags().BoolVar(&force, "force", false, "sign with the new CA now, although clients may not trust it yet")
	return rotate
}
