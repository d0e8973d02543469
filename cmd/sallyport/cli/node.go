package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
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
		Long: `List the cluster's nodes and their health. Only the leader reports every node's lag, staleness and readiness. Any other
node reports these for itself, and whether its peers seem alive. -o json shows why a node is not serving.

A node waiting to become a voter is listed as "joining", or as "non-voter" if the leader cannot reach it. After a recovery, the lost
voters are listed as "non-voter".`,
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
		t.row(m.ID, m.Role, m.Region, memberState(m), memberHealth(m), indexCell(m.Applied), lag(m), durationCell(m.Staleness), m.Version,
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

// noteTarget prints which cluster a command is about to change, and through which node. change is a printf format for the start of the
// line.
func noteTarget(ctx context.Context, c *cobra.Command, node *client.Client, change string, args ...any) error {
	s, err := node.Status(ctx)
	if err == nil {
		note(c, change+" %s", append(args, describeTarget(s))...)
	}
	return err
}

func describeTarget(s wire.Status) string {
	return fmt.Sprintf("cluster %s, through node %s at %s", s.ClusterID, s.ID, s.URL)
}

func (a *app) nodePromote() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "promote ID",
		Short: "Promote an edge to a voter",
		Long:  "Promote an edge to a voter. It receives all encryption keys, and can vote once it has been stable for a few seconds.",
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

// memberHealth replaces the API's "left", which reads as if the node were no longer a member.
func memberHealth(m *wire.Member) string {
	if m.Health == "left" {
		return "shut down"
	}
	return m.Health
}
