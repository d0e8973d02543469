//go:build faults

package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// Node is one node of the cluster.
type Node struct {
	*process
	ID      string
	Role    string
	Region  string
	URL     string
	Address Address
	Dir     string

	web *http.Transport
	// faulted is locked while a fault, such as a kill or a pause, acts on the node's process. Such faults are planned not to overlap, but on a
	// busy machine one may still be running when the next begins.
	faulted sync.Mutex
}

// Cluster is a set of nodes, each of which runs as a separate process.
type Cluster struct {
	Nodes    []*Node
	Network  Network
	Disks    Disks
	Findings *Findings

	program string
	dir     string
	caFile  string
	token   string // This admin token has the owner's role.
}

// patience is a generous timeout for requests and for waits such as Cluster.await. Some other waits set their own limits.
const patience = 3 * time.Minute

// NewCluster prepares nodes below dir and starts none.
func NewCluster(dir, program string, voters, edges int) (*Cluster, error) {
	c := &Cluster{program: program, dir: dir, caFile: filepath.Join(dir, "ca.pem"), Findings: NewFindings()}
	var err error
	c.Network, err = newNetwork(voters + edges)
	if err != nil {
		return nil, err
	}
	c.Disks, err = newDisks(dir, voters+edges)
	if err != nil {
		return nil, errors.Join(err, c.Network.Close())
	}
	edgeRegions := []string{"us", "ap"}
	for i := range voters + edges {
		n := &Node{ID: fmt.Sprintf("voter%d", i), Role: "voter", Region: "eu", Address: c.Network.Address(i), Dir: c.Disks.Dir(i)}
		if i >= voters {
			n.ID = fmt.Sprintf("edge%d", i-voters)
			n.Role = "edge"
			n.Region = edgeRegions[(i-voters)%len(edgeRegions)]
		}
		n.URL = "https://" + n.Address.Public
		n.process = &process{
			node: i, name: n.ID, program: program, network: c.Network, logPath: filepath.Join(dir, n.ID+".log"), findings: c.Findings,
		}
		c.Nodes = append(c.Nodes, n)
	}
	return c, nil
}

func (n *Node) place() testnode.Node {
	return testnode.Node{Dir: n.Dir, Public: n.Address.Public, Cluster: n.Address.Cluster, Gossip: n.Address.Gossip, Ops: n.Address.Ops}
}

// args returns the arguments of `sallyport node VERB`, including the flags for the node's id, region and addresses.
func (n *Node) args(verb string, more ...string) []string {
	flags := append(n.place().Args(verb, more...), "--id", n.ID, "--region", n.Region, "--advertise", n.URL)
	if n.Address.AdvertiseCluster != "" {
		flags = append(flags, "--cluster-advertise", n.Address.AdvertiseCluster)
	}
	if n.Address.AdvertiseGossip != "" {
		flags = append(flags, "--gossip-advertise", n.Address.AdvertiseGossip)
	}
	return flags
}

// reachedAt returns the address at which other nodes reach this node.
func (n *Node) reachedAt() string {
	if n.Address.AdvertiseCluster != "" {
		return n.Address.AdvertiseCluster
	}
	return n.Address.Cluster
}

// Form starts the nodes, one after the other, until they are a cluster.
func (c *Cluster) Form(ctx context.Context) error {
	for i, n := range c.Nodes {
		n.again = n.args("start")
		if i == 0 {
			n.first = n.args("start", "--bootstrap")
			if err := n.start(); err != nil {
				return err
			}
			if err := c.trust(ctx, n); err != nil {
				return err
			}
		} else if err := c.join(ctx, n); err != nil {
			return err
		}
		if err := c.await(ctx, n.ID+" to be ready", func(ctx context.Context) error { return c.ready(ctx, i) }); err != nil {
			return err
		}
	}
	for i, n := range c.Nodes {
		if err := c.await(ctx, n.ID+" to see all nodes in their roles", func(ctx context.Context) error {
			return c.checkMembership(ctx,
				i)
		}); err != nil {
			return err
		}
	}
	return nil
}

// join joins a node to the cluster through the first node.
func (c *Cluster) join(ctx context.Context, n *Node) error {
	create := []string{"node", "token", "create", "--role", n.Role, "--ttl", "10m"}
	if n.Role == "edge" {
		create = append(create, "--region", n.Region)
	}
	said, err := c.setUp(ctx, create...)
	if err != nil {
		return fmt.Errorf("a join token for %s: %w", n.ID, err)
	}
	join := n.args("join", "--token", strings.TrimSpace(said.stdout), c.Nodes[0].reachedAt())
	n.first = join
	if n.node%2 == 1 {
		n.again = join // Every second node restarts with `node join` instead of `node start`, because the manual allows both.
	}
	return n.start()
}

// trust reads the CA certificate and admin token that the first node wrote.
func (c *Cluster) trust(ctx context.Context, n *Node) error {
	roots, err := n.place().AwaitReady(ctx)
	if err != nil {
		return fmt.Errorf("%s does not start: %w: %s", n.ID, err, n.lastLogLine())
	}
	c.token, err = n.place().AdminToken()
	if err != nil {
		return err
	}
	// The CA file is copied off the node's disk, because a simulated power loss unmounts that disk.
	pem, err := os.ReadFile(n.place().CAFile())
	if err != nil {
		return err
	}
	if err := os.WriteFile(c.caFile, pem, 0o600); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		n.web = newTransport(roots)
	}
	return nil
}

// await calls the function ask until it returns nil or the wait times out. Each attempt has a timeout of 5 seconds.
func (c *Cluster) await(ctx context.Context, what string, ask func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		one, done := context.WithTimeout(ctx, 5*time.Second)
		err := ask(one)
		done()
		if err == nil {
			return nil
		}
		if errors.Is(err, errGaveUp) {
			return fmt.Errorf("waited for %s: %w", what, err)
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("waited in vain for %s: %w", what, err)
		}
	}
}

func (c *Cluster) ready(ctx context.Context, node int) error {
	if c.Nodes[node].hasGivenUp() {
		return errGaveUp
	}
	answer, err := c.Ask(ctx, node, http.MethodGet, "/readyz", nil, nil)
	if err != nil {
		return err
	}
	if answer.Status != http.StatusOK {
		return fmt.Errorf("/readyz answers %d: %s", answer.Status, bytes.TrimSpace(answer.Body))
	}
	return nil
}

// The type listed is an item of /v1/nodes, and the type member is an item of /v1/members.
type (
	listed struct {
		ID, Role        string
		Leader, Healthy bool
	}
	member struct {
		ID, Role string
		Voter    bool
	}
)

// checkMembership checks that a node reports exactly one leader, and lists every node as healthy and with the right role.
func (c *Cluster) checkMembership(ctx context.Context, node int) error {
	var nodes struct{ Items []listed }
	if err := c.get(ctx, node, "/v1/nodes", &nodes); err != nil {
		return err
	}
	leaders := 0
	for _, l := range nodes.Items {
		if l.Leader {
			leaders++
		}
		if !l.Healthy {
			return fmt.Errorf("%s is not healthy", l.ID)
		}
	}
	if leaders != 1 || len(nodes.Items) != len(c.Nodes) {
		return fmt.Errorf("%d nodes with %d leaders", len(nodes.Items), leaders)
	}
	var members struct{ Items []member }
	if err := c.get(ctx, node, "/v1/members", &members); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		want := member{ID: n.ID, Role: n.Role, Voter: n.Role == "voter"}
		if !slices.Contains(members.Items, want) {
			return fmt.Errorf("the members are %+v, not %+v among them", members.Items, want)
		}
	}
	return nil
}

func (c *Cluster) get(ctx context.Context, node int, path string, into any) error {
	answer, err := c.Ask(ctx, node, http.MethodGet, path, nil, nil)
	if err != nil {
		return err
	}
	return answer.decode(into)
}

type object = map[string]any

// put applies a resource through the first node.
func (c *Cluster) put(ctx context.Context, path, kind, name string, spec object) error {
	body, err := json.Marshal(object{"apiVersion": "sallyport/v1", "kind": kind, "metadata": object{"name": name}, "spec": spec})
	if err != nil {
		return err
	}
	answer, err := c.askUntilAnswered(ctx, 0, http.MethodPut, "/v1/"+path+"/"+name, nil, body)
	if err != nil {
		return err
	}
	if answer.Status > 299 {
		return fmt.Errorf("put %s %s: %d: %s", kind, name, answer.Status, answer.Body)
	}
	return nil
}

// status holds the fields of a node's response to /v1/status.
type status struct {
	ID           string
	State        string
	Leader       string
	Ready        bool
	Problems     []string
	Term         uint64
	CommitIndex  uint64
	AppliedIndex uint64
	Staleness    string
}

func (c *Cluster) status(ctx context.Context, node int) (s status, err error) {
	err = c.get(ctx, node, "/v1/status", &s)
	return s, err
}

// provedFreshSince fails unless a leader has confirmed a node's state after the given time.
func (c *Cluster) provedFreshSince(ctx context.Context, node int, since time.Time) error {
	elapsed := time.Since(since)
	s, err := c.status(ctx, node)
	if err != nil {
		return err
	}
	if age, err := time.ParseDuration(s.Staleness); err != nil || age > elapsed {
		return fmt.Errorf("the node's staleness is %q, want at most %s", s.Staleness, elapsed)
	}
	return nil
}

// Leader returns the voter that reports being the leader, if there is one.
func (c *Cluster) Leader(ctx context.Context) (int, bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	answers := make(chan struct {
		node int
		s    status
	}, len(c.Nodes))
	for i := range c.Nodes {
		go func() {
			s, _ := c.status(ctx, i) // A node that does not respond is not counted as the leader.
			answers <- struct {
				node int
				s    status
			}{i, s}
		}()
	}
	leader, term := -1, uint64(0)
	for range c.Nodes {
		if a := <-answers; strings.EqualFold(a.s.State, "leader") && a.s.Term > term {
			leader, term = a.node, a.s.Term
		}
	}
	return leader, leader >= 0
}

// outboxSign names the marker file that is in every outbox, the directory where a node keeps refresh results until they are committed.
const outboxSign = "OUTBOX"

func (c *Cluster) outboxesEmpty() error {
	for _, n := range c.Nodes {
		left, err := filepath.Glob(filepath.Join(n.Dir, "outbox", "*"))
		if err != nil {
			return err
		}
		left = slices.DeleteFunc(left, func(path string) bool { return filepath.Base(path) == outboxSign })
		if len(left) > 0 {
			return fmt.Errorf("that of %s holds %d, the first is %s", n.ID, len(left), filepath.Base(left[0]))
		}
	}
	return nil
}

// commandOutput is the output of a command.
type commandOutput struct{ stdout, stderr string }

func (s commandOutput) all() string { return strings.TrimSpace(s.stdout + s.stderr) }

// CLI runs a sallyport command against one node, as an operator would.
func (c *Cluster) CLI(ctx context.Context, node int, args ...string) (commandOutput, error) {
	cmd := exec.CommandContext(ctx, c.program, args...)
	cmd.Env = testnode.Environ(
		"SALLYPORT_ADDR="+c.Nodes[node].URL, "SALLYPORT_TOKEN="+c.token, "SALLYPORT_CACERT="+c.caFile,
		"SALLYPORT_CONFIG_DIR="+c.dir,
	)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	return commandOutput{stdout.String(), stderr.String()}, err
}

// setUp runs a command that prepares a test, at the first node, until it succeeds.
func (c *Cluster) setUp(ctx context.Context, args ...string) (output commandOutput, err error) {
	// The command uses the outer context, because it may need more than the 5 seconds that await allows for one attempt.
	err = c.await(ctx, "sallyport "+args[0], func(context.Context) error {
		output, err = c.CLI(ctx, 0, args...)
		if err != nil {
			return fmt.Errorf("%w: %s", err, output.stderr)
		}
		return nil
	})
	return output, err
}

// Close stops all nodes, and removes their disks and network. It keeps the logs, and writes the violations found to a file.
func (c *Cluster) Close() error {
	failed := []error{os.WriteFile(filepath.Join(c.dir, findingsFile), []byte(strings.Join(c.Findings.Lines(), "\n")), 0o600)}
	for _, n := range c.Nodes {
		failed = append(failed, n.close())
		if n.web != nil {
			n.web.CloseIdleConnections()
		}
	}
	return errors.Join(append(failed, c.Disks.Close(), c.Network.Close())...)
}

// decode parses the body of a successful response.
func (a *Answer) decode(into any) error {
	if a.Status < 200 || a.Status > 299 {
		return fmt.Errorf("status %d: %s", a.Status, a.detail())
	}
	return json.Unmarshal(a.Body, into)
}
