package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/server"
)

// logPosition is the Raft log position and membership of a stopped node.
type logPosition struct {
	Node      string    `json:"node"`
	Cluster   string    `json:"cluster"`
	LastTerm  uint64    `json:"lastTerm"`
	LastIndex uint64    `json:"lastIndex"`
	Voters    []string  `json:"voters"`
	Others    []string  `json:"others"`
	Recovery  *recovery `json:"recovery,omitempty"`
	// Accounts counts what a recovery from this node does to users' accounts.
	Accounts []wire.AccountSurvival `json:"accounts,omitempty"`
	// FailedEntry is the entry at which the node stops, because its command panics.
	FailedEntry *server.EntryError `json:"failedEntry,omitempty"`
}

// recovery lists the cluster members that a recovered node assumes at its next start.
type recovery struct {
	Voters []string `json:"voters"`
	Edges  []string `json:"edges"`
	Lost   []string `json:"lost"`
}

func (a *app) nodeRecover() *cobra.Command {
	var dataDir string
	var voters, edges []string
	var discardFrom uint64
	c := &cobra.Command{
		Use:   "recover --data-dir DIR [--voters ID,... [--edges ID,...] [--discard-from INDEX]]",
		Short: "Recover from the permanent loss of a majority of voters",
		Long: `Show the last term and index in a stopped node's Raft log. Run this on each remaining voter. The voter with the highest
term has the newest data; the index breaks ties.

With --voters, the node's next start continues with only these voters. Every entry in
its log then counts as committed. Writes that only the lost nodes had are lost. Never do this while a lost voter may
return: there would be two clusters. Edges need no recovery.

If a bug keeps the node from applying a log entry, the command names that entry. Use --discard-from only if no voter can apply it.
That flag also discards all later entries.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			path := cmp.Or(dataDir, os.Getenv("SALLYPORT_DATA_DIR"))
			switch {
			case path == "":
				return usagef("--data-dir is required: give the data directory of a surviving node, after stopping it")
			case len(voters) == 0 && len(edges) > 0:
				return usagef("--edges needs --voters: without a voter there is no cluster")
			case discardFrom == 0 && c.Flags().Changed("discard-from"):
				return usagef("--discard-from needs the index of the entry that cannot be applied: run this command without it to see the index")
			case len(voters) == 0 && discardFrom > 0:
				return usagef("--discard-from needs --voters: name all voters that continue")
			}
			node, err := server.OpenStopped(path)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, node.Close()) }()
			s := logPosition{
				Node: node.Node, Cluster: node.Cluster, LastTerm: node.Term, LastIndex: node.Index,
				Voters: node.Voters, Others: nonNil(node.Others),
			}
			s.Accounts, err = server.CountRecoverySurvival(node)
			if err != nil { // the count must not stand in the way of the repair
				note(c, "cannot count the accounts that must reconnect: %v", err)
			}
			s.FailedEntry = node.FailedEntry()
			if discardFrom > 0 {
				if err := node.DiscardFrom(discardFrom); err != nil {
					return err
				}
			}
			if len(voters) > 0 {
				lost, err := node.Recover(voters, edges)
				if err != nil {
					return err
				}
				s.Recovery = &recovery{Voters: voters, Edges: nonNil(edges), Lost: nonNil(lost)}
			}
			if err := a.print(c, s, s.table); err != nil {
				return err
			}
			s.advise(c)
			return nil
		},
	}
	c.Flags().StringVar(&dataDir, "data-dir", "", "data directory of the node")
	c.Flags().StringSliceVar(&voters, "voters", nil, "ids of the remaining voters")
	c.Flags().StringSliceVar(&edges, "edges", nil, "ids of the remaining edges; not needed, because edges reconnect by themselves")
	c.Flags().Uint64Var(&discardFrom, "discard-from", 0, "index of the log entry that cannot be applied; discard it and all later entries")
	return c
}

// nonNil returns a non-nil copy of s, so that JSON shows [] instead of null.
func nonNil(s []string) []string { return append([]string{}, s...) }

func (s logPosition) table(t *table) {
	t.row("node", s.Node)
	t.row("cluster", s.Cluster)
	t.row("last term", fmt.Sprint(s.LastTerm))
	t.row("last index", fmt.Sprint(s.LastIndex))
	t.row("voters", strings.Join(s.Voters, ", "))
	t.row("other members", strings.Join(s.Others, ", "))
	if e := s.FailedEntry; e != nil {
		t.row("failed entry", fmt.Sprintf("%d (term %d, command %s)", e.Index, e.Term, e.Command))
	}
}

// advise prints the operator's next steps.
func (s logPosition) advise(c *cobra.Command) {
	noteSurvival(c, s.Accounts)
	if s.Recovery == nil && hasTriable(s.Accounts) {
		note(c, "after a recovery, single-use refresh tokens may be spent, so none is sent unless an owner runs `sallyport credential try-once`")
	}
	if s.Recovery == nil && s.FailedEntry != nil {
		note(c, "%v: if no voter gets past it, run this command on each voter with --voters and --discard-from %d",
			s.FailedEntry, s.FailedEntry.Index)
		return
	}
	if s.Recovery == nil {
		note(c, "compare this output on all surviving voters; then, on each voter to keep, name them all with --voters")
		return
	}
	note(c, "at its next start, %s continues with only the voters %s; writes that only the lost nodes had are lost",
		s.Node, strings.Join(s.Recovery.Voters, ", "))
	if s.FailedEntry != nil {
		note(c, "it then discards the entries %d to %d of its log", s.FailedEntry.Index, s.LastIndex)
	}
	for _, line := range stepsAfterRecovery(s).lines() {
		note(c, "%s", line)
	}
}
