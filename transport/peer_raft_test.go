package transport

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// raftLayer is a raft.StreamLayer, in which the address of a server is its node id.
type raftLayer struct{ *PeerStreams }

func (l raftLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return l.PeerStreams.Dial(ctx, string(address))
}

// The test runs hashicorp/raft's real transport over peer streams, because it uses them in demanding ways: it pools them, closes them from
// other goroutines, and sets no deadlines on incoming ones.
func TestRaftTransportWorksOverPeerStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t)
		_, conns := newTestNetwork(t, 20*time.Millisecond, 20*time.Millisecond)
		a, b := c.start(t, "node-a", conns[0], nil), c.start(t, "node-b", conns[1], nil)
		log := &lockedBuffer{}
		from := raft.NewNetworkTransport(raftLayer{a.streams}, 3, 5*time.Second, log)
		to := raft.NewNetworkTransport(raftLayer{b.streams}, 3, 5*time.Second, log)

		snapshot := bytes.Repeat([]byte("snapshot"), 1<<20)
		served := make(chan error, 1)
		stop := make(chan struct{})
		go func() {
			for {
				select {
				case rpc := <-to.Consumer():
					switch rpc.Command.(type) {
					case *raft.AppendEntriesRequest:
						rpc.Respond(&raft.AppendEntriesResponse{Term: 7, Success: true}, nil)
					case *raft.InstallSnapshotRequest:
						got, err := io.ReadAll(rpc.Reader)
						if err == nil && !bytes.Equal(got, snapshot) {
							err = io.ErrShortWrite
						}
						served <- err
						rpc.Respond(&raft.InstallSnapshotResponse{Term: 7, Success: true}, nil)
					}
				case <-stop:
					return
				}
			}
		}()

		request := &raft.AppendEntriesRequest{Term: 7, Entries: []*raft.Log{{Index: 1, Data: make([]byte, 1000)}}}
		for range 50 {
			var response raft.AppendEntriesResponse
			if err := from.AppendEntries("node-b", "node-b", request, &response); err != nil || !response.Success {
				t.Fatalf("AppendEntries = %+v, %v, want success", response, err)
			}
		}
		pipeline, err := from.AppendEntriesPipeline("node-b", "node-b")
		if err != nil {
			t.Fatal(err)
		}
		for range 50 {
			if _, err := pipeline.AppendEntries(request, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
			if err := (<-pipeline.Consumer()).Error(); err != nil {
				t.Fatal(err)
			}
		}
		var response raft.InstallSnapshotResponse
		err = from.InstallSnapshot(
			"node-b", "node-b", &raft.InstallSnapshotRequest{Term: 7, Size: int64(len(snapshot))}, &response, bytes.NewReader(snapshot),
		)
		if err != nil || !response.Success {
			t.Fatalf("InstallSnapshot = %+v, %v, want success", response, err)
		}
		if err := <-served; err != nil {
			t.Errorf("the snapshot arrived corrupt: %v", err)
		}
		if got := b.count(func(l *livePeer) bool { return l.protocol == testStreams }); got != 1 {
			t.Errorf("%d connections, want one", got)
		}

		_ = pipeline.Close()
		close(stop)
		for _, transport := range []*raft.NetworkTransport{from, to} {
			if err := transport.Close(); err != nil {
				t.Error(err)
			}
		}
		if log.String() != "" {
			t.Errorf("Raft logged %s, want no log output", log)
		}
	})
}
