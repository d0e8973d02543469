package refresh

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The model has two nodes that may both believe that they lead, and one credential whose server rotates tokens strictly. Every
// interleaving of the steps (most are in model_steps_test.go) is explored up to the bounds. The replicated state is the real raftfsm.State
// (model_fsm_test.go), and each step names the function that it models.

// bounds limits how often each outside event may happen.
type bounds struct {
	attempts int8 // refresh attempts that may begin
	crashes  int8 // node crashes, each followed by a restart
	unknown  int8 // commands whose proposer does not learn whether they were committed
	losses   int8 // requests or answers of the server that are lost
	repeats  int8 // commands that are committed twice
	giveUps  int8 // attempts that are given up at their deadline
	revokes  int8
	connects int8 // times that the user connects the account again
	restarts int8 // times that the upstream is deleted, recreated and connected, which resets generations
	// shared makes the credential a shared account. At any step, its upstream may then be edited, or the user who connected it may leave.
	shared bool
}

// mutation is a bug that is injected into the protocol, to show that the model detects it.
type mutation int

const (
	faithful            mutation = iota
	noMark                       // nothing is on disk before the token is sent
	noCompareAndSet              // an attempt goes on though its Begin was refused
	sendsForOthers               // a leader sends the token for an attempt that it did not begin
	retriesUnknown               // an unknown outcome is treated as if the token was not consumed
	settlesWithoutCatch          // a restarted node reads its replica without catching up
	settlesItsOwn                // Settle treats the running process's attempts as abandoned
	readsTokenLater              // the token is read from a later state than the one in which the attempt is current
	withdrawsUnlooked            // the node does not check whether a Begin of unknown outcome was committed
	forgetsAnswers               // the answer is delivered without being kept on disk
	settlesEntriesFirst          // Settle looks for unmarked attempts after it has settled the marked ones
	acceptsAnyAnswer             // a delivery with an unknown outcome is treated as a success
)

// place is the position of a node's thread in the protocol.
type place int8

const (
	idle        place = iota
	beginning         // before Apply in attempt.begin
	withdrawing       // in attempt.withdraw, before CatchUp
	begun             // after attempt.begin
	marked            // after Outbox.Mark in attempt.send
	sending           // in Endpoint.Refresh, while the request is in transit
	answering         // in Endpoint.Refresh, while the response is in transit
	answered          // before attempt.finish
	delivering        // in deliver, before Complete
	conflicting       // in Refresher.reconcile, before CatchUp
	dropping          // before Outbox.Drop
	catching          // in Settle, before CatchUp
	settling          // in Settle, after CatchUp
	scanned           // in Settle, after it has read the state
	emptying          // in Settle, before it takes an entry of the outbox
)

// thread is the state of a goroutine that runs attempt.run or Settle.
type thread struct {
	at      place
	attempt int8
	gen     int8
	value   int8 // the number of the refresh token to send
	got     int8 // the number of the refresh token received
	outcome int8 // an index into outcomes
	onDisk  bool // the attempt is marked in the outbox
	view    int16
}

// outcomes lets a thread store its outcome as an index, which keeps the model's states small.
var outcomes = []raftfsm.RefreshOutcome{"", raftfsm.RefreshRenewed, raftfsm.RefreshKept, raftfsm.RefreshEnded, raftfsm.RefreshUncertain}

const (
	none int8 = iota
	renewed
	kept
	ended
	uncertain
)

// entry is a file of the outbox.
type entry struct {
	attempt, incarnation int8
	gen, outcome, got    int8 // outcome is none until a response is stored
}

// process is the state of one node in the model.
type process struct {
	view        int16 // the number of the state that the node's replica has reached
	incarnation int8
	run, settle thread
	box         [2]entry
}

// model is one state of the whole system: the replicated state, the nodes, the network and the authorization server.
type model struct {
	fsm       int16
	nodes     [2]process
	net       [3]change // commands in flight, which may still be committed
	attempts  int8
	author    [5]int8 // the process that began each attempt, as 1 + node + 2*incarnation
	values    int8    // the number of refresh tokens issued
	fresh     uint16  // a bit for each token that the server would accept
	presented uint16
	stored    uint16 // a bit for each token that was ever in the replicated state
	left      bounds
	excused   bool // a crash or a lost message after a mark justifies an uncertain credential
	gaveUp    bool
	crashed   bool // a node crashed before it had marked its attempt
}

type explorer struct {
	t        testing.TB
	raft     *replicated
	mutation mutation
	sought   string
	seed     maphash.Seed
	seen     map[uint64]struct{}
	path     []string
	found    string // the violation that was found, with the steps that lead to it
	ends     map[raftfsm.CredentialState]int
}

// explore looks for violations whose text contains sought.
func explore(t testing.TB, left bounds, broken mutation, sought string) *explorer {
	t.Helper()
	x := &explorer{
		t: t, raft: newReplicated(t, left.shared), mutation: broken, sought: sought, seed: maphash.MakeSeed(), seen: map[uint64]struct{}{},
		ends: map[raftfsm.CredentialState]int{},
	}
	x.visit("start", model{values: 1, fresh: 1 << 1, stored: 1 << 1, left: left})
	return x
}

// visit explores the successors of a state, depth first.
func (x *explorer) visit(step string, m model) {
	if x.found != "" {
		return
	}
	slices.SortFunc(m.net[:], func(a, b change) int { return compareChanges(b, a) })
	key := maphash.Comparable(x.seed, m)
	if _, known := x.seen[key]; known {
		return
	}
	x.seen[key] = struct{}{}
	x.path = append(x.path, step)
	x.check(&m)
	for n := range m.nodes {
		x.stepsOf(m, n)
	}
	x.surroundings(m)
	x.path = x.path[:len(x.path)-1]
}

func compareChanges(a, b change) int {
	if a.kind != b.kind {
		return int(a.kind - b.kind)
	}
	if a.attempt != b.attempt {
		return int(a.attempt - b.attempt)
	}
	return int(a.value) - int(b.value)
}

func (x *explorer) violation(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if x.found != "" || !strings.Contains(text, x.sought) {
		return
	}
	x.found = text
	for _, step := range x.path {
		x.found += "\n    " + step
	}
}

// check verifies the invariants of a state.
func (x *explorer) check(m *model) {
	f := x.raft.facts[m.fsm]
	if f.value != 0 && f.state == raftfsm.CredentialActive && f.attempt == 0 && m.presented&(1<<f.value) != 0 {
		x.violation("token %d was presented, and may be presented again", f.value)
	}
	if m.left.shared {
		x.checkUndisturbed(m, edits, "an edit")
		x.checkUndisturbed(m, leaves, "its connector's departure")
	}
	if !m.quiet() {
		return
	}
	x.ends[f.state]++
	switch {
	case f.state == raftfsm.CredentialActive && f.attempt != 0:
		x.violation("attempt %d is under way for ever", f.attempt)
	case f.state == raftfsm.CredentialUncertain && !m.excused && !(m.gaveUp && m.crashed):
		x.violation("the credential is uncertain without a crash or a loss between mark and answer")
	case f.state == "":
		x.violation("the credential is in no state")
	}
}

// checkUndisturbed verifies that an event leads back to the same state, so that it needs no interleavings of its own.
func (x *explorer) checkUndisturbed(m *model, event changeKind, name string) {
	if next, err := x.raft.apply(m.fsm, change{kind: event}); next != m.fsm || err != nil {
		x.violation("%s changes the shared account from %+v to %+v (err %v)", name, x.raft.facts[m.fsm], x.raft.facts[next], err)
	}
}

// quiet reports whether nothing is under way.
func (m *model) quiet() bool {
	for _, n := range m.nodes {
		if n.run.at != idle || n.settle.at != idle || n.box != [2]entry{} {
			return false
		}
	}
	return m.net == [3]change{}
}

// commit applies a command to the replicated state.
func (x *explorer) commit(m *model, c change) error {
	next, err := x.raft.apply(m.fsm, c)
	m.fsm = next
	m.stored |= 1 << x.raft.facts[next].value
	return err
}

// surroundings explores the steps of Raft, the server, the user and the operator.
func (x *explorer) surroundings(m model) {
	for i, c := range m.net {
		if c.kind == nothing {
			continue
		}
		late := m
		late.net[i] = change{}
		x.visit(fmt.Sprintf("%+v is lost", c), late)
		_ = x.commit(&late, c)
		x.visit(fmt.Sprintf("%+v is committed late", c), late)
		if m.left.repeats > 0 {
			again := m
			again.left.repeats--
			_ = x.commit(&again, c)
			x.visit(fmt.Sprintf("%+v is committed, and comes once more", c), again)
		}
	}
	f := x.raft.facts[m.fsm]
	if m.left.revokes > 0 && f.state != raftfsm.CredentialRevoked {
		next := m
		next.left.revokes--
		_ = x.commit(&next, change{kind: revokes})
		x.visit("the credential is revoked", next)
	}
	if m.left.connects > 0 {
		next := m
		next.left.connects--
		x.connect("the user connects anew", next, connects)
	}
	if m.left.restarts > 0 {
		next := m
		next.left.restarts--
		x.connect("the upstream is made anew, and connected", next, restarts)
	}
}

func (x *explorer) connect(step string, m model, how changeKind) {
	m.values++
	m.fresh |= 1 << m.values
	if err := x.commit(&m, change{kind: how, value: m.values}); err != nil {
		x.t.Fatalf("connect: %v", err)
	}
	m.excused = false
	m.gaveUp = false
	m.crashed = false
	x.visit(step, m)
}

// stepsOf explores every step that node n can take.
func (x *explorer) stepsOf(m model, n int) {
	p := &m.nodes[n]
	if p.view != m.fsm {
		next := m
		next.nodes[n].view = m.fsm
		x.visit(fmt.Sprintf("%d: its replica catches up", n), next)
	}
	if m.left.crashes > 0 && m.attempts > 0 {
		x.crash(m, n)
	}
	x.attemptSteps(m, n)
	x.settleSteps(m, n)
	x.giveUpStep(m, n)
}

// put models Outbox.Mark, or Outbox.Answer if the attempt already has an entry.
func (p *process) put(e entry) bool {
	for i := range p.box {
		if p.box[i].attempt == e.attempt {
			p.box[i] = e
			return true
		}
	}
	for i := range p.box {
		if p.box[i].attempt == 0 {
			p.box[i] = e
			return true
		}
	}
	return false
}

// drop models Outbox.Drop.
func (p *process) drop(attempt int8) {
	for i := range p.box {
		if p.box[i].attempt == attempt {
			p.box[i] = entry{}
		}
	}
	if p.box[0].attempt == 0 {
		p.box[0], p.box[1] = p.box[1], entry{}
	}
}

func (p *process) has(attempt int8) bool {
	return p.box[0].attempt == attempt || p.box[1].attempt == attempt
}

func TestModelSendsNoTokenTwice(t *testing.T) {
	exploreEach(t, map[string]bounds{
		"a crash, a loss and a command of unknown outcome": {attempts: 2, crashes: 1, unknown: 1, losses: 1},
		"two commands of unknown outcome":                  {attempts: 2, unknown: 2, repeats: 1, giveUps: 1},
		"a shared account, a crash and a loss":             {shared: true, attempts: 2, crashes: 1, losses: 1},
	})
}

func TestLargerModelOfTheRefreshProtocolNeverSendsATokenTwice_Long(t *testing.T) {
	exploreEach(t, map[string]bounds{
		"two crashes":                                {attempts: 2, crashes: 2, giveUps: 1},
		"three attempts":                             {attempts: 3, unknown: 1, losses: 1, giveUps: 1},
		"a revocation and a new connection":          {attempts: 2, unknown: 1, losses: 1, revokes: 1, connects: 1},
		"a revocation, a new connection and a crash": {attempts: 2, crashes: 1, revokes: 1, connects: 1},
		"generations that begin anew":                {attempts: 2, unknown: 1, giveUps: 1, restarts: 1},
		"a shared account that is connected again":   {shared: true, attempts: 2, losses: 1, revokes: 1, connects: 1},
	})
}

func exploreEach(t *testing.T, cases map[string]bounds) {
	for name, limits := range cases {
		t.Run(name, func(t *testing.T) {
			x := explore(t, limits, faithful, "")
			if x.found != "" {
				t.Fatalf("the model violates an invariant: %s", x.found)
			}
			if x.ends[raftfsm.CredentialActive] == 0 {
				t.Errorf("final states = %v, want an active credential among them", x.ends)
			}
			t.Logf("%d states, of which the credential is at rest in %v; %d of Raft", len(x.seen), x.ends, len(x.raft.facts))
		})
	}
}

// A model that finds no violation proves little unless it also finds the bugs that are injected here.
func TestModelDetectsInjectedProtocolBugs_Long(t *testing.T) {
	crash := bounds{attempts: 2, crashes: 1, giveUps: 1}
	for name, c := range map[string]struct {
		mutation
		bounds
		want string
	}{
		"no mark":                                     {noMark, crash, "presented twice"},
		"no mark for a shared account":                {noMark, bounds{shared: true, attempts: 2, crashes: 1}, "presented twice"},
		"no compare-and-set":                          {noCompareAndSet, bounds{attempts: 2}, "presented twice"},
		"a new leader sends":                          {sendsForOthers, bounds{attempts: 2}, "presented twice"},
		"a retry when nobody knows":                   {retriesUnknown, bounds{attempts: 2, losses: 1}, "presented twice"},
		"an old replica is trusted after the restart": {settlesWithoutCatch, bounds{attempts: 2, crashes: 1, losses: 1}, "presented twice"},
		"an own attempt counts as left":               {settlesItsOwn, bounds{attempts: 2, crashes: 1, losses: 1}, "presented twice"},
		"the outbox is settled first":                 {settlesEntriesFirst, crash, "presented twice"},
		"the token of a later state":                  {readsTokenLater, bounds{attempts: 2, restarts: 1}, "presented twice"},
		"a Begin is forgotten":                        {withdrawsUnlooked, bounds{attempts: 1, unknown: 1}, "under way for ever"},
		"answers are not kept":                        {forgetsAnswers, bounds{attempts: 1, crashes: 1}, "without a crash or a loss"},
		"a delivery that nobody confirmed":            {acceptsAnyAnswer, bounds{attempts: 1, unknown: 1}, "is not stored"},
	} {
		t.Run(name, func(t *testing.T) {
			if x := explore(t, c.bounds, faithful, ""); x.found != "" {
				t.Fatalf("the model without the injected bug violates an invariant: %s", x.found)
			}
			x := explore(t, c.bounds, c.mutation, c.want)
			if x.found == "" {
				t.Fatalf("the violation %q was not found in %d states", c.want, len(x.seen))
			}
			t.Log(x.found)
		})
	}
}
