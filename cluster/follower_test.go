package cluster

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var manyEdges = flag.Int("edges", 5, "how many edges TestRevocationReachesFollowers simulates")

// formWithFollowers forms a cluster of voters and four edges. Only e1 is a member of the Raft group. The others are followers, which fetch
// the Raft log from another node: e2 and e3 from voters, and e4 from e2.
func (s *sim) formWithFollowers(voters int) (vs, es []*simNode) {
	s.change = func(c *Config) { c.RaftEdges, c.fanOut = 1, 1 }
	vs, es = s.form(voters, 1)
	for _, id := range []string{"e2", "e3", "e4"} {
		es = append(es, s.addMember(id, raftfsm.RoleEdge, "eu"))
	}
	s.until("followers are fresh", time.Minute, allFresh(es))
	s.waitForMembers(ids(vs...), ids(es[0]))
	return vs, es
}

func allFresh(nodes []*simNode) func() bool {
	return func() bool {
		return !slices.ContainsFunc(nodes, func(n *simNode) bool { return n.Freshness().Check() != nil })
	}
}

func TestFollowersFormOneReplicationTreePerRegion(t *testing.T) {
	nodes := []*raftfsm.Node{{ID: "v", Role: raftfsm.RoleVoter}, {ID: "removed", Role: raftfsm.RoleEdge, RemovedIndex: 4}}
	for i, region := range strings.Fields("eu eu eu us eu eu eu") {
		nodes = append(nodes, &raftfsm.Node{ID: fmt.Sprint(i), Role: raftfsm.RoleEdge, Region: region})
	}
	if got := fmt.Sprint(parents(slices.Values(nodes), 1, 2)); got != "map[1: 2: 3: 4:1 5:1 6:2]" {
		t.Errorf("parents = %s, want map[1: 2: 3: 4:1 5:1 6:2]", got)
	}
}

func TestEdgesStayUpToDateWhenTheirReplicationSourceOrTheLeaderFails_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		vs, es := s.formWithFollowers(3)
		leaf, open := es[3], s.wires.saveCuts()
		for _, v := range vs {
			s.wires.block(v.id, leaf.id)
		}
		s.mustPut("relayed")
		s.waitForAgents(es, "relayed")
		s.until("the leaf becomes stale although it receives entries", 11*time.Second, func() bool { return leaf.Freshness().Check() != nil })
		s.wires.restore(open)
		s.until("the followers are fresh again", time.Minute, allFresh(es))

		es[1].crash()
		s.mustPut("without-parent")
		s.remains("the followers are fresh without their parent", 11*time.Second, allFresh(es[2:]))
		s.leader().crash()
		s.remains("the followers are fresh without the leader", 11*time.Second, allFresh(es[2:]))
		es[1].start()
		s.mustPut("next-term")
		s.waitForAgents(es, "without-parent", "next-term")
	})
}

func TestEdgeOutsideTheRaftGroupCanBePromotedAfterCatchingUpFromASnapshot_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		vs, es := s.formWithFollowers(1)
		v, leaf := vs[0], es[3]
		leaf.stop()
		es[1].stop()
		s.mustPut("a", "b")
		short := v.currentRaft().ReloadableConfig()
		short.TrailingLogs = 0
		checkErr(t, errors.Join(v.currentRaft().ReloadConfig(short), v.currentRaft().Snapshot().Error()), "")
		es[1].start()
		// Restart the last edge of the replication chain twice. The first time it must install the snapshot, and the second time it must start
		// from that snapshot plus the entries after it.
		for _, name := range []string{"c", "d"} {
			leaf.stop()
			leaf.start()
			s.until("fresh", time.Minute, allFresh(es))
			s.mustPut(name)
			s.waitForAgents(es, "a", name)
		}

		_, err := v.PromoteNode(t.Context(), leaf.id)
		checkErr(t, err, "")
		es[0].stop()
		_, err = v.RemoveNode(t.Context(), Removal{ID: es[0].id})
		checkErr(t, err, "")
		s.waitForMembers(ids(v, leaf), ids(es[1]))
		checkErr(t, v.Transfer(leaf.id), "")
		checkErr(t, s.newLeader(v).put("e"), "")
		s.waitForAgents(es[1:], "d", "e")
	})
}

// Edges relay batches of Raft entries, called segments, to each other. Each needs a voter's signature, so that no edge can forge one.
func TestFollowersAcceptOnlySegmentsSignedByVoters(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		vs, es := s.formWithFollowers(1)
		v := vs[0]
		parent := es[1]
		leaf := es[3]
		next, term := leaf.currentRaft().AppliedIndex()+1, v.currentRaft().CurrentTerm()
		sign := func(by *simNode, as string, index, prevTerm uint64) signedSegment {
			signed, err := by.logServer.signSegment(segment{
				PrevTerm: prevTerm,
				Entries:  []*raft.Log{{Index: index, Term: term, Type: raft.LogNoop}},
			})
			checkErr(t, err, "")
			signed.Voter = as
			return signed
		}
		checkErr(t, leaf.follower.takeSegment(sign(parent, parent.id, next, term)), "no voter has signed")
		checkErr(t, leaf.follower.takeSegment(sign(parent, v.id, next, term)), "no voter has signed")
		checkErr(t, leaf.follower.takeSegment(sign(v, v.id, next+1, term)), "the source sent entries")
		checkErr(t, leaf.follower.takeSegment(sign(v, v.id, next-1, term)), "the source sent entries")
		checkErr(t, leaf.follower.takeSegment(sign(v, v.id, next, term+1)), "cluster lacks")

		// Cut off the edge from which e4 replicates. That edge keeps answering that it has no new entries, and e4 must stay up to date anyway.
		s.wires.block(v.id, parent.id)
		s.mustPut("held-back")
		s.remains("fresh", 11*time.Second, allFresh(es[3:]))

		leaf.doomed = true
		checkErr(t, leaf.follower.onLeaderIndex(t.Context(), v.id, indexResponse{Follow: true, Index: next, Term: term + 1}), "cluster lacks")
	})
}

// The test measures how long a revocation takes to reach all edges. It runs in virtual time, so the result depends on the simulated latency
// of 20 ms each way, and not on the machine's load.
func TestRevocationReachesFollowers(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = func(c *Config) { c.RaftEdges = min(*manyEdges/4, defaultRaftEdges) }
		vs, _ := s.form(3, 0)
		s.mustPut("A")
		s.wires.delay(time.Microsecond)
		var es []*simNode
		for i := range *manyEdges {
			n := s.add(fmt.Sprint("e", i), "eu")
			n.openDataDir()
			conn := s.wires.listen(n.id, n.addr)
			checkErr(t, errors.Join(n.joinWithoutStarting(conn, s.token(raftfsm.RoleEdge), vs[0]), conn.Close()), "")
			es = append(es, n)
		}
		s.wires.delay(20 * time.Millisecond)
		for _, n := range es {
			n.start()
			time.Sleep(2 * time.Millisecond)
		}
		s.until("fresh", time.Minute, allFresh(es))

		began, confirmed := time.Now(), make(chan int, 1)
		go func() {
			p, _ := vs[0].Revoke(t.Context(), raftfsm.Revocation{ID: "rv-1", Kind: raftfsm.RevokeAgent, Subject: "A"}, began.UnixMilli(), true)
			confirmed <- len(p.Confirmed)
		}()
		s.until("all followers refuse the token", 250*time.Millisecond, func() bool {
			return !slices.ContainsFunc(es, func(n *simNode) bool { return !n.Read().Revoked(raftfsm.RevokeAgent, "A", 0) })
		})
		t.Logf("%d edges refuse after %s", len(es), time.Since(began))
		if got := <-confirmed; got != len(vs)+len(es) {
			t.Errorf("%d nodes have confirmed, want all nodes", got)
		}
	})
}

func TestEdgesStopIfTheyHaveEntriesLostInARecovery_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		vs, es := s.formWithFollowers(3)
		left := vs[2]
		left.stop()
		s.mustPut("lost-1", "lost-2")
		s.waitForAgents(es, "lost-2")
		vs[0].crash()
		vs[1].crash()
		s.mu.Lock()
		s.acked = nil
		for _, e := range es {
			e.doomed = true
		}
		s.mu.Unlock()
		checkErr(t, os.WriteFile(filepath.Join(left.path, recoveryFile), []byte(`{"voters":["v3"],"edges":["e1"]}`), 0o600), "")
		left.start()
		s.until("the edges stop with errDiverged", time.Minute, func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return !slices.ContainsFunc(es, func(e *simNode) bool { return !errors.Is(e.failure, errDiverged) })
		})
	})
}

func TestFollowerFindsNewVotersThroughItsSeedAddresses_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		vs, es := s.formWithFollowers(1)
		for _, e := range es[1:] {
			e.stop()
		}
		next := s.addMember("v2", raftfsm.RoleVoter, "eu")
		s.waitForMembers(ids(vs[0], next), ids(es[0]))
		checkErr(t, vs[0].Leave(testContext(t)), "")
		vs[0].stop()
		s.change = func(c *Config) { c.RaftEdges, c.Seeds = 1, []string{next.addr.String()} }
		es[1].start()
		s.until("fresh", time.Minute, allFresh(es[:2]))
	})
}
