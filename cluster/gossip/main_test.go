package gossip

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/goleak"
)

// patience is the timeout for every wait in these tests. It is generous because the machine may be busy.
const patience = time.Minute

const (
	testLabel = "cluster-1"
	testEvery = 200 * time.Millisecond // testEvery is the interval between rejoin attempts and between metadata refreshes.
)

func TestMain(m *testing.M) {
	if addr := os.Getenv(pausedNodeEnv); addr != "" {
		pausedNode(addr)
		return
	}
	goleak.VerifyTestMain(m)
}

// pausedNodeEnv names the environment variable that makes the test binary run as a gossip node, which a test can then pause. Its
// value is the address to join.
const pausedNodeEnv = "SALLYPORT_TEST_PAUSED_NODE"

// pausedNode runs a gossip node in the child process until its standard input is closed.
func pausedNode(peer string) {
	n := newNode("paused")
	cfg := n.config("paused")
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil))
	g, err := start(cfg, fastTimings(), testEvery)
	if err != nil {
		panic(err)
	}
	if _, err := g.Join(context.Background(), []string{peer}); err != nil {
		panic(err)
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	_ = g.Close()
}

// fastTimings returns a memberlist configuration that detects a dead node within a second. The periodic exchange of the full state is set
// to an hour, so that it never runs during a test.
func fastTimings() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.ProbeInterval, c.ProbeTimeout = 200*time.Millisecond, 100*time.Millisecond
	c.GossipInterval, c.GossipToTheDeadTime = 50*time.Millisecond, 500*time.Millisecond
	c.SuspicionMult = 3
	c.SuspicionMaxTimeoutMult = 2
	c.AwarenessMaxMultiplier = 2
	c.PushPullInterval, c.TCPTimeout = time.Hour, 2*time.Second
	return c
}

func key(b byte) []byte { return bytes.Repeat([]byte{b}, keyLen) }

// node is a running Gossip instance, with its captured log and the settings that a test can change while it runs.
type node struct {
	*Gossip
	log *logBuffer

	mu     sync.Mutex
	meta   Meta
	denied map[string]bool
	peers  []string
}

// logBuffer captures a node's log output, and is safe for concurrent use.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

func (l *logBuffer) count(s string) int { return strings.Count(l.String(), s) }

func startNode(t *testing.T, id string, change ...func(*Config)) *node {
	t.Helper()
	n := newNode(id)
	cfg := n.config(id)
	for _, f := range change {
		f(&cfg)
	}
	var err error
	n.Gossip, err = start(cfg, fastTimings(), testEvery)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("log of %s:\n%s", id, n.log)
		}
	})
	return n
}

func newNode(id string) *node {
	return &node{log: &logBuffer{}, denied: map[string]bool{}, meta: Meta{
		Region: "eu", URL: "https://" + id + ".example:8443", Cluster: "127.0.0.1:7443", Version: "1.2.3", Level: 3,
	}}
}

func (n *node) config(id string) Config {
	return Config{
		Node: id, Listen: "127.0.0.1:0", Label: testLabel, Keys: [][]byte{key(1)},
		Self: func() Meta {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.meta
		},
		Allowed: func(id string) bool {
			n.mu.Lock()
			defer n.mu.Unlock()
			return !n.denied[id]
		},
		Peers: func() []string {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.peers
		},
		Logger: slog.New(slog.NewTextHandler(n.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
}

func (n *node) set(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func join(t *testing.T, n *node, to ...*node) {
	t.Helper()
	var addrs []string
	for _, o := range to {
		addrs = append(addrs, o.Addr())
	}
	reached, err := n.Join(t.Context(), addrs)
	if err != nil || reached != len(addrs) {
		t.Fatalf("join reached %d of %d: %v", reached, len(addrs), err)
	}
}

// until waits until node n's view of the member with the given ID satisfies the predicate ok, and returns that member.
func until(t *testing.T, n *node, id string, what string, ok func(Member, bool) bool) Member {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for {
		changed := n.Changed()
		m, known := n.Member(id)
		if ok(m, known) {
			return m
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatalf("timed out waiting for %s of %s after %s; last member record (known = %t): %+v", what, id, patience, known, m)
		}
	}
}

func untilState(t *testing.T, n *node, id string, want ...State) Member {
	t.Helper()
	return until(t, n, id, "state", func(m Member, _ bool) bool {
		for _, s := range want {
			if m.State == s {
				return true
			}
		}
		return false
	})
}

// poll calls the function ok every 20 ms until it returns true, and fails the test after a timeout.
func poll(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	deadline := time.After(patience)
	for !ok() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out waiting for %s after %s", what, patience)
		}
	}
}
