//go:build faults

package faults

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	dailyCap       = 1000
	cappedCalls    = 3000
	callersPerNode = 4
)

// Two agents, each limited to 1,000 calls a day, send 3,000 calls each through three nodes. The first agent calls a healthy cluster, and
// the second calls while nodes are killed and partitioned.
func TestDailyCallLimitIsNotExceededWhileNodesAreKilledAndPartitioned(t *testing.T) {
	t.Parallel()
	s := settings(t)
	if untilReset := time.Until(time.Now().Truncate(24 * time.Hour).Add(24 * time.Hour)); untilReset < 5*time.Minute {
		time.Sleep(untilReset) // Wait until midnight UTC has passed, or the daily cap would reset during the test.
	}
	c, err := NewCluster(s.Dir, s.Program, 3, 0)
	if err != nil {
		t.Fatal(err)
	}
	r := capRun{&approvalRun{t: t, cluster: c, arrivals: map[string]int{}, arrived: make(chan struct{}, 4*cappedCalls)}}
	defer func() { r.must(c.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	r.must(c.Form(ctx))
	r.must(errors.Join(
		c.put(ctx, "upstreams", "Upstream", "bank", object{"url": r.startUpstream(), "insecure": true}),
		c.put(ctx, "policies", "Policy", "all", object{"cedar": `permit (principal, action, resource);`}),
	))

	began := time.Now()
	r.sendCalls(ctx, "calm", nil)
	r.wantCount("calm", dailyCap*98/100, began)

	faults := newNemesis(c, clock{time.Now()}, t.Logf)
	cutOff := func(node int, isCutOff bool) error {
		return faults.block(faults.pairs(Fault{Kind: Split, Nodes: []int{node}}), isCutOff)
	}
	kill := func(node int, isKilled bool) error {
		if isKilled {
			return c.Nodes[node].kill()
		}
		return c.Nodes[node].start()
	}
	r.sendCalls(ctx, "troubled", func(allow func(int)) {
		proceed := func(calls int) {
			before := r.count("troubled")
			allow(calls)
			r.awaitCount(ctx, "troubled", before+20)
		}
		for round, fault := range []func(int, bool) error{kill, cutOff, kill, cutOff} {
			victim := r.leader(ctx, -1)
			if round >= 2 {
				victim = (victim + 1) % len(c.Nodes)
			}
			// The fault begins while calls are running, and lasts until the other nodes have served more calls.
			proceed(120)
			r.must(fault(victim, true))
			r.leader(ctx, victim)
			proceed(80)
			r.must(fault(victim, false))
			r.must(c.await(ctx, "the node to be ready", func(ctx context.Context) error { return c.ready(ctx, victim) }))
		}
	})
	// With faults, only 90% of the daily cap has to be served. A killed node loses the share of the cap that it had
	// reserved, and its calls in flight.
	r.wantCount("troubled", dailyCap*90/100, began)
	t.Logf("of %d calls, the upstream counts %d without faults and %d with them", cappedCalls, r.count("calm"), r.count("troubled"))
	if lines := c.Findings.Lines(); len(lines) > 0 {
		t.Errorf("the logs are in %s:\n%s", s.Dir, strings.Join(lines, "\n"))
	}
}

// capRun is the fixture of the daily cap test. It embeds approvalRun to reuse its upstream, which counts calls, and its client.
type capRun struct{ *approvalRun }

func (r capRun) count(agent string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.arrivals[agent]
}

func (r capRun) wantCount(agent string, least int, since time.Time) {
	if got := r.count(agent); got > dailyCap {
		r.t.Errorf("the upstream counts %d calls of %s, want at most %d", got, agent, dailyCap)
	} else if got < least {
		failUnlessStalled(r.t, since, "the upstream counts %d calls of %s, want at least %d", got, agent, least)
	}
}

func (r capRun) awaitCount(ctx context.Context, agent string, n int) {
	for r.count(agent) < n {
		select {
		case <-r.arrived:
		case <-ctx.Done():
			r.t.Fatalf("the upstream counts %d calls of %s, want %d", r.count(agent), agent, n)
		}
	}
}

// sendCalls creates an agent with a daily call limit, and sends more calls than the limit allows. The optional function disturb injects
// faults. While it runs, calls start only when it invokes allow, so that the limit is not reached before the faults are over.
func (r capRun) sendCalls(ctx context.Context, agent string, disturb func(allow func(calls int))) {
	c := r.cluster
	r.must(c.put(ctx, "agents", "Agent", agent, object{"limits": object{"perDay": dailyCap}}))
	issued, err := c.setUp(ctx, "token", "issue", "--agent", agent)
	r.must(err)
	turns, allowed := make(chan struct{}, cappedCalls), 0
	allow := func(calls int) {
		for ; calls > 0; calls, allowed = calls-1, allowed+1 {
			turns <- struct{}{}
		}
	}
	var callers sync.WaitGroup
	var refused atomic.Int32
	for i := range callersPerNode * len(c.Nodes) {
		callers.Go(func() {
			for range turns {
				if r.takeTurn(ctx, i%len(c.Nodes), strings.TrimSpace(issued.stdout), agent) {
					refused.Add(1)
				}
			}
		})
	}
	if disturb != nil {
		disturb(allow)
	}
	allow(cappedCalls - allowed)
	close(turns)
	callers.Wait()
	if refused.Load() == 0 {
		r.t.Errorf("no call of %s was refused by its cap", agent)
	}
}

// takeTurn retries one call until it is served or refused by the cap, so that failures during an outage do not reduce the number of calls.
func (r capRun) takeTurn(ctx context.Context, node int, token, agent string) (isCapped bool) {
	for ; ctx.Err() == nil; wait(ctx, time.Second) {
		response := r.call(ctx, node, token, agent)
		isCapped = strings.Contains(response, "calls a day")
		if isCapped || strings.Contains(response, "paid") {
			break
		}
	}
	return isCapped
}
