package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func (a *app) node() *cobra.Command {
	return a.group("node", "Run nodes and manage the cluster", a.nodeStart(), a.nodeJoin(), a.nodeStatus(), a.nodeList(),
		a.nodeLeave(), a.nodeRemove(), a.nodePromote(), a.nodeTransfer(), a.nodeRecover(), a.nodeMarkRolledBack(), a.nodeToken())
}

func (a *app) nodeStatus() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "status",
		Short: "Show a node's status",
		Long:  "Show a node's status and health conditions. The exit status is 1 if the node is not ready to serve.",
		Args:  noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		s, err := node.Status(ctx)
		if err != nil {
			return err
		}
		err = a.print(c, s, func(t *table) {
			t.row("node", s.ID)
			t.row("version", s.Version)
			t.row("url", s.URL)
			t.row("region", s.Region)
			t.row("role", s.Role)
			t.row("has a vote", fmt.Sprint(s.Voter))
			t.row("cluster", s.ClusterID)
			t.row("state", s.State)
			t.row("leader", s.Leader)
			t.row("ready", fmt.Sprint(s.Ready))
			conditionRows(t, s)
			pendingUpgradeRows(t, s.PendingUpgrade)
			t.row("log", fmt.Sprintf("applied %d of %d, term %d", s.AppliedIndex, s.CommitIndex, s.Term))
			staleness := "unknown"
			if s.Staleness > 0 {
				staleness = time.Duration(s.Staleness).Round(time.Millisecond).String()
			}
			t.row("staleness", fmt.Sprintf("%s (limit %s)", staleness, time.Duration(s.MaxStaleness)))
			t.row("started", formatTime(s.Started))
		})
		if err == nil && !s.Ready {
			err = errors.New("the node is not ready: " + strings.Join(s.Problems, "; "))
		}
		return err
	})
}

func (a *app) nodeList() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "list",
		Short: "List the cluster's nodes and their health",
		Long: `List the cluster's nodes and their health. The leader reports every node's lag, staleness and readiness. Other nodes
report their own, and whether their peers seem alive. -o json shows why a node is not serving.

The leader lists a voter without a vote as "joining" while it hears from it. Otherwise the state is "non-voter", as
for the lost voters after a recovery.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		members, err := node.Members(ctx)
		if err != nil {
			return err
		}
		return a.print(c, map[string]any{"items": members}, func(t *table) { memberTable(t, members) })
	})
}

func memberTable(t *table, members []*wire.Member) {
	t.row("ID", "ROLE", "REGION", "STATE", "HEALTH", "INDEX", "LAG", "STALENESS", "VERSION", "CERTIFICATE", "URL", "SERVING")
	for _, m := range members {
		t.row(m.ID, m.Role, m.Region, memberState(m), m.Health, indexCell(m.Applied), lag(m), durationCell(m.Staleness), m.Version,
			"until "+m.CertificateExpires.Format(time.DateOnly), m.URL, m.Serving)
	}
}

func memberState(m *wire.Member) string {
	switch {
	case m.Leader:
		return "leader"
	case m.Voter:
		return "voter"
	case m.Role == "voter" && !m.IsAbsent():
		return "joining"
	default:
		return "non-voter"
	}
}

func indexCell(index uint64) string {
	if index == 0 {
		return "-"
	}
	return fmt.Sprint(index)
}

func lag(m *wire.Member) string {
	if m.Applied == 0 {
		return "-"
	}
	return fmt.Sprint(m.Lag)
}

func durationCell(d manifest.Duration) string {
	if d == 0 {
		return "-"
	}
	return time.Duration(d).Round(time.Millisecond).String()
}

func (a *app) nodeLeave() *cobra.Command {
	return nodeCommand(&cobra.Command{
		Use:   "leave",
		Short: "Make a node leave its cluster permanently and stop",
		Long: `Make the addressed node leave its cluster permanently and stop. It transfers leadership, finishes running calls and is
removed. Its id cannot be reused. To stop a node temporarily, stop its process instead.

--data-dir always addresses the node of that directory, even behind a load balancer.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		s, err := node.Status(ctx)
		if err != nil {
			return err
		}
		note(c, "node %s at %s is leaving cluster %s", s.ID, s.URL, s.ClusterID)
		if err := node.Leave(ctx); err != nil {
			return err
		}
		note(c, "the node has left the cluster and is stopping")
		if retired := wire.RetireBackupKey(s.BackupKeys, s.ID); retired != nil {
			note(c, "%s", retired.Notice())
		}
		return nil
	})
}

func (a *app) nodeRemove() *cobra.Command {
	var force, compromised bool
	c := adminCommand(&cobra.Command{
		Use:   "remove ID",
		Short: "Remove a node permanently, dead or alive",
		Long: `Remove a node permanently, dead or alive. Its connections are closed and the keys that it held are rotated. The command
lists the credentials that the node could decrypt: if it was compromised, replace them at their source. Its id cannot be
reused, but its machine can join again with a reusable join token or as a pod. The command names that token or pod.

--compromised first revokes that token or bars that pod, and lists the tokens that passed through the node. For
a voter, it also withdraws the signing keys, which ends all access tokens and identity assertions.`,
		Args: args(1, 1, "the id of a node"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		members, err := node.Members(ctx)
		if err != nil {
			return err
		}
		for _, m := range members {
			if m.ID == args[0] {
				err = noteTarget(ctx, c, node, "removing node %s at %s from", m.ID, m.URL)
			}
		}
		if err != nil {
			return err
		}
		removal, err := node.RemoveMember(ctx, args[0], force, compromised)
		if err != nil {
			return err
		}
		return a.print(c, removal, func(t *table) {
			t.line("removed " + args[0])
			for _, id := range removal.Exposed {
				t.line("the node could decrypt credential " + id)
			}
			for _, line := range removal.Lines() {
				t.line(line)
			}
		})
	})
	c.Flags().BoolVar(&force, "force", false, "remove the node even if no majority of live voters would remain")
	c.Flags().BoolVar(&compromised, "compromised", false, "also revoke its join token or bar its pod, and list the tokens that it saw")
	return c
}

// noteTarget prints which cluster a command is about to change, and through which node. change is a printf format for the start of the
// line.
func noteTarget(ctx context.Context, c *cobra.Command, node *client.Client, change string, args ...any) error {
	s, err := node.Status(ctx)
	if err == nil {
		note(c, change+" cluster %s, through node %s at %s", append(args, s.ClusterID, s.ID, s.URL)...)
	}
	return err
}

func (a *app) nodePromote() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "promote ID",
		Short: "Promote an edge to a voter",
		Long:  "Promote an edge to a voter. It receives a voter's keys and certificate, and its vote once it has been stable for a few seconds.",
		Args:  args(1, 1, "the id of a node"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		if err := node.PromoteMember(ctx, args[0]); err != nil {
			return err
		}
		note(c, "%s is being promoted to voter; `sallyport node list` shows when it has its vote", args[0])
		return nil
	})
}

func (a *app) nodeTransfer() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "transfer [ID]",
		Short: "Transfer leadership to another voter",
		Args:  args(0, 1, "the id of a voter"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		if err := node.Transfer(ctx, strings.Join(args, "")); err != nil {
			return err
		}
		note(c, "leadership was transferred")
		return nil
	})
}
