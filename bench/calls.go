package main

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/report"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/load"
)

// callOptions are the flags of the scenarios that make calls.
type callOptions struct {
	protocol, era, request, tool, arguments string
	events, bytes                           int
	every                                   time.Duration
	connections, workers, rounds, agents    int
	rate                                    float64
	length, timeout                         time.Duration
	tokens, ca, usage, upstream, program    string
	discover, tls, http1, countsAllocations bool
	report                                  string
	targets                                 []string
}

func parseCalls(name string, args []string) (o callOptions, err error) {
	f := flag.NewFlagSet("sallyport-bench "+name, flag.ContinueOnError)
	f.Usage = func() {
		fmt.Fprintf(
			f.Output(), "usage: sallyport-bench %s [flags] [URL ...]\n\nWithout a URL it starts a gateway and an upstream of its own.\n\n", name,
		)
		if name == "compare" {
			fmt.Fprint(f.Output(), "One URL is compared with that gateway, and several with each other.\n\n")
		}
		f.PrintDefaults()
	}
	f.StringVar(&o.protocol, "protocol", "h3", "h3, h2 or h1")
	f.StringVar(&o.era, "era", "modern", "modern (2026-07-28) or legacy (2025-11-25, with a session for each connection)")
	f.StringVar(&o.request, "request", "call", "call, list, stream (of -events) or large (of -bytes)")
	f.StringVar(&o.tool, "tool", "", "tool to call, if the upstream is not the built-in one")
	f.StringVar(&o.arguments, "arguments", `{}`, "arguments for -tool, as a JSON object")
	f.IntVar(&o.events, "events", 10, "number of events in a stream")
	f.DurationVar(&o.every, "every", 0, "time between a stream's events")
	f.IntVar(&o.bytes, "bytes", 1<<20, "size of a large result in bytes")
	f.IntVar(&o.connections, "connections", 16, "number of connections, spread over the targets")
	f.IntVar(&o.workers, "workers", 64, "maximum number of concurrent requests")
	f.IntVar(
		&o.agents, "agents", 1, "number of agents that share the connections (built-in gateway only; otherwise use -tokens)",
	)
	f.Float64Var(
		&o.rate, "rate", 0,
		"requests started per second; latency then counts from the scheduled start (0: each worker waits for its previous request)",
	)
	f.DurationVar(&o.length, "length", 10*time.Second, "how long each round lasts")
	f.DurationVar(&o.timeout, "timeout", 30*time.Second, "how long a request may go unanswered before it counts as failed")
	f.StringVar(
		&o.tokens, "tokens", "", "file with gateway tokens, one per line: calls spreads them over connections, compare uses one per target",
	)
	f.StringVar(&o.ca, "ca", "", "file with the targets' CA certificate (default: the system's CAs)")
	f.StringVar(&o.usage, "pid", "", "process id of a local target, to measure its CPU time")
	f.StringVar(&o.upstream, "upstream", "", "URL of an MCP server to put behind the gateway that this program starts")
	f.BoolVar(&o.tls, "upstream-tls", false, "use TLS for the built-in upstream")
	f.BoolVar(&o.http1, "upstream-http1", false, "with -upstream-tls, the upstream does not offer HTTP/2")
	f.StringVar(&o.program, "program", "", "path of the sallyport binary (default: beside this program)")
	f.StringVar(&o.report, "report", "", "folder for the report")
	if name == "calls" {
		f.BoolVar(&o.discover, "discover", false, "ask the URL for the nodes of its cluster, and call all of them")
	} else {
		f.IntVar(&o.rounds, "rounds", 5, "number of rounds; each round measures every target once")
	}
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.targets = f.Args()
	return o, o.check()
}

func (o *callOptions) check() error {
	switch {
	case !slices.Contains(load.Protocols(), o.protocol):
		return fmt.Errorf("-protocol %q is not one of %s", o.protocol, strings.Join(load.Protocols(), ", "))
	case o.era != "modern" && o.era != "legacy":
		return fmt.Errorf("-era %q is neither modern nor legacy", o.era)
	case o.connections < 1 || o.workers < o.connections:
		return errors.New("-connections must be at least 1, and -workers at least as many")
	case o.agents < 1 || o.agents > o.connections:
		return errors.New("-agents must be at least 1, and no more than -connections")
	case o.rate < 0 || o.rate > 1e6:
		return fmt.Errorf("-rate %v is not between 0 and a million", o.rate)
	case o.length < time.Second:
		return errors.New("-length must be at least 1s")
	case o.bytes < 0 || o.events < 0 || o.every < 0 || o.timeout < 0:
		return errors.New("-bytes, -events, -every and -timeout cannot be negative")
	case !json.Valid([]byte(o.arguments)) || !strings.HasPrefix(strings.TrimSpace(o.arguments), "{"):
		return errors.New("-arguments is not a JSON object")
	case o.discover && len(o.targets) != 1:
		return errors.New("-discover needs the URL of one node")
	case !slices.Contains([]string{"call", "list", "stream", "large"}, o.request):
		return fmt.Errorf("-request %q is not one of call, list, stream, large", o.request)
	}
	for _, target := range o.targets {
		if u, err := url.Parse(target); err != nil || u.Host == "" || (u.Scheme != "https" && (u.Scheme != "http" || o.protocol == "h3")) {
			return fmt.Errorf("target %q is not the URL of an MCP endpoint, such as https://gateway.example/mcp", target)
		}
	}
	return nil
}

// makeRequest builds the request that the flags describe. Without -tool, it calls a tool of the built-in upstream.
func (o *callOptions) makeRequest() load.Request {
	r := load.Request{Method: "tools/call", Tool: o.tool, Arguments: o.arguments, Legacy: o.era == "legacy"}
	switch o.request {
	case "call":
		if o.tool == "" {
			r.Tool, r.Arguments = "echo", `{"text":"`+strings.Repeat("y", 80)+`"}`
		}
	case "list":
		r.Method = "tools/list"
	case "stream":
		if o.tool == "" {
			r.Tool, r.Arguments = "stream", fmt.Sprintf(`{"events":%d,"every":%d}`, o.events, o.every.Milliseconds())
		}
	case "large":
		if o.tool == "" {
			r.Tool = "large"
			r.Arguments = fmt.Sprintf(`{"bytes":%d}`, o.bytes)
			r.Bytes = o.bytes
		}
	}
	return r
}

func (o *callOptions) transport() peer.Transport {
	switch {
	case !o.tls:
		return peer.Plain
	case o.http1:
		return peer.TLSHTTP1
	}
	return peer.TLS
}

func (o *callOptions) scenario() scenario {
	return scenario{
		name: fmt.Sprintf("%s %s over %s", o.era, o.request, o.protocol), request: o.makeRequest(),
		connections: o.connections, workers: o.workers, rate: o.rate, length: o.length, timeout: o.timeout,
	}
}

// givenTargets returns the targets named on the command line, with their tokens and CA.
func (o *callOptions) givenTargets(ctx context.Context) ([]load.Target, error) {
	var roots *x509.CertPool
	if o.ca != "" {
		pem, err := os.ReadFile(o.ca)
		if err != nil {
			return nil, fmt.Errorf("read the certificate authority: %w", err)
		}
		roots = x509.NewCertPool()
		if !roots.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s has no certificate in PEM", o.ca)
		}
	}
	tokens := []string{""}
	if o.tokens != "" {
		text, err := os.ReadFile(o.tokens)
		if err != nil {
			return nil, fmt.Errorf("read the tokens: %w", err)
		}
		if tokens = strings.Fields(string(text)); len(tokens) == 0 {
			return nil, fmt.Errorf("%s has no token", o.tokens)
		}
	}
	if o.discover {
		var err error
		o.targets, err = discover(ctx, load.Target{URL: o.targets[0], Roots: roots, Protocol: o.protocol})
		if err != nil {
			return nil, err
		}
	}
	var targets []load.Target
	for i := range max(len(o.targets), len(tokens)) {
		token := crypto.SecretString(tokens[i%len(tokens)])
		targets = append(targets, load.Target{URL: o.targets[i%len(o.targets)], Token: token, Roots: roots, Protocol: o.protocol})
	}
	return targets, nil
}

// discover returns the target's URL at each healthy node of its cluster.
func discover(ctx context.Context, at load.Target) ([]string, error) {
	u, err := url.Parse(at.URL)
	if err != nil {
		return nil, err
	}
	network, closeNetwork, err := at.Network()
	if err != nil {
		return nil, err
	}
	defer closeNetwork()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+u.Host+wire.PathNodes, nil)
	if err != nil {
		return nil, err
	}
	resp, err := network.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("ask %s for its cluster: %s: %w", u.Host, load.Classify(err), err)
	}
	defer resp.Body.Close()
	const most = 4 << 20
	var nodes wire.NodeList
	if err := json.NewDecoder(io.LimitReader(resp.Body, most)).Decode(&nodes); err != nil || resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("ask %s for its cluster: status %d: is it a node of Sallyport?", u.Host, resp.StatusCode)
	}
	var found []string
	for _, n := range nodes.Items {
		if n.Healthy {
			found = append(found, strings.TrimSuffix(n.URL, "/")+u.Path)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s knows no healthy node of its cluster", u.Host)
	}
	return found, nil
}

// benchCalls runs the scenario "calls".
func benchCalls(ctx context.Context, args []string, out io.Writer) (err error) {
	o, err := parseCalls("calls", args)
	if err != nil {
		return err
	}
	s := o.scenario()
	if err := prepare(o.report); err != nil {
		return err
	}
	b := newBench(out)
	on := server{name: "target"}
	if len(o.targets) > 0 {
		on.targets, err = o.givenTargets(ctx)
		if err != nil {
			return err
		}
		on.usage, err = o.usageOf()
	} else {
		var own []server
		var stop func() error
		own, stop, err = o.start(ctx, b, []string{"sallyport"})
		defer func() { err = errors.Join(err, stop()) }()
		if err == nil {
			on = own[0]
		}
	}
	if err != nil {
		return err
	}
	if _, err := b.measure(ctx, s, on); err != nil {
		return err
	}
	return b.finish(o.report)
}

func prepare(dir string) error {
	if dir == "" {
		return nil
	}
	return report.Prepare(dir)
}

// usageOf returns a function that reads the resource usage of the -pid process, or nil without that flag.
func (o *callOptions) usageOf() (func() (peer.Usage, error), error) {
	if o.usage == "" {
		return nil, nil
	}
	pid, err := strconv.Atoi(o.usage)
	if err == nil {
		_, err = peer.UsageOf(pid)
	}
	if err != nil {
		return nil, fmt.Errorf("-pid %s: cannot read the process's resource usage: %w", o.usage, err)
	}
	return func() (peer.Usage, error) { return peer.UsageOf(pid) }, nil
}

// references are the baseline proxies that Sallyport is compared with.
var references = []string{"reverse proxy", "raw copy", "caddy", "nginx"}

// start starts the named proxies in front of one upstream. It skips those that are not installed or do not support the options. stop is
// never nil, even on error.
func (o *callOptions) start(ctx context.Context, b *bench, names []string) ([]server, func() error, error) {
	if o.upstream != "" {
		return o.startBefore(ctx, b, &peer.Server{URL: o.upstream}, names)
	}
	upstream, err := peer.Upstream(o.transport())
	if err != nil {
		return nil, func() error { return nil }, err
	}
	subjects, stop, err := o.startBefore(ctx, b, upstream, names)
	return subjects, func() error { return errors.Join(stop(), upstream.Close()) }, err
}

// startBefore is like start, but puts the proxies in front of an upstream that is already running.
func (o *callOptions) startBefore(ctx context.Context, b *bench, upstream *peer.Server, names []string) (
	subjects []server, stop func() error, err error,
) {
	var running []interface{ Close() error }
	stop = func() error {
		var errs []error
		for _, s := range slices.Backward(running) {
			errs = append(errs, s.Close())
		}
		return errors.Join(errs...)
	}
	for _, name := range names {
		var s *peer.Server
		switch {
		case name == "sallyport":
			var g *peer.Gateway
			if g, err = peer.StartGatewayWith(ctx, peer.Options{CountsAllocations: o.countsAllocations}, o.sallyport(), upstream); err != nil {
				break
			}
			running = append(running, g)
			one := subjectOf(g.Server, o.protocol)
			if err = o.spreadOverAgents(ctx, &one, g); err != nil {
				break
			}
			subjects = append(subjects, one)
			continue
		case name == "reverse proxy":
			s, err = peer.Reverse(peer.Options{}, upstream)
		case name == "raw copy" && !o.tls && o.request == "call" && o.era == "modern":
			s, err = peer.Raw(upstream)
		case name == "caddy":
			s, err = peer.Caddy(ctx, upstream)
		case name == "nginx" && o.protocol != "h3":
			s, err = peer.Nginx(ctx, upstream)
		default:
			continue // this proxy does not support the options
		}
		if errors.Is(err, peer.ErrMissing) {
			b.note("Left out: %v.", err)
			continue
		}
		if err != nil {
			return nil, stop, err
		}
		running = append(running, s)
		subjects = append(subjects, subjectOf(s, o.protocol))
	}
	return subjects, stop, nil
}

// spreadOverAgents spreads the connections to a gateway over -agents different agents.
func (o *callOptions) spreadOverAgents(ctx context.Context, s *server, g *peer.Gateway) error {
	if o.agents < 2 {
		return nil
	}
	tokens, err := g.Agents(ctx, o.agents)
	if err != nil {
		return err
	}
	at := s.targets[0]
	s.targets = nil
	for _, token := range tokens {
		at.Token = crypto.SecretString(token)
		s.targets = append(s.targets, at)
	}
	return nil
}

// sallyport returns the path of the sallyport binary.
func (o *callOptions) sallyport() string {
	if o.program != "" {
		return o.program
	}
	self, err := os.Executable()
	if err != nil {
		return "sallyport"
	}
	return filepath.Join(filepath.Dir(self), "sallyport")
}

// benchCompare runs the scenario "compare".
func benchCompare(ctx context.Context, args []string, out io.Writer) (err error) {
	o, err := parseCalls("compare", args)
	if err != nil {
		return err
	}
	s := o.scenario()
	if o.rounds < 1 {
		return errors.New("-rounds must be at least 1")
	}
	if err := prepare(o.report); err != nil {
		return err
	}
	b := newBench(out)
	names := []string{"sallyport"}
	if len(o.targets) == 0 {
		names = append(names, references...)
	}
	var subjects []server
	var stop func() error
	if len(o.targets) < 2 { // if two or more URLs were given, compare only those and start no local proxies
		subjects, stop, err = o.start(ctx, b, names)
		defer func() { err = errors.Join(err, stop()) }()
		if err != nil {
			return err
		}
	}
	if len(o.targets) > 0 {
		given, err := o.givenTargets(ctx)
		if err != nil {
			return err
		}
		usage, err := o.usageOf()
		if err != nil {
			return err
		}
		for i, at := range given[:len(o.targets)] {
			theirs := server{name: o.targets[i], targets: []load.Target{at}}
			if len(o.targets) == 1 {
				theirs.usage = usage
			}
			subjects = append(subjects, theirs)
		}
	}
	if err := b.interleave(ctx, o.rounds, s, subjects); err != nil {
		return err
	}
	return b.finish(o.report)
}
