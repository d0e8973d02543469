package cluster

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestStartupVersionCheckFailsOnlyIfTheOutdatedPeerIsAVoter(t *testing.T) {
	claimLevel := func(n *simNode, level uint16) {
		self := *n.Node.self.Load()
		self.Level = level
		n.Node.self.Store(&self)
	}
	for name, claimOldRelease := range map[string]func(*simNode){
		"low level": func(n *simNode) { claimLevel(n, raftfsm.OldestLevel-1) },
		"no route": func(n *simNode) {
			// Answer version queries with 404, like an old release. A pattern with a host takes precedence over the node's real handler.
			for _, method := range []string{"GET ", "POST "} {
				n.peerNet.members.mux.HandleFunc(method+n.id+pathLevel, http.NotFound)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, edges := s.form(2, 1)
				claimLevel(voters[1], raftfsm.OldestLevel)
				claimOldRelease(edges[0])
				checkErr(t, checkMemberVersions(voters[0].peerNet, 0), "")
				claimOldRelease(voters[1])
				checkErr(t, checkMemberVersions(voters[0].peerNet, 0), "node "+voters[1].id+" runs a release older")
			})
		})
	}
}
