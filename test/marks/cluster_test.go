package marks

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/server"
)

const serverAddress = "127.0.0.1:22100"

// cluster has the voters v1 to v3, the edge e1 in the Raft group, and the edge e2 that follows the log. It has the servers hr and mail,
// which a node that is cut off may go on serving.
type cluster struct {
	t       *testing.T
	network *network
	nodes   []*node
	owner   string
}

type node struct {
	*cluster
	address *net.UDPAddr
	config  config.Node
	kill    func() // does nothing while the node is down
}

func newCluster(t *testing.T) *cluster {
	t.Cleanup(func() { time.Sleep(time.Hour) }) // lets the remaining goroutines exit
	c := &cluster{t: t, network: newNetwork()}
	first := c.addNode("v1", "")
	owner, err := os.ReadFile(filepath.Join(first.config.DataDir, "admin.token"))
	c.check(err)
	c.owner = strings.TrimSpace(string(owner))
	for _, name := range []string{"v2", "v3"} {
		c.addNode(name, "voter").await("/readyz?vote")
	}
	for _, name := range []string{"e1", "e2"} {
		c.addNode(name, "edge").await("/readyz")
	}
	listener := c.network.Serve(serverAddress, http.HandlerFunc(serveTools))
	t.Cleanup(func() { _ = listener.Close() })
	for _, name := range []string{"hr", "mail"} {
		first.mustRun("create", "upstream", name, "url=http://"+serverAddress+"/"+name, "credential.grant=none", "onStale.serve=10m")
	}
	first.mustRun("create", "policy", "all", "cedar=permit (principal, action, resource);")
	return c
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) addNode(name, role string) *node {
	n := &node{cluster: c, address: &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 22000 + len(c.nodes)}, config: config.Default()}
	n.config.DataDir = c.t.TempDir()
	n.config.ID = name
	n.config.Preset = "many-regions" // halves Raft's idle messages, which are most of the cost of virtual time
	n.config.Bootstrap = len(c.nodes) == 0
	if !n.config.Bootstrap {
		n.config.Join = c.nodes[0].address.String()
		n.config.JoinTokenFile = filepath.Join(c.t.TempDir(), "token")
		c.check(os.WriteFile(n.config.JoinTokenFile, []byte(c.nodes[0].issue("node", "token", "create", "--role", role)), 0o600))
	}
	n.start()
	c.t.Cleanup(func() { n.kill() })
	c.nodes = append(c.nodes, n)
	return n
}

func (c *cluster) leader() *node {
	var status struct{ Leader string }
	c.check(json.Unmarshal([]byte(c.nodes[0].mustRun("node", "status", "-o", "json")), &status))
	i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.config.ID == status.Leader })
	if i < 0 {
		c.t.Fatal("the cluster has no leader, although it is whole")
	}
	return c.nodes[i]
}

func (n *node) url() string { return "https://" + n.address.String() }

func (n *node) start() {
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	log := slog.New(slog.DiscardHandler)
	if os.Getenv("MODEL_SEED") != "" {
		log = slog.New(slog.NewTextHandler(n.t.Output(), nil)).With("at", n.config.ID)
	}
	process, err := server.Simulate(ctx, server.Simulation{
		Config: n.config, URL: n.url(), Peers: simnet.NewSimConn(n.address, n.network), Dialer: n.network, Logger: log, RaftEdges: 1,
	})
	n.check(err)
	listener := n.network.Serve(n.address.String(), process)
	n.kill = func() {
		n.kill = func() {}
		_ = listener.Close()
		n.check(process.Kill())
	}
}

// send returns as much of the response's body as arrives.
func (n *node) send(method, path string, header http.Header, body string) string {
	r, err := http.NewRequestWithContext(n.t.Context(), method, n.url()+path, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	r.Header = header
	resp, err := n.network.transport().RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return string(text)
}

func (n *node) await(path string) {
	for range 60 {
		if n.send(http.MethodGet, path, http.Header{}, "") == "ready\n" {
			return
		}
		time.Sleep(time.Second)
	}
	n.t.Fatalf("%s of node %s does not answer that it is ready within a minute", path, n.config.ID)
}

// call calls a tool at /mcp, and returns the response.
func (n *node) call(token, tool string, delay time.Duration) string {
	const meta = `"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}`
	header := http.Header{
		"Authorization": {"Bearer " + token}, "Accept": {"application/json, text/event-stream"}, "Content-Type": {"application/json"},
		"Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/call"}, "Mcp-Name": {tool},
	}
	const message = `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q,"arguments":{"delay":%d},%s}}`
	return n.send(http.MethodPost, "/mcp", header, fmt.Sprintf(message, tool, delay, meta))
}

// mustRun runs a command as the owner, and returns its output.
func (n *node) mustRun(args ...string) string {
	n.t.Helper()
	var out, errOut strings.Builder
	api := client.New(n.url(), crypto.SecretString(n.owner), n.network.transport())
	if status := cli.Simulate(n.t.Context(), api, args, strings.NewReader(""), &out, &errOut); status != 0 {
		n.t.Fatalf("sallyport %s exits with %d: %s%s", strings.Join(args, " "), status, out.String(), errOut.String())
	}
	return out.String()
}

// issue runs a command that prints a new token.
func (n *node) issue(args ...string) string {
	var issued struct{ Token string }
	n.check(json.Unmarshal([]byte(n.mustRun(append(args, "-o", "json")...)), &issued))
	return issued.Token
}

// serveTools answers each call after the delay in its arguments.
func serveTools(w http.ResponseWriter, r *http.Request) {
	var request struct {
		ID     json.RawMessage
		Method string
		Params struct{ Arguments struct{ Delay time.Duration } }
	}
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	members := `"ttlMs":300000,"cacheScope":"public","tools":[],"supportedVersions":["2026-07-28"],"capabilities":{"tools":{}}`
	if request.Method == "tools/call" {
		time.Sleep(request.Params.Arguments.Delay)
		members = `"content":[{"type":"text","text":"` + toolRan + `"}]`
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete",%s}}`, request.ID, members)
}

const toolRan = "the tool ran"
