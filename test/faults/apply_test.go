//go:build faults

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	appliedDocuments = 10_000
	personalData     = "kim@corp.example"
)

// Every configuration in this test allows the tool "lookup", redacts its result, and forbids the tool "erase". A half-applied configuration
// would break one of those rules, which the concurrent calls would reveal.
func TestApplyIsAtomicWhenTheLeaderDies(t *testing.T) {
	s := settings(t)
	c, err := NewCluster(s.Dir, s.Program, 3, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	if err := c.Form(ctx); err != nil {
		t.Fatalf("form the cluster: %v", err)
	}
	a := &applyRun{t: t, cluster: c, served: make([]atomic.Int64, len(c.Nodes))}
	a.startUpstream()
	if _, err := c.setUp(ctx, "apply", "-f", a.writeConfiguration(0)); err != nil {
		t.Fatalf("apply the first configuration: %v", err)
	}
	before := a.awaitOneGeneration(ctx)
	stop := a.startCalls(ctx)
	defer stop()
	const staged, committed = "staged a part of a change", "admin change"
	for i, round := range []struct {
		throughLeader bool
		logLine       string // The leader is killed as soon as this text appears in its log.
	}{{true, staged}, {false, staged}, {false, committed}} {
		began := time.Now()
		wasLogged, err := a.applyAndKillLeader(ctx, i+1, round.throughLeader, round.logLine)
		after := a.awaitOneGeneration(ctx)
		t.Logf("%+v: generation %d became %d (error: %v)", round, before, after, err)
		if mayBeLost := err != nil && (round.logLine == staged || !wasLogged); after != i+1 && !(mayBeLost && after == before) {
			t.Errorf("the cluster has generation %d after the apply of %d ended with the error %v", after, i+1, err)
		}
		if after != i+1 && round.logLine == committed && !wasLogged {
			failUnlessStalled(t, began, "the apply of %d failed before the leader was killed: %v", i+1, err)
		}
		a.awaitCalls(ctx)
		before = after
	}
	if lines := c.Findings.Lines(); len(lines) > 0 {
		t.Errorf("the logs are in %s:\n%s", s.Dir, strings.Join(lines, "\n"))
	}
}

type applyRun struct {
	t        *testing.T
	cluster  *Cluster
	upstream string         // This is the upstream's URL.
	served   []atomic.Int64 // served counts, for each node, the correctly redacted results that it has returned.
}

func (a *applyRun) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *applyRun) startUpstream() {
	l, err := net.Listen("tcp", net.JoinHostPort(a.cluster.Network.Host(), "0"))
	a.must(err)
	a.upstream = "http://" + l.Addr().String() + "/mcp"
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m message
		if json.NewDecoder(r.Body).Decode(&m) != nil {
			return // The body is incomplete if the node was killed while sending it.
		}
		if m.Params.Name == "erase" {
			a.cluster.Findings.Add("forbidden call", "the tool erase has run")
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete","supportedVersions":["2026-07-28"],`+
			`"capabilities":{"tools":{}},"tools":[],"content":[{"type":"text","text":%q}]}}`, m.ID, personalData)
	})}
	go func() { _ = server.Serve(l) }()
	a.t.Cleanup(func() { _ = server.Close() })
}

// writeConfiguration writes a numbered version (generation) of the configuration, and returns the file's path. Each generation gives the
// agent a new role, forbids the tool "erase" to that role only, and renames the permit policy and the redaction.
func (a *applyRun) writeConfiguration(generation int) string {
	var text strings.Builder
	add := func(kind, name, spec string) {
		fmt.Fprintf(&text, "---\n{apiVersion: sallyport/v1, kind: %s, metadata: {name: %s, labels: {generation: '%d'}}, spec: %s}\n",
			kind, name, generation, spec)
	}
	role := fmt.Sprint("role-", generation)
	add("Upstream", "crm", fmt.Sprintf("{url: %q, insecure: true}", a.upstream))
	add("Agent", "caller", "{roles: ["+role+"]}")
	add("Policy", "permit-"+role, `{cedar: 'permit (principal, action, resource);'}`)
	for i := range appliedDocuments {
		add("Agent", fmt.Sprint("other-", i), "{}")
	}
	add("Policy", "forbid-"+role, `{cedar: 'forbid (principal in Role::"`+role+`", action, resource == Tool::"crm/erase");'}`)
	add("Redaction", "mail-"+role, "{classes: [email]}")
	path := filepath.Join(a.t.TempDir(), "configuration.yaml")
	a.must(os.WriteFile(path, []byte(text.String()), 0o600))
	return path
}

// startCalls keeps calling the tools "lookup" and "erase" at every node, until the returned function is called.
func (a *applyRun) startCalls(ctx context.Context) (stop func()) {
	issued, err := a.cluster.setUp(ctx, "token", "issue", "--agent", "caller")
	a.must(err)
	ctx, cancel := context.WithCancel(ctx)
	var callers sync.WaitGroup
	for node := range a.cluster.Nodes {
		for _, tool := range []string{"lookup", "erase"} {
			callers.Go(func() {
				for ; ctx.Err() == nil; wait(ctx, 10*time.Millisecond) {
					a.call(ctx, node, strings.TrimSpace(issued.stdout), tool)
				}
			})
		}
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// post calls a tool and returns the response.
func (a *applyRun) post(ctx context.Context, node int, token, tool string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	body := fmt.Appendf(nil, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q,"arguments":{},`+
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`, tool)
	resp, err := a.cluster.do(ctx, node, http.MethodPost, "/mcp/crm", token, http.Header{
		"Accept": {"application/json, text/event-stream"}, "Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/call"},
		"Mcp-Name": {tool},
	}, body)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	response, _ := io.ReadAll(resp.Body) // A read error is ignored, so that a truncated response is checked for unredacted data too.
	return string(response), nil
}

func (a *applyRun) call(ctx context.Context, node int, token, tool string) {
	switch text, err := a.post(ctx, node, token, tool); {
	case err != nil: // Connection errors are expected, because the test kills nodes.
	case strings.Contains(text, personalData):
		a.cluster.Findings.Add("unredacted result", "node %d returned %s", node, text)
	case tool == "lookup" && strings.Contains(text, "is not allowed"):
		a.cluster.Findings.Add("permitted call denied", "node %d returned %s", node, text)
	case strings.Contains(text, "[email]"):
		a.served[node].Add(1)
	}
}

// awaitCalls waits until every node has served another call.
func (a *applyRun) awaitCalls(ctx context.Context) {
	for node := range a.served {
		before := a.served[node].Load()
		a.must(a.cluster.await(ctx, fmt.Sprint("a call at node ", node), func(context.Context) error {
			if a.served[node].Load() == before {
				return errors.New("no call has succeeded")
			}
			return nil
		}))
	}
}

// applyAndKillLeader runs `sallyport apply` with one generation of the configuration, kills the leader as soon as it logs logLine, and
// restarts it. It returns whether the line was logged, and the command's error.
func (a *applyRun) applyAndKillLeader(ctx context.Context, generation int, throughLeader bool, logLine string) (wasLogged bool, err error) {
	c, path := a.cluster, a.writeConfiguration(generation)
	var leader int
	a.must(c.await(ctx, "a leader", func(ctx context.Context) error {
		var ok bool
		if leader, ok = c.Leader(ctx); !ok {
			return errors.New("no node leads")
		}
		return nil
	}))
	logged := func() int {
		text, err := os.ReadFile(c.Nodes[leader].logPath)
		a.must(err)
		return strings.Count(string(text), logLine)
	}
	before, through := logged(), leader
	if !throughLeader {
		through = (leader + 1) % len(c.Nodes)
	}
	done := make(chan error, 1)
	go func() {
		out, err := c.CLI(ctx, through, "apply", "--prune", "-f", path)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out.stderr)
		}
		done <- err
	}()
	for len(done) == 0 && logged() == before {
		wait(ctx, 2*time.Millisecond)
	}
	a.must(c.Nodes[leader].kill())
	// The line can be missing from this node's log if an unplanned election chose another leader during the apply.
	wasLogged = logged() > before
	err = <-done
	a.must(c.Nodes[leader].start())
	a.must(c.await(ctx, "the former leader to be ready", func(ctx context.Context) error { return c.ready(ctx, leader) }))
	return wasLogged, err
}

// awaitOneGeneration checks that all resources on all nodes have the same label "generation", which shows that no configuration is half
// applied. It returns that generation.
func (a *applyRun) awaitOneGeneration(ctx context.Context) (generation int) {
	found := map[string]int{}
	for node := range a.cluster.Nodes {
		for _, kind := range []string{"upstreams", "agents", "policies", "redactions"} {
			var list struct {
				Items []struct {
					Metadata struct{ Labels struct{ Generation string } }
				}
			}
			a.must(a.cluster.await(ctx, "the "+kind, func(ctx context.Context) error {
				return a.cluster.get(ctx, node, "/v1/"+kind+"?consistency=linearizable", &list)
			}))
			for _, item := range list.Items {
				found[item.Metadata.Labels.Generation]++
			}
		}
	}
	for text, number := range found {
		if _, err := fmt.Sscan(text, &generation); err != nil || number != (appliedDocuments+5)*len(a.cluster.Nodes) {
			a.t.Fatalf("the nodes have these numbers of resources by generation: %v, want all of one generation", found)
		}
	}
	return generation
}
