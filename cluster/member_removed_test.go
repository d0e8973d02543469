package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/raftnet"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// waitForFailure waits until the node stops by itself, and returns the reason.
func (n *simNode) waitForFailure() string {
	n.s.t.Helper()
	n.s.until(n.id+" stops", 20*time.Second, func() bool { return n.stopReason() != nil })
	return n.stopReason().Error()
}

func (n *simNode) stopReason() error {
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	return n.failure
}

func (n *simNode) revive() {
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	n.failure = nil
}

// attempts sends a peer request and Raft messages to the given node, and returns the resulting errors by protocol name.
func (s *sim) attempts(sock *transport.PeerSocket, to string) map[string]error {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(testContext(s.t), 10*time.Second)
	defer cancel()
	_, peer := ask[indexResponse](ctx, sock.Client(protocolPeer), to, pathIndex, Report{})
	return map[string]error{protocolPeer: peer, protocolRaft: s.speakRaft(sock, to)}
}

// speakRaft sends a Raft message with a high term, which deposes the leader if it is accepted.
func (s *sim) speakRaft(sock *transport.PeerSocket, to string) error {
	streams := sock.Streams(protocolRaft)
	defer streams.Close()
	layer := raftnet.NewStreamLayer(s.t.Context(), streams, "stranger", s.log.logger("stranger"), raftnet.StreamHooks{})
	network := raft.NewNetworkTransport(layer, 1, 5*time.Second, io.Discard)
	defer network.Close()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("v3"), Addr: []byte("v3")}
	var errs []error
	timeout := network.TimeoutNow(
		raft.ServerID(to), raft.ServerAddress(to), &raft.TimeoutNowRequest{RPCHeader: header}, new(raft.TimeoutNowResponse),
	)
	entries := network.AppendEntries(
		raft.ServerID(to), raft.ServerAddress(to), &raft.AppendEntriesRequest{RPCHeader: header, Term: 1000}, new(raft.AppendEntriesResponse),
	)
	if timeout == nil || entries == nil {
		return nil
	}
	return errors.Join(append(errs, timeout, entries)...)
}

func (s *sim) allRefused(who string, sock *transport.PeerSocket, to, want string) {
	s.t.Helper()
	before := s.term()
	for protocol, err := range s.attempts(sock, to) {
		if err == nil {
			s.t.Errorf("%s was accepted by %s over the protocol %s", who, to, protocol)
		} else if want != "" && !strings.Contains(err.Error(), want) {
			s.t.Errorf("%s at %s in %s: %v, want %q", who, to, protocol, err, want)
		}
	}
	time.Sleep(3 * time.Second)
	if after := s.term(); after != before {
		s.t.Errorf("%s moved the term from %d to %d", who, before, after)
	}
}

func TestRemovedNodeIsDisconnectedAndCannotReturn(t *testing.T) {
	for _, role := range []raftfsm.NodeRole{raftfsm.RoleEdge, raftfsm.RoleVoter} {
		t.Run(string(role), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				voters, edges := s.form(4, 1)
				leader := s.leader()
				gone := edges[0]
				if role == raftfsm.RoleVoter {
					gone = voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
				}
				left := slices.DeleteFunc(slices.Clone(s.running()), func(n *simNode) bool { return n == gone })
				gone.doomed = true
				token := s.token(role)
				if _, err := leader.RemoveNode(testContext(t), Removal{ID: gone.id}); err != nil {
					t.Fatal(err)
				}
				removed := time.Now()
				if _, ok := leader.sock.RTT(gone.id); ok {
					t.Error("the leader still has a connection to the removed node")
				}
				if reason := gone.waitForFailure(); !strings.Contains(reason, "was removed from the cluster") {
					t.Errorf("the node stopped with %q, want a report that it was removed", reason)
				}
				s.until("all connections are closed", 10*time.Second, func() bool {
					return !slices.ContainsFunc(left, func(n *simNode) bool { _, ok := n.sock.RTT(gone.id); return ok })
				})
				gone.waitUntilStale(removed)
				chain := gone.identity.Chain()
				key := gone.identity.Key
				gone.stop()
				gone.revive()

				// The removed node cannot return with its old identity.
				if err := gone.open(false); err != nil {
					t.Logf("the removed node does not even open: %v", err)
				} else if reason := gone.waitForFailure(); !strings.Contains(reason, "was removed from the cluster") {
					t.Errorf("the restarted node stopped with %q, want a report that it was removed", reason)
				}
				gone.stop()
				certificate, err := key.Certificate(chain...)
				if err != nil {
					t.Fatal(err)
				}
				for _, to := range left {
					sock := s.socket(gone, certificate)
					s.allRefused("the removed node", sock, to.id, "")
				}
				// Even with a valid join token and a new data directory, a node must be refused if it has the removed node's keys or ID.
				again := s.add("again", "eu")
				again.openDataDir()
				for _, file := range []string{"identity/tls.key", "identity/wrap.key"} {
					copyFile(t, gone.path+"/"+file, again.path+"/"+file)
				}
				again.mustNotJoin("the keys of a removed node", token, "same keys as node "+gone.id, leader)
				same := s.add("same", "eu")
				same.id = gone.id
				same.mustNotJoin("the name of a removed node", token, "ids are never reused", leader)
				s.mustPut("after")
				s.waitForAgents(left, "after")
			})
		})
	}
}

func TestLeaderHandsOverLeadershipInsteadOfRemovingItself(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		old := s.leader()
		old.doomed = true
		if _, err := old.RemoveNode(testContext(t), Removal{ID: old.id}); !errors.Is(err, ErrNotLeader) {
			t.Errorf("RemoveNode of the leader on itself = %v, want ErrNotLeader", err)
		}
		next := s.newLeader(old)
		if m, _ := next.Read().Node(old.id); m.Removed() {
			t.Error("the leader was removed although RemoveNode returned an error")
		}
		if _, err := next.RemoveNode(testContext(t), Removal{ID: old.id}); err != nil {
			t.Errorf("the next leader could not remove the former one: %v", err)
		}
		if reason := old.waitForFailure(); !strings.Contains(reason, "was removed from the cluster") {
			t.Errorf("the node stopped with %q, want a report that it was removed", reason)
		}
	})
}

// A voter that was removed during a partition still believes that it is a member. When the partition heals, it must stop
// without deposing the leader.
func TestVoterRemovedWhileOfflineStopsWithoutCausingAnElection_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(4, 0)
		leader := s.leader()
		gone := voters[slices.IndexFunc(voters, func(n *simNode) bool { return n != leader })]
		gone.doomed = true
		s.wires.isolate(gone.id)
		time.Sleep(4 * time.Second)
		if _, err := leader.RemoveNode(testContext(t), Removal{ID: gone.id}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Second)
		term := s.term()
		s.wires.heal()
		if reason := gone.waitForFailure(); !strings.Contains(reason, "was removed from the cluster") {
			t.Errorf("the node stopped with %q, want a report that it was removed", reason)
		}
		time.Sleep(5 * time.Second)
		if after := s.term(); after != term || s.currentLeader() != leader {
			t.Errorf("the term went from %d to %d, want the same term and leader", term, after)
		}
	})
}

func TestNonMembersAreRefused(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		leader := s.leader()
		cluster := leader.record().ID
		other, err := crypto.NewAuthority(cluster, time.Now()) // Create an impostor CA that has the cluster's name but another key.
		if err != nil {
			t.Fatal(err)
		}
		forge := func(ca *crypto.Authority, id crypto.Identity) *tls.Certificate {
			key, err := crypto.NewNodeKey()
			if err != nil {
				t.Fatal(err)
			}
			request, err := key.Request(id)
			if err != nil {
				t.Fatal(err)
			}
			_, public, err := crypto.ParseRequest(request)
			if err != nil {
				t.Fatal(err)
			}
			leaf, err := ca.IssueNode(id, public, time.Now(), time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			certificate, err := key.Certificate(leaf, ca.CertDER())
			if err != nil {
				t.Fatal(err)
			}
			return certificate
		}
		for _, to := range []*simNode{leader, edges[0]} {
			s.allRefused(
				"a voter of another cluster", s.socket(edges[0], forge(other, crypto.Identity{Cluster: cluster, Node: "v2", Role: "voter"})), to.id,
				"not accepted",
			)
		}
		ours, _, err := leader.openCA()
		if err != nil {
			t.Fatal(err)
		}
		elsewhere, err := crypto.NewAuthority("elsewhere", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		s.allRefused(
			"a node of a cluster with another name",
			s.socket(edges[0], forge(elsewhere, crypto.Identity{Cluster: "elsewhere", Node: "v2", Role: "voter"})), leader.id, "not accepted",
		)

		// Voters must refuse Raft messages from an edge, whether it shows its real certificate or a self-signed one that claims to be a voter's.
		e := edges[0]
		real, err := e.identity.PeerCertificate()
		if err != nil {
			t.Fatal(err)
		}
		lie, err := e.identity.Key.SelfSigned(crypto.Identity{Cluster: cluster, Node: e.id, Role: "voter"}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		before := s.term()
		for name, certificate := range map[string]*tls.Certificate{"an edge": real, "an edge that signs itself": lie} {
			for _, to := range voters {
				if err := s.speakRaft(s.socket(e, certificate), to.id); err == nil {
					t.Errorf("%s could open a Raft stream to %s", name, to.id)
				}
			}
		}
		time.Sleep(3 * time.Second)
		if after := s.term(); after != before || s.currentLeader() != leader {
			t.Errorf("an edge moved the term from %d to %d", before, after)
		}
		if !s.log.hasLine(leader.id, "Raft stream from a node that is not a voter") {
			t.Error("the refused Raft stream from an edge was not logged")
		}
		// As a control, Raft messages with a valid voter's certificate must be accepted.
		certificate := forge(ours, crypto.Identity{Cluster: cluster, Node: "v2", Role: "voter"})
		if err := s.speakRaft(s.socket(voters[1], certificate), leader.id); err != nil {
			t.Errorf("a voter's Raft stream was refused: %v", err)
		}
		s.until("the cluster reaches the voter's term", 10*time.Second, func() bool { return s.term() >= 1000 })
	})
}

// Certificates may expire while the whole cluster is down. Voters then recognize each other by their keys, and
// renew their certificates.
func TestOnlyVotersReconnectWithExpiredCertificates_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		for _, n := range s.running() {
			n.stop()
		}
		s.advanceTime(certificateValidity + 24*time.Hour)
		for _, n := range voters {
			n.start()
		}
		s.leader()
		s.mustPut("after")
		s.waitForAgents(voters, "after")
		warned := 0
		for _, n := range voters {
			warned += s.log.count(n.id, "THE CERTIFICATE OF A VOTER IS NOT VALID NOW")
		}
		if warned == 0 {
			t.Error("no node logged a warning about the expired certificates")
		}
		s.until("all have renewed their certificates", time.Minute, func() bool {
			return !slices.ContainsFunc(voters, func(n *simNode) bool { return n.identity.Expires().Before(time.Now()) })
		})
		edges[0].start()
		time.Sleep(10 * time.Second)
		if edges[0].fresh() {
			t.Error("an edge with an expired certificate is still fresh")
		}
		leader := s.leader()
		chain, err := x509.ParseCertificate(edges[0].identity.Chain()[0])
		if err != nil {
			t.Fatal(err)
		}
		if _, err := leader.dir.Verify([]*x509.Certificate{chain}); !errors.Is(err, crypto.ErrExpired) {
			t.Errorf("verifying the edge's certificate = %v, want ErrExpired", err)
		}
	})
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	data, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, data, 0o600); err != nil {
		t.Fatal(err)
	}
}
