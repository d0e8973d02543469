package gateway

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// A client's call runs in the state that the client has set, or is refused. Clients of every kind call a server with state through random
// nodes, while the nodes and the server restart, and nodes are cut off.
func TestNoCallRunsInAStateThatItsClientDidNotSet(t *testing.T) { checkSessionHistories(t, 0, 12) }

func TestNoCallRunsInAStateThatItsClientDidNotSet_Long(t *testing.T) {
	checkSessionHistories(t, 12, 200)
}

func checkSessionHistories(t *testing.T, from, to uint64) {
	var total sessionHistory
	for seed := from; seed < to; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withNodes(t, []string{"voter eu", "edge eu", "edge eu", "edge us"}, func(t *testing.T, n *nodes) {
				h := sessionHistory{nodes: n, random: rand.New(rand.NewPCG(seed, 0))}
				h.run(150)
				total.kept += h.kept
				total.reports += h.reports
			})
		})
	}
	if total.reports == 0 || total.kept < total.reports {
		t.Errorf("%d calls saw their state and %d a report, want mostly the former and some of the latter", total.kept, total.reports)
	}
}

// modelClient is what a client may believe about its session.
type modelClient struct {
	caller
	name    string
	project string
	// mayBeLost is set if the session may have ended since a call last showed its state.
	mayBeLost bool
	// toldAt is when the client was last told.
	toldAt time.Time
	// cutOffAt is a node that has served the client without a leader. The client stays there until that node could write, because a change
	// of node before then is one of the gaps that the manual names.
	cutOffAt *node
}

type sessionHistory struct {
	*nodes
	random  *rand.Rand
	clients []*modelClient
	steps   []string
	// kept counts the calls that ran in a selected project, and reports the refusals.
	kept, reports int
}

func (h *sessionHistory) run(steps int) {
	h.agent("")
	for _, upstream := range []string{"", "u"} {
		h.clients = append(h.clients,
			&modelClient{caller: h.token("A", upstream), name: "modern at /mcp/" + upstream, project: defaultProject},
			&modelClient{caller: h.token("A", upstream).initialize(), name: "legacy at /mcp/" + upstream, project: defaultProject},
		)
	}
	for range steps {
		n := h.all[h.random.IntN(len(h.all))]
		switch dice := h.random.IntN(100); {
		case dice < 70:
			h.call(h.clients[h.random.IntN(len(h.clients))], n)
		case dice < 80:
			pause := []time.Duration{100 * time.Millisecond, 2 * time.Second, 30 * time.Second}[h.random.IntN(3)]
			h.note("wait %s", pause)
			time.Sleep(pause)
		case dice < 83:
			h.note("the server restarts")
			h.db.restart()
			h.allowLosses()
		case dice < 93:
			h.stopOrStart(n)
		default:
			h.cutOffOrHeal(n)
		}
	}
}

func (h *sessionHistory) note(format string, args ...any) {
	h.steps = append(h.steps, fmt.Sprintf(format, args...))
}

func (h *sessionHistory) allowLosses() {
	for _, c := range h.clients {
		c.mayBeLost = true
	}
}

func (h *sessionHistory) stopOrStart(n *node) {
	switch {
	case n.isCutOff.Load():
		return
	case n.isDown.Load():
		h.note("%s starts", n.id)
		n.start()
	case h.random.IntN(2) == 0:
		h.note("%s stops", n.id)
		n.shutDown()
	default:
		h.note("%s is killed", n.id)
		n.kill()
	}
}

func (h *sessionHistory) cutOffOrHeal(n *node) {
	if !n.isCutOff.Load() {
		settle()
		h.note("%s is cut off", n.id)
		n.isCutOff.Store(true)
		return
	}
	h.note("%s is reachable", n.id)
	n.isCutOff.Store(false)
	settle()
	for _, c := range h.clients {
		if c.cutOffAt == n {
			c.cutOffAt = nil
		}
	}
}

func (h *sessionHistory) call(c *modelClient, n *node) {
	if c.cutOffAt != nil {
		n = c.cutOffAt
	}
	if n.isDown.Load() || (n.isCutOff.Load() && c.cutOffAt == nil && n.isBehind()) {
		return
	}
	if n.isCutOff.Load() {
		c.cutOffAt = n
		c.mayBeLost = true // an edge cannot continue another region's session without a leader
	}
	want := c.project
	var got string
	if h.random.IntN(3) == 0 {
		want = fmt.Sprint("p", len(h.steps))
		got = c.through(n).use(want).whole()
	} else {
		got = c.through(n).call("which").whole()
	}
	h.note("%s wants %s at %s: %s", c.name, want, n.id, got)
	switch {
	case strings.Contains(got, "project "+want+"."):
		c.project = want
		if want != defaultProject {
			c.mayBeLost = c.cutOffAt != nil
			h.kept++
		}
	case strings.Contains(got, lossReport) && (c.mayBeLost || time.Since(c.toldAt) <= time.Second):
		c.project = defaultProject
		c.toldAt = time.Now()
		h.reports++
	default:
		h.t.Fatalf("the last call is wrong:\n%s", strings.Join(h.steps, "\n"))
	}
}

// isBehind reports whether a node lacks records. A cut-off node cannot know of those, so for that node they were not written yet.
func (n *node) isBehind() bool { return n.state.Applied() < n.cluster.state.Applied() }
