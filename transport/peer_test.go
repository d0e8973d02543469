package transport

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"
)

const (
	testStreams = "test-streams/1"
	testCalls   = "test-calls/1"
	testJoin    = "test-join/1"
)

// testCluster is a CA and an address directory that the test's nodes share.
type testCluster struct {
	t    testing.TB
	root *x509.Certificate
	key  *ecdsa.PrivateKey

	mu      sync.Mutex // mu protects the fields below.
	serial  int64
	addrs   map[string]string
	removed map[string]bool
}

func newTestCluster(t testing.TB) *testCluster {
	t.Helper()
	key := newTestKey(t)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	root, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &testCluster{t: t, root: root, key: key, serial: 1, addrs: map[string]string{}, removed: map[string]bool{}}
}

func newTestKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// certificate issues a certificate for the node with the given id.
func (c *testCluster) certificate(id string) *tls.Certificate {
	c.t.Helper()
	c.mu.Lock()
	c.serial++
	serial := c.serial
	c.mu.Unlock()
	key := newTestKey(c.t)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(serial), NotAfter: time.Now().Add(time.Hour),
		URIs: []*url.URL{{Scheme: "sallyport", Host: "test", Path: "/voter/" + id}},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.root, key.Public(), c.key)
	if err != nil {
		c.t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func (c *testCluster) verify(_ string, chain []*x509.Certificate) (string, error) {
	if err := chain[0].CheckSignatureFrom(c.root); err != nil {
		return "", fmt.Errorf("not of this cluster: %w", err)
	}
	id := strings.TrimPrefix(chain[0].URIs[0].Path, "/voter/")
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.removed[id] {
		return "", fmt.Errorf("%s was removed from the cluster", id)
	}
	return id, nil
}

func (c *testCluster) verifyAnyNode(chain []*x509.Certificate) error {
	_, err := c.verify("", chain)
	return err
}

func (c *testCluster) resolve(id string) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	addr, ok := c.addrs[id]
	if !ok {
		return "", fmt.Errorf("%s is not a node of this cluster", id)
	}
	return addr, nil
}

func (c *testCluster) setAddr(id string, addr net.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addrs[id] = addr.String()
}

func (c *testCluster) remove(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removed[id] = true
}

// testPeer is a PeerSocket that runs until the test ends.
type testPeer struct {
	*PeerSocket
	id      string
	streams *PeerStreams
	calls   *PeerClient
	served  chan error
}

// listenLoopback opens a real UDP socket on the loopback address.
func listenLoopback(t testing.TB) net.PacketConn {
	t.Helper()
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// start runs a peer node on conn. Its handler for /who responds with the node's ID and the caller's identity.
func (c *testCluster) start(t testing.TB, id string, conn net.PacketConn, configure func(*PeerConfig, *http.ServeMux)) *testPeer {
	t.Helper()
	certificate := c.certificate(id)
	config := PeerConfig{
		Conn:        conn,
		Certificate: func() (*tls.Certificate, error) { return certificate, nil },
		Verify:      c.verify,
		Resolve:     c.resolve,
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/who", func(w http.ResponseWriter, r *http.Request) {
		peer, ok := peerFrom(r.Context())
		fmt.Fprintf(w, "%s sees %q %v %d", id, peer, ok, len(PeerCertificates(r.Context())))
	})
	if configure != nil {
		configure(&config, mux)
	}
	socket, err := ListenPeers(config)
	if err != nil {
		t.Fatal(err)
	}
	c.setAddr(id, socket.Addr())
	p := &testPeer{PeerSocket: socket, id: id, served: make(chan error, 1)}
	p.streams = socket.Streams(testStreams)
	p.calls = socket.Client(testCalls)
	socket.Handle(testCalls, mux, false)
	socket.Handle(testJoin, mux, true)
	go func() { p.served <- socket.Serve() }()
	t.Cleanup(func() { p.stop(t) })
	return p
}

func (p *testPeer) stop(t testing.TB) {
	t.Helper()
	if err := p.Close(); err != nil {
		t.Errorf("Close of %s: %v", p.id, err)
	}
	if err := <-p.served; err != nil {
		t.Errorf("Serve of %s: %v", p.id, err)
	}
	p.served <- nil
}

// startTwo runs node-a and node-b on loopback.
func startTwo(t testing.TB) (c *testCluster, a, b *testPeer) {
	t.Helper()
	c = newTestCluster(t)
	return c, c.start(t, "node-a", listenLoopback(t), nil), c.start(t, "node-b", listenLoopback(t), nil)
}

// echo accepts streams in the background and writes back the data that it reads from each.
func (p *testPeer) echo(t testing.TB) {
	t.Helper()
	var work sync.WaitGroup
	work.Go(func() {
		for {
			conn, err := p.streams.Accept()
			if err != nil {
				return
			}
			work.Go(func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			})
		}
	})
	t.Cleanup(func() {
		_ = p.streams.Close()
		work.Wait()
	})
}

func (p *testPeer) dial(t testing.TB, peer string) net.Conn {
	t.Helper()
	conn, err := p.tryDial(peer)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func (p *testPeer) tryDial(peer string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return p.streams.Dial(ctx, peer)
}

// open opens a stream from p to another peer, and returns both of its ends.
func (p *testPeer) open(t testing.TB, to *testPeer) (here, there net.Conn) {
	t.Helper()
	here = p.dial(t, to.id)
	exchange(t, here, nil, "hello")
	there, err := to.streams.Accept()
	if err != nil {
		t.Fatal(err)
	}
	exchange(t, nil, there, "hello")
	return here, there
}

// exchange writes the text to the first connection, and checks that it is read from the second. Passing nil for either skips that step.
func exchange(t testing.TB, from, to net.Conn, text string) {
	t.Helper()
	if from != nil {
		if _, err := io.WriteString(from, text); err != nil {
			t.Fatal(err)
		}
	}
	if to != nil {
		got := make([]byte, len(text))
		if _, err := io.ReadFull(to, got); err != nil || string(got) != text {
			t.Fatalf("read %q, %v; want %q", got, err, text)
		}
	}
}

func (p *testPeer) call(ctx context.Context, client *PeerClient, url string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	answer, err := client.RoundTrip(r)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = errors.New(answer.Status)
	}
	return string(body), err
}

func (p *testPeer) mustCall(t testing.TB, client *PeerClient, url, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	got, err := p.call(ctx, client, url)
	if err != nil || got != want {
		t.Fatalf("%s answered %q, %v; want %q", url, got, err, want)
	}
}

// testNetwork is a simulated network in which packets can be dropped.
type testNetwork struct {
	*simnet.Simnet
	drop atomic.Pointer[func(simnet.Packet) bool]
}

type droppingRouter struct {
	simnet.PerfectRouter
	network *testNetwork
}

func (r *droppingRouter) SendPacket(p simnet.Packet) error {
	if drop := r.network.drop.Load(); drop != nil && (*drop)(p) {
		return nil
	}
	return r.PerfectRouter.SendPacket(p)
}

// newTestNetwork returns a simulated network with one socket for each latency, at 10.0.0.1:7443, 10.0.0.2:7443 and
// so on. It must be called in a synctest bubble.
func newTestNetwork(t testing.TB, latencies ...time.Duration) (*testNetwork, []net.PacketConn) {
	t.Helper()
	n := &testNetwork{}
	n.Simnet = &simnet.Simnet{Router: &droppingRouter{network: n}}
	var conns []net.PacketConn
	for i, latency := range latencies {
		addr := &net.UDPAddr{IP: net.IP{10, 0, 0, byte(i + 1)}, Port: 7443}
		conns = append(conns, n.NewEndpoint(addr, simnet.NodeBiDiLinkSettings{Latency: latency}))
	}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n, conns
}

func (n *testNetwork) cut(drop func(simnet.Packet) bool) { n.drop.Store(&drop) }

// lockedBuffer collects log output from several goroutines.
type lockedBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

func newTestLog() (*slog.Logger, *lockedBuffer) {
	out := &lockedBuffer{}
	return slog.New(slog.NewTextHandler(out, nil)), out
}

// peerFrom returns the calling node's ID from a handler's context. It returns false if the caller did not authenticate as a node.
func peerFrom(ctx context.Context) (peer string, ok bool) {
	from := incomingPeerOf(ctx)
	if from == nil || from.peer == "" {
		return "", false
	}
	return from.peer, true
}
