package bridge

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/transport"
)

const testCluster = "test"

// fakeCluster is a set of fake nodes on loopback, each behind its own simulated network path.
type fakeCluster struct {
	t         *testing.T
	authority *crypto.Authority
	network   *transport.Client
	sessions  atomic.Int32
	// silenceLimit, if set, overrides how long a relay waits for a call's response from a node that has stopped responding.
	silenceLimit time.Duration
	// probeTimeout, if set, overrides how long a relay waits for a node to answer a ping.
	probeTimeout time.Duration
	// pings counts the liveness checks that relays have sent to the cluster's nodes.
	pings atomic.Int32
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newCluster(t *testing.T) *fakeCluster {
	t.Helper()
	authority, err := crypto.NewAuthority(testCluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	trust, err := crypto.NewTrust(authority.CertPEM())
	if err != nil {
		t.Fatal(err)
	}
	c := &fakeCluster{t: t, authority: authority, silenceLimit: time.Hour}
	c.network = transport.NewClient(transport.ClientConfig{RootCAs: trust.Pool()})
	t.Cleanup(func() {
		_ = c.network.Close()
		c.network.CloseIdleConnections()
	})
	return c
}

// fakeNode imitates a gateway node. It serves an idempotent tool "read", a non-idempotent tool "write", and notifications.
type fakeNode struct {
	cluster *fakeCluster
	name    string
	path    *netPath
	seen    *journal
	unready atomic.Bool
	// A tool call blocks until the test sends its result on the channel tools.
	tools chan string
	// The node forwards each value from the channel events to the client's open notification stream.
	events chan string
	// A test sends on this channel to make the node close the open notification stream gracefully.
	ends chan struct{}

	mu    sync.Mutex
	nodes []nodeRecord
	// authority is the cluster's CA certificate in PEM, which the node includes in its list of nodes.
	authority string
	asServe   *server
}

// server represents one running process of a fake node.
type server struct {
	*transport.Server
	served chan error
}

func (c *fakeCluster) serve(handler http.Handler) *server {
	c.t.Helper()
	certificate, err := c.authority.IssueServer([]string{"127.0.0.1"}, time.Now(), time.Hour)
	if err != nil {
		c.t.Fatal(err)
	}
	listener, err := transport.Listen(transport.ServerConfig{
		Addr: "127.0.0.1:0", Handler: handler, Logger: slog.New(slog.DiscardHandler),
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil },
	})
	if err != nil {
		c.t.Fatal(err)
	}
	s := &server{Server: listener, served: make(chan error, 1)}
	go func() { s.served <- listener.Serve() }()
	c.t.Cleanup(func() {
		now, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Shutdown(now)
		<-s.served
	})
	return s
}

func (c *fakeCluster) node(name string, delay time.Duration) *fakeNode {
	return c.nodeOn(name, delay, false)
}

func (c *fakeCluster) nodeOn(name string, delay time.Duration, noUDP bool) *fakeNode {
	c.t.Helper()
	n := &fakeNode{
		cluster: c, name: name, seen: newJournal(), authority: string(c.authority.CertPEM()),
		tools: make(chan string, 10), events: make(chan string, 10), ends: make(chan struct{}, 1),
	}
	n.asServe = c.serve(n)
	// The client dials QUIC and TCP, and keeps using whichever connects first to an address. On a busy machine TCP may win, so retry with a
	// new address until HTTP/3 is used.
	for range 10 {
		n.path = startPath(c.t, n.asServe.Addr().String(), delay, noUDP)
		if noUDP || n.answersOverHTTP3() {
			return n
		}
	}
	c.t.Fatalf("%s cannot be reached over HTTP/3", name)
	return nil
}

func (n *fakeNode) answersOverHTTP3() bool {
	answer, err := (&http.Client{Transport: n.cluster.network, Timeout: testTime}).Get(n.origin() + "/readyz")
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	return answer.ProtoMajor == 3
}

func (n *fakeNode) origin() string { return "https://" + n.path.address }

// The method given returns the URL, token and transport with which a user would configure the relay to use this node.
func (n *fakeNode) given() Node {
	return Node{URL: n.origin() + "/mcp/u", Token: crypto.SecretString(canary), Transport: pingCounter{n.cluster.network, &n.cluster.pings}}
}

type pingCounter struct {
	*transport.Client
	pings *atomic.Int32
}

func (p pingCounter) Ping(ctx context.Context, host string) error {
	p.pings.Add(1)
	return p.Client.Ping(ctx, host)
}

// record returns this node's entry for the cluster's list of nodes, signed by the cluster's CA.
func (n *fakeNode) record(index uint64) nodeRecord {
	n.cluster.t.Helper()
	return signed(n.cluster.t, n.cluster.authority, nodeRecord{ID: n.name, Region: "eu", Role: "voter", URL: n.origin(), Index: index})
}

func signed(t *testing.T, by *crypto.Authority, r nodeRecord) nodeRecord {
	t.Helper()
	signature, err := by.SignDescriptor(crypto.Descriptor{
		Cluster: testCluster, Node: r.ID, Role: r.Role, Region: r.Region, URL: r.URL, Index: r.Index,
	})
	if err != nil {
		t.Fatal(err)
	}
	r.Signature = signature
	return r
}

func (n *fakeNode) lists(records ...nodeRecord) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodes = records
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/mcp/u":
		n.serveMCP(w, r)
	case "/readyz":
		if n.unready.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	case "/v1/nodes":
		n.mu.Lock()
		defer n.mu.Unlock()
		if r.Header.Get("Authorization") != "" {
			n.cluster.t.Error("the token was sent to an endpoint that needs none")
		}
		_ = json.NewEncoder(w).Encode(nodeList{Cluster: testCluster, Authority: n.authority, Items: n.nodes})
	default:
		w.WriteHeader(http.StatusOK)
	}
}

func (n *fakeNode) serveMCP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Authorization") != "Bearer "+canary {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	var m message
	if len(body) > 0 {
		if m, err = parseMessage(body); err != nil {
			n.cluster.t.Errorf("node %s received the invalid message %q: %v", n.name, body, err)
		}
	}
	session := r.Header.Get("Mcp-Session-Id")
	tool := m.Name
	n.seen.add(
		"%s",
		strings.Join(
			slices.DeleteFunc(
				[]string{r.Proto, r.Method, m.Method, tool, session, r.Header.Get("Last-Event-ID")}, func(s string) bool { return s == "" },
			),
			" ",
		),
	)
	switch {
	case r.Method == http.MethodGet:
		answerStream(w)
		n.stream(w, r, m)
	case m.Method == "initialize":
		w.Header().Set("Mcp-Session-Id", fmt.Sprintf("session-%d", n.cluster.sessions.Add(1)))
		answerJSON(w, http.StatusOK, result(m, `{"protocolVersion":"2025-11-25"}`))
	case m.Method == "tools/list":
		answerJSON(w, http.StatusOK, result(m, `{"tools":[{"name":"read","annotations":{"readOnlyHint":true}},{"name":"write"}]}`))
	case m.Method == "tools/call":
		select {
		case what := <-n.tools:
			answerJSON(w, http.StatusOK, result(m, fmt.Sprintf(`{"by":%q,"session":%q,"is":%q}`, n.name, session, what)))
		case <-r.Context().Done():
		}
	case m.Method == listenMethod:
		answerStream(w, `data: {"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged",`+
			`"params":{"_meta":{"io.modelcontextprotocol/subscriptionId":`+string(m.ID)+
			`},"notifications":{"toolsListChanged":true,"resourceSubscriptions":["a:b"]}}}`+"\n\n")
		n.stream(w, r, m)
	case m.Method == "stale":
		answerJSON(w, http.StatusOK, `{"jsonrpc":"2.0","id":`+string(m.ID)+`,"error":{"code":1002,"message":"stale"}}`)
	case m.Kind == mcp.Request:
		answerJSON(w, http.StatusOK, result(m, `"`+n.name+`"`))
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	default:
		w.WriteHeader(http.StatusAccepted)
	}
}

func (n *fakeNode) stream(w http.ResponseWriter, r *http.Request, m message) {
	for {
		select {
		case event := <-n.events:
			answerStream(w, event)
		case <-n.ends:
			if m.Kind == mcp.Request {
				answerStream(w, "data: "+result(m, `{"resultType":"complete"}`)+"\n\n")
			}
			return
		case <-r.Context().Done():
			return
		}
	}
}

// trusting adds the cluster's CA to each node configuration in list, so that the relay can verify the other nodes that it discovers.
func (c *fakeCluster) trusting(list ...Node) []Node {
	for i := range list {
		list[i].Discovery = &Discovery{CA: c.authority.CertPEM()}
	}
	return list
}

func (c *fakeCluster) connect(list ...Node) *client {
	c.t.Helper()
	return newLineClient(c.t, startRelayWith(c.t, Config{Nodes: list, silenceLimit: c.silenceLimit, probeTimeout: c.probeTimeout}))
}

// waitForLog waits until the relay's log contains the given text.
func (c *client) waitForLog(part string) {
	c.t.Helper()
	waitUntil(c.t, fmt.Sprintf("%q on stderr", part), func() bool { return strings.Contains(c.logs.String(), part) })
}

func waitUntil(t *testing.T, what string, isReached func() bool) {
	t.Helper()
	deadline := time.Now().Add(testTime)
	for !isReached() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// expectNoRequests fails the test if the node received any request other than a health check.
func (n *fakeNode) expectNoRequests() {
	n.cluster.t.Helper()
	if all := n.seen.all(); len(all) > 0 {
		n.cluster.t.Errorf("%s saw %q, want nothing", n.name, all)
	}
}

func find(t *testing.T, given ...Node) *nodes {
	t.Helper()
	n, err := newNodePool(given, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// endless answers every request with an endless body.
type endless struct{}

func (endless) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(zeros{})}, nil
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

func pemOf(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}
