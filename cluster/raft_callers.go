package cluster

import (
	"sync"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// raftCallers remembers from where each voter has last opened a Raft stream. A node listens on the socket from which it calls.
type raftCallers struct {
	mu     sync.Mutex // protects the following
	voters map[string]directory.Entry
}

func (rc *raftCallers) add(voter transport.PeerConn) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.voters == nil {
		rc.voters = map[string]directory.Entry{}
	}
	key := crypto.KeyHash(voter.Certificates()[0])
	// Index 1 is the lowest version, so the voter's replicated record supersedes this entry.
	rc.voters[voter.Peer()] = directory.Entry{ClusterAddr: voter.RemoteAddr().String(), Role: raftfsm.RoleVoter, KeyHash: key[:], Index: 1}
}

// locate enters into peers the address from which the voter id has last called.
func (rc *raftCallers) locate(peers *directory.Directory, id string) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if e, ok := rc.voters[id]; ok {
		peers.Learn(map[string]directory.Entry{id: e})
		peers.FoundAt(id, e.ClusterAddr)
	}
}
