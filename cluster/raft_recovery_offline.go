package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/freshness"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Stopped describes a node that is not running, as read from its data directory.
type Stopped struct {
	Node, Cluster string
	// Term and Index identify the last log entry. The log with the higher term, or with the same term and a higher index, is more recent.
	Term, Index uint64
	// Voters and Others are the voting and non-voting members of the last Raft configuration in the log.
	Voters, Others []string

	dir  *DataDir
	loss *storage.LossError // set if the fields above describe the last snapshot, because later entries are lost

	isReplayed  bool        // loadState has run, so failedEntry is known
	failedEntry *EntryError // the first entry whose command panics
	discardFrom uint64      // set by DiscardFrom
}

// OpenStopped reads a node's log. The node cannot start until Close is called.
func OpenStopped(path string) (*Stopped, error) {
	s, err := OpenRolledBack(path)
	if err == nil && s.loss != nil {
		return nil, errors.Join(s.loss, s.Close())
	}
	return s, err
}

// OpenRolledBack is like OpenStopped, for MarkRolledBack. It also accepts a node that has lost its log but still has a snapshot.
func OpenRolledBack(path string) (*Stopped, error) {
	if !storage.HasNode(path) {
		return nil, fmt.Errorf("%w: give the data directory of a surviving node: there is none in %s", ErrNoNode, path)
	}
	dir, err := storage.OpenDataDir(path, "", "")
	if err != nil {
		return nil, err
	}
	s := &Stopped{Node: dir.Node, Cluster: dir.Cluster, dir: dir}
	if err := s.read(); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return s, nil
}

// Close unlocks the data directory.
func (s *Stopped) Close() error { return s.dir.Close() }

func (s *Stopped) read() (err error) {
	_, err = os.Stat(storage.LogPath(s.dir.Path))
	if err != nil && !s.dir.HasBegun() { // OpenRaft would create the log
		return fmt.Errorf("read the Raft log of node %s: %w", s.Node, err)
	}
	logs, snaps, err := s.dir.OpenRaft(nil, slog.New(slog.DiscardHandler))
	if errors.As(err, &s.loss) && s.loss.Snapshot != nil {
		s.Term, s.Index = s.loss.Snapshot.Term, s.loss.Snapshot.Index
		return s.setMembers(s.loss.Snapshot.Configuration)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	taken, err := snaps.List()
	if err != nil {
		return fmt.Errorf("list the snapshots: %w", err)
	}
	var members raft.Configuration
	if len(taken) > 0 {
		s.Term = taken[0].Term
		s.Index = taken[0].Index
		members = taken[0].Configuration
	}
	first, err := logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the Raft log: %w", err)
	}
	last, err := logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the Raft log: %w", err)
	}
	for next := max(first, s.Index+1); next <= last; next++ {
		var l raft.Log
		if err := logs.GetLog(next, &l); err != nil {
			return logs.Corrupt(fmt.Sprintf("entry %d", next), err)
		}
		if l.Type == raft.LogConfiguration {
			members = raft.DecodeConfiguration(l.Data)
		}
		s.Term, s.Index = l.Term, l.Index
	}
	return s.setMembers(members)
}

func (s *Stopped) setMembers(members raft.Configuration) error {
	if len(members.Servers) == 0 {
		return fmt.Errorf("the log of node %s names no members: the node never finished joining", s.Node)
	}
	for _, m := range members.Servers {
		if m.Suffrage == raft.Voter {
			s.Voters = append(s.Voters, string(m.ID))
		} else {
			s.Others = append(s.Others, string(m.ID))
		}
	}
	slices.Sort(s.Voters)
	slices.Sort(s.Others)
	return nil
}

// FailedEntry returns the first entry of the log whose command panics, or nil if there is none or the state cannot be loaded at all.
func (s *Stopped) FailedEntry() *EntryError {
	if !s.isReplayed {
		_, _, _ = s.loadState() // the node reports any other error when it starts
	}
	return s.failedEntry
}

// DiscardFrom makes Recover give up the entry at index and all later ones. It accepts only the index of FailedEntry, so that a mistake
// cannot discard writes that this node has acknowledged.
func (s *Stopped) DiscardFrom(index uint64) error {
	switch failed := s.FailedEntry(); {
	case failed == nil:
		return fmt.Errorf("no command in the log of node %s panics, so nothing may be discarded: leave out --discard-from", s.Node)
	case failed.Index != index:
		return fmt.Errorf("the log cannot be discarded from entry %d: %w: %s", index, failed, failed.advice())
	}
	s.discardFrom = index
	return nil
}

// Recover writes the recovery file, so that at its next start this voter continues the cluster with only the given members. It returns the
// voters that are dropped. It fails on an edge, because a recovery would treat the edge's uncommitted entries as committed. Edges need no
// recovery: they reconnect to the recovered voters, whether or not they are named.
func (s *Stopped) Recover(voters, edges []string) (lost []string, err error) {
	if slices.Contains(edges, s.Node) {
		return nil, fmt.Errorf("node %s is an edge, which needs no recovery: recover the surviving voters, then start the edge", s.Node)
	}
	known, err := directory.Open(s.dir, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	known.SetSelfRemoved(false) // as the node does when it finds the recovery file
	lost = slices.Concat(s.Voters, s.Others)
	for _, id := range slices.Concat(voters, edges) {
		if !slices.Contains(s.Voters, id) && !slices.Contains(s.Others, id) {
			return nil, fmt.Errorf("%s is not a member according to the log of node %s, which lists %q", id, s.Node, lost)
		}
	}
	plan := recovery{Voters: voters, Edges: edges, DiscardFrom: s.discardFrom}
	data, err := json.Marshal(plan)
	if err != nil {
		return nil, fmt.Errorf("encode the recovery file: %w", err)
	}
	if _, err := plan.members(known, s.Node); err != nil {
		return nil, fmt.Errorf("node %s cannot be recovered with these members: %w", s.Node, err)
	}
	if failed := s.FailedEntry(); failed != nil {
		if s.discardFrom != failed.Index {
			return nil, fmt.Errorf("node %s would stop again: %w: %s", s.Node, failed, failed.advice())
		}
		if err := freshness.Forget(s.dir.File(freshness.FileName)); err != nil { // the stored proof may count discarded entries as committed
			return nil, err
		}
	}
	if err := s.dir.WriteFile(recoveryFile, append(data, '\n')); err != nil {
		return nil, err
	}
	continues := func(id string) bool {
		member, _ := known.Lookup(id)
		return slices.Contains(voters, id) || member.Role == raftfsm.RoleEdge
	}
	return slices.DeleteFunc(lost, continues), os.Chmod(s.dir.File(recoveryFile), 0o644) // the node may run as another user
}
