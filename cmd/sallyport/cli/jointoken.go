package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/loopback"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

func (a *app) nodeToken() *cobra.Command {
	return a.group("token", "Manage join tokens", a.nodeTokenCreate(), a.nodeTokenList(), a.nodeTokenDelete())
}

func (a *app) nodeTokenCreate() *cobra.Command {
	var role, file, sharedName string
	var uses int
	var ttl time.Duration
	var regions []string
	c := adminCommand(&cobra.Command{
		Use:   "create --role voter|edge",
		Short: "Create a join token; it is shown only once",
		Args:  noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		issued, err := node.CreateJoinToken(ctx, wire.JoinTokenRequest{
			Role: role, TTL: manifest.Duration(ttl), Regions: regions, Uses: uses, SharedName: sharedName,
		})
		if err != nil {
			return err
		}
		nodes := "one node"
		if issued.Uses > 1 {
			nodes = fmt.Sprint(issued.Uses, " nodes")
		}
		note(c, "join token %s for %s with the role %s, expires %s", issued.ID, nodes, issued.Role, formatTime(issued.Expires))
		for _, warning := range issued.Warnings {
			note(c, "warning: %s", warning)
		}
		noteJoinCommands(ctx, c, node, issued.JoinToken)
		if file != "" {
			return os.WriteFile(file, []byte(issued.Text+"\n"), 0o600)
		}
		return a.print(c, issued, func(t *table) { t.line(issued.Text) })
	})
	c.PreRunE = func(*cobra.Command, []string) error {
		if role != "voter" && role != "edge" {
			return usagef("--role must be voter or edge")
		}
		return nil
	}
	c.Flags().StringVar(&role, "role", "", "voter: takes part in elections and holds all keys; edge: serves its region and forwards writes")
	timetext.DurationFlag(c.Flags(), &ttl, "ttl", 10*time.Minute, "lifetime: at most 24h, or 365d with --uses")
	c.Flags().IntVar(&uses, "uses", 0, "how many nodes may use the token; only edges can share one (default: 1)")
	c.Flags().StringVar(&file, "file", "", "write the token to this file, for --join-token-file, instead of printing it")
	c.Flags().StringVar(&sharedName, "shared-name", "",
		"let the edge advertise `HOST` even though publicURL or another node uses that name; the edge can then impersonate that host")
	c.Flags().StringArrayVar(&regions, "region", nil, "the node must be in this region; may be repeated (default: any)")
	return c
}

// noteJoinCommands prints how to use a token. The commands have a placeholder for it, because stderr often goes to a log.
func noteJoinCommands(ctx context.Context, c *cobra.Command, node *client.Client, token wire.JoinToken) {
	members, _ := node.Members(ctx) // the token exists, so a failure must not keep it from being printed
	i := slices.IndexFunc(members, func(m *wire.Member) bool { return m.Leader })
	if i < 0 {
		return
	}
	leader, region := members[i], members[i].Region
	if len(token.Regions) > 0 {
		region = token.Regions[0]
	}
	join := "sallyport node join " + leader.ClusterAddr + " --token TOKEN --region " + region
	var host string
	if loopback.IsURL("https://" + leader.ClusterAddr) {
		host = "127.0.0.1"
		note(c, "other machines cannot join while node %s has the cluster address %s: they need a --cluster-listen that they can reach",
			leader.ID, leader.ClusterAddr)
	} else {
		note(c, "on the new node's machine, run:")
		note(c, "  %s --data-dir /var/lib/sallyport", join)
	}
	// Unused tokens count too, so that tokens that are created in a row get different ports.
	number := len(members) + 1
	tokens, _ := node.JoinTokens(ctx)
	for _, other := range tokens {
		if other.ID != token.ID && other.UsedBy == "" {
			number++
		}
	}
	offset := 10 * (number - 1)
	note(c, "to try it on a machine that already has a node, run:")
	note(c, "  %s --data-dir ~/sallyport-node%d --listen 127.0.0.1:%d --cluster-listen %s:%d --gossip-listen %s:%d --ops-listen 127.0.0.1:%d",
		join, number, 8443+offset, host, 7443+offset, host, 7444+offset, 9443+offset)
}

func (a *app) nodeTokenList() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "list",
		Short: "List join tokens, without their secrets",
		Args:  noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		tokens, err := node.JoinTokens(ctx)
		if err != nil {
			return err
		}
		return a.print(c, map[string]any{"items": tokens}, func(t *table) {
			t.row("ID", "ROLE", "REGIONS", "EXPIRES", "USED BY", "CREATED BY", "USES", "PROBLEM")
			for _, k := range tokens {
				t.row(k.ID, k.Role, strings.Join(k.Regions, ","), formatTime(k.Expires), cmp.Or(k.UsedBy, strings.Join(k.Joined, ",")), k.By,
					fmt.Sprint(max(k.Uses, 1)), k.Problem)
			}
		})
	})
}

func (a *app) nodeTokenDelete() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "delete ID",
		Short: "Revoke a join token",
		Args:  args(1, 1, "the id of a join token"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		return node.DeleteJoinToken(ctx, args[0])
	})
}
