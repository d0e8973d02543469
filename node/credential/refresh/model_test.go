package refresh

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file is a model checker for the token refresh protocol. It simulates two nodes that may both believe that they lead, and one
// credential with single-use refresh tokens. It explores every interleaving of their steps, up to a limited number of faults. Most steps
// are in model_steps_test.go, and name the real function that they mirror. The replicated state is the real raftfsm.State (see
// model_fsm_test.go).

// bounds limits how often each kind of event may happen in one simulated run, which keeps the model checker's search finite.
type bounds struct {
	attempts int8 // how many refresh attempts may begin
	crashes  int8 // how many times a node may crash and restart
	unknown  int8 // how many times a node may fail to learn whether its Raft command was committed
	losses   int8 // how many refresh requests or responses may be lost
	repeats  int8 // how many Raft commands may be committed twice
	giveUps  int8 // how many refresh attempts may be abandoned as overdue
	revokes  int8
	connects int8 // how many times the user may connect the account again
	restarts int8 // how many times the upstream may be deleted, recreated and connected again
	// shared makes the credential a shared account. At any step, its upstream may then be edited, or the user who connected it may leave.
	shared bool
	// outages is how often the authorization server may go down. Its proxy then answers probes and refreshes with status 502.
	outages int8
}

// mutation is a bug that is injected into the protocol, to show that the model detects it.
type mutation int

const (
	faithful            mutation = iota
	noMark                       // bug: the refresh token is sent without first recording the attempt on disk
	noCompareAndSet              // bug: a refresh continues although its command BeginRefresh was refused
	sendsForOthers               // bug: a leader sends the refresh token for an attempt that it did not begin
	retriesUnknown               // bug: a refresh without a response is treated as if it had not used up the token
	settlesWithoutCatch          // bug: a restarted node acts on its copy of the state without updating it first
	settlesItsOwn                // bug: the cleanup after a restart treats the new process's refreshes as abandoned
	readsTokenLater              // bug: the refresh token is read after the attempt began, when it may have been replaced
	withdrawsUnlooked            // bug: a node that gets no reply to BeginRefresh does not check whether it was committed
	forgetsAnswers               // bug: the token response is passed to the leader without first being saved on disk
	settlesEntriesFirst          // bug: a restarted node deletes its records of sent refreshes too early, and takes them for unsent
	acceptsAnyAnswer             // bug: a node that gets no reply to CompleteRefresh assumes that it was committed
	triesDuringOutage            // bug: the token of a shared account is sent although its probe failed
)

// place is the point in the refresh protocol that a simulated goroutine has reached, like a program counter.
type place int8

const (
	idle        place = iota
	beginning         // the node is about to propose the command BeginRefresh (attempt.begin)
	withdrawing       // the node got no reply to BeginRefresh, and must find out whether it was committed (attempt.withdraw)
	begun             // BeginRefresh is committed, but the attempt is not yet recorded on disk
	marked            // the attempt is recorded on disk, but its request is not yet sent (attempt.send)
	sending           // the refresh request is on its way to the authorization server
	answering         // the authorization server's response is on its way to the node
	answered          // the refresh request is over, but its outcome is not yet saved on disk (attempt.finish)
	delivering        // the node is about to report the refresh's outcome to the leader (Refresher.deliver)
	conflicting       // the leader has refused the refresh's outcome, and the node must catch up (Refresher.reconcile)
	dropping          // the node is about to delete the attempt's record from its disk (Outbox.Drop)
	catching          // the restarted node is about to update its copy of the state (Refresher.Settle)
	settling          // the restarted node has updated its copy of the state, and is about to read it
	scanned           // the restarted node has read the state, and is about to look for refreshes that it never sent
	emptying          // the restarted node is about to resolve the next refresh in its on-disk outbox
)

// thread is a simulated goroutine. It runs either a refresh (attempt.run) or the cleanup after a restart (Refresher.Settle).
type thread struct {
	at      place
	attempt int8
	gen     int8
	value   int8 // the serial number of the refresh token to send
	got     int8 // the serial number of the refresh token in the server's response
	outcome int8 // the result of the refresh, as an index into the slice outcomes
	onDisk  bool // whether the refresh attempt is recorded in the node's on-disk outbox
	view    int16
	// wasWarned is set if the server was already down when the attempt began, so that a probe would have shown it.
	wasWarned bool
}

// outcomes lists the possible results of a refresh. The model checker stores an index into this list, which keeps its states small.
var outcomes = []raftfsm.RefreshOutcome{"", raftfsm.RefreshRenewed, raftfsm.RefreshKept, raftfsm.RefreshEnded, raftfsm.RefreshUncertain}

const (
	none int8 = iota
	renewed
	kept
	ended
	uncertain
)

// entry simulates a file of the outbox, in which a node records a refresh attempt and later its response.
type entry struct {
	attempt, incarnation int8
	gen, outcome, got    int8 // the field outcome is 0 (none) until the server's response is stored
}

// process is the state of one node in the model.
type process struct {
	view        int16 // identifies the version of the replicated state that this node sees, which may be outdated
	incarnation int8
	run, settle thread
	box         [2]entry
}

// model is one state of the whole system: the replicated state, the nodes, the network and the authorization server.
type model struct {
	fsm      int16
	nodes    [2]process
	net      [3]change // commands in flight, which may still be committed
	attempts int8
	// author identifies the process that began each refresh attempt. It is encoded as 1 + the node's number + 2 * its count of restarts.
	author    [5]int8
	values    int8   // the number of refresh tokens issued
	fresh     uint16 // a bit for each token that the server would accept
	presented uint16
	stored    uint16 // a bit for each token that was ever in the replicated state
	left      bounds
	// excused is set once a message is lost, or a node crashes when it may have sent the refresh token. Either is a valid reason for the
	// refresh's outcome to stay unknown.
	excused bool
	gaveUp  bool
	isDown  bool // whether the authorization server is in an outage
	crashed bool // whether a node crashed during a refresh, before recording it on disk or after saving its outcome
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

// explore runs the model checker with the given limits and injected bug. It looks for a violation whose message contains the string sought.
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

// checkUndisturbed verifies that an event leaves the shared account unchanged. The model checker then need not explore what follows the
// event.
func (x *explorer) checkUndisturbed(m *model, event changeKind, name string) {
	if next, err := x.raft.apply(m.fsm, change{kind: event}); next != m.fsm || err != nil {
		x.violation("%s changes the shared account from %+v to %+v (err %v)", name, x.raft.facts[m.fsm], x.raft.facts[next], err)
	}
}

// quiet reports whether the simulated system is at rest: all nodes are idle, their outboxes are empty, and no command is in transit.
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

// surroundings explores the events that happen outside the nodes, such as a Raft command being lost or committed late, or a revocation.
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
	x.outageStep(m)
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

// outageStep explores the start or the end of an outage of the authorization server.
func (x *explorer) outageStep(m model) {
	switch {
	case m.isDown:
		m.isDown = false
		x.visit("the server is back", m)
	case m.left.outages > 0:
		m.left.outages--
		m.isDown = true
		x.visit("the server goes down", m)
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

// put adds an entry to the simulated outbox, or replaces that of the same refresh attempt. It returns false if the outbox is full.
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

// drop removes a refresh attempt's entry from the simulated outbox, as Outbox.Drop does.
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
		"a shared account through two outages":             {shared: true, attempts: 2, outages: 2},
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
		"a shared account, an outage and a crash":    {shared: true, attempts: 2, outages: 1, crashes: 1, giveUps: 1},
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
		"a shared account as the trial":               {triesDuringOutage, bounds{shared: true, attempts: 1, outages: 1}, "known outage"},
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
