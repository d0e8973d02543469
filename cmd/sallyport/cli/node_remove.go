package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) nodeLeave() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "leave",
		Short: "Make a node leave its cluster permanently and stop",
		Long: `Make the addressed node leave its cluster permanently and stop. It refuses new calls, transfers leadership,
finishes running calls and token refreshes, and is removed. If the cluster cannot store the refreshed tokens or the node's audit
records, the command fails and the node serves again.

The node's id cannot be reused. To stop a node temporarily, stop its process instead.

Clients' sessions continue. Wipe the node's disk afterwards, because it still holds the session key: see "node remove".
If the command names audit records that exist only on that disk, save them first.

--data-dir always addresses the node of that directory, even behind a load balancer.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		s, err := node.Status(ctx)
		if err != nil {
			return err
		}
		note(c, "node %s at %s is leaving cluster %s", s.ID, s.URL, s.ClusterID)
		auditLoss, err := node.Leave(ctx)
		if err != nil {
			return err
		}
		note(c, "the node has left the cluster and is stopping")
		if retired := wire.RetireBackupKey(s.BackupKeys, s.ID); retired != nil {
			note(c, "%s", retired.Notice())
		}
		if auditLoss != "" {
			note(c, `warning: %s: keep the folder "audit" of its data directory`, auditLoss)
		}
		for _, line := range describeSessions(s.ID, s, false, auditLoss != "") {
			note(c, "%s", line)
		}
		return nil
	})
}

func (a *app) nodeRemove() *cobra.Command {
	var options client.RemovalOptions
	c := adminCommand(&cobra.Command{
		Use:   "remove ID",
		Short: "Remove a node permanently, dead or alive",
		Long: `Remove a node permanently, dead or alive. Its connections are closed, and the keys with which it could decrypt credentials
are rotated. Its id cannot be reused, but its machine can join again with a reusable join token or as a pod.

A running voter first gets up to 40 seconds to finish its token refreshes. --force and --compromised do not wait, so the users
of those accounts may have to connect again.

The voters keep their copies of the node's audit log. The command says which records those may lack.

A node that is cut off does not learn of its removal, and serves calls for as long as onStale allows. Until then, "revoke --wait"
fails. If you know that the node will never run again, add --switched-off. That works after the removal, too.

Wipe the node's disk, because the key that protects clients' sessions stays in use. Anyone with the disk and its key-encryption
key can decrypt captured cookies. With a valid token too, they can forge session ids, task ids and invitations to connect
accounts.

--compromised ends all sessions, revokes the join token or bars the pod, and lists the credentials and tokens that the
node could read. For a voter, it also withdraws the signing keys, which invalidates all access tokens and identity assertions.
It works for a node that has already left, too.`,
		Args: args(1, 1, "the id of a node"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		members, err := node.Members(ctx)
		if err != nil {
			return err
		}
		before, err := node.Status(ctx)
		if err != nil {
			return err
		}
		var sessions []string
		if i := slices.IndexFunc(members, func(m *wire.Member) bool { return m.ID == args[0] }); i >= 0 {
			note(c, "removing node %s at %s from %s", args[0], members[i].URL, describeTarget(before))
			sessions = describeSessions(args[0], before, options.Compromised, false)
		} else if options.Compromised {
			sessions = []string{"all MCP sessions end within seconds, unless the node's earlier removal has ended them"}
		}
		removal, err := node.RemoveMember(ctx, args[0], options)
		if err != nil {
			return err
		}
		err = a.print(c, removal, func(t *table) {
			t.line("removed " + args[0])
			printExposed(t, removal.Exposed, options.Compromised)
			for _, line := range removal.Lines() {
				t.line(line)
			}
		})
		for _, line := range sessions {
			note(c, "%s", line)
		}
		return err
	})
	c.Flags().BoolVar(&options.Force, "force", false,
		"do not wait for the node, and remove it even if no majority of live voters would remain")
	c.Flags().BoolVar(&options.Compromised, "compromised", false,
		"also end all sessions, stop the machine from rejoining, and list the secrets it could read")
	c.Flags().BoolVar(&options.SwitchedOff, "switched-off", false,
		"declare that the node will never run again, so that revocations do not count it")
	return c
}

// printExposed names the credentials only if they must be replaced, because a company has thousands.
func printExposed(t *table, credentials []string, isCompromised bool) {
	switch {
	case isCompromised:
		for _, id := range credentials {
			t.line("the node could decrypt credential " + id)
		}
	case len(credentials) > 0:
		t.line(fmt.Sprintf("credentials that the node could decrypt: %d (-o json lists them)", len(credentials)))
	}
}

// describeSessions tells what the removal of a member does to clients' sessions. before is the status from before the removal.
// hasOnlyRecords is set if some audit records are known to exist only on the member's disk.
func describeSessions(id string, before wire.Status, isCompromised, hasOnlyRecords bool) []string {
	const ended = "all MCP sessions end within seconds, and many clients must then be restarted"
	if isCompromised {
		return []string{ended}
	}
	var lines []string
	if before.PendingUpgrade.LacksOlderFeatures() {
		lines = append(lines, "if the unfinished upgrade began at 0.5.0 or older, "+ended)
	}
	advice := "wipe the node's disk"
	if hasOnlyRecords {
		advice = "guard the node's disk"
	}
	return append(lines,
		advice+", because its session key is still in use, and can decrypt cookies and forge session ids",
		"if the disk may be in other hands, run `sallyport node remove "+id+" --compromised`, which ends all sessions",
	)
}
