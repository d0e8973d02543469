package refresh

import (
	"errors"
	"fmt"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// crash explores a crash and restart of node n. The node keeps its on-disk outbox and its possibly outdated copy of the replicated state.
func (x *explorer) crash(m model, n int) {
	p := &m.nodes[n]
	m.left.crashes--
	switch {
	case p.run.at >= marked && p.run.at <= answered:
		m.excused = true
	case p.run.at != idle:
		m.crashed = true
	}
	*p = process{view: p.view, incarnation: p.incarnation + 1, box: p.box, settle: thread{at: catching}}
	x.visit(fmt.Sprintf("%d: crashes and starts again", n), m)
}

// attemptSteps explores the possible next steps of the refresh attempt on node n. It mirrors the code in attempt.go and delivery.go.
func (x *explorer) attemptSteps(m model, n int) {
	switch r := m.nodes[n].run; r.at {
	case idle:
		x.newAttempt(m, n)
	case beginning:
		x.beginStep(m, n)
	case withdrawing:
		x.withdrawStep(m, n)
	case begun:
		x.beforeSending(m, n)
	case marked:
		next := m
		next.nodes[n].run.at = sending
		x.visit(fmt.Sprintf("%d: attempt %d sends token %d", n, r.attempt, r.value), next)
		m.nodes[n].run.outcome, m.nodes[n].run.at = kept, answered
		x.visit(fmt.Sprintf("%d: attempt %d took too long to send", n, r.attempt), m)
	case sending:
		x.serve(m, n)
	case answering:
		next := m
		next.nodes[n].run.at = answered
		x.visit(fmt.Sprintf("%d: the answer comes", n), next)
		x.lose(m, n, "the answer is lost")
	case answered:
		x.finishStep(m, n)
	case delivering, conflicting, dropping:
		x.courier(m, n, r, idle, func(m *model) *thread { return &m.nodes[n].run })
	}
}

// newAttempt explores the start of a refresh attempt on node n, under the conditions that Refresher.isStillDue checks in the real code.
func (x *explorer) newAttempt(m model, n int) {
	f := x.raft.facts[m.nodes[n].view]
	if m.left.attempts == 0 || f.value == 0 || f.state != raftfsm.CredentialActive {
		return
	}
	if m.attempts == 0 && n != 0 {
		return // The nodes are symmetric, so only node 0 needs to make the first attempt.
	}
	if f.attempt != 0 {
		if x.mutation == sendsForOthers {
			m.left.attempts--
			m.nodes[n].run = thread{at: begun, attempt: f.attempt, gen: f.gen, value: f.value}
			x.visit(fmt.Sprintf("%d: takes over attempt %d", n, f.attempt), m)
		}
		return
	}
	if m.left.shared && m.isDown && x.mutation != triesDuringOutage {
		return // The probe fails, as in breaker.mayRiskShared.
	}
	m.left.attempts--
	m.attempts++
	m.author[m.attempts] = int8(1+n) + 2*m.nodes[n].incarnation
	m.nodes[n].run = thread{at: beginning, attempt: m.attempts, gen: f.gen, wasWarned: m.isDown}
	x.visit(fmt.Sprintf("%d: starts attempt %d for generation %d", n, m.attempts, f.gen), m)
}

// beginStep explores the results of proposing BeginRefresh, as attempt.begin does. The node may or may not learn whether it was committed.
func (x *explorer) beginStep(m model, n int) {
	r := m.nodes[n].run
	c := change{kind: begins, attempt: r.attempt, node: int8(n), gen: r.gen}
	next := m
	err := x.commit(&next, c)
	next.nodes[n].view = next.fsm
	x.afterBegin(next, n, err)
	if m.left.unknown == 0 {
		return
	}
	m.left.unknown--
	m.nodes[n].run.at = withdrawing
	if x.mutation == withdrawsUnlooked {
		m.nodes[n].run = thread{}
	}
	done := m
	_ = x.commit(&done, c)
	x.visit(fmt.Sprintf("%d: begin %d is committed, which nobody learns", n, r.attempt), done)
	x.later(m, c, fmt.Sprintf("%d: begin %d is under way, and nobody knows", n, r.attempt))
}

// later adds a command to the simulated network, where a later step either commits or loses it.
func (x *explorer) later(m model, c change, step string) {
	for i := range m.net {
		if m.net[i].kind == nothing {
			m.net[i] = c
			x.visit(step, m)
			return
		}
	}
}

func (x *explorer) afterBegin(m model, n int, err error) {
	r := &m.nodes[n].run
	f := x.raft.facts[m.nodes[n].view]
	step := fmt.Sprintf("%d: begin %d: %v", n, r.attempt, err)
	switch {
	case err == nil, x.mutation == noCompareAndSet && f.value != 0:
		r.at, r.value = begun, f.value
	default:
		*r = thread{}
	}
	x.visit(step, m)
}

// catchUp brings node n's copy of the state up to date, like Cluster.CatchUp. It returns false while a BeginRefresh is still in transit,
// because the real call waits for all commands that earlier leaders may have committed.
func (m *model) catchUp(n int) bool {
	for _, c := range m.net {
		if c.kind == begins {
			return false
		}
	}
	m.nodes[n].view = m.fsm
	return true
}

// withdrawStep mirrors attempt.withdraw: a node that does not know whether its BeginRefresh was committed catches up, and cancels the
// attempt if it was.
func (x *explorer) withdrawStep(m model, n int) {
	if !m.catchUp(n) {
		return
	}
	r := &m.nodes[n].run
	if f := x.raft.facts[m.nodes[n].view]; f.attempt != r.attempt {
		*r = thread{}
	} else {
		r.at, r.outcome = delivering, kept
	}
	x.visit(fmt.Sprintf("%d: withdraws", n), m)
}

// beforeSending explores the first part of attempt.send, in which the node records the attempt on disk, or fails to, before sending the
// token.
func (x *explorer) beforeSending(m model, n int) {
	late := m
	late.nodes[n].run.at, late.nodes[n].run.outcome = delivering, kept
	x.visit(fmt.Sprintf("%d: attempt %d cannot be marked", n, m.nodes[n].run.attempt), late)
	p := &m.nodes[n]
	if x.mutation == readsTokenLater {
		if f := x.raft.facts[p.view]; f.gen == p.run.gen && f.value != 0 {
			p.run.value = f.value
		}
	}
	if x.mutation != noMark {
		if !p.put(entry{attempt: p.run.attempt, incarnation: p.incarnation, gen: p.run.gen}) {
			return
		}
		p.run.onDisk = true
	}
	p.run.at = marked
	x.visit(fmt.Sprintf("%d: marks attempt %d", n, p.run.attempt), m)
}

// serve models how the authorization server handles a refresh request.
func (x *explorer) serve(m model, n int) {
	r := &m.nodes[n].run
	if m.isDown {
		if m.left.shared && r.wasWarned {
			x.violation("token %d of the shared account is sent into a known outage", r.value)
		}
		m.left.losses++ // An outage loses any number of requests.
		x.lose(m, n, "the proxy answers with status 502")
		return
	}
	if m.left.losses > 0 {
		x.lose(m, n, "the request is lost")
	}
	before := m
	before.nodes[n].run.at, before.nodes[n].run.outcome = answering, kept
	x.visit(fmt.Sprintf("%d: the server refuses before it looks at token %d", n, r.value), before)
	if m.presented&(1<<r.value) != 0 {
		x.violation("token %d is presented twice", r.value)
		return
	}
	m.presented |= 1 << r.value
	r.at = answering
	if m.fresh&(1<<r.value) != 0 {
		m.fresh &^= 1 << r.value
		m.values++
		m.fresh |= 1 << m.values
		r.outcome, r.got = renewed, m.values
	} else {
		r.outcome = ended
	}
	x.visit(fmt.Sprintf("%d: the server consumes token %d", n, r.value), m)
}

// lose explores the loss of a refresh request or its response. As in attempt.fail, the node cannot tell whether the token was used up.
func (x *explorer) lose(m model, n int, step string) {
	if m.left.losses == 0 {
		return
	}
	m.left.losses--
	m.excused = true
	r := &m.nodes[n].run
	r.at = answered
	r.outcome = uncertain
	r.got = 0
	if x.mutation == retriesUnknown {
		r.outcome = kept
	}
	x.visit(fmt.Sprintf("%d: %s", n, step), m)
}

// finishStep mirrors the first part of attempt.finish, in which the node saves a refresh's outcome on disk before reporting it to the
// leader.
func (x *explorer) finishStep(m model, n int) {
	p := &m.nodes[n]
	if p.run.onDisk && x.mutation != forgetsAnswers {
		p.put(entry{attempt: p.run.attempt, incarnation: p.incarnation, gen: p.run.gen, outcome: p.run.outcome, got: p.run.got})
	}
	p.run.at = delivering
	x.visit(fmt.Sprintf("%d: keeps what came of attempt %d", n, p.run.attempt), m)
}

// courier explores the last steps of a refresh: the node reports the outcome to the leader, and deletes its record from disk. It mirrors
// Refresher.deliver, reconcile and drop. Afterwards, the simulated goroutine continues at the position "then".
func (x *explorer) courier(m model, n int, r thread, then place, of func(*model) *thread) {
	switch r.at {
	case delivering:
		c := change{kind: ends, attempt: r.attempt, gen: r.gen, outcome: outcomes[r.outcome], value: r.got}
		next := m
		x.delivered(next, n, r, x.commit(&next, c), of)
		if m.left.unknown == 0 {
			return
		}
		m.left.unknown--
		if x.mutation == acceptsAnyAnswer {
			of(&m).at = dropping
		}
		done := m
		_ = x.commit(&done, c)
		x.visit(fmt.Sprintf("%d: complete %d (%s) is committed, which nobody learns", n, r.attempt, c.outcome), done)
		x.later(m, c, fmt.Sprintf("%d: complete %d (%s) is under way, and nobody knows", n, r.attempt, c.outcome))
		if x.mutation == acceptsAnyAnswer && r.outcome == renewed {
			x.visit(fmt.Sprintf("%d: complete %d is lost", n, r.attempt), m)
			x.acknowledged(&m, r)
		}
	case conflicting:
		if !m.catchUp(n) {
			return
		}
		of(&m).at = delivering
		if x.raft.facts[m.nodes[n].view].attempt != r.attempt {
			of(&m).at = dropping
		}
		x.visit(fmt.Sprintf("%d: looks at the state again", n), m)
	case dropping:
		m.nodes[n].drop(r.attempt)
		*of(&m) = thread{at: then}
		x.visit(fmt.Sprintf("%d: drops attempt %d", n, r.attempt), m)
	}
}

// delivered mirrors how Refresher.deliver handles the leader's reply to the command CompleteRefresh.
func (x *explorer) delivered(m model, n int, r thread, err error, of func(*model) *thread) {
	of(&m).at = dropping
	switch {
	case errors.Is(err, raftfsm.ErrConflict):
		of(&m).at = conflicting
	case err == nil && r.outcome == renewed:
		x.acknowledged(&m, r)
	}
	x.visit(fmt.Sprintf("%d: complete %d (%s): %v", n, r.attempt, outcomes[r.outcome], err), m)
}

// acknowledged checks that a new refresh token has really reached the replicated state when the node that obtained it believes so.
func (x *explorer) acknowledged(m *model, r thread) {
	if m.stored&(1<<r.got) == 0 {
		x.violation("token %d was acknowledged and is not stored", r.got)
	}
}

// settleSteps explores the next steps of Refresher.Settle, with which a restarted node resolves the refreshes that its crash interrupted.
func (x *explorer) settleSteps(m model, n int) {
	p := &m.nodes[n]
	switch s := p.settle; s.at {
	case catching:
		if x.mutation == settlesWithoutCatch || m.catchUp(n) {
			p.settle = thread{at: settling}
			if x.mutation == settlesEntriesFirst {
				p.settle.at = emptying
			}
			x.visit(fmt.Sprintf("%d: settles, after catching up", n), m)
		}
	case settling:
		p.settle = thread{at: scanned, view: p.view}
		x.visit(fmt.Sprintf("%d: reads the attempts of the state", n), m)
	case scanned:
		x.settleUnmarked(m, n)
	case emptying:
		x.settleEntry(m, n)
	case delivering, conflicting, dropping:
		then := emptying
		if x.mutation == settlesEntriesFirst && !s.onDisk {
			then = idle
		}
		x.courier(m, n, s, then, func(m *model) *thread { return &m.nodes[n].settle })
	}
}

// settleEntry explores how a restarted node resolves a refresh that it finds in its on-disk outbox. It mirrors Refresher.outcomeOfEntry.
func (x *explorer) settleEntry(m model, n int) {
	p := &m.nodes[n]
	for _, e := range p.box {
		if e.attempt == 0 || e.incarnation == p.incarnation {
			continue
		}
		p.settle = thread{at: delivering, attempt: e.attempt, gen: e.gen, outcome: e.outcome, got: e.got, onDisk: true}
		if e.outcome == none {
			p.settle.outcome = uncertain
			// If the refresh is no longer in progress, the node just deletes its record from disk, as in Refresher.credentialOfEntry.
			if x.raft.facts[p.view].attempt != e.attempt {
				p.settle.at = dropping
			}
		}
		x.visit(fmt.Sprintf("%d: settles attempt %d of its outbox", n, e.attempt), m)
		return
	}
	p.settle = thread{}
	if x.mutation == settlesEntriesFirst {
		p.settle.at = settling
	}
	x.visit(fmt.Sprintf("%d: its outbox is settled", n), m)
}

// settleUnmarked mirrors Refresher.unsent: a restarted node cancels a refresh that it began but never recorded on disk, and so never sent.
func (x *explorer) settleUnmarked(m model, n int) {
	p := &m.nodes[n]
	f := x.raft.facts[p.settle.view]
	// Like Refresher.isOwn, ask whether the node began the refresh attempt since its last restart.
	own := f.attempt != 0 && m.author[f.attempt] == int8(1+n)+2*p.incarnation
	if x.mutation == settlesItsOwn {
		// The injected bug recognizes the process's own refresh attempt only while that attempt is still running.
		own = f.attempt != 0 && p.run.attempt == f.attempt
	}
	if f.state != raftfsm.CredentialActive || f.attempt == 0 || f.node != int8(n) || own || p.has(f.attempt) {
		p.settle = thread{at: emptying}
		if x.mutation == settlesEntriesFirst {
			p.settle.at = idle
		}
		x.visit(fmt.Sprintf("%d: finds no attempt that was never sent", n), m)
		return
	}
	p.settle = thread{at: delivering, attempt: f.attempt, gen: f.gen, outcome: kept}
	x.visit(fmt.Sprintf("%d: takes attempt %d for one that was never sent", n, f.attempt), m)
}

// giveUpStep explores how a node declares an overdue refresh's outcome unknown, as Refresher.giveUp does. Clocks may differ, so a refresh
// can seem overdue at any step.
func (x *explorer) giveUpStep(m model, n int) {
	f := x.raft.facts[m.nodes[n].view]
	if m.left.giveUps == 0 || f.attempt == 0 || f.state != raftfsm.CredentialActive || m.nodes[n].run.attempt == f.attempt {
		return
	}
	m.left.giveUps--
	if err := x.commit(&m, change{kind: ends, attempt: f.attempt, gen: f.gen, outcome: raftfsm.RefreshUncertain}); err == nil {
		m.gaveUp = true
	}
	x.visit(fmt.Sprintf("%d: gives up attempt %d", n, f.attempt), m)
}
