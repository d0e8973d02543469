//go:build faults

package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	// copyDelay is how old a record must be to survive its node.
	copyDelay = 3 * time.Second
	// payPause keeps one node's calls within one page of a search.
	payPause = 40 * time.Millisecond
)

// Agents call at every node, while three edges and then the leader are killed and their disks deleted. One edge has been restarted before,
// and one cut off. Each remaining voter must find every call that is older than copyDelay, once, before and after the nodes are removed.
func TestRecordsOutliveDestroyedNodes(t *testing.T) {
	t.Parallel()
	s := settings(t)
	c, err := NewCluster(s.Dir, s.Program, 3, 3)
	if err != nil {
		t.Fatal(err)
	}
	r := &destructionRun{
		approvalRun: &approvalRun{t: t, cluster: c, arrivals: map[string]int{}, arrived: make(chan struct{}, 1<<16)},
		served:      make([][]servedCall, len(c.Nodes)), destroyed: map[int]time.Time{},
	}
	defer func() { r.must(c.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	r.must(c.Form(ctx))
	r.began = time.Now()
	stopCalls := r.startCalls(ctx)
	defer stopCalls()

	const plain, restarted, cutOff = 3, 4, 5
	faults := newNemesis(c, clock{time.Now()}, t.Logf)
	partition := faults.pairs(Fault{Kind: Split, Nodes: []int{cutOff}})
	r.awaitCalls(ctx, restarted)
	r.must(errors.Join(faults.block(partition, true), c.Nodes[restarted].kill(), c.Nodes[restarted].start()))
	r.destroy(ctx, plain)
	r.must(faults.block(partition, false))
	healed := time.Now()
	r.destroy(ctx, restarted)
	r.must(c.await(ctx, "the edge to reach the leader", func(ctx context.Context) error { return c.provedFreshSince(ctx, cutOff, healed) }))
	r.destroy(ctx, cutOff)
	leader := r.leader(ctx, -1)
	r.destroy(ctx, leader)
	stopCalls()

	r.checkSearches(ctx)
	for node := range r.destroyed {
		r.must(c.await(ctx, "the removal", func(context.Context) error {
			_, err := c.CLI(ctx, r.leader(ctx, leader), "node", "remove", c.Nodes[node].ID, "--switched-off")
			return err
		}))
	}
	r.checkSearches(ctx)
	if lines := c.Findings.Lines(); len(lines) > 0 {
		t.Errorf("the logs are in %s:\n%s", s.Dir, strings.Join(lines, "\n"))
	}
}

// destructionRun embeds approvalRun to reuse its upstream and its client.
type destructionRun struct {
	*approvalRun
	began     time.Time
	served    [][]servedCall // for each node; approvalRun.mu protects it
	destroyed map[int]time.Time
}

// servedCall is a call that the upstream has answered.
type servedCall struct {
	arguments string // the hash, as in the audit record
	began     time.Time
}

func (r *destructionRun) startCalls(ctx context.Context) (stop func()) {
	c := r.cluster
	r.must(errors.Join(
		c.put(ctx, "upstreams", "Upstream", "bank", object{"url": r.startUpstream(), "insecure": true}),
		c.put(ctx, "policies", "Policy", "all", object{"cedar": `permit (principal, action, resource);`}),
		c.put(ctx, "agents", "Agent", "payer", object{}),
	))
	issued, err := c.setUp(ctx, "token", "issue", "--agent", "payer")
	r.must(err)
	ctx, cancel := context.WithCancel(ctx)
	var callers sync.WaitGroup
	for node := range c.Nodes {
		callers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				call, began := fmt.Sprint(node, "-", i), time.Now()
				if strings.Contains(r.call(ctx, node, strings.TrimSpace(issued.stdout), call), "paid") {
					r.mu.Lock()
					r.served[node] = append(r.served[node], servedCall{digest(fmt.Appendf(nil, `{"call":%q}`, call)), began})
					r.mu.Unlock()
				}
				wait(ctx, payPause)
			}
		})
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// awaitCalls returns once a node has served calls for longer than copyDelay.
func (r *destructionRun) awaitCalls(ctx context.Context, node int) {
	count := func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.served[node])
	}
	want := count() + int((copyDelay+time.Second)/payPause)
	r.must(r.cluster.await(ctx, "calls", func(context.Context) error {
		if got := count(); got < want {
			return fmt.Errorf("node %d has served %d of %d", node, got, want)
		}
		return nil
	}))
}

// destroy kills a node in the middle of its calls, and deletes its files.
func (r *destructionRun) destroy(ctx context.Context, node int) {
	r.awaitCalls(ctx, node)
	n := r.cluster.Nodes[node]
	r.destroyed[node] = time.Now()
	r.must(n.kill())
	paths, err := filepath.Glob(filepath.Join(n.Dir, "*"))
	r.must(err)
	for _, path := range paths {
		r.must(os.RemoveAll(path))
	}
}

func (r *destructionRun) checkSearches(ctx context.Context) {
	for voter, n := range r.cluster.Nodes {
		if _, isGone := r.destroyed[voter]; isGone || n.Role != "voter" {
			continue
		}
		for node := range r.destroyed {
			r.checkSearch(ctx, voter, node)
		}
	}
}

func (r *destructionRun) checkSearch(ctx context.Context, voter, node int) {
	c := r.cluster
	var found struct {
		Records []struct{ ArgumentsSHA256 string }
	}
	r.must(c.await(ctx, "a search", func(ctx context.Context) error {
		return c.get(ctx, voter, "/v1/audit?only=calls&decision=allowed&limit=5000&node="+c.Nodes[node].ID, &found)
	}))
	times := map[string]int{}
	for _, record := range found.Records {
		times[record.ArgumentsSHA256]++
	}
	var longestLoss time.Duration
	for _, call := range r.served[node] {
		if times[call.arguments] > 1 {
			r.t.Errorf("%s finds a call of %s %d times, want once", c.Nodes[voter].ID, c.Nodes[node].ID, times[call.arguments])
		}
		if times[call.arguments] == 0 {
			longestLoss = max(longestLoss, r.destroyed[node].Sub(call.began))
		}
	}
	result := fmt.Sprintf("%s finds %d records for %d calls of %s, and lacks the last %s",
		c.Nodes[voter].ID, len(found.Records), len(r.served[node]), c.Nodes[node].ID, longestLoss.Round(time.Millisecond))
	r.t.Log(result)
	if longestLoss > copyDelay {
		failUnlessStalled(r.t, r.began, "%s, want at most %s", result, copyDelay)
	}
}
