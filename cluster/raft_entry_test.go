package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func commandEntry(t *testing.T, index uint64, c raftfsm.Command) *raft.Log {
	t.Helper()
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	return &raft.Log{Index: index, Term: 3, Type: raft.LogCommand, Data: data}
}

// stoppingFSM returns a Raft state machine that appends its fatal errors to the returned slice, instead of blocking until the node stops.
func stoppingFSM(state *raftfsm.State) (*fsm, *[]error) {
	stop, reasons := make(chan struct{}), new([]error)
	close(stop)
	return &fsm{state: state, stop: stop, fatal: func(err error) { *reasons = append(*reasons, err) }}, reasons
}

func TestPanicWhileApplyingAnEntryReportsItsIndexButNotItsContent(t *testing.T) {
	f, reasons := stoppingFSM(new(raftfsm.State)) // An uninitialized state panics on any command.
	f.Apply(commandEntry(t, 7, &raftfsm.DeletePolicy{Name: "confidential"}))
	text := fmt.Sprint(errors.Join(*reasons...))
	for _, want := range []string{"entry 7 ", "term 3,", "command DeletePolicy", "at raftfsm.", "--discard-from 7"} {
		if !strings.Contains(text, want) || strings.Contains(text, "confidential") {
			t.Errorf("the node stops with %q, want %q and nothing of the command's content", text, want)
		}
	}
}

func TestLeaderRefusesACommandThatPanicsInADryRun(t *testing.T) {
	w := &writer{replica: &replica{state: new(raftfsm.State)}}
	// Pretend that leadership is being transferred. A command that wrongly passes the dry run then fails with ErrNotLeader, instead of
	// reaching the Raft instance that this test lacks.
	w.transfers.Add(1)
	for _, c := range []raftfsm.Command{&raftfsm.CommitChange{}, &raftfsm.PutSCIMUser{}, &raftfsm.Purge{}, &raftfsm.Revoke{}} {
		if _, err := w.commit(t.Context(), c, raftfsm.RequestID{}, ""); !errors.Is(err, raftfsm.ErrPanicked) {
			t.Errorf("commit(%T) = %v, want ErrPanicked", c, err)
		}
	}
}

func TestNoRaftEntryIsAppliedAfterOneHasFailed(t *testing.T) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	f, reasons := stoppingFSM(state)
	f.afterApply = func(l *raft.Log) { t.Errorf("entry %d was recorded as applied", l.Index) }
	results := f.ApplyBatch([]*raft.Log{
		commandEntry(t, 1, &raftfsm.Barrier{}),
		{Index: 2, Type: raft.LogCommand, Data: []byte("unknown")},
		commandEntry(t, 3, &raftfsm.Barrier{}),
	})
	results = append(results, f.ApplyBatch([]*raft.Log{commandEntry(t, 4, &raftfsm.Barrier{})})...)
	f.StoreConfiguration(5, raft.Configuration{})
	if state.Applied() != 1 || len(*reasons) != 1 {
		t.Errorf("the state is at entry %d and the node was stopped with %v, want entry 1 and one reason", state.Applied(), *reasons)
	}
	for _, result := range results[1:] {
		if res, _ := result.(raftfsm.Result); !errors.Is(res.Err, ErrUnknownOutcome) {
			t.Errorf("a writer gets %+v, want ErrUnknownOutcome", result)
		}
	}
	if _, err := f.Snapshot(); err == nil {
		t.Error("Snapshot succeeded, although the state lacks committed entries")
	}
}

func TestRecoveryThatDiscardsRaftEntriesTreatsRefreshTokensAsPossiblySpent(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		s.mustPut("before")
		s.waitForAgents(voters, "before")
		left := s.leader()
		for _, n := range voters {
			if n != left {
				n.crash()
			}
		}
		if left.put("discarded") == nil {
			t.Fatal("a write was acknowledged without a quorum of voters")
		}
		kept := left.State().Applied()
		left.crash()

		stopped := left.stopped()
		if stopped.Index <= kept {
			t.Fatalf("test setup: the log ends at entry %d, want it to go beyond %d", stopped.Index, kept)
		}
		checkErr(t, stopped.DiscardFrom(kept+1), "nothing may be discarded")
		checkErr(t, stopped.Close(), "")

		// Write the recovery file by hand, because DiscardFrom refuses to discard Raft entries unless applying one of them panics.
		plan := fmt.Appendf(nil, `{"voters":[%q],"discardFrom":%d}`, left.id, kept+1)
		checkErr(t, os.WriteFile(filepath.Join(left.path, recoveryFile), plan, 0o600), "")
		left.start()
		s.until("the recovered node leads", 20*time.Second, func() bool { return s.currentLeader() == left })
		if !left.has("before") || left.has("discarded") {
			t.Errorf("before: %v, discarded: %v, want only the acknowledged write", left.has("before"), left.has("discarded"))
		}
		if got := left.record().RecoveredIndex; got != kept {
			t.Errorf("refresh tokens up to entry %d count as possibly spent, want %d", got, kept)
		}
	})
}
