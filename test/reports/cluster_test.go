package reports

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/config"
	"github.com/sallyport-gateway/sallyport/node/server"
)

// cluster has up to three voters: a, b and c. Each has a region of its own, with the same name.
type cluster struct {
	t       *testing.T
	network *network
	nodes   []*node
	servers []*mcpServer
	changed time.Time // when a node last started or stopped

	ownerToken, agentToken string
}

type node struct {
	*cluster
	name    string
	address *net.UDPAddr // for both clients and other nodes
	config  config.Node
	process server.Simulated
	started time.Time
	http    *http.Server // nil while the node is down
}

// simulate calls play with a new cluster in virtual time. That is not free: a minute of three nodes costs about half a second.
func simulate(t *testing.T, size int, play func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)))
		t.Cleanup(func() { time.Sleep(time.Hour) }) // lets the remaining goroutines exit
		c := &cluster{t: t, network: new(network)}
		first := c.addNode("a")
		c.ownerToken = strings.TrimSpace(string(must(os.ReadFile(filepath.Join(first.config.DataDir, "admin.token")))))
		for _, name := range []string{"b", "c"}[:size-1] {
			c.addNode(name)
		}
		for _, n := range c.nodes {
			n.awaitVote()
		}
		first.mustRun("create", "agent", "bot")
		first.mustRun("create", "policy", "rules", `cedar=permit (principal, action, resource) unless { resource.name == "`+toolDenied+`" };`)
		c.agentToken = first.issueToken(24 * time.Hour)
		play(c)
	})
}

func (c *cluster) addNode(name string) *node {
	n := &node{cluster: c, name: name, address: &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 22000 + len(c.nodes)}, config: config.Default()}
	n.config.DataDir = c.t.TempDir()
	n.config.ID = name
	n.config.Region = name
	n.config.Preset = "many-regions" // halves Raft's idle messages, which are most of the cost of virtual time
	n.config.Bootstrap = len(c.nodes) == 0
	if !n.config.Bootstrap {
		n.config.Join = c.nodes[0].address.String()
		token := runJSON[struct{ Token string }](c.nodes[0], "node", "token", "create", "--role", "voter", "--region", name).Token
		n.config.JoinTokenFile = writeFile(c.t, token)
	}
	n.start()
	c.t.Cleanup(n.kill)
	c.nodes = append(c.nodes, n)
	return n
}

func (c *cluster) runningNodes() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.isUp() })
}

func (c *cluster) isWhole() bool { return len(c.runningNodes()) == len(c.nodes) }

func (n *node) url() string { return "https://" + n.address.String() }

func (n *node) isUp() bool { return n.http != nil }

func (n *node) start() {
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	log := slog.New(slog.DiscardHandler)
	if os.Getenv("MODEL_SEED") != "" {
		log = slog.New(slog.NewTextHandler(n.t.Output(), nil)).With("at", n.name)
	}
	n.process = must(server.Simulate(ctx, server.Simulation{
		Config: n.config, URL: n.url(), Peers: simnet.NewSimConn(n.address, n.network), Dialer: n.network, Logger: log,
	}))
	n.http = n.network.Serve(n.address.String(), n.process)
	n.started = time.Now()
	n.changed = n.started
}

func (n *node) kill() {
	if !n.isUp() {
		return
	}
	_ = n.http.Close()
	n.http = nil
	synctest.Wait() // lets the node record the end of its streams
	if err := n.process.Kill(); err != nil {
		n.t.Errorf("kill node %s: %v", n.name, err)
	}
}

func (n *node) awaitVote() {
	for range 60 {
		if readBody(n.send(n.t.Context(), http.MethodGet, "/readyz?vote", "", http.Header{}, "")) == "ready\n" {
			return
		}
		time.Sleep(time.Second)
	}
	n.t.Fatalf("node %s is not ready to vote after a minute", n.name)
}

// run runs a command as the owner.
func (n *node) run(args ...string) (stdout, stderr string, status int) {
	var out, errOut strings.Builder
	api := client.New(n.url(), crypto.SecretString(n.ownerToken), n.network.transport())
	status = cli.Simulate(n.t.Context(), api, args, strings.NewReader(""), &out, &errOut)
	return out.String(), errOut.String(), status
}

func (n *node) mustRun(args ...string) string {
	n.t.Helper()
	stdout, stderr, status := n.run(args...)
	if status != 0 {
		n.t.Fatalf("sallyport %s at node %s exits with %d: %s%s", strings.Join(args, " "), n.name, status, stdout, stderr)
	}
	return stdout
}

// apply declares a resource, whose spec has the given members in YAML.
func (n *node) apply(kind, name string, spec ...string) {
	n.t.Helper()
	const document = "apiVersion: sallyport/v1\nkind: %s\nmetadata: {name: %s}\nspec: {%s}\n"
	n.mustRun("apply", "-f", writeFile(n.t, fmt.Sprintf(document, kind, name, strings.Join(spec, ", "))))
}

func writeFile(t *testing.T, text string) (path string) {
	path = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func runJSON[T any](n *node, args ...string) (output T) {
	n.t.Helper()
	if err := json.Unmarshal([]byte(n.mustRun(append(args, "-o", "json")...)), &output); err != nil {
		n.t.Fatalf("decode the output of sallyport %s: %v", strings.Join(args, " "), err)
	}
	return output
}

func (n *node) issueToken(lifetime time.Duration) string {
	return runJSON[struct{ Token string }](n, "token", "issue", "--agent", "bot", "--ttl", lifetime.String()).Token
}

// must returns value, and panics if the test's own setup has failed.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
