package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// lookupIP is the simulation's DNS resolver. It resolves a name such as "v1.test" to the address of the node "v1".
func (s *sim) lookupIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	for _, n := range s.all() {
		if host == n.id+".test" {
			return []netip.Addr{n.addr.AddrPort().Addr()}, nil
		}
	}
	ip, err := netip.ParseAddr(host)
	return []netip.Addr{ip}, err
}

func (s *sim) recordedAddr(id string) string {
	m, _ := s.leader().Read().Node(id)
	return m.ClusterAddr
}

// warns reports whether the node has a health warning whose message contains the given text.
func (n *simNode) warns(text string) bool {
	return slices.ContainsFunc(n.reporter.diagnosis.currentConditions(), func(c health.Condition) bool {
		return c.NeedsAttention() && strings.Contains(c.Message, text)
	})
}

func TestNewAddressIsRecordedOnlyIfItIsReachable_Long(t *testing.T) {
	// Change the address of the leader (v1) in one subtest, and that of the other voter (v2) in the next.
	for _, id := range []string{"v1", "v2"} {
		t.Run(id, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				var announced atomic.Pointer[string]
				s.change = func(c *Config) {
					c.lookupIP = s.lookupIP
					if c.DataDir.Node == id {
						announced.Store(new(c.Self.ClusterAddr))
						c.FindAddresses = func(context.Context, directory.Recorded) (string, string) { return *announced.Load(), "" }
					}
				}
				s.form(2, 0)
				n, old := s.nodes[id], s.recordedAddr(id)
				announced.Store(new("127.0.0.1:7443"))
				s.until("the node warns", time.Minute, func() bool { return n.warns("at its new address 127.0.0.1:7443") })
				if err := n.renewer.renew(testContext(t)); err != nil {
					t.Fatal(err)
				}
				if got := s.recordedAddr(id); got != old {
					t.Fatalf("the record has the address %s, want %s", got, old)
				}
				announced.Store(new(id + ".test:7443"))
				s.until("the reachable address is recorded", 20*time.Second, func() bool { return s.recordedAddr(id) == id+".test:7443" })
			})
		})
	}
}

func TestVotersElectALeaderWhileDNSIsDown_Long(t *testing.T) {
	for name, restart := range map[string]bool{"while they run": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				var isDown atomic.Bool
				s.change = func(c *Config) {
					c.Self.ClusterAddr = c.DataDir.Node + ".test:7443"
					c.lookupIP = func(ctx context.Context, network, host string) ([]netip.Addr, error) {
						if isDown.Load() {
							<-ctx.Done()
							return nil, ctx.Err()
						}
						return s.lookupIP(ctx, network, host)
					}
				}
				first := s.bootstrap("v1")
				for id, role := range map[string]raftfsm.NodeRole{"v2": raftfsm.RoleVoter, "v3": raftfsm.RoleVoter, "e1": raftfsm.RoleEdge} {
					s.addMember(id, role, "eu")
				}
				s.waitForMembers([]string{"v1", "v2", "v3"}, []string{"e1"})
				s.until("all names are recorded", time.Minute, func() bool {
					return !slices.ContainsFunc(s.all(), func(n *simNode) bool { return s.recordedAddr(n.id) != n.id+".test:7443" })
				})
				time.Sleep(2 * time.Second) // Let the nodes resolve the new host names before DNS fails.
				isDown.Store(true)
				first.crash()
				for _, n := range s.running() {
					if restart {
						n.crash()
						n.start()
					}
				}
				s.newLeader(first)
				s.mustPut("A")
				s.waitForAgents(s.running(), "A")
			})
		})
	}
}

func TestNodesWorkAcrossAPathWithAnMTUOf1280(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		const ipv6AndUDPHeaders = 48
		s.wires.maxPayload = 1280 - ipv6AndUDPHeaders
		s.form(1, 1)
		s.mustPut(names("A", 30)...)
		s.waitForAgents(s.running(), "A29")
	})
}

func TestMemberRestartedWithAnotherRegionKeepsItsRecordedRegionAndWarns(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 1)
		binding := crypto.Binding{Kind: "test", ID: "x"}
		sealed, err := voters[0].Keys().SealFor([]string{"eu"}, crypto.SecretString("x"), binding)
		if err != nil {
			t.Fatal(err)
		}
		n := edges[0]
		n.stop()
		// Erase the region from the node's data directory, as if an older release had written it, so that only the
		// cluster's state has the region.
		if err := (directory.LastKnown{}).Save(&DataDir{Path: n.path}); err != nil {
			t.Fatal(err)
		}
		n.self.Region = "us"
		n.start()
		s.waitForMembers(ids(voters...), ids(n))
		if _, err := n.Keys().OpenHere(sealed, binding); err != nil || n.Region() != "eu" || !n.warns("--region is us") {
			t.Errorf("got the region %s and the error %v, want eu and a warning about --region", n.Region(), err)
		}
	})
}

func TestNodeReportsThatTheLeaderCannotReachIt(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		_, edges := s.form(1, 1)
		n := edges[0]
		n.stop()
		announced := n.self.ClusterAddr
		n.addr = &net.UDPAddr{IP: net.IPv4(10, 1, 0, 1), Port: 7443}
		n.start()
		const want = "the leader cannot reach this node"
		s.until("the node names its problem", 20*time.Second, func() bool { return strings.Contains(n.Problems()[0], want) })
		if _, err := n.otherLeader(); !errors.Is(err, ErrNoLeader) || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want ErrNoLeader with %q", err, want)
		}
		if got := s.recordedAddr(n.id); got != announced {
			t.Errorf("the record has the address %s, want %s", got, announced)
		}
		self := *n.Node.self.Load()
		self.ClusterAddr = n.addr.String()
		n.Node.self.Store(&self)
		s.until("the problem clears", time.Minute, func() bool { return len(n.Problems()) == 0 && !n.warns(want) })
	})
}
