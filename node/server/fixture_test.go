package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// fixture is a running test node. Its agent "A" has the role "r", which may do everything that the test's policies do not forbid.
type fixture struct {
	*Node
	queue *turn.Queue // if not nil, the node uses this queue for work that waits for a processor
	t     *testing.T
	cfg   config.Node
	logs  *syncBuffer
	roots *x509.CertPool
	token string // the gateway token of agent A
	owner string // an admin token with the owner role
	// roster lists the nodes of the cluster. The fixtures of all those nodes share it.
	roster *roster
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// cleanUp is like t.Cleanup, but drops its reference to f once f has run. Package testing keeps cleanup functions, and thus the nodes
// that they refer to, until the last parallel test has ended. Garbage collection of so large a heap would stall the running nodes for
// longer than Raft's timeouts.
func cleanUp(t *testing.T, f func()) {
	t.Cleanup(func() {
		f()
		f = nil
	})
}

func testConfig(dir string) config.Node {
	cfg := config.Default()
	cfg.DataDir, cfg.Bootstrap = dir, true
	cfg.Listen = "127.0.0.1:0"
	cfg.ClusterListen = "127.0.0.1:0"
	cfg.GossipListen = "127.0.0.1:0"
	cfg.OpsListen = "127.0.0.1:0"
	return cfg
}

func launch(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{t: t, cfg: testConfig(t.TempDir()), logs: new(syncBuffer)}
	f.begin()
	return f
}

// begin bootstraps the cluster and creates agent A.
func (f *fixture) begin() {
	f.t.Helper()
	f.restart()
	f.owner = readFile(f.t, f.AdminTokenPath())
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}}})
	f.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "all", Cedar: `permit (principal in Role::"r", action, resource);`}})
	f.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "users", Cedar: `permit (principal is User, action, resource);`}})
	_, f.token = f.issue("A")
}

// restart starts the fixture's node. If the node is already running, it is stopped first.
func (f *fixture) restart() {
	f.t.Helper()
	if f.Node != nil {
		f.stop()
	}
	n, err := start(context.Background(), &Node{cfg: f.cfg, version: "test", log: f.logger(), turns: f.queue})
	if err != nil {
		f.t.Fatal(err)
	}
	f.Node = n
	f.enroll()
	cleanUp(f.t, f.stop)
	pem, err := os.ReadFile(n.CACertPath())
	if err != nil {
		f.t.Fatal(err)
	}
	f.roots = x509.NewCertPool()
	f.roots.AppendCertsFromPEM(pem)
}

func (f *fixture) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := f.Shutdown(ctx); err != nil {
		f.t.Errorf("shutdown: %v", err)
	}
	// After a failure, print the node's last warnings, because its error responses often leave the cause to the log.
	if f.t.Failed() && f.logs != nil {
		lines := regexp.MustCompile(`.*(ERROR|WARN).*`).FindAllString(f.logs.String(), -1)
		f.t.Logf("%s warned last:\n%s", f.ID(), strings.Join(lines[max(0, len(lines)-5):], "\n"))
	}
}

// apply commits a Raft command at the current leader. All retries have the same request id, so the command is applied only once.
func (f *fixture) apply(c raftfsm.Command) {
	f.t.Helper()
	request := rand.Text()
	f.atLeader(fmt.Sprintf("apply %T", c), func(leader *cluster.Node) error {
		_, err := leader.Apply(cluster.WithRequest(f.t.Context(), request), c)
		return err
	})
}

func (f *fixture) issue(agent string) (id, text string) { return f.issueFor(agent, "") }

// issueFor issues a token with which an agent acts for a user.
func (f *fixture) issueFor(agent, user string) (id, text string) {
	f.t.Helper()
	secret, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		f.t.Fatal(err)
	}
	id = rand.Text()
	f.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: id, Agent: agent, User: user, Hash: hash}})
	return id, secret.ExposeString()
}

// upstream configures an upstream without credential.
func (f *fixture) upstream(name, url string) {
	f.t.Helper()
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, URL: url, Grant: raftfsm.GrantNone}})
}

// putStaticUpstream configures an upstream with a static header.
func (f *fixture) putStaticUpstream(name, url, header, value string) {
	f.t.Helper()
	id := raftfsm.CredentialID(name, raftfsm.SubjectGateway)
	sealed, err := f.cluster.Keys().SealFor(nil, crypto.SecretString(value), crypto.Binding{Kind: "credential", ID: id, Generation: 1})
	if err != nil {
		f.t.Fatal(err)
	}
	f.apply(&raftfsm.PutUpstream{
		Upstream: raftfsm.Upstream{Name: name, URL: url, Grant: raftfsm.GrantStatic, Header: header},
		Credential: &raftfsm.Credential{
			ID: id, Upstream: name, Subject: raftfsm.SubjectGateway, Grant: raftfsm.GrantStatic, State: raftfsm.CredentialActive, Generation: 1,
			Sealed: sealed, Header: header,
		},
	})
}

// protocols gives a client for each HTTP version.
func (f *fixture) protocols() map[string]http.RoundTripper {
	tlsConfig := &tls.Config{RootCAs: f.roots}
	h1 := &http.Transport{
		TLSClientConfig: tlsConfig.Clone(), TLSNextProto: map[string]func(string, *tls.Conn) http.RoundTripper{}, MaxIdleConnsPerHost: 64,
	}
	h2 := &http.Transport{TLSClientConfig: tlsConfig.Clone(), ForceAttemptHTTP2: true}
	h3 := &http3.Transport{TLSClientConfig: tlsConfig.Clone()}
	cleanUp(f.t, func() {
		h1.CloseIdleConnections()
		h2.CloseIdleConnections()
		if err := h3.Close(); err != nil {
			f.t.Errorf("close the HTTP/3 client: %v", err)
		}
	})
	return map[string]http.RoundTripper{"HTTP/1.1": h1, "HTTP/2.0": h2, "HTTP/3.0": h3}
}

// post builds a client's POST request to an upstream's MCP endpoint.
func (f *fixture) post(upstream, body string, header ...string) *http.Request {
	f.t.Helper()
	return f.request(http.MethodPost, upstream, body, header...)
}

func (f *fixture) request(method, upstream, body string, header ...string) *http.Request {
	f.t.Helper()
	r, err := http.NewRequestWithContext(f.t.Context(), method, f.URL()+"/mcp/"+upstream, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	r.Header = http.Header{
		"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}, "Authorization": {"Bearer " + f.token},
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Del(header[i])
		if header[i+1] != "" {
			r.Header.Set(header[i], header[i+1])
		}
	}
	if h := r.Header.Get("Host"); h != "" {
		r.Host = h
	}
	return r
}

// modern builds a tools/call request in MCP revision 2026-07-28, which the tests call "modern".
func (f *fixture) modern(upstream, id, tool, arguments string, header ...string) *http.Request {
	f.t.Helper()
	body := `{"jsonrpc":"2.0","id":` + id + `,"method":"tools/call","params":{"name":"` + tool + `","arguments":` + arguments +
		`,"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`
	return f.post(
		upstream, body, append([]string{"Mcp-Protocol-Version", "2026-07-28", "Mcp-Method", "tools/call", "Mcp-Name", tool}, header...)...,
	)
}

// do sends a request and reads the whole answer.
func (f *fixture) do(rt http.RoundTripper, r *http.Request) (*http.Response, string) {
	f.t.Helper()
	resp, err := rt.RoundTrip(r)
	if err != nil {
		f.t.Fatalf("%s %s failed: %v", r.Method, r.URL, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		f.t.Fatalf("%s %s: read the response: %v", r.Method, r.URL, err)
	}
	return resp, string(body)
}
