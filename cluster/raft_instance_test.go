package cluster

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// heldFSM is a Raft state machine whose Apply blocks until the test closes heldFSM.release.
type heldFSM struct {
	raft.MockFSM
	release chan struct{}
}

func (f *heldFSM) Apply(*raft.Log) any {
	<-f.release
	return nil
}

func TestPendingWritesReturnAnErrorWhenRaftShutsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conf := raft.DefaultConfig()
		store := raft.NewInmemStore()
		snaps := raft.NewInmemSnapshotStore()
		conf.LocalID, conf.LogOutput = "v1", io.Discard
		addr, trans := raft.NewInmemTransport("v1")
		members := raft.Configuration{Servers: []raft.Server{{ID: conf.LocalID, Address: addr}}}
		if err := raft.BootstrapCluster(conf, store, store, snaps, trans, members); err != nil {
			t.Fatal(err)
		}
		machine := &heldFSM{release: make(chan struct{})}
		started, err := raft.NewRaft(conf, machine, store, store, snaps, trans)
		if err != nil {
			t.Fatal(err)
		}
		r := newRaftInstance(started, nil)
		<-r.LeaderCh()

		// Queue 64 writes, so that some are almost certainly still pending at shutdown. Raft chooses at random between applying the next
		// queued entry and stopping.
		const entries = 64
		results := make(chan error, entries)
		for range entries {
			go func() { results <- r.await(r.Apply(nil, time.Second)) }()
			synctest.Wait()
		}
		go func() { _ = r.stop() }()
		synctest.Wait()
		close(machine.release)

		abandoned := 0
		for range entries {
			if errors.Is(<-results, raft.ErrRaftShutdown) {
				abandoned++
			}
		}
		if abandoned == 0 {
			t.Errorf("none of the %d writes ended with ErrRaftShutdown", entries)
		}
	})
}
