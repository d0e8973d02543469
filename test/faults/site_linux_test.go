//go:build faults

package faults

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// An edge behind NAT brings a server that no voter can reach to a cluster of three voters, as in docs/operate/private-network.md.
func TestEdgeBehindNATServesAPrivateNetwork(t *testing.T) {
	t.Parallel()
	s := newSiteRun(t)
	ctx := t.Context()

	if output := s.tryJoin(); !strings.Contains(output, "the joining node cannot be reached") {
		t.Fatalf("without forwarded ports, the join printed %q, want a refusal", output)
	}
	s.must("forward the ports", s.site.forwardPorts())
	s.must("join the edge", s.join(ctx, s.edge))
	s.awaitVoters()
	s.addServer()
	s.awaitService("after the join", 0, 1, 2)

	var leader int
	s.must("find the leader", s.await(ctx, "a leader", func(ctx context.Context) error {
		var ok bool
		if leader, ok = s.Leader(ctx); !ok {
			return errors.New("no voter leads")
		}
		return nil
	}))
	s.must("kill the leader", s.Nodes[leader].kill())
	s.awaitService("under a new leader", others([]int{leader}, s.Voters)...)
	s.must("start the old leader", s.Nodes[leader].start())
	s.awaitVoters()
	s.awaitService("after the old leader's return", 0, 1, 2)

	// The worst that a long silence can do is that the router forgets every flow, so that the edge's next packets come from new ports.
	// The pause outlasts the mappings, the idle timeout between nodes and --max-staleness. Afterwards the first attempt must succeed.
	s.must("forget the mappings", s.site.forgetMappings())
	wait(ctx, time.Duration(number(t, "FAULTS_IDLE", 20))*time.Second)
	s.awaitVoters()
	for voter := range s.Voters {
		if err := s.useServer(voter); err != nil {
			failUnlessStalled(t, time.Now(), "after the silence: %v", err)
		}
	}

	s.must("kill the edge", s.edge.kill())
	if output, _ := s.CLI(ctx, 0, "tool", "list", upstreamName); !strings.Contains(output.stderr, "shows a healthy node in plant") {
		t.Errorf("without the edge, tool list printed %q, want the region to check", output.all())
	}
	for _, line := range s.Findings.Lines() {
		t.Error(line)
	}
}

// siteRun is three running voters, and a site with a server and an edge that has not joined yet.
type siteRun struct {
	*Run
	t       *testing.T
	site    *site
	edge    *Node
	private *upstream
}

func newSiteRun(t *testing.T) *siteRun {
	for _, program := range []string{"nft", "conntrack"} {
		if _, err := exec.LookPath(program); err != nil || !insideNamespaces() {
			t.Skip("an edge behind NAT needs network namespaces, nft and conntrack")
		}
	}
	config := settings(t)
	config.Voters, config.Edges = 3, 1
	r, err := NewRun(config)
	s := &siteRun{Run: r, t: t}
	s.must("prepare the cluster", err)
	t.Cleanup(func() { s.must("stop the cluster", r.Close()) })

	space, err := makeNamespace()
	s.must("make the site's namespace", err)
	t.Cleanup(func() { _ = space.Close() })
	s.edge = r.Nodes[r.Voters]
	s.edge.Region = "plant"
	s.site, err = newSite(r.Network.(*namespaces), s.edge.node, space)
	s.must("build the site", err)
	s.site.adopt(s.edge)
	s.must("start the private server", s.site.runInside(func() error {
		s.private, err = startUpstream(siteHost, r.oracle, r.clock, NewFindings()) // discovery sends no key, which is no finding here
		return err
	}))
	t.Cleanup(func() { _ = s.private.close() })

	r.Nodes = r.Nodes[:r.Voters]
	s.must("form the voters", r.Form(t.Context()))
	s.edge.web = newTransport(nil) // the test cannot reach the edge either
	r.Nodes = append(r.Nodes, s.edge)
	return s
}

func (s *siteRun) must(what string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: %v", what, err)
	}
}

// tryJoin returns the output of a join that is expected to fail.
func (s *siteRun) tryJoin() string {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	token, err := s.setUp(ctx, "node", "token", "create", "--role", "edge", "--region", s.edge.Region)
	s.must("create a join token", err)
	join := exec.CommandContext(ctx, s.Program, s.edge.args("join", "--token", strings.TrimSpace(token.stdout), s.Nodes[0].reachedAt())...)
	join.Env = testnode.Environ()
	var output []byte
	_ = s.site.runInside(func() error { // the output tells how the join ended
		output, err = join.CombinedOutput()
		return err
	})
	return string(output)
}

// addServer replaces the server that the agents call with the private one.
func (s *siteRun) addServer() {
	ctx := s.t.Context()
	_, err := s.setUp(ctx, "delete", "upstream", upstreamName, "--yes")
	s.must("delete the public server", err)
	create := []string{"create", "upstream", upstreamName, "url=" + s.private.url, "insecure=true"}
	if output, err := s.CLI(ctx, 0, create...); err == nil {
		s.t.Fatalf("without regions, create printed %q, want a failure because no voter reaches the server", output.all())
	}
	output, err := s.CLI(ctx, 1, append(create, "regions=plant")...)
	if err != nil || !strings.Contains(output.all(), "has 3 tools") {
		s.t.Fatalf("create printed %q (err %v), want 3 tools", output.all(), err)
	}
}

// awaitVoters waits until the voters are ready, and take all nodes for healthy.
func (s *siteRun) awaitVoters() {
	s.t.Helper()
	for voter := range s.Voters {
		s.must("watch "+s.Nodes[voter].ID, s.await(s.t.Context(), "the whole cluster", func(ctx context.Context) error {
			return errors.Join(s.ready(ctx, voter), s.checkMembership(ctx, voter))
		}))
	}
}

func (s *siteRun) awaitService(when string, voters ...int) {
	s.t.Helper()
	began := time.Now()
	for _, voter := range voters {
		s.must(when, s.await(s.t.Context(), "the private server", func(context.Context) error { return s.useServer(voter) }))
	}
	s.t.Logf("%s, the voters served the private server within %.1f s", when, time.Since(began).Seconds())
}

// useServer calls a tool through a voter, and lists the tools there as an administrator.
func (s *siteRun) useServer(voter int) error {
	if outcome := s.agents.callOnce(voter, s.agents.tokens[0]); outcome != "done" {
		return fmt.Errorf("a call at voter %d ended as %q: %v", voter, outcome, s.agents.lastFailure.Load())
	}
	output, err := s.CLI(s.t.Context(), voter, "tool", "list", upstreamName)
	if err != nil || strings.Contains(output.stderr, "cannot fetch") || !strings.Contains(output.stdout, "watch") {
		return fmt.Errorf("tool list at voter %d printed %q (err %v)", voter, output.all(), err)
	}
	return nil
}
