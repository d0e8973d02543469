package revocation

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	theCluster = "c1"
	theAgent   = "FinanceAgent"
	theToken   = "token-1" // theToken is the ID of the agent's gateway token, which the tests revoke.
)

var errCut = errors.New("not reachable")

// world simulates a cluster of the voters a, b and c and the edge e. Raft is faked, and the test chooses the leader.
type world struct {
	t     testing.TB
	ca    *crypto.Authority
	trust *crypto.Trust
	nodes map[string]*member

	mu      sync.Mutex
	log     [][]byte
	leader  string // leader is empty while there is no leader.
	members []string
	cut     map[[2]string]bool // cut has the pairs of nodes that cannot reach each other in either direction.
	lost    int                // lost is the number of upcoming commit responses from the leader that the network drops.
	pushes  map[[2]string]int
	submits map[string]int
	// refuses, if set, is called before a node receives a revocation. Returning an error makes that delivery fail.
	refuses func(node string, e Event) error
	heard   map[string]time.Time // heard is when the leader last heard from each node.
}

const (
	oneWay = 20 * time.Millisecond
	lag    = 60 * time.Millisecond // lag is the delay between a commit and its application on followers.

	maxStaleness = time.Minute
)

type member struct {
	w       *world
	id      string
	key     *crypto.NodeKey
	chain   [][]byte
	dir     string
	state   *raftfsm.State
	pending *Pending
	sender  *Sender
	stop    func() // stop is nil while the node is down.
}

func newIdentity(t testing.TB, ca *crypto.Authority, cluster, role, node string) (*crypto.NodeKey, [][]byte) {
	t.Helper()
	key, err := crypto.NewNodeKey()
	if err != nil {
		t.Fatal(err)
	}
	id := crypto.Identity{Cluster: cluster, Node: node, Role: role}
	csr, err := key.Request(id)
	if err != nil {
		t.Fatal(err)
	}
	_, pub, err := crypto.ParseRequest(csr)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ca.IssueNode(id, pub, time.Now(), 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return key, [][]byte{cert, ca.CertDER()}
}

func newWorld(t testing.TB) *world {
	t.Helper()
	ca, err := crypto.NewAuthority(theCluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	trust, err := crypto.NewTrust(ca.CertPEM())
	if err != nil {
		t.Fatal(err)
	}
	w := &world{
		t: t, ca: ca, trust: trust, nodes: map[string]*member{}, leader: "a", members: []string{"a", "b", "c", "e"},
		cut: map[[2]string]bool{}, pushes: map[[2]string]int{}, submits: map[string]int{},
		refuses: func(string, Event) error { return nil },
	}
	for _, id := range w.members {
		role := crypto.RoleVoter
		if id == "e" {
			role = crypto.RoleEdge
		}
		m := &member{w: w, id: id, dir: t.TempDir() + "/revocations"}
		m.key, m.chain = newIdentity(t, ca, theCluster, role, id)
		m.state, err = raftfsm.New()
		if err != nil {
			t.Fatal(err)
		}
		w.nodes[id] = m
		if id == "a" {
			w.must(&raftfsm.SetCluster{Time: 1, Cluster: raftfsm.Cluster{ID: theCluster}, Node: m.record(raftfsm.RoleVoter)})
			continue
		}
		join := &raftfsm.PutJoinToken{Time: 1, Token: raftfsm.JoinToken{
			ID: "join-" + id, PublicKey: make([]byte, 32), Role: raftfsm.NodeRole(role), ExpireTime: 10,
		}}
		w.must(join, &raftfsm.AdmitNode{Time: 2, TokenID: "join-" + id, Node: m.record(raftfsm.NodeRole(role))})
	}
	w.must(
		&raftfsm.PutAgent{Time: 3, Agent: raftfsm.Agent{Name: theAgent}},
		&raftfsm.PutGatewayToken{Time: 4, Token: raftfsm.GatewayToken{ID: theToken, Agent: theAgent, Hash: [32]byte{1}}},
	)
	for _, m := range w.nodes {
		m.start()
	}
	t.Cleanup(func() {
		for _, m := range w.nodes {
			m.kill()
		}
	})
	return w
}

func (m *member) record(role raftfsm.NodeRole) raftfsm.Node {
	return raftfsm.Node{
		ID: m.id, Role: role, Region: "eu", ClusterAddr: m.id + ":7443", KeyHash: m.key.Hash(), WrapKey: []byte("hpke " + m.id),
	}
}

// start starts the node with its existing directory and state.
func (m *member) start() {
	m.w.t.Helper()
	p, err := Open(m.dir, slog.New(slog.DiscardHandler))
	if err != nil {
		m.w.t.Fatal(err)
	}
	s := NewSender(m.id, p, link{m}, m.state, nil, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); s.Run(ctx) }()
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.pending, m.sender = p, s
	m.stop = func() { cancel(); <-done }
}

// kill stops the node.
func (m *member) kill() {
	m.w.mu.Lock()
	stop := m.stop
	m.stop = nil
	m.w.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// refusesToken checks a token against pending and committed revocations, as the gateway does for a request.
func (m *member) refusesToken(id, agent string) bool {
	ending := m.pending.PendingSubjects()
	v := m.state.Read().With(ending)
	t, ok := v.GatewayToken(id)
	return !ok || v.Revoked(raftfsm.RevokeToken, id, 0) || v.Revoked(raftfsm.RevokeAgent, agent, t.CreateIndex)
}

// sign returns a revocation event that this node has signed.
func (m *member) sign(kind raftfsm.SubjectKind, subject string) Event {
	m.w.t.Helper()
	m.w.mu.Lock()
	n := len(m.w.pushes) + len(m.w.log)
	m.w.mu.Unlock()
	e, err := Sign(raftfsm.Revocation{
		ID: fmt.Sprintf("rv-%s-%s-%d", m.id, kind, n), Kind: kind, Subject: subject, Origin: m.id, OriginIndex: m.state.Applied(),
	}, time.Now().UnixMilli(), m.key, m.chain)
	if err != nil {
		m.w.t.Fatal(err)
	}
	return e
}

// verify returns the node ID in a revocation's certificate chain, or an error unless the signer is a current voter.
func (m *member) verify(chain []*x509.Certificate) (string, error) {
	id, err := m.w.trust.VerifyNode(chain, time.Now())
	if err != nil && !errors.Is(err, crypto.ErrExpired) {
		return "", err
	}
	n, ok := m.state.Read().Node(id.Node)
	switch {
	case !ok || n.Removed():
		return "", fmt.Errorf("node %s is not a member", id.Node)
	case id.Role != crypto.RoleVoter:
		return "", fmt.Errorf("node %s is no voter", id.Node)
	case err != nil && n.KeyHash != crypto.KeyHash(chain[0]):
		return "", err
	}
	return id.Node, nil
}

func (w *world) must(cs ...raftfsm.Command) {
	w.t.Helper()
	for _, c := range cs {
		if res := w.commit(c, raftfsm.RequestID{}); res.Err != nil {
			w.t.Fatalf("apply %T: %v", c, res.Err)
		}
	}
	for _, m := range w.nodes {
		w.catchUp(m)
	}
}

// commit appends a command to the fake Raft log and applies it on the leader only.
func (w *world) commit(c raftfsm.Command, id raftfsm.RequestID) raftfsm.Result {
	w.t.Helper()
	return w.commitAt(w.leaderID(), c, id)
}

var errNotLeader = errors.New("does not lead")

func (w *world) commitAt(leader string, c raftfsm.Command, id raftfsm.RequestID) raftfsm.Result {
	w.t.Helper()
	data, err := raftfsm.Encode(c, id)
	if err != nil {
		w.t.Error(err)
		return raftfsm.Result{Err: err}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.leader != leader {
		return raftfsm.Result{Err: errNotLeader}
	}
	w.log = append(w.log, data)
	return w.apply(w.nodes[leader])
}

// catchUp applies the commands that the node has not applied yet.
func (w *world) catchUp(m *member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.apply(m)
}

// apply applies the commands in the fake Raft log that m lacks, and returns the result of the last. The caller must hold w.mu.
func (w *world) apply(m *member) (last raftfsm.Result) {
	for index := m.state.Applied() + 1; index <= uint64(len(w.log)); index++ {
		var err error
		if last, err = m.state.Apply(index, w.log[index-1]); err != nil {
			w.t.Error(err)
		}
	}
	return last
}

// replicate applies the outstanding commands on every node that the leader can reach.
func (w *world) replicate() {
	for _, m := range w.nodes {
		if w.reach(w.leaderID(), m.id) == nil {
			w.catchUp(m)
		}
	}
}

func (w *world) leaderID() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leader
}

func (w *world) reach(from, to string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if from == "" || w.cut[[2]string{from, to}] || w.cut[[2]string{to, from}] || w.nodes[to].stop == nil {
		return errCut
	}
	return nil
}

func (w *world) lead(node string) {
	w.mu.Lock()
	w.leader = node
	w.mu.Unlock()
	if node != "" {
		w.catchUp(w.nodes[node])
		w.replicate()
	}
}

// set calls the function change while holding w.mu, so that a test can modify the simulation while its nodes run.
func (w *world) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// isolate cuts a node off from the named nodes, or from all others if none is named.
func (w *world) isolate(node string, from ...string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for other := range w.nodes {
		if other != node && (len(from) == 0 || slices.Contains(from, other)) {
			w.cut[[2]string{node, other}] = true
		}
	}
}

func (w *world) heal() {
	w.mu.Lock()
	clear(w.cut)
	w.mu.Unlock()
	w.replicate()
}

// pushesBy returns how often the given node has tried to send a revocation to another node.
func (w *world) pushesBy(node string) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l, pushes := range w.pushes {
		if l[0] == node {
			n += pushes
		}
	}
	return n
}

// traffic returns how often revocations were sent: directly between each pair of nodes, and by each node to the leader for committing.
func (w *world) traffic() (pushes map[[2]string]int, submits map[string]int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.pushes), maps.Clone(w.submits)
}

func (w *world) quorum(leader string) bool {
	n := 0
	for _, v := range []string{"a", "b", "c"} {
		if v == leader || w.reach(leader, v) == nil {
			n++
		}
	}
	return n > 1
}

// inBubble calls f with a new simulated cluster, in the virtual time of testing/synctest.
func inBubble(t *testing.T, f func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(newWorld(t))
	})
}

// eventually polls the function ok until it returns true, and fails the test if that takes longer than the given duration.
func (w *world) eventually(within time.Duration, what string, ok func() bool) {
	w.t.Helper()
	for end := time.Now().Add(within); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			w.t.Fatalf("timed out after %s waiting for: %s", within, what)
		}
	}
}

// always fails the test unless the function ok keeps returning true for the given duration.
func (w *world) always(during time.Duration, what string, ok func() bool) {
	w.t.Helper()
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(during / 1000) {
		if !ok() {
			w.t.Fatalf("this condition stopped holding: %s", what)
		}
	}
}

func (w *world) nonePending() bool {
	for _, m := range w.nodes {
		if m.stop != nil && len(m.pending.List()) > 0 {
			return false
		}
	}
	return true
}

func (w *world) allRefuse(id, agent string) bool {
	for _, m := range w.nodes {
		if m.stop != nil && !m.refusesToken(id, agent) {
			return false
		}
	}
	return true
}

// revoke calls Revoke on this node, with the given timeout.
func (m *member) revoke(e Event, wait bool, limit time.Duration) (Progress, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return m.sender.Revoke(ctx, e, wait)
}
