package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestJoinedNodesGetCertificatesAndState(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		s.mustPut("before")
		v2 := s.addMember("v2", raftfsm.RoleVoter, "eu")
		entered := time.Now()
		s.until("v2 is a member without a vote", 3*time.Second, func() bool {
			_, others := configuration(first.Node)
			return slices.Equal(others, []string{"v2"})
		})
		s.waitForMembers([]string{"v1", "v2"}, nil)
		if stood := time.Since(entered); stood < stableFor {
			t.Errorf("v2 was promoted after %s, want at least stableFor", stood)
		}
		// New nodes must also be able to join through v2, which is not the leader.
		v3, e1 := s.add("v3", "us"), s.add("e1", "ap")
		for n, token := range map[*simNode]crypto.JoinToken{v3: s.token(raftfsm.RoleVoter), e1: s.token(raftfsm.RoleEdge, "ap", "us")} {
			if err := n.join(token, v2); err != nil {
				t.Fatalf("join %s through a follower: %v", n.id, err)
			}
		}
		s.waitForMembers([]string{"v1", "v2", "v3"}, []string{"e1"})
		s.mustPut("after")
		s.waitForAgents([]*simNode{first, v2, v3, e1}, "before", "after")
		s.remains("e1 has no vote", 5*time.Second, func() bool {
			_, others := configuration(first.Node)
			return slices.Equal(others, []string{"e1"})
		})

		for n, want := range map[*simNode][]string{
			first: {"control", "data/ap", "data/eu", "data/us", "session"}, v3: {"control", "data/ap", "data/eu", "data/us", "session"},
			e1: {"data/ap", "session"},
		} {
			var holds []string
			for k := range n.Read().Keyrings() {
				if _, err := n.Keys().Keyring(k.Name); err == nil {
					holds = append(holds, k.Name)
				}
			}
			if !slices.Equal(holds, want) {
				t.Errorf("%s holds the keyrings %v, want %v", n.id, holds, want)
			}
		}
		trust, err := crypto.NewTrust(first.record().Trusted())
		if err != nil {
			t.Fatal(err)
		}
		for m := range first.Read().Nodes() {
			if err := trust.VerifyDescriptor(descriptorOf(trust.Cluster(), m), m.Signature); err != nil {
				t.Errorf("verify the public node record of %s: %v", m.ID, err)
			}
		}

		// The cluster must still work after all nodes have restarted.
		for _, n := range s.running() {
			n.stop()
		}
		for _, n := range s.all() {
			n.start()
		}
		s.waitForMembers([]string{"v1", "v2", "v3"}, []string{"e1"})
		s.mustPut("again")
		s.waitForAgents(s.running(), "before", "after", "again")
	})
}

// The leader may spend a single-use join token although its response never reaches the joining node. That node must then be able to
// retry with the same token.
func TestJoinIsRetriedWhenItsResponseIsLost_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		leader := s.leader()
		n := s.add("e1", "us")
		token := s.token(raftfsm.RoleEdge)
		s.wires.slowDown(leader.id, n.id, 200*time.Millisecond)
		n.openDataDir()
		conn := s.wires.listen(n.id, n.addr)
		joining, lost := context.WithTimeout(testContext(t), 3*time.Second)
		defer lost()
		done := make(chan error, 1)
		go func() {
			done <- Join(joining, JoinConfig{
				DataDir: n.data, KEK: s.kek, Conn: conn, Self: n.self, Token: token, Addresses: []string{leader.addr.String()},
				Logger: s.log.logger(n.id),
			})
		}()
		s.until("the node is admitted", 10*time.Second, func() bool {
			_, ok := leader.Read().Node("e1")
			return ok
		})
		s.wires.isolate(n.id)
		if err := <-done; err == nil {
			t.Fatal("the join succeeded although its response was dropped")
		}
		s.wires.heal()
		if n.data.Cluster != "" {
			t.Fatal("the data directory is marked as a member although the join failed")
		}

		// Only the node that spent the join token may retry with it. Any other node is refused, even if it claims the same node ID.
		impostor := s.add("e1x", "us")
		impostor.id = "e1"
		impostor.mustNotJoin("another node of the same name", token, "used by another node", leader)
		s.add("e2", "us").mustNotJoin("another node", token, "used by another node", leader)

		var via *simNode
		for _, v := range voters {
			if v != leader {
				via = v
			}
		}
		if err := n.joinWithoutStarting(conn, token, via); err != nil {
			t.Fatalf("repeat the join: %v", err)
		}
		if err := n.openOn(conn, false); err != nil {
			t.Fatal(err)
		}
		s.waitForMembers(ids(voters...), []string{"e1"})
		if _, err := n.Keys().Keyring(raftfsm.KeyringData("us")); err != nil {
			t.Errorf("open the node's keyring: %v", err)
		}
	})
}

// A compromised edge still has its join token. Repeating the join with another URL must not get it a certificate for that URL.
func TestEdgeCannotGetACertificateForAnotherURLByJoiningAgain(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		e1, token := s.add("e1", "eu"), s.token(raftfsm.RoleEdge)
		if err := e1.join(token, first); err != nil {
			t.Fatal(err)
		}
		out, err := e1.sendJoinRequest(token, first, func(r *JoinRequest) { r.Self.URL = "https://gateway.example" })
		if err != nil {
			t.Fatal(err)
		}
		web, err := x509.ParseCertificate(out.Issued.Web)
		if err != nil {
			t.Fatal(err)
		}
		if err := web.VerifyHostname("e1.example"); err != nil {
			t.Error(err)
		}
		if web.VerifyHostname("gateway.example") == nil {
			t.Error("the repeated join got a certificate for gateway.example, which was not the admitted URL")
		}
	})
}

// A certificate renewal must validate what a node reports about itself, such as its version string, as strictly as a join does.
func TestCertificateRenewalRefusesControlCharactersInTheNodesVersion(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		e1 := s.addMember("e1", raftfsm.RoleEdge, "eu")
		request, err := e1.identity.Key.Request(crypto.Identity{Cluster: first.record().ID, Node: "e1", Role: "edge"})
		if err != nil {
			t.Fatal(err)
		}
		in := certificateRequest{Request: request, Self: e1.self}
		if _, err := ask[pki.Issued](testContext(t), e1.peer, "v1", pathCertificate, in); err != nil {
			t.Error(err)
		}
		in.Self.Version = "1\x1b[2J"
		if _, err := ask[pki.Issued](testContext(t), e1.peer, "v1", pathCertificate, in); !errors.Is(err, ErrRefused) {
			t.Errorf("renewal with terminal escapes in the version = %v, want ErrRefused", err)
		}
	})
}

// A key rotation may happen after the leader has encrypted the keys for a joining node, but before it admits the node. The node must
// still receive the new keys.
func TestNodeJoiningDuringKeyRotationGetsTheCurrentKeys_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		leader := s.leader()
		n := s.add("e1", "eu")
		for _, v := range []string{"v1", "v2", "v3"} {
			s.wires.slowDown(v, n.id, 300*time.Millisecond)
		}
		token := s.token(raftfsm.RoleEdge)
		stop, stopped := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(stopped)
			for {
				_ = leader.RotateKeys(context.Background()) // The error is ignored, because most calls find a rotation already in progress.
				select {
				case <-stop:
					return
				case <-time.After(5 * time.Millisecond):
				}
			}
		}()
		err := n.join(token, leader)
		close(stop)
		<-stopped
		if err != nil {
			t.Fatal(err)
		}
		s.until("the node holds its keyrings", 30*time.Second, func() bool {
			for _, name := range []string{raftfsm.KeyringSession, raftfsm.KeyringData("eu")} {
				if k, err := n.Keys().Keyring(name); err != nil {
					return false
				} else if theirs, err := leader.Keys().Keyring(name); err != nil || !slices.Equal(k.KeyIDs(), theirs.KeyIDs()) {
					return false
				}
			}
			return true
		})
	})
}

// A lagging member may not yet know a join token that the leader has just created.
func TestJoinSucceedsThroughALaggingMember_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(3, 0)
		leader := s.leader()
		var behind *simNode
		for _, v := range voters {
			if v != leader {
				behind = v
			}
		}
		s.wires.isolate(behind.id)
		token := s.token(raftfsm.RoleEdge)
		time.Sleep(time.Second)
		s.wires.heal()
		if err := s.add("e1", "eu").join(token, behind, leader); err != nil {
			t.Errorf("join through a member that is behind: %v", err)
		}

		// A joining node gets two addresses. If the member at the first is cut off from the leader, the node must try the second.
		token = s.token(raftfsm.RoleEdge)
		s.wires.cut([]string{behind.id}, ids(slices.DeleteFunc(slices.Clone(voters), func(n *simNode) bool { return n == behind })...))
		time.Sleep(5 * time.Second)
		if err := s.add("e2", "eu").join(token, behind, leader); err != nil {
			t.Errorf("join by the addresses of a member that is cut off and of one that is not: %v", err)
		}
	})
}

func TestJoinSendsNoRequestToAServerWhoseCADoesNotMatchTheJoinToken(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.bootstrap("v1")
		impostor := newSim(t)
		impostor.wires = s.wires
		theirs := impostor.add("x1", "eu")
		theirs.addr = &net.UDPAddr{IP: net.IPv4(10, 0, 1, 1), Port: 7443}
		theirs.self.ClusterAddr = theirs.addr.String()
		if err := theirs.open(true); err != nil {
			t.Fatal(err)
		}
		waitUntilLeading(testContext(t), t, theirs.Node)
		if err := theirs.Form(testContext(t)); err != nil {
			t.Fatal(err)
		}
		s.add("e1", "eu").mustNotJoin("another cluster answers", s.token(raftfsm.RoleEdge), "pin", theirs)
		if impostor.log.hasLine("x1", "join") {
			t.Error("the join request was sent to a server that failed the pin check")
		}
	})
}

func TestJoinRetriesAnUnreachableMemberButNotAWrongToken(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		token := s.token(raftfsm.RoleEdge)
		n := s.add("e1", "eu")
		n.openDataDir()
		conn := s.wires.listen(n.id, n.addr)
		defer conn.Close()
		const patience = time.Minute
		join := func(token crypto.JoinToken) (time.Duration, error) {
			began := time.Now()
			err := Join(t.Context(), JoinConfig{
				DataDir: n.data, KEK: s.kek, Conn: conn, Self: n.self, Token: token, Addresses: []string{first.addr.String()},
				Logger: s.log.logger(n.id), Patience: patience,
			})
			return time.Since(began), err
		}
		foreign, unknown := token, token
		foreign.Pin[0] ^= 1
		unknown.ID = "unknown"
		for _, wrong := range []crypto.JoinToken{foreign, unknown} {
			if took, err := join(wrong); err == nil || took > patience/10 {
				t.Errorf("Join with a wrong token = %v after %s, want an error at once", err, took)
			}
		}

		first.stop()
		if took, err := join(token); err == nil || took < patience || took > 2*patience {
			t.Errorf("Join at a stopped member = %v after %s, want an error after about %s", err, took, patience)
		}
		done := make(chan error, 1)
		go func() {
			_, err := join(token)
			done <- err
		}()
		time.Sleep(patience / 2)
		first.start()
		if err := <-done; err != nil {
			t.Errorf("Join at a member that starts late = %v, want success", err)
		}
	})
}
