package raftnet

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestReplicationBatchSizeAdaptsToTheSpeedOfTheLink(t *testing.T) {
	var sizes batchSizes
	const timeout, quick, fair, slow = 2 * time.Second, 300 * time.Millisecond, 800 * time.Millisecond, 1500 * time.Millisecond
	for i, call := range []struct {
		isAccepted bool
		took       time.Duration
		want       int // want is the expected batch size limit after the call, as a multiple of MaxBatchBytes.
	}{
		{true, slow, 1},
		{true, quick, 2},
		{true, fair, 2},
		{true, quick, 4},
		{true, quick, 8},
		{true, quick, 8},
		{true, slow, 4},
		{false, quick, 1},
	} {
		sizes.adjust("a", call.isAccepted, call.took, timeout)
		if got, other := sizes.limit("a"), sizes.limit("b"); got != call.want*MaxBatchBytes || other != MaxBatchBytes {
			t.Errorf("after call %d the limit is %d, and another peer's %d; want %d and %d", i, got, other, call.want*MaxBatchBytes, MaxBatchBytes)
		}
	}
}

func TestLaggingPeerGetsLargerBatchesOfRaftEntriesInsteadOfPipelinedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedPeer(t, leaderTerm, true, 0)
		backlog := slices.Repeat([]*raft.Log{{Data: make([]byte, MaxBatchBytes/4)}}, 40)
		send := func(entries []*raft.Log) (sent int) {
			request := &raft.AppendEntriesRequest{Term: leaderTerm, Entries: entries}
			if err := p.AppendEntries("voter", "voter", request, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
			return len(request.Entries)
		}
		if got, want := []int{send(backlog), send(nil), send(backlog), send(backlog)}, []int{4, 0, 8, 16}; !slices.Equal(got, want) {
			t.Errorf("the calls carried %v entries, want %v", got, want)
		}
		if _, err := p.AppendEntriesPipeline("voter", "voter"); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
			t.Fatalf("a pipeline after a backlog: %v, want a refusal", err)
		}
		send(backlog[:1])
		pipeline, err := p.AppendEntriesPipeline("voter", "voter")
		if err != nil {
			t.Fatalf("a pipeline for a peer that has caught up: %v", err)
		}
		defer pipeline.Close()
		_, err = pipeline.AppendEntries(&raft.AppendEntriesRequest{Term: leaderTerm, Entries: backlog}, new(raft.AppendEntriesResponse))
		if !errors.Is(err, errFallenBehind) {
			t.Errorf("a new backlog in the pipeline: %v, want errFallenBehind", err)
		}
	})
}
