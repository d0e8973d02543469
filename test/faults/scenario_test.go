//go:build faults

package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// scenario is a cluster that goes through chosen faults, one after another.
type scenario struct {
	*Run
	t *testing.T
}

// script is a named, fixed sequence of faults and checks. Scripts cover situations that random faults produce too rarely or too briefly.
type script struct {
	name string
	run  func(*scenario, context.Context)
}

func TestRevocationsHoldThroughPartitionsAndPauses(t *testing.T) {
	t.Parallel()
	runScripts(t, []script{
		{"a leader with the edges but without voters", (*scenario).leaderWithEdges},
		{"revocation without a majority", (*scenario).revokeWithoutMajority},
		{"revocation and a node that cannot be reached", (*scenario).revokeWithUnreachable},
		{"revocation while the leader is paused", (*scenario).revokeWithPausedLeader},
	})
}

func TestWritesContinueDuringOneWayPartitionsAndWithASlowLeaderDisk(t *testing.T) {
	t.Parallel()
	runScripts(t, []script{
		{"a leader that does not hear", func(s *scenario, ctx context.Context) { s.oneWay(ctx, Deaf, true) }},
		{"a leader that is not heard", func(s *scenario, ctx context.Context) { s.oneWay(ctx, Mute, true) }},
		{"an edge that does not hear", func(s *scenario, ctx context.Context) { s.oneWay(ctx, Deaf, false) }},
		{"an edge that is not heard", func(s *scenario, ctx context.Context) { s.oneWay(ctx, Mute, false) }},
		{"a leader with a slow disk", (*scenario).slowLeaderDisk},
		{"a swap is repeated", (*scenario).repeatedSwap},
	})
}

// runScripts runs each script as a subtest on one shared cluster, and then checks all recorded calls for violations.
func runScripts(t *testing.T, scripts []script) {
	settings := settings(t)
	settings.Voters, settings.Edges = 3, 2
	r, err := NewRun(settings)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	if err := r.Form(ctx); err != nil {
		t.Fatalf("form the cluster: %v", err)
	}
	for _, c := range scripts {
		t.Run(c.name, func(t *testing.T) {
			s := &scenario{Run: r, t: t}
			c.run(s, ctx)
			if err := r.awaitRecovery(ctx); err != nil {
				t.Fatalf("the cluster did not recover after the faults: %v", err)
			}
		})
	}
	r.checkHistory()
	r.checkCalls()
	for _, n := range r.Nodes {
		r.Findings.All("node fell over", n.findCrashes())
	}
	if lines := r.Findings.Lines(); len(lines) > 0 {
		t.Errorf("logs are in %s:\n%s", r.Dir, strings.Join(lines, "\n"))
	}
}

// during keeps a network fault in effect while the function do runs.
func (s *scenario) during(ctx context.Context, f Fault, do func(context.Context)) {
	s.t.Helper()
	f.For = time.Hour
	ends, end := context.WithCancel(ctx)
	done, before := make(chan error, 1), s.nemesis.countBlockedPairs()
	go func() { done <- s.nemesis.carryOut(ends, f) }()
	defer func() { // The fault is undone in a deferred call, because the function do may call t.Fatal.
		end()
		if err := <-done; err != nil {
			s.t.Errorf("the fault %s failed: %v", f, err)
		}
	}()
	for deadline := time.Now().Add(patience); s.nemesis.countBlockedPairs() == before; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("the fault %s has blocked no packets", f)
		}
	}
	do(ctx)
}

// countBlockedPairs returns how many pairs of nodes are currently partitioned.
func (n *nemesis) countBlockedPairs() (count int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.blocked {
		if c > 0 {
			count++
		}
	}
	return count
}

func (s *scenario) leader(ctx context.Context) int {
	s.t.Helper()
	leader := -1
	if err := s.await(ctx, "a leader", func(ctx context.Context) error {
		var ok bool
		if leader, ok = s.Leader(ctx); !ok {
			return fmt.Errorf("nobody leads")
		}
		return nil
	}); err != nil {
		s.t.Fatal(err)
	}
	return leader
}

// put stores a value in a label of the agent named key, through the given node and without retries.
func (s *scenario) put(ctx context.Context, node int, key, value string) (*Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	return s.Ask(ctx, node, http.MethodPut, "/v1/agents/"+key, nil, registerBody(key, value))
}

func (s *scenario) putUntilAnswered(ctx context.Context, node int, key, value string, header http.Header) (*Answer, error) {
	return s.askUntilAnswered(ctx, node, http.MethodPut, "/v1/agents/"+key, header, registerBody(key, value))
}

func registerBody(key, value string) []byte {
	return fmt.Appendf(nil, `{"apiVersion":"sallyport/v1","kind":"Agent","spec":{},"metadata":{"name":%q,"labels":{"v":%q}}}`, key, value)
}

// mustWrite stores a value under a key through the given node, and returns how long that took. The write must succeed
// within the time limit.
func (s *scenario) mustWrite(ctx context.Context, node int, key, value string, limit time.Duration) time.Duration {
	s.t.Helper()
	began := time.Now()
	if answer, err := s.putUntilAnswered(ctx, node, key, value, nil); err != nil || answer.Status > 299 {
		s.t.Fatalf("no write succeeds at %s: %v, %+v", s.Nodes[node].ID, err, answer)
	}
	took := time.Since(began)
	if took > limit {
		failUnlessStalled(s.t, began, "a write at %s took %s, want at most %s", s.Nodes[node].ID, tenth(took), limit)
	}
	return took
}

// read returns the value stored under a key at the given node. If the read fails, it returns the error's text and false.
func (s *scenario) read(ctx context.Context, node int, key, query string) (value string, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, attemptTime)
	defer cancel()
	answer, err := s.Ask(ctx, node, http.MethodGet, "/v1/agents/"+key+query, nil, nil)
	if err != nil {
		return err.Error(), false
	}
	if answer.Status != http.StatusOK {
		return answer.detail(), false
	}
	value, err = registerOf(answer.Body)
	return value, err == nil
}

const linearizable = "?consistency=linearizable"

// leaderWithEdges cuts the leader and all edges off from the other voters, which must elect a new leader. The old leader must not count the
// edges as a majority. The cut-off nodes must never answer a linearizable read with an old value, and must stop serving once stale.
func (s *scenario) leaderWithEdges(ctx context.Context) {
	const key = "Alone"
	old := s.leader(ctx)
	s.mustWrite(ctx, old, key, "before", 20*time.Second)
	side := append([]int{old}, others(sequence(s.Voters), len(s.Nodes))...)
	rest := others(side, len(s.Nodes))
	s.during(ctx, Fault{Kind: Split, Nodes: side}, func(ctx context.Context) {
		began := s.clock.now()
		took := s.mustWrite(ctx, rest[0], key, "after", 30*time.Second)
		replaced := s.clock.now()
		s.t.Logf("the others go on after %s", took.Round(time.Millisecond))
		for s.clock.now() < began+maxStaleness+3*time.Second {
			for _, node := range side {
				// A node on the old leader's side may refuse a linearizable read, but must not return the value that the majority has replaced.
				if value, ok := s.read(ctx, node, key, linearizable); ok && value != "after" {
					s.t.Errorf("%s returned %q to a linearizable read after the value was replaced", s.Nodes[node].ID, value)
				}
				asked := s.clock.now()
				value, ok := s.read(ctx, node, key, "")
				if ok && value == "before" && asked > replaced+maxStaleness {
					s.t.Errorf("%s returned the old value %q %s after it was replaced, beyond the staleness bound",
						s.Nodes[node].ID, value, asked-replaced)
				}
			}
			wait(ctx, 200*time.Millisecond)
		}
		for _, node := range side {
			if value, ok := s.read(ctx, node, key, ""); ok {
				s.t.Errorf("%s still serves reads (%q) although it is stale", s.Nodes[node].ID, value)
			}
			if t, ok := s.agents.pick(rand.New(rand.NewPCG(1, 1)), true); ok {
				if told := s.agents.call(node, t); told == "done" {
					s.t.Errorf("%s still serves calls although it is stale", s.Nodes[node].ID)
				}
			}
		}
		for _, node := range rest {
			if value, ok := s.read(ctx, node, key, linearizable); !ok {
				failUnlessStalled(s.t, s.clock.at(began), "%s of the majority does not read: %s", s.Nodes[node].ID, value)
			} else if value != "after" {
				s.t.Errorf("%s of the majority reads %q, want \"after\"", s.Nodes[node].ID, value)
			}
		}
	})
	began := s.clock.now()
	for _, node := range side {
		if err := s.await(ctx, s.Nodes[node].ID+" to read again", func(ctx context.Context) error {
			if value, ok := s.read(ctx, node, key, ""); !ok || value != "after" {
				return fmt.Errorf("it reads %q", value)
			}
			return nil
		}); err != nil {
			s.t.Error(err)
		}
	}
	s.t.Logf("all read again %s after the network has healed", tenth(s.clock.now()-began))
}

// Without a majority a revocation is pending: the command says so and exits with 1. The node that was asked, and the nodes that it reaches,
// refuse the token within a second. The revocation is committed automatically once there is a majority again.
func (s *scenario) revokeWithoutMajority(ctx context.Context) {
	for _, asked := range []int{0, 1, s.Voters} { // The revocation is requested at two different voters and at an edge, in turn.
		t := s.freshToken(ctx)
		// Cutting off voters 1 and 2 leaves no majority anywhere. The edges still reach voter 0.
		apart := []Fault{{Kind: Split, Nodes: []int{1}}, {Kind: Split, Nodes: []int{2}}}
		s.during(ctx, apart[0], func(ctx context.Context) {
			s.during(ctx, apart[1], func(ctx context.Context) { s.revokePending(ctx, t, asked) })
		})
		began := s.clock.now()
		if err := s.await(ctx, "the pending revocation to be committed", func(ctx context.Context) error {
			return s.agents.confirmCommit(ctx, t, 0)
		}); err != nil {
			s.t.Error(err)
		}
		s.t.Logf("committed %s after the network has healed", tenth(s.clock.now()-began))
		for node, n := range s.Nodes {
			if err := s.await(ctx, n.ID+" to refuse the token", func(context.Context) error {
				if told := s.agents.call(node, t); told != "refused" {
					return fmt.Errorf("the caller is told: %s", told)
				}
				return nil
			}); err != nil {
				s.t.Error(err)
			}
		}
	}
}

// refusesWithin is how soon a node must refuse a token after it has received the revocation. The promise is one second, and the test allows
// another second because all nodes share one machine.
const refusesWithin = 2 * time.Second

// measureStartup returns how long the sallyport command currently takes to start. Time limits for `sallyport revoke` are extended by that
// much, so that a busy machine does not fail the test.
func (s *scenario) measureStartup(ctx context.Context) time.Duration {
	began := time.Now()
	if _, err := s.CLI(ctx, 0, "--help"); err != nil {
		s.t.Error(err)
	}
	return time.Since(began)
}

// revokePending revokes a token at a node that has just lost the majority, but still serves calls. The node must refuse the token promptly,
// although the revocation cannot be committed.
func (s *scenario) revokePending(ctx context.Context, t token, asked int) {
	name := s.Nodes[asked].ID
	if told := s.agents.call(asked, t); told != "done" {
		s.t.Logf("%s does not serve before the revocation: %s", name, told)
	}
	began := s.clock.now()
	var v verdict
	var said commandOutput
	var busy sync.WaitGroup
	busy.Go(func() { v, said = s.revokeSaying(ctx, t, asked) })
	refused := time.Duration(0)
	for refused == 0 && s.clock.now() < began+maxStaleness {
		if told := s.agents.call(asked, t); told == "refused" {
			refused = s.clock.now() - began
		}
		wait(ctx, 20*time.Millisecond)
	}
	switch {
	case refused == 0:
		failUnlessStalled(s.t, s.clock.at(began), "%s does not refuse the token within %s", name, maxStaleness)
	case refused > refusesWithin+s.measureStartup(ctx):
		failUnlessStalled(s.t, s.clock.at(began), "%s refuses the token only after %s", name, refused)
	}
	busy.Wait()
	if s.agents.call(asked, t) == "done" {
		s.t.Errorf("%s accepts the token that was revoked through it", name)
	}
	if v != pending || !strings.Contains(said.stderr, "pending") {
		s.t.Errorf("revoke --wait at %s, which has no majority = %s, want pending: %s", name, v, said.all())
	}
	s.t.Logf(
		"%s refuses after %s; revoke --wait says after %s: %s", name, refused.Round(time.Millisecond), tenth(s.clock.now()-began),
		strings.TrimSpace(said.stderr),
	)
	if told := s.agents.call(asked, t); told == "done" {
		s.t.Errorf("%s accepts the token after it has said that the revocation is pending", name)
	}
	// The uncommitted revocation must survive a kill and a restart of the node.
	if err := s.Nodes[asked].kill(); err != nil {
		s.t.Error(err)
	}
	if err := s.Nodes[asked].start(); err != nil {
		s.t.Error(err)
	}
	for until := s.clock.now() + 3*time.Second; s.clock.now() < until; {
		if told := s.agents.call(asked, t); told == "done" {
			s.t.Errorf("%s accepts the token after kill -9", name)
			return
		}
		wait(ctx, 50*time.Millisecond)
	}
}

func (s *scenario) revokeSaying(ctx context.Context, t token, node int) (verdict, commandOutput) {
	s.agents.retire(t.id, time.Duration(1<<62))
	return s.agents.revokeOnce(ctx, t, node)
}

// freshToken issues a token and waits until all nodes know it.
func (s *scenario) freshToken(ctx context.Context) token {
	s.t.Helper()
	if err := s.await(ctx, "a new token", func(ctx context.Context) error { return s.agents.issue(ctx, 0) }); err != nil {
		s.t.Fatal(err)
	}
	s.agents.mu.Lock()
	t := s.agents.tokens[len(s.agents.tokens)-1]
	s.agents.mu.Unlock()
	for node, n := range s.Nodes {
		if err := s.await(ctx, n.ID+" to accept a new token", func(context.Context) error {
			if told := s.agents.call(node, t); told != "done" {
				return fmt.Errorf("the caller is told: %s", told)
			}
			return nil
		}); err != nil {
			s.t.Fatal(err)
		}
	}
	return t
}

// An unreachable node stops accepting the token within max_staleness of the commit, so the revocation does not wait for that node forever.
func (s *scenario) revokeWithUnreachable(ctx context.Context) {
	for _, cut := range []int{s.Voters, s.pickFollower(ctx)} { // First an edge is cut off, and then a voter that is not the leader.
		t := s.freshToken(ctx)
		name := s.Nodes[cut].ID
		s.during(ctx, Fault{Kind: Split, Nodes: []int{cut}}, func(ctx context.Context) {
			asked := (cut + 1) % s.Voters
			ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
			defer cancel()
			var v verdict
			var said commandOutput
			var busy sync.WaitGroup
			began := s.clock.now()
			busy.Go(func() { v, said = s.revokeSaying(ctx, t, asked) })
			accepted, last := 0, time.Duration(0)
			for s.clock.now() < began+maxStaleness+8*time.Second {
				if told := s.agents.call(cut, t); told == "done" {
					accepted, last = accepted+1, s.clock.now()-began
				}
				wait(ctx, 50*time.Millisecond)
			}
			busy.Wait()
			s.t.Logf(
				"%s, cut off, accepts %d calls until %s after the command began; the command: %s: %s", name, accepted, tenth(last), v, said.all(),
			)
			if v == failed || v == pending {
				failUnlessStalled(s.t, s.clock.at(began), "revoke --wait with a majority but without %s = %s, want it committed: %s",
					name, v, said.all())
			}
			if v == incomplete && !strings.Contains(said.stderr, name) {
				s.t.Errorf("the command does not name %s as the node that has not confirmed: %s", name, said.stderr)
			}
		})
		if err := s.await(ctx, name+" to refuse the token permanently", func(context.Context) error {
			if told := s.agents.call(cut, t); told != "refused" {
				return fmt.Errorf("the caller is told: %s", told)
			}
			return nil
		}); err != nil {
			s.t.Error(err)
		}
	}
}

// A paused leader delays a revocation only briefly, whichever node is asked.
func (s *scenario) revokeWithPausedLeader(ctx context.Context) {
	for _, edge := range []bool{true, false} {
		t, leader := s.freshToken(ctx), s.leader(ctx)
		asked := s.Voters
		if !edge {
			asked = (leader + 1) % s.Voters
		}
		if err := s.Nodes[leader].pause(); err != nil {
			s.t.Fatal(err)
		}
		began, refused := s.clock.now(), time.Duration(0)
		var v verdict
		var said commandOutput
		var busy sync.WaitGroup
		busy.Go(func() { v, said = s.revokeSaying(ctx, t, asked) })
		for refused == 0 && s.clock.now() < began+30*time.Second {
			if s.agents.call(asked, t) == "refused" {
				refused = s.clock.now() - began
			}
			wait(ctx, 20*time.Millisecond)
		}
		busy.Wait()
		took := s.clock.now() - began
		told := s.agents.call(asked, t)
		if err := s.Nodes[leader].resume(); err != nil {
			s.t.Fatal(err)
		}
		s.t.Logf("%s refuses after %s; revoke --wait takes %s: %s", s.Nodes[asked].ID, refused.Round(time.Millisecond), tenth(took), v)
		if v != failed && told == "done" {
			s.t.Errorf("%s accepts the token after revoke --wait = %s", s.Nodes[asked].ID, v)
		}
		if v == failed || refused == 0 || refused > refusesWithin+s.measureStartup(ctx) {
			failUnlessStalled(s.t, s.clock.at(began), "revoke --wait at %s (token refused after %s) = %s, want a prompt refusal: %s",
				s.Nodes[asked].ID, refused, v, said.all())
		}
	}
}

// pickFollower returns a voter that is not the leader.
func (s *scenario) pickFollower(ctx context.Context) int { return (s.leader(ctx) + 1) % s.Voters }

// oneWay blocks one direction of a node's traffic. A blocked leader must be replaced, and a blocked edge must not affect other nodes.
func (s *scenario) oneWay(ctx context.Context, kind Kind, ofLeader bool) {
	victim, limit := s.Voters, 5*time.Second
	if leader := s.leader(ctx); ofLeader {
		victim, limit = leader, 30*time.Second
	}
	witness := others([]int{victim}, s.Voters)[0]
	key := fmt.Sprintf("OneWay-%s-%t", kind, ofLeader)
	s.mustWrite(ctx, witness, key, "before", 20*time.Second)
	s.during(ctx, Fault{Kind: kind, Nodes: []int{victim}}, func(ctx context.Context) {
		longest := time.Duration(0)
		for i, until := 0, s.clock.now()+20*time.Second; s.clock.now() < until; i++ {
			longest = max(longest, s.mustWrite(ctx, witness, key, fmt.Sprint(i), limit))
			wait(ctx, 50*time.Millisecond)
		}
		s.t.Logf("the longest write took %s", longest.Round(time.Millisecond))
	})
}

// repeatedSwap sends a conditional write (If-Match) twice with the same request id, as a client does after losing the response. The retry
// must get the same response, not a conflict with its own first attempt.
func (s *scenario) repeatedSwap(ctx context.Context) {
	for node, n := range s.Nodes {
		key := "Swap-" + n.ID
		answer, err := s.putUntilAnswered(ctx, 0, key, "before", nil)
		if err != nil || answer.Status > 299 {
			s.t.Fatalf("the first write failed: %v, %+v", err, answer)
		}
		header := http.Header{"If-Match": {answer.Header.Get("ETag")}, requestIDHeader: {newRequestID()}}
		var first, again *Answer
		if first, err = s.putUntilAnswered(ctx, node, key, "after", header); err == nil {
			again, err = s.putUntilAnswered(ctx, others([]int{node}, s.Voters)[0], key, "after", header)
		}
		if err != nil {
			s.t.Fatal(err)
		}
		if first.Status != again.Status || first.Header.Get("ETag") != again.Header.Get("ETag") {
			s.t.Errorf("conditional write through %s = %d with ETag %s, repeated = %d with %s, want the same: %s",
				n.ID, first.Status, first.Header.Get("ETag"), again.Status, again.Header.Get("ETag"), again.Body)
		}
	}
}
