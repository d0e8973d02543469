package cluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// recoveryFile lists the surviving members of a cluster that has permanently lost its quorum. Stopped.Recover or the operator writes it. It
// takes effect once, at the next start.
const recoveryFile = "raft/recovery.json"

// lostTerms is added to the Raft term in a recovery. It is far more than the number of elections that the lost voters can have held without
// this node, so the new term is higher than any of theirs.
const lostTerms = 1_000_000

const recoveredSuffix = ".done"

// recoveredFile stores the index at which the log ended when the cluster was recovered. It is deleted once this node, as the leader, has
// told the other nodes about the recovery.
const recoveredFile = "raft/recovered"

// recovery is the format of recoveryFile.
type recovery struct {
	Voters []string `json:"voters"`
	Edges  []string `json:"edges,omitempty"`
	// DiscardFrom is the index of an entry that cannot be applied. It is deleted with all later entries. 0 keeps the whole log.
	DiscardFrom uint64 `json:"discardFrom,omitempty"`
}

// applyRecovery forces the Raft configuration in the recovery file, if there is one. Every entry in this node's log then counts as
// committed, and entries that only the lost voters had are gone.
func (rr *raftRunner) applyRecovery(conf *raft.Config, logs raft.LogStore, snaps raft.SnapshotStore, trans raft.Transport) error {
	path := rr.dataDir.File(recoveryFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the recovery file: %w", err)
	}
	plan, members, err := parseRecovery(rr.dir, rr.id, data)
	if err != nil {
		return fmt.Errorf("recovery file %s: %w: correct or remove the file", path, err)
	}
	if err := rr.discardEntries(logs, plan.DiscardFrom); err != nil {
		return fmt.Errorf("recover the cluster with %s: %w", path, err)
	}
	scratch, err := raftfsm.New()
	if err != nil {
		return err
	}
	rr.log.Warn("THE CLUSTER IS RECOVERED with the members that the recovery file names", "file", path, "members", len(members.Servers))
	if err := recoverCluster(conf, scratch, logs, rr.store, snaps, trans, members); err != nil {
		return fmt.Errorf("recover the cluster with %s: %w", path, err)
	}
	// Skip past any term that the lost voters may have reached. An edge may hold entries from those voters, and only a higher term lets it see
	// that new entries replace them.
	term, err := rr.store.GetUint64([]byte(storage.TermKey))
	if err == nil {
		err = rr.store.SetUint64([]byte(storage.TermKey), term+lostTerms)
	}
	if err != nil {
		return fmt.Errorf("begin a new term: %w", err)
	}
	if err := rr.dataDir.WriteFile(recoveredFile, strconv.AppendUint(nil, rr.startIndex, 10)); err != nil {
		return err
	}
	if err := errors.Join(rr.dataDir.SetHistoryMark(storage.HistoryMark{}), rr.dir.Save()); err != nil { // see checkStoredVerdicts
		return err
	}
	// Rename last, so that an interrupted recovery is repeated with the same result.
	if err := durable.Rename(path, path+recoveredSuffix); err != nil {
		return fmt.Errorf("rename the recovery file, which would otherwise take effect again: %w", err)
	}
	return nil
}

// discardEntries deletes the log from an index on, unless that index is 0. No node has applied these entries, so none of them was
// acknowledged and no refresh token was sent because of them. Their revocations are still pending, and are submitted again.
func (rr *raftRunner) discardEntries(logs raft.LogStore, from uint64) error {
	if from == 0 || from > rr.startIndex { // an interrupted recovery may have deleted the entries already
		return nil
	}
	if covered := rr.snapshots.Newest().Index; from <= covered {
		return fmt.Errorf("entry %d cannot be discarded, because this node has applied the log up to entry %d", from, covered)
	}
	rr.log.Warn("discarding the end of the Raft log, as the recovery file says", "first", from, "last", rr.startIndex)
	if err := logs.DeleteRange(from, rr.startIndex); err != nil {
		return fmt.Errorf("discard the entries from %d on: %w", from, err)
	}
	rr.startIndex = from - 1
	return nil
}

// recoveredIndex returns the index at which the log ended when the cluster was recovered, or 0 if no recovery remains to be announced.
func (rr *raftRunner) recoveredIndex() (uint64, error) {
	text, err := os.ReadFile(rr.dataDir.File(recoveredFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read whether the cluster was recovered: %w", err)
	}
	index, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		return rr.startIndex, nil // the file is corrupt; use startIndex, which is safe because it is never lower
	}
	return index, nil
}

// recoverCluster calls raft.RecoverCluster. It returns an error for a command that cannot be applied, where a running node's state machine
// would block until the process stops.
func recoverCluster(
	conf *raft.Config, state *raftfsm.State, logs raft.LogStore, stable raft.StableStore, snaps raft.SnapshotStore, trans raft.Transport,
	members raft.Configuration,
) (err error) {
	type unknown struct{ error }
	defer func() {
		switch p := recover().(type) {
		case nil:
		case unknown:
			err = p.error
		default:
			panic(p)
		}
	}()
	f := &fsm{state: state, writeSnapshot: func(sink io.Writer, encode func(io.Writer) error) error { return encode(sink) }}
	f.fatal = func(err error) {
		if f.versionErr == nil {
			panic(unknown{err})
		}
	}
	err = raft.RecoverCluster(conf, f, logs, stable, snaps, trans, members)
	return cmp.Or(f.versionErr, err)
}

// parseRecovery parses a recovery file, and returns it with the Raft configuration that it describes.
func parseRecovery(d *directory.Directory, self string, data []byte) (r recovery, members raft.Configuration, err error) {
	if err := json.Unmarshal(data, &r); err != nil {
		return r, members, fmt.Errorf(`the content must have the form {"voters": ["ID", ...], "edges": ["ID", ...]}: %w`, err)
	}
	members, err = r.members(d, self)
	return r, members, err
}

// members checks that the recovery lists only current members, each with its real role, and that it includes self.
func (r recovery) members(d *directory.Directory, self string) (raft.Configuration, error) {
	if !slices.Contains(r.Voters, self) && !slices.Contains(r.Edges, self) {
		return raft.Configuration{}, fmt.Errorf("the list does not name this node, %s", self)
	}
	var members raft.Configuration
	add := func(ids []string, suffrage raft.ServerSuffrage, role raftfsm.NodeRole) error {
		for _, id := range ids {
			if slices.ContainsFunc(members.Servers, func(s raft.Server) bool { return string(s.ID) == id }) {
				return fmt.Errorf("the list names %s twice", id)
			}
			if e, ok := d.Lookup(id); !ok || e.Role != role {
				return fmt.Errorf("%s is not the id of a member with the role %s", id, role)
			}
			members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id), Suffrage: suffrage})
		}
		return nil
	}
	if len(r.Voters) == 0 {
		return raft.Configuration{}, errors.New("the list names no voter")
	}
	return members, errors.Join(add(r.Voters, raft.Voter, raftfsm.RoleVoter), add(r.Edges, raft.Nonvoter, raftfsm.RoleEdge))
}
