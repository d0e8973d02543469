package cluster

import (
	"crypto/ed25519"
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// mustNotJoin tries to join the cluster, and fails the test unless the error contains want.
func (n *simNode) mustNotJoin(what string, token crypto.JoinToken, want string, via ...*simNode) {
	n.s.t.Helper()
	err := n.join(token, via...)
	if err == nil {
		n.s.t.Fatalf("%s: the node was admitted, want a refusal", what)
	}
	if !strings.Contains(err.Error(), want) {
		n.s.t.Errorf("%s: %v, want %q", what, err, want)
	}
	if n.data.Cluster != "" {
		n.s.t.Errorf("%s: the refused node's data directory is marked as a member of %s", what, n.data.Cluster)
	}
}

func TestJoinIsRefusedForAnInvalidTokenNodeIDOrRegion(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, _ := s.form(2, 0)
		leader := s.leader()
		follower := voters[0]
		if follower == leader {
			follower = voters[1]
		}
		before := len(slices.Collect(leader.Read().Nodes()))

		used := s.token(raftfsm.RoleEdge)
		e1 := s.add("e1", "eu")
		if err := e1.join(used, leader); err != nil {
			t.Fatal(err)
		}
		for _, via := range []*simNode{leader, follower} {
			s.add("e2-"+via.id, "eu").mustNotJoin("a token that was used", used, "been used by another node", via)
		}

		other := s.token(raftfsm.RoleEdge)
		if _, err := leader.Apply(testContext(t), &raftfsm.DeleteJoinToken{ID: other.ID}); err != nil {
			t.Fatal(err)
		}
		s.add("e3", "eu").mustNotJoin("a token that was taken back", other, "expired", leader)

		unknown, err := crypto.NewJoinToken(other.Pin)
		if err != nil {
			t.Fatal(err)
		}
		s.add("e4", "eu").mustNotJoin("an unknown token", unknown, "no such join token", leader)
		forged := unknown
		forged.ID = s.token(raftfsm.RoleEdge).ID
		s.add("e5", "eu").mustNotJoin("a token with a wrong secret", forged, "the join token is wrong", leader)

		pin := s.token(raftfsm.RoleEdge)
		pin.Pin[0] ^= 1
		s.add("e6", "eu").mustNotJoin("a wrong pin", pin, "pin", leader)

		s.add("e1-again", "eu")
		same := s.nodes["e1-again"]
		same.id = "v2"
		same.mustNotJoin("an id that exists", s.token(raftfsm.RoleEdge), "ids are never reused", leader)

		s.add("e7", "mars").mustNotJoin("another region", s.token(raftfsm.RoleEdge, "eu", "us"), "eu or us", leader)
		s.add("e8", "").mustNotJoin("no region", s.token(raftfsm.RoleEdge), "region", leader)
		bad := s.add("e9", "eu")
		bad.id = "e_9"
		bad.mustNotJoin("what is no node id", s.token(raftfsm.RoleEdge), "e_9", leader)

		expired := s.tokenFor(time.Second, raftfsm.RoleEdge)
		time.Sleep(time.Second)
		s.add("e10", "eu").mustNotJoin("an expired token", expired, "expired", leader)

		nobody := s.add("nobody", "eu")
		s.add("e11", "eu").mustNotJoin("nobody at the address", s.token(raftfsm.RoleEdge),
			"no member of the cluster could handle the join request",
			nobody)

		if after := len(slices.Collect(leader.Read().Nodes())); after != before+1 {
			t.Errorf("there are %d nodes, want %d", after, before+1)
		}
	})
}

func TestJoinTokenOfAnotherClusterIsRefused(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		other := newSim(t)
		theirs := other.bootstrap("x1")
		token := other.token(raftfsm.RoleVoter)
		s.add("v2", "eu").mustNotJoin("a token of another cluster", token, "pin", first)
		// Giving the other cluster's token this cluster's CA fingerprint (the pin) must not help, because this cluster never issued the token.
		block := s.token(raftfsm.RoleVoter)
		token.Pin = block.Pin
		s.add("v3", "eu").mustNotJoin("a token of another cluster with this pin", token, "no such join token", first)
		_ = theirs
	})
}

func TestUnreachableNodeCannotJoin_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.form(3, 0)
		leader := s.leader()
		elsewhere := s.add("e1", "eu")
		elsewhere.self.ClusterAddr = "10.0.0.99:7443"
		elsewhere.mustNotJoin("an address where nobody is", s.token(raftfsm.RoleEdge), "10.0.0.99:7443", leader)
		taken := s.add("e2", "eu")
		taken.self.ClusterAddr = leader.addr.String()
		taken.mustNotJoin("an address where somebody else is", s.token(raftfsm.RoleEdge), leader.addr.String(), leader)
		for _, wrong := range []string{"", "nonsense", "10.0.0.5", "10.0.0.5:0", "10.0.0.5:99999"} {
			n := s.add("w"+strings.NewReplacer(".", "-", ":", "-").Replace(wrong), "eu")
			n.self.ClusterAddr = wrong
			n.mustNotJoin("the address "+wrong, s.token(raftfsm.RoleEdge), "is not host:port", leader)
		}
		// If just one voter cannot reach the joining node, the join must fail with an error that names that voter.
		half := s.add("e3", "eu")
		blocked := "v1"
		if leader.id == blocked {
			blocked = "v2"
		}
		s.wires.block(blocked, half.id)
		half.mustNotJoin("a firewall before one voter", s.token(raftfsm.RoleEdge), "from "+blocked, leader)
		s.wires.heal()
		if err := half.join(s.token(raftfsm.RoleEdge), leader); err != nil {
			t.Errorf("join after the firewall was opened: %v", err)
		}
	})
}

// sendJoinRequest builds a join request, lets the function change modify it, and then signs and sends it.
func (n *simNode) sendJoinRequest(token crypto.JoinToken, via *simNode, change func(*JoinRequest)) (JoinAnswer, error) {
	s := n.s
	s.t.Helper()
	n.openDataDir()
	own, err := pki.OpenIdentity(n.data, s.kek, true)
	if err != nil {
		s.t.Fatal(err)
	}
	certificate, err := own.Key.SelfSigned(crypto.Identity{Cluster: "joining", Node: "x", Role: "edge"}, time.Now())
	if err != nil {
		s.t.Fatal(err)
	}
	sock := s.socket(n, certificate)
	n.self.ClusterAddr = sock.Addr().String()
	in := JoinRequest{
		TokenID: token.ID, Cluster: via.record().ID, Node: n.id, WrapKey: own.Wrap.Public(), Self: n.self, Time: time.Now().UnixMilli(),
	}
	in.Request, err = own.Key.Request(crypto.Identity{Cluster: in.Cluster, Node: n.id, Role: "edge"})
	if err != nil {
		s.t.Fatal(err)
	}
	change(&in)
	in.Signature, err = token.Sign(in.statement())
	if err != nil {
		in.Signature = make([]byte, ed25519.SignatureSize) // The request is too malformed to be signed, so it gets a dummy signature.
	}
	client := sock.ClientTo(protocolJoin, via.addr.String(), func([]*x509.Certificate) error { return nil }, false)
	return ask[JoinAnswer](testContext(s.t), client, "member", pathJoin, in)
}

func TestForgedJoinRequestsAreRefused(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.bootstrap("v1")
		otherKey, err := crypto.NewNodeKey()
		if err != nil {
			t.Fatal(err)
		}
		request := func(id crypto.Identity) []byte {
			der, err := otherKey.Request(id)
			if err != nil {
				t.Fatal(err)
			}
			return der
		}
		cluster := first.record().ID
		for i, c := range []struct {
			name   string
			change func(*JoinRequest)
			want   string
		}{
			{
				"clock behind", func(r *JoinRequest) { r.Time -= 2 * time.Hour.Milliseconds() },
				"clock of the joining node differs from the leader's by -2h0m0s",
			},
			{
				"clock ahead", func(r *JoinRequest) { r.Time += 2 * time.Hour.Milliseconds() },
				"clock of the joining node differs from the leader's by 2h0m0s",
			},
			{"no clock", func(r *JoinRequest) { r.Time = 0 }, "clock"},
			{"a voter, with a token for edges", func(r *JoinRequest) {
				r.Request = request(crypto.Identity{Cluster: cluster, Node: r.Node, Role: "voter"})
			}, "as voter"},
			{
				"the certificate of another node",
				func(r *JoinRequest) { r.Request = request(crypto.Identity{Cluster: cluster, Node: "v1", Role: "edge"}) }, "is for v1 as edge",
			},
			{"another cluster", func(r *JoinRequest) { r.Cluster = "other" }, "refused"},
			{"another cluster throughout", func(r *JoinRequest) {
				r.Cluster = "other"
				r.Request = request(crypto.Identity{Cluster: "other", Node: r.Node, Role: "edge"})
			}, "other"},
			{"no certificate request", func(r *JoinRequest) { r.Request = nil }, "certificate request of 0 bytes"},
			{"nonsense for a certificate request", func(r *JoinRequest) { r.Request = []byte("nonsense") }, "certificate request"},
			{"no wrapping key", func(r *JoinRequest) { r.WrapKey = nil }, "HPKE key of 0 bytes"},
			{"the wrapping key of another node", func(r *JoinRequest) { r.WrapKey = first.identity.Wrap.Public() }, "same keys as node v1"},
			{"the key of another node", func(r *JoinRequest) {
				der, err := first.identity.Key.Request(crypto.Identity{Cluster: cluster, Node: r.Node, Role: "edge"})
				if err != nil {
					t.Fatal(err)
				}
				r.Request = der
				r.Self.ClusterAddr = first.addr.String()
			}, "same keys as node v1"},
			{"too old", func(r *JoinRequest) { r.Self.Level = raftfsm.Level - 1 }, "upgrade"},
			{"no node id", func(r *JoinRequest) { r.Node = "" }, "node id"},
			{"a node id with a NUL", func(r *JoinRequest) { r.Node = "a\x00b" }, "node id"},
			{"a region with a NUL", func(r *JoinRequest) { r.Self.Region = "a\x00b" }, "refused"},
			{"a URL that is none", func(r *JoinRequest) { r.Self.URL = "javascript:alert(1)" }, "URL"},
			{"a URL with control characters", func(r *JoinRequest) { r.Self.URL = "https://a.example\r\nx: y" }, "URL"},
			{"a very long version", func(r *JoinRequest) { r.Self.Version = strings.Repeat("v", 1<<10) }, "version"},
			{"a version that writes to a terminal", func(r *JoinRequest) { r.Self.Version = "1\x1b[2J" }, "cannot be printed"},
			{"an address that writes to a terminal", func(r *JoinRequest) { r.Self.GossipAddr = "\x1b:1" }, "cannot be printed"},
			{"more than any node has to say", func(r *JoinRequest) { r.Self.Version = strings.Repeat("v", maxJoinMessage) }, "too large"},
		} {
			n := s.add("e"+string(rune('a'+i)), "eu")
			_, err := n.sendJoinRequest(s.token(raftfsm.RoleEdge), first, c.change)
			switch {
			case err == nil:
				t.Errorf("%s: the node was admitted, want a refusal", c.name)
			case !strings.Contains(err.Error(), c.want):
				t.Errorf("%s: %v, want %q", c.name, err, c.want)
			}
		}
		if left := len(slices.Collect(first.Read().Nodes())); left != 1 {
			t.Errorf("there are %d nodes, want 1", left)
		}
	})
}
