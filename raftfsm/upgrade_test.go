//go:build upgrade

package raftfsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"
)

// During a rolling upgrade, nodes of the last release and of this version apply the same Raft log and load each other's snapshots. So both
// versions must compute identical states.
func TestUpgradeReachesTheSameStateAsTheReleasedVersion(t *testing.T) {
	program := filepath.Join(os.Getenv("RELEASED"), "replay")
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("the released state machine: %v: run make test-upgrade, which builds it", err)
	}
	level := releasedLevel(t, program)
	rapid.Check(t, func(rt *rapid.T) {
		h := newHistory(rt, t, "c1", level)
		h.growWithin(level)
		middle, taken := snapshotOf(t, h.state.State), len(h.entries)
		h.growWithin(level)
		want := snapshotOf(t, h.state.State)
		for begins, released := range map[string][]byte{
			"an empty state":             replay(rt, program, nil, h.entries),
			"a snapshot of this program": replay(rt, program, middle, h.entries[taken:]),
		} {
			if !bytes.Equal(released, want) {
				rt.Fatalf("starting from %s, this version writes a different snapshot than the released one", begins)
			}
		}
	})
}

// This version and the last release each apply one command of every type that both know, in random order. Their snapshots must be equal.
// Each command has a request id, so that the snapshots include its result.
func TestUpgradeDoesNotChangeTheResultOfAnyRaftCommandType(t *testing.T) {
	program := filepath.Join(os.Getenv("RELEASED"), "replay")
	level, start := releasedLevel(t, program), snapshotOf(t, fuzzed(t).State)
	rapid.Check(t, func(rt *rapid.T) {
		h := &history{t: rt, state: restored(t, start)}
		for i, c := range rapid.Permutation(everyCommand()).Draw(rt, "commands") {
			if LevelOf(c) <= level {
				h.apply(c, requestID(uint64(i+1)))
			}
		}
		if !bytes.Equal(replay(rt, program, start, h.entries), snapshotOf(t, h.state.State)) {
			rt.Fatal("this version writes a different snapshot than the released one")
		}
	})
}

// growWithin applies up to 40 random commands, and skips those that need a higher compatibility level than the given one.
func (h *history) growWithin(level uint16) {
	for range rapid.IntRange(0, 40).Draw(h.t, "commands") {
		if c, id := drawCommand(h.t, h.state.Read()); LevelOf(c) <= level {
			h.apply(c, id)
		}
	}
}

func releasedLevel(t *testing.T, program string) (level uint16) {
	out, err := exec.Command(program, "level").Output()
	if err == nil {
		_, err = fmt.Sscan(string(out), &level)
	}
	if err != nil {
		t.Fatalf("ask the released program for its level: %v", err)
	}
	return level
}

// replay runs the last release's state machine as a process, which loads the snapshot, if any, and applies the Raft log entries. It returns
// the snapshot of the resulting state.
func replay(t *rapid.T, program string, snapshot []byte, entries [][]byte) []byte {
	var in, out, problem bytes.Buffer
	for _, data := range append([][]byte{snapshot}, entries...) {
		in.Write(binary.BigEndian.AppendUint32(nil, uint32(len(data))))
		in.Write(data)
	}
	cmd := exec.Command(program)
	cmd.Stdin = &in
	cmd.Stdout = &out
	cmd.Stderr = &problem
	if err := cmd.Run(); err != nil {
		t.Fatalf("the released program stops: %v: %s", err, &problem)
	}
	return out.Bytes()
}
