package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// Gateway is a running Sallyport node.
type Gateway struct {
	*Server
	// Admin is a client for the cluster's admin API.
	Admin *client.Client
	// Origin is the node's base URL. Server.URL adds the upstream's path to it.
	Origin  string
	program string
	options Options
	node    testnode.Node
	network *transport.Client
	owner   crypto.Secret // the owner's admin token
}

// StartGateway starts a one-node cluster with an upstream whose credential it injects, and an agent that may use its tools. program is the
// path of the sallyport binary. more lists further resources to apply.
func StartGateway(ctx context.Context, program string, upstream *Server, more ...manifest.Resource) (*Gateway, error) {
	return StartGatewayWith(ctx, Options{}, program, upstream, more...)
}

// Options are optional settings for starting a node.
type Options struct {
	// OnAllAddresses makes the node listen on all addresses instead of only on loopback. Use it only inside a network namespace.
	OnAllAddresses bool
	// PeerHost is the address at which the node and those that join it reach each other, instead of loopback. They listen for peers on all
	// addresses, so use it only inside a network namespace.
	PeerHost string
	// CountsAllocations samples allocations every 32 KiB, because the default of 512 KiB misses too many. It adds 4% to a call's CPU.
	CountsAllocations bool
	// Flags are passed to the node at each start, and to the nodes that join it.
	Flags []string
	// MemoryLimit, in bytes, makes the node and those that join it behave as in a container of that size. Nothing enforces it.
	MemoryLimit int64
	// Processors, if not zero, is their GOMAXPROCS.
	Processors int
	// Patience extends the time in which the node and those that join it must start and stop.
	Patience time.Duration
	// LogDir is a folder in which these nodes' logs are kept. Without it they log only errors.
	LogDir string
}

// StartGatewayWith is like StartGateway, with options.
func StartGatewayWith(ctx context.Context, o Options, program string, upstream *Server, more ...manifest.Resource) (*Gateway, error) {
	g, err := StartEmptyGateway(ctx, o, program)
	if err != nil {
		return nil, err
	}
	if err := g.configure(ctx, upstream, more); err != nil {
		return nil, errors.Join(fmt.Errorf("set up the gateway: %w", err), g.Close())
	}
	return g, nil
}

// StartEmptyGateway starts a one-node cluster without resources.
func StartEmptyGateway(ctx context.Context, o Options, program string) (*Gateway, error) {
	g, err := startNode(o, program, "sallyport", "start", "--bootstrap")
	if err != nil {
		return nil, err
	}
	if err := g.await(ctx); err != nil {
		return nil, errors.Join(err, g.Close())
	}
	token, err := g.node.AdminToken()
	if err != nil {
		return nil, errors.Join(err, g.Close())
	}
	g.owner = crypto.SecretString(token)
	g.Admin = client.New(g.Origin, g.owner, g.network)
	return g, nil
}

// Join starts another node and joins it to g's cluster. It gets g's flags, and the given ones.
func (g *Gateway) Join(ctx context.Context, name string, role raftfsm.NodeRole, flags ...string) (*Gateway, error) {
	issued, err := g.Admin.CreateJoinToken(ctx, wire.JoinTokenRequest{Role: string(role)})
	if err != nil {
		return nil, err
	}
	inherited := g.options
	inherited.OnAllAddresses = false
	inherited.Flags = slices.Concat(inherited.Flags, flags)
	n, err := startNode(inherited, g.program, name, "join", "--token", issued.Text, withHost(g.node.Cluster, inherited.PeerHost))
	if err != nil {
		return nil, err
	}
	if err := n.await(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("join: %w", err), n.Close())
	}
	n.Token = g.Token
	n.URL = n.Origin + upstreamPath
	n.owner = g.owner
	n.Admin = client.New(n.Origin, n.owner, n.network)
	return n, nil
}

const upstreamPath = "/mcp/u"

// upstreamKey has the length and form of a real key. The gateway searches responses only for secrets that are long enough.
const upstreamKey = "bench-key_4eC39HqLyjWDarjtT1zdp7dcX8vB2mN5"

// startNode starts a node process in a new temporary directory.
func startNode(o Options, program, name, verb string, args ...string) (*Gateway, error) {
	dir, err := os.MkdirTemp("", "sallyport-bench-")
	if err != nil {
		return nil, err
	}
	node := testnode.OnLoopback(filepath.Join(dir, "data"))
	g := &Gateway{Server: &Server{Name: name, dir: dir, Ops: "http://" + node.Ops}, Origin: node.URL(), program: program, node: node}
	g.options = o
	g.patience, g.logDir = o.Patience, o.LogDir
	if o.OnAllAddresses {
		args = append(args, "--listen", withHost(node.Public, allAddresses))
	}
	if o.CountsAllocations {
		g.env = []string{"GODEBUG=memprofilerate=32768"}
	}
	if o.MemoryLimit > 0 { // a node derives the same 90% from its cgroup
		g.env = append(g.env, fmt.Sprint("GOMEMLIMIT=", o.MemoryLimit/10*9))
	}
	if o.Processors > 0 {
		g.env = append(g.env, fmt.Sprint("GOMAXPROCS=", o.Processors))
	}
	if err := g.launch(verb, args...); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return g, nil
}

const loopback, allAddresses = "127.0.0.1", "0.0.0.0"

// withHost replaces the host of a loopback address, unless host is empty.
func withHost(address, host string) string {
	return strings.Replace(address, loopback, cmp.Or(host, loopback), 1)
}

func (g *Gateway) launch(verb string, args ...string) error {
	if host := g.options.PeerHost; host != "" {
		args = append(args,
			"--cluster-listen", withHost(g.node.Cluster, allAddresses), "--cluster-advertise", withHost(g.node.Cluster, host),
			"--gossip-listen", withHost(g.node.Gossip, allAddresses), "--gossip-advertise", withHost(g.node.Gossip, host),
		)
	}
	level := "error"
	if g.logDir != "" {
		level = "info"
	}
	return g.start(g.program, slices.Concat(g.node.Args(verb, args...), g.options.Flags, []string{"--log-level", level})...)
}

// Data returns the node's data directory.
func (g *Gateway) Data() string { return g.node.Dir }

// OwnerToken returns the admin token of the cluster's owner.
func (g *Gateway) OwnerToken() string { return g.owner.ExposeString() }

// Nodes returns the cluster's nodes, as this node sees them.
func (g *Gateway) Nodes(ctx context.Context) (wire.NodeList, error) {
	const patience = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return client.New(g.Origin, crypto.SecretString(""), g.network).Nodes(ctx)
}

// Restart restarts the node, and returns once it serves again.
func (g *Gateway) Restart(ctx context.Context) error {
	return g.Pause(ctx, func() error { return nil })
}

// Upgrade restarts the node with another program and further environment variables, and returns once it serves again.
func (g *Gateway) Upgrade(ctx context.Context, program string, env ...string) error {
	g.env = append(g.env, env...)
	g.program = program
	return g.Restart(ctx)
}

// Pause stops the node, runs do, and restarts the node. It returns once the node serves again.
func (g *Gateway) Pause(ctx context.Context, do func() error) error {
	if err := g.Stop(); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	return g.Start(ctx)
}

// Start starts a stopped node, and returns once it serves.
func (g *Gateway) Start(ctx context.Context) error {
	if err := g.launch("start"); err != nil {
		return err
	}
	return g.await(ctx)
}

// Close stops the node and removes its data.
func (g *Gateway) Close() error {
	if g.network != nil {
		g.network.Close()
	}
	return g.Server.Close()
}

// LogPath returns the file in Options.LogDir to which the node with this name logs.
func LogPath(logDir, name string) string {
	return filepath.Join(logDir, strings.ReplaceAll(name, " ", "")+".log")
}

func (s *Server) start(program string, args ...string) (err error) {
	s.output.Keep = 2 << 10
	cmd := exec.Command(program, args...)
	cmd.Env = slices.Concat(os.Environ(), []string{quiet}, s.env)
	cmd.Stdout = &s.output
	if s.logDir != "" {
		path := LogPath(s.logDir, s.Name)
		log, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err != nil {
			return err
		}
		defer log.Close()
		cmd.Stdout = log
		fmt.Fprintln(&s.output, "see", path)
	}
	cmd.Stderr = cmd.Stdout
	s.process, err = testnode.Start(cmd)
	if err != nil {
		return fmt.Errorf("start %s: %w: build it with make build, or correct the path in -program or -against", program, err)
	}
	return nil
}

// configure applies the benchmark's resources and issues a token.
func (g *Gateway) configure(ctx context.Context, upstream *Server, more []manifest.Resource) error {
	ca, err := upstream.caCert()
	if err != nil {
		return err
	}
	envelope := func(k manifest.Kind, name string) manifest.Envelope {
		return manifest.Envelope{APIVersion: manifest.APIVersion, Kind: k, Metadata: manifest.Metadata{Name: name}}
	}
	for _, r := range append([]manifest.Resource{
		&manifest.Upstream{Envelope: envelope(manifest.KindUpstream, "u"), Spec: manifest.UpstreamSpec{
			URL: upstream.URL, CACert: manifest.NewText(ca), OpenAPI: upstream.openAPI(),
			Credential: manifest.CredentialSpec{Grant: "static", Header: manifest.StaticHeader{
				Name: "X-Api-Key", Value: manifest.NewSecret(crypto.SecretString(upstreamKey)),
			}},
		}},
		&manifest.Agent{Envelope: envelope(manifest.KindAgent, "Bench"), Spec: manifest.AgentSpec{Roles: []string{"bench"}}},
		&manifest.Policy{Envelope: envelope(manifest.KindPolicy, "bench"), Spec: manifest.PolicySpec{
			Cedar: `permit (principal in Role::"bench", action == Action::"tools/call", resource in Upstream::"u");`,
		}},
	}, more...) {
		if _, err := g.Admin.Put(ctx, r, client.PutOptions{}); err != nil {
			return err
		}
	}
	issued, err := g.Admin.IssueToken(ctx, wire.TokenRequest{Agent: "Bench"})
	if err != nil {
		return err
	}
	g.Token, g.URL = issued.Text, g.Origin+upstreamPath
	return nil
}

// Agents creates count agents with the same permissions as the first, and returns their tokens.
func (g *Gateway) Agents(ctx context.Context, count int) ([]string, error) {
	tokens := make([]string, count)
	for i := range tokens {
		a := &manifest.Agent{
			Envelope: manifest.Envelope{
				APIVersion: manifest.APIVersion, Kind: manifest.KindAgent,
				Metadata: manifest.Metadata{Name: fmt.Sprint("Bench", i)},
			},
			Spec: manifest.AgentSpec{Roles: []string{"bench"}},
		}
		if _, err := g.Admin.Put(ctx, a, client.PutOptions{}); err != nil {
			return nil, fmt.Errorf("create agents: %w", err)
		}
		issued, err := g.Admin.IssueToken(ctx, wire.TokenRequest{Agent: a.Metadata.Name})
		if err != nil {
			return nil, fmt.Errorf("create agents: %w", err)
		}
		tokens[i] = issued.Text
	}
	return tokens, nil
}

// await waits until the node serves.
func (g *Gateway) await(ctx context.Context) error {
	began := time.Now()
	roots, err := g.node.AwaitReady(ctx, g.process)
	for errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil && time.Since(began) < g.patience {
		roots, err = g.node.AwaitReady(ctx, g.process)
	}
	if err != nil {
		return fmt.Errorf("the node did not become ready: %w: %s", err, &g.output)
	}
	if g.network == nil {
		g.Roots, g.network = roots, transport.NewClient(transport.ClientConfig{RootCAs: roots})
	}
	return nil
}
