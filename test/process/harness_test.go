package process

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// patience is how long a test waits for a request, a process or a condition before it fails.
const patience = testnode.Patience

// sallyport returns a command that runs this test binary under the name sallyport, which makes TestMain run the real program.
func sallyport(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(self, args...)
	c.Args[0] = "sallyport"
	c.Env = testnode.Environ("SALLYPORT_CONFIG_DIR=" + t.TempDir())
	return c
}

// process is a running command.
type process struct {
	*testnode.Process
	t           testing.TB
	cmd         *exec.Cmd
	out, errOut *testnode.Output
	ended       <-chan struct{}
}

// launch starts a command in the background, and kills it when the test ends.
func launch(t testing.TB, cmd *exec.Cmd) *process {
	t.Helper()
	out, errOut := new(testnode.Output), new(testnode.Output)
	cmd.Stdout, cmd.Stderr = out, errOut
	started, err := testnode.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	p := &process{Process: started, t: t, cmd: cmd, out: out, errOut: errOut, ended: started.Ended()}
	t.Cleanup(p.kill)
	return p
}

// kill sends SIGKILL to the process, unless it has already exited, and checks that it has not panicked.
func (p *process) kill() {
	p.t.Helper()
	if err := p.Stop(os.Kill); err != nil {
		p.t.Errorf("kill: %v", err)
	}
	p.checkNoCrash()
}

// checkNoCrash checks that the process has not panicked.
func (p *process) checkNoCrash() {
	p.t.Helper()
	if text := p.errOut.String(); testnode.Crash(text) != "" {
		p.t.Errorf("the process crashed:\n%s", text)
	}
}

func (p *process) signal(s os.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// waitForStderr waits until the process has written a text to stderr and returns the line.
func (p *process) waitForStderr(text string) string {
	p.t.Helper()
	return p.waitForLine(p.errOut, text)
}

// waitForStdout waits until the process has written a text to stdout and returns the line.
func (p *process) waitForStdout(text string) string {
	p.t.Helper()
	return p.waitForLine(p.out, text)
}

func (p *process) waitForLine(from *testnode.Output, text string) string {
	p.t.Helper()
	line, err := p.AwaitLine(from, text)
	if err != nil {
		p.t.Fatalf("wait for a line of output: %v:\n%s%s", err, p.out, p.errOut)
	}
	return line
}

// watchStderr returns a channel that is closed when the process writes the text to stderr. If the process exits first, it is never closed.
func (p *process) watchStderr(text string) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		if _, err := p.AwaitLine(p.errOut, text); err == nil {
			close(done)
		}
	}()
	return done
}

// waitForExit waits until the process exits, and returns its exit status.
func (p *process) waitForExit() int {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(patience):
		p.t.Fatalf("the process did not exit in time:\n%s", p.errOut)
	}
	p.checkNoCrash()
	return p.cmd.ProcessState.ExitCode()
}

// lastLine returns the process's last message on stderr that begins with "sallyport: ", which is normally its error message.
func (p *process) lastLine() string {
	lines := strings.Split(strings.TrimSuffix(p.errOut.String(), "\n"), "\n")
	for _, line := range slices.Backward(lines) {
		if strings.HasPrefix(line, "sallyport: ") {
			return line
		}
	}
	return ""
}

// node is a gateway node that runs as a child process. It keeps its data directory when the test stops and restarts it.
type node struct {
	*process
	t     testing.TB
	dir   string
	args  []string
	joins []string // joins holds the extra arguments of `node join`. If it is nil, the node bootstraps a cluster.
	url   string
}

// newNode prepares a node with its own data directory, but does not start it.
func newNode(t testing.TB, args ...string) *node {
	t.Helper()
	return &node{t: t, dir: filepath.Join(t.TempDir(), "data"), args: args}
}

// startArgs returns the arguments of `sallyport node start --bootstrap`, with ports that do not collide with those of other tests.
func startArgs(dir string, more ...string) []string {
	return append(testnode.Node{Dir: dir}.Args("start", "--bootstrap"), more...)
}

// joinArgs returns the arguments of `sallyport node join`, with ports that do not collide with those of other tests.
func joinArgs(dir string, more ...string) []string {
	return testnode.Node{Dir: dir}.Args("join", more...)
}

func (n *node) launch() {
	n.t.Helper()
	args := startArgs(n.dir, n.args...)
	if n.joins != nil {
		args = joinArgs(n.dir, slices.Concat(n.args, n.joins)...)
	}
	n.process = launch(n.t, sallyport(n.t, args...))
}

// start starts the node and waits until it serves.
func (n *node) start() {
	n.t.Helper()
	n.launch()
	n.waitUntilServing()
}

func (n *node) waitUntilServing() {
	n.t.Helper()
	_, n.url, _ = strings.Cut(n.waitForStderr("serving at https://"), "serving at ")
}

// stop sends SIGTERM to the node, and checks that it exits with 0.
func (n *node) stop() {
	n.t.Helper()
	n.signal(syscall.SIGTERM)
	if status := n.waitForExit(); status != 0 {
		n.t.Errorf("stopping: exit status %d, want 0:\n%s", status, n.errOut)
	}
}

// clusterAddr returns the address at which other nodes reach this node.
func (n *node) clusterAddr() string {
	n.t.Helper()
	admin := n.admin()
	status, err := admin.Status(timeoutContext(n.t))
	if err != nil {
		n.t.Fatal(err)
	}
	members, err := admin.Members(timeoutContext(n.t))
	if err != nil {
		n.t.Fatal(err)
	}
	for _, m := range members {
		if m.ID == status.ID {
			return m.ClusterAddr
		}
	}
	n.t.Fatalf("node %s does not list itself", status.ID)
	return ""
}

// startMember starts a node that joins the cluster of n.
func (n *node) startMember(id, role string, args ...string) *node {
	n.t.Helper()
	token, err := n.admin().CreateJoinToken(timeoutContext(n.t), wire.JoinTokenRequest{Role: role})
	if err != nil {
		n.t.Fatal(err)
	}
	m := newNode(n.t, append([]string{"--id", id}, args...)...)
	m.joins = []string{"--token", token.Text, n.clusterAddr()}
	m.start()
	m.copyAdminToken(n)
	return m
}

// copyAdminToken copies admin.token from the cluster's first node to this node's data directory. A node that joins creates no such file.
func (n *node) copyAdminToken(first *node) {
	n.t.Helper()
	if err := os.WriteFile(filepath.Join(n.dir, "admin.token"), []byte(first.readFile("admin.token")), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) readFile(name string) string {
	n.t.Helper()
	text, err := os.ReadFile(filepath.Join(n.dir, name))
	if err != nil {
		n.t.Fatal(err)
	}
	return strings.TrimSpace(string(text))
}

// newTransport returns an HTTP/2 transport that trusts the node's CA. Tests take a new one after a restart, to avoid dead connections.
func (n *node) newTransport() *http.Transport {
	n.t.Helper()
	roots, err := testnode.Node{Dir: n.dir}.Roots()
	if err != nil {
		n.t.Fatal(err)
	}
	rt := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	n.t.Cleanup(rt.CloseIdleConnections)
	return rt
}

// admin returns a client of the node's admin API that uses the owner's token.
func (n *node) admin() *client.Client {
	n.t.Helper()
	return client.New(n.readFile("node.addr"), crypto.SecretString(n.readFile("admin.token")), n.newTransport())
}

// runCommand runs a sallyport command against the node as its owner, and returns the exit status and the output.
func (n *node) runCommand(args ...string) (status int, out, errOut string) {
	n.t.Helper()
	p := launch(n.t, sallyport(n.t, append(args, "--data-dir", n.dir)...))
	status = p.waitForExit()
	return status, p.out.String(), p.errOut.String()
}

// mustRun runs a command against the node, and fails the test unless it exits with 0.
func (n *node) mustRun(args ...string) (out string) {
	n.t.Helper()
	status, out, errOut := n.runCommand(args...)
	if status != 0 {
		n.t.Fatalf("%v: exit status %d, want 0: %s", args, status, errOut)
	}
	return out
}

// put creates or updates a resource through the admin API, and fails the test on an error.
func (n *node) put(r manifest.Resource) {
	n.t.Helper()
	if _, err := n.admin().Put(timeoutContext(n.t), r, client.PutOptions{}); err != nil {
		n.t.Fatalf("apply %s: %v", r.Head().Metadata.Name, err)
	}
}

// issueToken issues a gateway token for the named agent through the admin API.
func (n *node) issueToken(agentName string) wire.IssuedToken {
	n.t.Helper()
	issued, err := n.admin().IssueToken(timeoutContext(n.t), wire.TokenRequest{Agent: agentName})
	if err != nil {
		n.t.Fatal(err)
	}
	return issued
}

// timeoutContext returns a context with the tests' standard timeout, so that a hanging node fails the test.
func timeoutContext(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

func envelope(k manifest.Kind, name string) manifest.Envelope {
	return manifest.Envelope{APIVersion: manifest.APIVersion, Kind: k, Metadata: manifest.Metadata{Name: name}}
}

func agent(name string, roles ...string) *manifest.Agent {
	return &manifest.Agent{Envelope: envelope(manifest.KindAgent, name), Spec: manifest.AgentSpec{Roles: roles}}
}

func policy(name, cedar string) *manifest.Policy {
	return &manifest.Policy{Envelope: envelope(manifest.KindPolicy, name), Spec: manifest.PolicySpec{Cedar: cedar}}
}

func upstream(name, url string) *manifest.Upstream {
	return &manifest.Upstream{Envelope: envelope(manifest.KindUpstream, name), Spec: manifest.UpstreamSpec{URL: url}}
}

// permitAll returns a policy that permits everything to a role.
func permitAll(role string) *manifest.Policy {
	return policy("all-"+role, fmt.Sprintf(`permit (principal in Role::%q, action, resource);`, role))
}

// freeAddr returns an unused loopback address. Its port is below the ephemeral range, so no outgoing connection can take it.
func freeAddr(testing.TB) string { return testnode.FreeAddr() }
