package cli

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/node/server"
)

// rollbackMark is the result of `node mark-rolled-back`.
type rollbackMark struct {
	Node       string   `json:"node"`
	Voter      bool     `json:"voter"`
	KeepTokens bool     `json:"keepTokens"`
	Voters     []string `json:"voters"`
}

func (a *app) nodeMarkRolledBack() *cobra.Command {
	var dataDir string
	var keepTokens, yes bool
	c := &cobra.Command{
		Use:   "mark-rolled-back --data-dir DIR",
		Short: "Mark a stopped node whose cluster was restored from disk snapshots",
		Long: `Run this on every node that was restored from a disk or VM snapshot, before any of them starts. The cluster then signs
users out, and does not send the restored single-use refresh tokens, because they may be spent. Gateway, admin and join tokens
become invalid unless you pass --keep-tokens. If a marked voter has lost its Raft log, it continues from its last Raft snapshot.

This affects the whole cluster. If a majority of voters still has the current state, do not mark anything: remove the
restored node and join it again. Marking an edge affects only that edge, which serves nothing until it reaches the leader.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			path := cmp.Or(dataDir, os.Getenv("SALLYPORT_DATA_DIR"))
			if path == "" {
				return usagef("--data-dir is required: give the data directory of the restored node, before starting it")
			}
			if _, asked := terminal(c); !yes && !asked {
				return usagef("the mark signs out the users of the whole cluster: give --yes to confirm without a terminal")
			}
			node, err := server.OpenRolledBack(path)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, node.Close()) }()
			mark := rollbackMark{Node: node.Node, Voter: slices.Contains(node.Voters, node.Node), KeepTokens: keepTokens, Voters: node.Voters}
			if !yes && mark.Voter {
				note(c, "%s", mark.effect())
				if err := confirm(c, "mark the state of cluster "+node.Cluster+" as rolled back"); err != nil {
					return err
				}
			}
			if err := node.MarkRolledBack(keepTokens); err != nil {
				return err
			}
			return a.print(c, mark, mark.table)
		},
	}
	c.Flags().StringVar(&dataDir, "data-dir", "", "data directory of the node")
	c.Flags().BoolVar(&keepTokens, "keep-tokens", false, "keep tokens valid, including those that were revoked after the snapshot")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

func (m rollbackMark) effect() string {
	const always = "when the cluster starts, users are signed out and must reconnect the accounts that have single-use refresh tokens; "
	if m.KeepTokens {
		return always + "tokens stay valid, so repeat the revocations made since the snapshot"
	}
	return always + "all gateway, admin and join tokens become invalid"
}

func (m rollbackMark) table(t *table) {
	if !m.Voter {
		t.line("marked " + m.Node + " as rolled back: it has no vote, and serves nothing until it reaches the leader")
		return
	}
	t.line("marked " + m.Node + " as rolled back: " + m.effect())
	if others := slices.DeleteFunc(slices.Clone(m.Voters), func(id string) bool { return id == m.Node }); len(others) > 0 {
		t.line("give the same command on " + strings.Join(others, ", ") + " before you start any voter")
	}
	if !m.KeepTokens {
		t.line("once the voters run, get an owner token with `sallyport token issue --admin owner --data-dir DIR`")
	}
}
