package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin"
)

func (a *app) backup() *cobra.Command {
	return a.group(
		"backup", "Save, inspect and restore archives of the cluster's state", a.backupSave(), a.backupInspect(), a.backupRestore(),
	)
}

func (a *app) backupRestore() *cobra.Command {
	var from archive
	var keepTokens, yes bool
	c := streamingCommand(&cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the cluster's state with that of an archive",
		Long: `Replace the cluster's agents, servers, policies, shared credentials and tokens with those of an archive. The cluster
keeps its nodes, certificate authority, keys and admin tokens, and its users' accounts and sign-ins. The cluster's revocations
stay in force. If the archive is from this cluster, users, groups and existing agents do not regain roles that they lost after the
backup. Agents deleted since then return with their roles, but need new tokens.

The command shows what the restore invalidates and asks for confirmation. Without a terminal it stops after that
preview unless you pass --yes.

All gateway tokens and the archive's admin tokens become invalid, unless you pass --keep-tokens. Do not pass it after a break-in.
If the archive is from this cluster, --keep-tokens also keeps newer tokens of the archived agents.

--key is required unless the archive is from this cluster and the keys have not been rotated since the backup. The key does not
leave this machine.`,
		Args: args(1, 1, "the file with the archive"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		source, kek, err := from.open(ctx, args[0])
		if err != nil {
			return err
		}
		found, err := admin.VerifyBackup(source, kek)
		if err != nil {
			return err
		}
		leader, target, err := node.Leader(ctx)
		if err != nil {
			return err
		}
		var keyrings map[string][]byte
		if kek != nil {
			if keyrings, err = found.KeyringsFor(target); err != nil {
				return err
			}
		}
		status, err := leader.Status(ctx)
		if err != nil {
			return err
		}
		note(c, "restoring the archive into %s", describeTarget(status))
		foreseen, err := leader.DryRunRestore(ctx, source, keyrings, keepTokens)
		if err != nil {
			return err
		}
		noteRestorePreview(c, foreseen, keepTokens)
		if !yes {
			if err := confirmPreview(c, "replace the cluster's state with the archive"); err != nil {
				return err
			}
		}
		restored, err := leader.Restore(ctx, source, keyrings, keepTokens)
		if err != nil {
			return err
		}
		return a.print(c, restored, func(t *table) {
			printRestored(t, restored, foreseen.Preview)
			for _, line := range stepsAfterRestore(foreseen, status, mayOpenBackups(kek, from.key, status.BackupKeys)).lines() {
				t.line(line)
			}
		})
	})
	restore := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		err := restore(c, args)
		if _, canAsk := terminal(c); !yes && !canAsk {
			return usagef("%v", err) // a missing --yes has one exit code, whether or not the preview succeeds
		}
		return err
	}
	from.flags(c)
	c.Flags().BoolVar(&keepTokens, "keep-tokens", false, "keep the archive's tokens valid, unless the cluster knows they were revoked")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

// noteRestorePreview prints the dry run of a restore: the tokens, accounts, users, roles and rules that it would affect.
func noteRestorePreview(c *cobra.Command, r wire.Restored, keepTokens bool) {
	f := r.Preview
	if f == nil {
		note(c, "the leader sent no preview of the effects of the restore")
		return
	}
	note(c, "agents that lose their tokens: %d (gateway tokens that become invalid: %d, admin tokens: %d)",
		f.Ends.Agents, f.Ends.Gateway, f.Ends.Admin)
	if !keepTokens && f.Keepable != (wire.Tokens{}) {
		note(c, "--keep-tokens would keep valid: %d gateway tokens, %d admin tokens", f.Keepable.Gateway, f.Keepable.Admin)
	}
	for _, token := range f.NewerTokens {
		note(c, "issued since the backup, and stays valid: token %s", token)
	}
	if more := f.NewerTokenCount - len(f.NewerTokens); more > 0 {
		note(c, "issued since the backup, and stay valid: %d more tokens", more)
	}
	noteSurvival(c, r.Accounts)
	for _, n := range r.Unconfirmed {
		note(c, "%s", wire.DescribeUnconfirmed(n))
	}
	for _, who := range r.RolesLeftOut {
		note(c, "removed since the backup and not restored: role %s", who)
	}
	for _, name := range f.Rules {
		note(c, "reverts to its state in the archive: %s", name)
	}
}

func printRestored(t *table, r wire.Restored, preview *wire.Foreseen) {
	n := r.Records
	t.line(fmt.Sprintf("restored cluster %s as of %s (index %d in the archive, %d now, incarnation %d)", r.Archive.Cluster,
		r.Archive.Time.Local().Format(time.RFC3339), r.Archive.Index, r.Index, r.Incarnation))
	t.line(fmt.Sprintf("there are now %d agents, %d servers, %d policies, %d credentials", n.Agents, n.Upstreams, n.Policies, n.Credentials))
	t.line(
		fmt.Sprintf("now invalid: %d gateway tokens and %d admin tokens of the archive", r.GatewayTokensRefused, r.AdminTokensRefused),
	)
	// The preview counts the tokens that stop working, whereas the result counts those of the archive that do not work.
	if preview != nil && (preview.Ends.Gateway < r.GatewayTokensRefused || preview.Ends.Admin < r.AdminTokensRefused) {
		t.line("the preview left out those that were already revoked or expired")
	}
	if preview != nil && preview.Ends.Gateway > r.GatewayTokensRefused {
		t.line("also invalid, and counted in the preview: gateway tokens that the archive lacks")
	}
	for _, who := range r.RolesLeftOut {
		t.line("removed since the backup and not restored: role " + who)
	}
	for _, id := range r.CredentialsRevoked {
		t.line("stays revoked: credential " + id)
	}
	for _, id := range r.CredentialsEmpty {
		t.line("without a value: credential " + id)
	}
	for _, text := range r.Lost {
		t.line("not restored: " + text)
	}
}
