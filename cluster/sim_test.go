package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// simulate calls f with an empty simulated cluster, which has virtual time (testing/synctest), a simulated network and real files.
func simulate(t *testing.T, f func(t *testing.T, s *sim)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t)
		f(t, s)
	})
}

// sim is a simulated cluster whose nodes all run in the test's process.
type sim struct {
	t     *testing.T
	wires *wires
	kek   *crypto.KEK
	dir   string
	log   *journal
	begun time.Time
	// The function change, if set, adjusts the configuration of every node before the node is opened.
	change func(*Config)
	// The function tamper, if set, can modify the internals of every node just before the node starts.
	tamper func(*Node)
	duties []LeaderTask
	// level, unless 0, limits the first node to that version of the Raft commands, and lets the other nodes start beside it.
	level uint16
	// unwatch stops the goroutine that checks the cluster's invariants in the background.
	unwatch func()

	mu        sync.Mutex // mu protects the fields below.
	nodes     map[string]*simNode
	cluster   string
	leaders   map[uint64]string // leaders maps each Raft term to its leader, to detect two leaders in one term.
	acked     []acknowledged
	commit    uint64 // commit is the highest commit index seen on any node.
	strangers int    // strangers counts the sockets that sim.socket has opened, to give each its own IP address.
}

// simNode is a simulated node that keeps its identity and data across restarts.
type simNode struct {
	*Node // Node is nil while the node is stopped.
	s     *sim
	id    string
	self  Self
	addr  *net.UDPAddr
	path  string
	data  *DataDir
	// A test sets doomed if it expects that the node may stop with a fatal error. The field failure then records that error.
	doomed  bool
	failure error
}

// acknowledged records that writes up to a Raft index had been reported as successful by a certain time.
type acknowledged struct {
	index uint64
	at    time.Time
}

func newSim(t *testing.T) *sim {
	t.Helper()
	t.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "true")
	s := &sim{
		t: t, wires: newWires(t), kek: testKEK(t), dir: tempDir(t), log: &journal{}, begun: time.Now(),
		nodes: map[string]*simNode{}, leaders: map[uint64]string{},
	}
	s.unwatch = s.startWatch()
	t.Cleanup(func() {
		s.unwatch()
		for _, n := range s.all() {
			n.stop()
		}
		if t.Failed() {
			t.Log(s.log.tail(400))
		}
	})
	return s
}

// add makes a node that does not run yet.
func (s *sim) add(id, region string) *simNode {
	s.mu.Lock()
	defer s.mu.Unlock()
	addr := &net.UDPAddr{IP: net.IPv4(10, byte((len(s.nodes)+1)>>8), 0, byte(len(s.nodes)+1)), Port: 7443}
	n := &simNode{
		s: s, id: id, addr: addr, path: filepath.Join(s.dir, id),
		self: Self{Region: region, ClusterAddr: addr.String(), URL: "https://" + id + ".example:8443", Version: "test", Level: raftfsm.Level},
	}
	s.nodes[id] = n
	return n
}

func (s *sim) all() (nodes []*simNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.nodes {
		nodes = append(nodes, n)
	}
	slices.SortFunc(nodes, func(a, b *simNode) int { return strings.Compare(a.id, b.id) })
	return nodes
}

// running returns the nodes that are currently running.
func (s *sim) running() []*simNode {
	return slices.DeleteFunc(s.all(), func(n *simNode) bool { return n.node() == nil })
}

func (n *simNode) node() *Node {
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	return n.Node
}

func (n *simNode) set(node *Node) {
	n.s.mu.Lock()
	defer n.s.mu.Unlock()
	n.Node = node
}

// openDataDir opens the data directory, if it is not open.
func (n *simNode) openDataDir() {
	n.s.t.Helper()
	if n.data == nil {
		n.data = openDirOf(n.s.t, n.path, n.id)
	}
}

// open starts the node from its data directory, on a new simulated socket.
func (n *simNode) open(bootstrap bool) error {
	n.openDataDir()
	return n.openOn(n.s.wires.listen(n.id, n.addr), bootstrap)
}

func (n *simNode) openOn(conn net.PacketConn, bootstrap bool) error {
	s := n.s
	cfg := Config{
		DataDir: n.data, KEK: s.kek, Conn: conn, Self: n.self, Bootstrap: bootstrap,
		Logger: s.log.logger(n.id), BootTime: func() time.Duration { return time.Since(s.begun) }, minVoterLevel: s.level,
	}
	if s.change != nil {
		s.change(&cfg)
	}
	node, err := Open(cfg)
	if err != nil {
		return err
	}
	// Report enough free disk space for writes, but too little for the node to create its emergency reserve file, which would take
	// 20 MB for each simulated node.
	node.disk = &storage.Disk{Stat: func(string) (free, total uint64, err error) { return 2 * storage.LowSpaceBytes, 1 << 40, nil }}
	if s.tamper != nil {
		s.tamper(node)
	}
	node.Start(s.duties...)
	n.set(node)
	return nil
}

// stop stops a node gracefully.
func (n *simNode) stop() {
	if node := n.node(); node != nil {
		if err := node.Shutdown(); err != nil {
			n.s.t.Errorf("shut %s down: %v", n.id, err)
		}
		n.set(nil)
	}
	if n.data != nil {
		_ = n.data.Close()
		n.data = nil
	}
}

// crash stops the node without notifying its peers.
func (n *simNode) crash() {
	w := n.s.wires
	before := w.saveCuts()
	w.isolate(n.id)
	n.stop()
	w.restore(before)
}

// start restarts a stopped node.
func (n *simNode) start() {
	n.s.t.Helper()
	if err := n.open(false); err != nil {
		n.s.t.Fatalf("start %s again: %v", n.id, err)
	}
}

// bootstrap makes the cluster with its first node.
func (s *sim) bootstrap(id string) *simNode {
	s.t.Helper()
	n := s.add(id, "eu")
	n.self.Level = cmp.Or(s.level, n.self.Level)
	if err := n.open(true); err != nil {
		s.t.Fatal(err)
	}
	ctx := testContext(s.t)
	waitUntilLeading(ctx, s.t, n.Node)
	if err := n.Form(ctx); err != nil {
		s.t.Fatal(err)
	}
	c, _ := n.Read().Cluster()
	if err := n.data.Joined(c.ID); err != nil {
		s.t.Fatal(err)
	}
	return n
}

// token creates a join token that is valid for an hour.
func (s *sim) token(role raftfsm.NodeRole, regions ...string) crypto.JoinToken {
	s.t.Helper()
	return s.tokenFor(time.Hour, role, regions...)
}

func (s *sim) tokenFor(ttl time.Duration, role raftfsm.NodeRole, regions ...string) crypto.JoinToken {
	s.t.Helper()
	text, _, index, err := s.leader().NewJoinToken(testContext(s.t), JoinTerms{Role: role, Regions: regions, TTL: ttl, By: "test"})
	if err != nil {
		s.t.Fatal(err)
	}
	s.ack(index)
	token, err := crypto.ParseJoinToken(text.ExposeString())
	if err != nil {
		s.t.Fatal(err)
	}
	return token
}

// join joins the node to the cluster through the given members, and starts it.
func (n *simNode) join(token crypto.JoinToken, via ...*simNode) error {
	n.openDataDir()
	conn := n.s.wires.listen(n.id, n.addr)
	if err := n.joinWithoutStarting(conn, token, via...); err != nil {
		return errors.Join(err, conn.Close())
	}
	return n.openOn(conn, false)
}

// joinWithoutStarting joins the node to the cluster without starting it.
func (n *simNode) joinWithoutStarting(conn net.PacketConn, token crypto.JoinToken, via ...*simNode) error {
	var addresses []string
	for _, v := range via {
		addresses = append(addresses, v.addr.String())
	}
	return Join(testContext(n.s.t), JoinConfig{
		DataDir: n.data, KEK: n.s.kek, Conn: conn, Self: n.self, Token: token, Addresses: addresses, Logger: n.s.log.logger(n.id),
	})
}

// addMember creates a node, joins it through the leader and starts it.
func (s *sim) addMember(id string, role raftfsm.NodeRole, region string) *simNode {
	s.t.Helper()
	n := s.add(id, region)
	if err := n.join(s.token(role), s.leader()); err != nil {
		s.t.Fatalf("join %s: %v", id, err)
	}
	return n
}

// form creates a cluster with the given numbers of voters (v1, v2, ...) and edges (e1, e2, ...), and waits until all are ready to serve.
func (s *sim) form(voters, edges int) (vs, es []*simNode) {
	s.t.Helper()
	vs = append(vs, s.bootstrap("v1"))
	for i := 2; i <= voters; i++ {
		vs = append(vs, s.addMember(fmt.Sprintf("v%d", i), raftfsm.RoleVoter, "eu"))
	}
	for i := 1; i <= edges; i++ {
		es = append(es, s.addMember(fmt.Sprintf("e%d", i), raftfsm.RoleEdge, "eu"))
	}
	s.waitForMembers(ids(vs...), ids(es...))
	return vs, es
}

// waitForMembers waits until Raft's committed membership is exactly the given voters and edges, and those nodes are up to date.
func (s *sim) waitForMembers(voters, edges []string) {
	s.t.Helper()
	s.until("voters "+strings.Join(voters, " ")+", edges "+strings.Join(edges, " "), time.Minute, func() bool {
		if s.currentLeader() == nil {
			return false
		}
		for _, n := range s.running() {
			future := n.currentRaft().GetConfiguration()
			v, e := configuration(n.Node)
			if slices.Contains(slices.Concat(voters, edges), n.id) &&
				(!slices.Equal(v, voters) || !slices.Equal(e, edges) || n.currentRaft().CommitIndex() < future.Index()) {
				return false
			}
		}
		return true
	})
	s.until("all nodes are fresh", time.Minute, func() bool {
		for _, n := range s.running() {
			if slices.Contains(slices.Concat(voters, edges), n.id) && n.Freshness().Check() != nil {
				return false
			}
		}
		return true
	})
}

// configuration returns the sorted IDs of the voting and the non-voting Raft members, as known to n.
func configuration(n *Node) (voters, others []string) {
	for _, server := range n.currentRaft().GetConfiguration().Configuration().Servers {
		if server.Suffrage == raft.Voter {
			voters = append(voters, string(server.ID))
		} else {
			others = append(others, string(server.ID))
		}
	}
	slices.Sort(voters)
	slices.Sort(others)
	return voters, others
}

func ids(nodes ...*simNode) (list []string) {
	for _, n := range nodes {
		list = append(list, n.id)
	}
	slices.Sort(list)
	return list
}

// currentLeader returns the established leader with the highest term, or nil if there is none.
func (s *sim) currentLeader() (leader *simNode) {
	var greatest uint64
	for _, n := range s.running() {
		if term, ok := n.leaderTerm(); ok && term > greatest {
			leader, greatest = n, term
		}
	}
	return leader
}

// leader waits until the cluster has a leader, and returns it.
func (s *sim) leader() *simNode {
	s.t.Helper()
	s.until("a leader", time.Minute, func() bool { return s.currentLeader() != nil })
	return s.currentLeader()
}

// newLeader waits for a leader other than the given nodes.
func (s *sim) newLeader(not ...*simNode) *simNode {
	s.t.Helper()
	var leader *simNode
	s.until("another leader", time.Minute, func() bool {
		leader = s.currentLeader()
		return leader != nil && !slices.Contains(not, leader)
	})
	return leader
}

// until waits for a condition, and fails the test if it is not true within limit.
func (s *sim) until(what string, limit time.Duration, holds func() bool) {
	s.t.Helper()
	const every = 20 * time.Millisecond
	for end := time.Now().Add(limit); !holds(); {
		if time.Now().After(end) {
			s.t.Fatalf("timed out after %s waiting for: %s", limit, what)
		}
		time.Sleep(every)
	}
}

// remains fails the test unless a condition stays true for the given duration.
func (s *sim) remains(what string, how time.Duration, holds func() bool) {
	s.t.Helper()
	const every = 20 * time.Millisecond
	for end := time.Now().Add(how); time.Now().Before(end); time.Sleep(every) {
		if !holds() {
			s.t.Fatalf("this condition stopped holding: %s", what)
		}
	}
}

// ack records that the write at the given Raft index has succeeded, so that the invariant checks require up-to-date nodes to have it.
func (s *sim) ack(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.acked) > 0 {
		index = max(index, s.acked[len(s.acked)-1].index)
	}
	s.acked = append(s.acked, acknowledged{index, time.Now()})
}

// put makes a sample write on n, which must be the leader: it stores an agent with the given name.
func (n *simNode) put(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	res, err := n.Apply(ctx, &raftfsm.PutAgent{Time: time.Now().UnixMilli(), Agent: raftfsm.Agent{Name: name}})
	if err == nil {
		n.s.ack(res.Index)
	}
	return err
}

// mustPut stores an agent for each name through the current leader, and fails the test on an error.
func (s *sim) mustPut(names ...string) {
	s.t.Helper()
	for _, name := range names {
		if err := s.leader().put(name); err != nil {
			s.t.Fatalf("write %s: %v", name, err)
		}
	}
}

// record returns the cluster-wide record, with the cluster's ID and CA, from this node's copy of the state.
func (n *simNode) record() *raftfsm.Cluster {
	c, _ := n.Read().Cluster()
	return c
}

func (n *simNode) has(name string) bool {
	_, ok := n.Read().Agent(name)
	return ok
}

// waitForAgents waits until the named agents have been replicated to all the given nodes.
func (s *sim) waitForAgents(nodes []*simNode, names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.until("all nodes have "+name, 20*time.Second, func() bool {
			return !slices.ContainsFunc(nodes, func(n *simNode) bool { return !n.has(name) })
		})
	}
}

// journal collects the log output of all nodes.
type journal struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (j *journal) Write(p []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.text.Write(p)
}

func (j *journal) logger(node string) *slog.Logger {
	return slog.New(slog.NewTextHandler(j, nil)).With("on", node)
}

// hasLine reports whether the node has logged a line that contains all the given strings.
func (j *journal) hasLine(node string, parts ...string) bool {
	return j.count(node, parts...) > 0
}

func (j *journal) count(node string, parts ...string) (lines int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for line := range strings.Lines(j.text.String()) {
		if !strings.Contains(line, " on="+node+" ") && !strings.HasSuffix(line, " on="+node+"\n") {
			continue
		}
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
			lines++
		}
	}
	return lines
}

func (j *journal) tail(lines int) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	all := strings.SplitAfter(j.text.String(), "\n")
	return "\n" + strings.Join(all[max(0, len(all)-lines):], "")
}
