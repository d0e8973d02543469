package reports

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/seedtest"
)

func TestReportsAgreeWithWhatHappened(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(c *cluster) {
		h := newHistory(c, 0)
		crm := h.truths[0]
		h.makeCalls(c.nodes[0], crm, toolWorking, 2)
		h.makeCalls(c.nodes[1], crm, toolDenied, 1)
		h.breakServer(crm)
		h.makeCalls(c.nodes[1], crm, toolWorking, 1)
		h.makeCalls(c.nodes[2], crm, toolWorking, failingStreak)
	})
}

// Each history follows an outage until its recovery is announced, with random steps between the stages. Steps that were all random would
// rarely get that far.
func TestReportsAgreeWithRandomHistories_Long(t *testing.T) {
	t.Parallel()
	for seed := range seedtest.From(t, 1, 2) {
		simulate(t, 3, func(c *cluster) {
			h := newHistory(c, seed)
			s := pick(h, h.truths...)
			for _, stage := range []func(){
				func() { h.makeCalls(h.pickNode(), s, toolWorking, 1) },
				func() { h.breakServer(s) },
				func() { h.revealOutage(s) },
				func() { h.wait(announceFailure) },
				func() { h.killNode(pick(h, h.leader(), h.pickNode())) },
				h.restartNodes,
				func() { h.repairServer(s) },
				func() { h.wait(max(0, announceRecovery-s.workingFor())) },
			} {
				stage()
				for range h.random.IntN(6) {
					h.takeRandomStep(s)
				}
			}
		})
	}
}

func TestOneFailureIsShownOnEveryNodeAndSendsNoAlert(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(c *cluster) {
		h := newHistory(c, 0)
		crm := h.truths[0]
		h.makeCalls(c.nodes[0], crm, toolWorking, 1)
		h.breakServer(crm)
		h.makeCalls(c.nodes[1], crm, toolWorking, 1)
		h.wait(announceFailure + time.Minute)
		for _, n := range c.nodes {
			h.checkStates(n)
			samples := n.scrape()
			for _, state := range []string{"state=warning", "state=failing"} { // the shipped alerts fire on these
				if sum(samples, "sallyport_health_condition", "kind=upstream", state) > 0 {
					t.Errorf("after one failure, node %s has a server's condition with %s, want none", n.name, state)
				}
			}
		}
		if _, hasHeard := h.webhook.isFailing["upstream/crm"]; hasHeard {
			t.Error("the webhook has heard of one failure, want silence")
		}
		h.repairServer(crm)
		h.wait(noticeRepair)
	})
}

func TestOutageOfAnIdleServerIsReported(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *cluster) {
		h := newHistory(c, 0)
		h.makeCalls(c.nodes[0], h.truths[0], toolWorking, 1)
		h.breakServer(h.truths[0])
		h.wait(noticeIdle + announceFailure)
	})
}

func TestCircuitBreakerDoesNotProlongAReportedOutage(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(c *cluster) {
		h := newHistory(c, 0)
		n, s := c.nodes[0], h.truths[0]
		s.broke = time.Now()
		s.stop()
		for range 12 { // until the breaker's pause has its full length
			time.Sleep(time.Minute)
			n.call(s.mcpServer, toolWorking, serverError)
		}
		s.repaired = time.Now()
		s.restart()
		time.Sleep(15 * time.Second) // a probe passes
		n.call(s.mcpServer, toolWorking, serverError)
		time.Sleep(noticeRepair)
		h.checkStates(n)
	})
}

// history changes a cluster and its model together, and compares them after each step.
type history struct {
	*cluster
	random  *rand.Rand
	truths  []*truth
	browser *browsertest.Browser
	webhook *webhook
	steps   []string
}

func newHistory(c *cluster, seed uint64) *history {
	h := &history{cluster: c, random: rand.New(rand.NewPCG(seed, 0)), browser: c.signIn(), webhook: c.addWebhook()}
	for i, name := range []string{"crm", "mail", "wiki"} {
		h.truths = append(h.truths, &truth{added: time.Now(), mcpServer: c.addServer(name, 20*time.Millisecond<<i)})
	}
	c.t.Cleanup(func() {
		if c.t.Failed() || testing.Verbose() {
			for _, step := range h.steps {
				c.t.Log(step)
			}
		}
	})
	return h
}

func pick[T any](h *history, choices ...T) T { return choices[h.random.IntN(len(choices))] }

func (h *history) pickNode() *node { return pick(h, h.runningNodes()...) }

func (h *history) leader() *node {
	running := h.runningNodes()
	return running[slices.IndexFunc(running, func(n *node) bool { return sum(n.scrape(), "sallyport_raft_leader") == 1 })]
}

// takeRandomStep neither breaks nor repairs the spared server.
func (h *history) takeRandomStep(spared *truth) {
	s, n := pick(h, h.truths...), h.pickNode()
	switch chance := h.random.IntN(10); {
	case chance == 0:
		h.wait(pick(h, 5*time.Second, 30*time.Second))
	case chance == 1:
		n.openIdleEditors("/mcp")
		h.finishStep("open idle editors at %s", n.name)
	case chance > 4 || s == spared:
		h.makeCalls(n, s, pick(h, toolWorking, toolWorking, toolFaulty, toolDenied), pick(h, 1, 1, 3, failingStreak))
	case s.isBroken():
		h.repairServer(s)
	default:
		h.breakServer(s)
	}
}

func (h *history) makeCalls(n *node, s *truth, tool string, count int) {
	if !s.isBroken() { // a circuit breaker's pause grows with the outage, and may outlast it
		pause := min(2*s.repaired.Sub(s.broke), time.Minute)
		time.Sleep(time.Until(s.repaired.Add(pause)))
	}
	want := succeeded
	switch {
	case tool == toolDenied:
		want = denied
	case s.isBroken():
		want = serverError
	case tool == toolFaulty:
		want = toolError
	}
	for range count {
		n.call(s.mcpServer, tool, want)
		s.calls = append(s.calls, call{time.Now(), n, tool, want})
	}
	h.finishStep("call %s/%s %d times at %s", s.name, tool, count, n.name)
}

func (h *history) breakServer(s *truth) {
	s.broke = time.Now()
	how := pick(h, "stop", "overload")
	if how == "stop" {
		s.stop()
	} else {
		s.overload()
	}
	h.finishStep("%s %s", how, s.name)
}

// revealOutage rarely leaves that to the probes, because their quarter of an hour costs more than the rest of a history.
func (h *history) revealOutage(s *truth) {
	if h.random.IntN(8) == 0 {
		h.wait(noticeIdle)
		return
	}
	h.makeCalls(h.pickNode(), s, toolWorking, failingStreak)
}

func (h *history) repairServer(s *truth) {
	s.repaired = time.Now()
	s.restart()
	h.finishStep("repair %s", s.name)
}

func (h *history) killNode(n *node) {
	time.Sleep(copyDelay)
	n.kill()
	time.Sleep(15 * time.Second) // for an election
	h.changed = time.Now()
	h.finishStep("kill node %s", n.name)
}

func (h *history) restartNodes() {
	for _, n := range h.nodes {
		if !n.isUp() {
			n.start()
			n.awaitVote()
		}
	}
	time.Sleep(5 * time.Second) // lets the other follower connect too
	h.finishStep("restart the nodes that are down")
}

func (h *history) wait(d time.Duration) {
	time.Sleep(d)
	h.finishStep("wait %s", d)
}

func (h *history) finishStep(format string, args ...any) {
	h.steps = append(h.steps, time.Now().UTC().Format(time.TimeOnly)+" "+fmt.Sprintf(format, args...))
	time.Sleep(time.Second)
	h.checkStates(h.pickNode())
	h.checkUsage(h.pickNode())
	h.checkMetrics()
	h.checkWebhook()
	if h.t.Failed() {
		h.t.FailNow()
	}
}
