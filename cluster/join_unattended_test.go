package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/nodeid"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// platform is a fake Kubernetes API that accepts pod tokens of the form NAME/ROLE.
type platform struct {
	authority *atomic.Pointer[[]byte]
	token     string
}

func newPlatform(s *sim) platform {
	p := platform{authority: new(atomic.Pointer[[]byte])}
	p.authority.Store(new([]byte))
	s.change = func(c *Config) { c.Pods = p }
	return p
}

func (p platform) Token() (crypto.Secret, error) { return crypto.SecretString(p.token), nil }

func (p platform) Authority(context.Context) ([]byte, error) { return *p.authority.Load(), nil }

func (p platform) Publish(_ context.Context, authority []byte) error {
	p.authority.Store(&authority)
	return nil
}

func (platform) Review(_ context.Context, token crypto.Secret) (string, raftfsm.NodeRole, error) {
	name, role, _ := strings.Cut(token.ExposeString(), "/")
	return name, raftfsm.NodeRole(role), nil
}

func (p platform) pod(token string) SeekConfig {
	return SeekConfig{JoinConfig: JoinConfig{Pods: platform{p.authority, token}}}
}

// seek tries for up to 20 seconds to find and join a cluster through the given nodes, and starts the node if it has joined.
func (n *simNode) seek(cfg SeekConfig, via ...*simNode) error {
	n.openDataDir()
	cfg.DataDir = n.data
	cfg.KEK = n.s.kek
	cfg.Conn = n.s.wires.listen(n.id, n.addr)
	cfg.Self = n.self
	cfg.Logger = n.s.log.logger(n.id)
	for _, v := range via {
		cfg.Addresses = append(cfg.Addresses, v.addr.String())
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := Seek(ctx, cfg); err != nil || n.data.Cluster == "" {
		return errors.Join(err, cfg.Conn.Close())
	}
	return n.openOn(cfg.Conn, false)
}

// checkErr fails the test unless the message of err contains the given text. If the text is empty, err must be nil.
func checkErr(t *testing.T, err error, says string) {
	t.Helper()
	if (err == nil) != (says == "") || (err != nil && !strings.Contains(err.Error(), says)) {
		t.Fatalf("got %v, want %q", err, says)
	}
}

func TestOnlyTheFirstNodeOfTheSeedListBootstrapsTheCluster(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		a := s.add("a", "eu")
		b := s.add("b", "eu")
		may := SeekConfig{Bootstrap: true}
		checkErr(t, a.seek(may, a, b), "cannot find out whether")

		second := make(chan error, 1)
		go func() { second <- b.seek(may, a, b) }()
		checkErr(t, a.seek(may, a, b), "")
		checkErr(t, <-second, "deadline")

		p := newPlatform(s)
		member := s.bootstrap("v1")
		checkErr(t, a.seek(may, a, b, member), "mount its disk")

		member.stop()
		may.Pods = p
		checkErr(t, a.seek(may, a), "its CA certificate is published")
	})
}

func TestPodsJoinAndReplaceDeadMembers_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		p := newPlatform(s)
		a := s.bootstrap(nodeid.New("a"))
		pod := func(name, token, says string, via *simNode) *simNode {
			t.Helper()
			n := s.add(nodeid.New(name), "eu")
			checkErr(t, n.seek(p.pod(token), via), says)
			return n
		}
		pod("b", "x/voter", "under its own name", a)
		e := pod("e", "e/edge", "", a)
		pod("b", "b/voter", "is not a voter", e)
		b, c := pod("b", "b/voter", "", a), pod("c", "c/voter", "", a)
		pod("c", "c/voter", "may be alive", a)
		pod("d", "d/voter", "podVoters", a)

		c.crash()
		pod("c", "c/edge", "which the join token does not cover", a)
		c = pod("c", "c/voter", "", b)
		_, err := a.Apply(t.Context(), &raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PodVoters: new(5)}})
		checkErr(t, err, "")
		s.waitForMembers(ids(a, b, c, pod("d", "d/voter", "", a)), ids(e))
	})
}

func TestPodCannotJoinAsAVoterBeyondTheConfiguredLimit(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		p := newPlatform(s)
		s.change = func(c *Config) { c.Pods, c.PodVoters = p, 1 }
		a := s.bootstrap(nodeid.New("a"))
		checkErr(t, s.add(nodeid.New("b"), "eu").seek(p.pod("b/voter"), a), "the limit for pods is 1")
	})
}

func TestEdgeCertificateCoversTheMCPURLButNoExtraRequestedNames(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		p := newPlatform(s)
		s.change = func(c *Config) {
			c.Pods = p
			c.Names = []string{"gateway.example"}
			c.Hosts = []string{"gateway.example"}
		}
		a, e := s.bootstrap(nodeid.New("a")), s.add(nodeid.New("e"), "eu")
		checkErr(t, e.seek(p.pod("e/edge"), a), "")
		settings := raftfsm.Settings{Name: raftfsm.SettingsName, MCPURL: "https://mcp.example"}
		_, err := a.Apply(t.Context(), &raftfsm.PutSettings{Settings: settings})
		checkErr(t, err, "")
		time.Sleep(10 * time.Second)
		for n, want := range map[*simNode][]string{a: {"gateway.example", "mcp.example"}, e: {"mcp.example"}} {
			got := slices.Clone(n.identity.Web().Leaf.DNSNames)
			got = slices.DeleteFunc(got, func(name string) bool { return name == "localhost" || name == n.id+".example" })
			if !slices.Equal(got, want) {
				t.Errorf("%s has a certificate for %q, want %q", n.id, got, want)
			}
		}
	})
}

func TestPodJoinsCanBeBlockedOrRestrictedToRegions(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		p := newPlatform(s)
		a := s.bootstrap(nodeid.New("a"))
		edge := func(region, says string) *simNode {
			t.Helper()
			n := s.add(nodeid.New("e"), region)
			checkErr(t, n.seek(p.pod("e/edge"), a), says)
			return n
		}
		apply := func(c raftfsm.Command) {
			t.Helper()
			_, err := a.Apply(t.Context(), c)
			checkErr(t, err, "")
		}
		apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PodRegions: []string{"us"}}})
		edge("eu", "for the region us")
		first := edge("us", "")
		if m, _ := a.Read().Node(first.id); m.Pod != "e" {
			t.Errorf("the node records the pod %q, want e", m.Pod)
		}
		first.crash()
		apply(&raftfsm.BarPod{Node: first.id, Pod: "e"})
		edge("us", "pod e is barred")
		apply(&raftfsm.BarPod{Node: first.id})
		edge("us", "")
	})
}

// Edges must be able to come and go without an operator: several join with one token, and the leader removes an edge that has crashed.
func TestReusableJoinTokenAdmitsALimitedNumberOfEdges_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		s.change = func(c *Config) { c.RemoveDeadEdge = 20 * time.Second }
		v := s.bootstrap("v1")
		reusable := func(role raftfsm.NodeRole) (crypto.JoinToken, error) {
			text, _, _, err := v.NewJoinToken(t.Context(), JoinTerms{Role: role, Regions: []string{"us"}, Uses: 2, TTL: time.Hour})
			if err != nil {
				return crypto.JoinToken{}, err
			}
			return crypto.ParseJoinToken(text.ExposeString())
		}
		_, err := reusable(raftfsm.RoleVoter)
		checkErr(t, err, raftfsm.ErrInvalid.Error())
		token, err := reusable(raftfsm.RoleEdge)
		checkErr(t, err, "")
		e1, e2, e3 := s.add("e1", "us"), s.add("e2", "us"), s.add("e3", "us")
		checkErr(t, s.add("far", "eu").join(token, v), "for the region us")
		checkErr(t, e1.join(token, v), "")
		checkErr(t, e2.join(token, v), "")
		checkErr(t, e3.join(token, v), "--uses")
		if record, _ := v.Read().JoinToken(token.ID); !slices.Equal(record.Joined, ids(e1, e2)) {
			t.Errorf("the join token was used by %v, want both edges", record.Joined)
		}

		token, err = reusable(raftfsm.RoleEdge)
		checkErr(t, err, "")
		checkErr(t, e3.join(token, v), "")
		_, err = v.Apply(t.Context(), &raftfsm.DeleteJoinToken{ID: token.ID})
		checkErr(t, err, "")
		checkErr(t, s.add("e4", "us").join(token, v), "expired")

		e2.crash()
		s.waitForMembers(ids(v), ids(e1, e3))
	})
}

func TestNodesWithNewAddressesFindEachOtherThroughSeeds_Long(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(3, 1)
		for i, n := range s.all() {
			n.crash()
			n.addr = &net.UDPAddr{IP: net.IPv4(10, 0, 1, byte(i+1)), Port: 7443}
			n.self.ClusterAddr = n.addr.String()
		}
		s.change = func(c *Config) { c.Seeds = []string{voters[0].addr.IP.String()} }
		for _, n := range s.all() {
			n.start()
		}
		s.waitForMembers(ids(voters...), ids(edges...))
		s.until("the addresses are recorded", time.Minute, func() bool {
			return !slices.ContainsFunc(s.all(), func(n *simNode) bool { return directory.ReadRecorded(n.data).ClusterAddr != n.self.ClusterAddr })
		})
	})
}

func TestVoterGetsACertificateForItsNewURL(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		v := s.bootstrap("v1")
		v.stop()
		v.self.URL = "https://moved.example"
		v.start()
		s.until("the certificate has the new name", time.Minute,
			func() bool { return v.Identity().Web().Leaf.VerifyHostname("moved.example") == nil })
	})
}

func TestLeaderIsReportedAliveWithoutGossip(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		voters, edges := s.form(1, 1)
		if got := edges[0].health(voters[0].id); got != "alive" {
			t.Errorf("the leader is %s, want alive", got)
		}
	})
}
