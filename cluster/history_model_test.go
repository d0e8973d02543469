package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/seedtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// disasters applies random failures to a cluster of three voters and an edge. After each step, it replaces the
// nodes that have stopped, as an operator would.
type disasters struct {
	*sim
	random   *rand.Rand
	provider *rotatingProvider
	archives [][]byte
	revoked  []string // revoked lists the gateway tokens that the cluster must still refuse.
	names    int
}

// The test applies crashes, restores, recoveries and disk rollbacks in random order. After each, all serving nodes must have the same state
// and refuse the revoked tokens, no node may have stopped unexpectedly, and no refresh token may have been used twice.
func TestOneHistoryThroughRandomDisasters(t *testing.T) { playDisasters(t, 0, 1) }

func TestServingNodesAgreeOnTheStateAfterMoreRandomDisasters_Long(t *testing.T) {
	playDisasters(t, 1, 3)
}

func playDisasters(t *testing.T, firstSeed, count uint64) {
	for seed := range seedtest.From(t, firstSeed, count) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.form(3, 1)
				s.wires.delay(5 * time.Millisecond)
				d := &disasters{sim: s, random: rand.New(rand.NewPCG(seed, 0)), provider: newRotatingProvider(s)}
				d.archives = append(d.archives, s.saveBackup())
				steps := []func(){d.crash, d.restore, d.restore, d.restore, d.recover, d.rollBackAll, d.rollBackTwo}
				for _, i := range d.random.Perm(len(steps)) {
					d.work()
					steps[i]()
					d.converge()
					d.checkRevoked()
					d.replaceStopped()
				}
				d.work()
			})
		})
	}
}

func (d *disasters) name(prefix string) string {
	d.names++
	return fmt.Sprint(prefix, "-", d.names)
}

func (d *disasters) sometimes() bool { return d.random.IntN(2) == 0 }

// voters returns the running voters in a random order.
func (d *disasters) voters() []*simNode {
	voters := slices.DeleteFunc(d.running(), func(n *simNode) bool { return !n.isVoter(n.id) })
	d.random.Shuffle(len(voters), func(i, j int) { voters[i], voters[j] = voters[j], voters[i] })
	return voters
}

// work simulates normal use between failures: it connects a user's account, refreshes all accounts, revokes a token and
// sometimes takes a backup.
func (d *disasters) work() {
	token := d.name("t")
	d.gatewayToken(token)
	d.provider.connect(d.name("user"))
	if d.sometimes() {
		d.archives = append(d.archives, d.saveBackup())
	}
	if d.random.IntN(4) == 0 {
		d.provider.allowTrials()
	}
	d.provider.refreshAll()
	if _, err := d.leader().revoke(token, false, 10*time.Second); err != nil {
		d.t.Fatalf("revoke %s: %v", token, err)
	}
	d.revoked = append(d.revoked, token)
	d.converge()
	d.compactSome()
}

// lostWork simulates normal use just before a failure that loses the latest writes. The token that it revokes need not stay revoked.
func (d *disasters) lostWork() {
	d.work()
	d.revoked = d.revoked[:len(d.revoked)-1]
}

func (d *disasters) compactSome() {
	for _, n := range d.running() {
		if d.random.IntN(3) == 0 {
			n.compact(0)
		}
	}
}

func (d *disasters) checkRevoked() {
	for _, n := range d.running() {
		if i := slices.IndexFunc(d.revoked, n.acceptsToken); i >= 0 {
			d.t.Fatalf("%s serves, and accepts the revoked token %s", n.id, d.revoked[i])
		}
	}
}

func (d *disasters) replaceStopped() {
	for m := range d.leader().Read().Nodes() {
		d.nodes[m.ID].doomed = false
		if !m.Removed() && d.nodes[m.ID].node() == nil {
			if _, err := d.leader().RemoveNode(testContext(d.t), Removal{ID: m.ID}); err != nil {
				d.t.Fatalf("remove the stopped %s: %v", m.ID, err)
			}
		}
	}
	for len(d.voters()) < 3 {
		d.addMember(d.name("v"), raftfsm.RoleVoter, "eu")
	}
	if len(d.running()) == 3 {
		d.addMember(d.name("e"), raftfsm.RoleEdge, "eu")
	}
	d.waitForMembers(ids(d.voters()...), ids(d.edge()))
	d.converge()
}

func (d *disasters) edge() *simNode { return except(d.running(), d.voters()...)[0] }

// crash crashes the leader and some other nodes, and starts them again now or after an election.
func (d *disasters) crash() {
	leader := d.leader()
	victims := slices.DeleteFunc(d.running(), func(n *simNode) bool { return n != leader && d.random.IntN(3) > 0 })
	d.t.Log("crash", ids(victims...))
	for _, n := range victims {
		d.wires.isolate(n.id)
	}
	crashAll(victims...)
	time.Sleep(time.Duration(50+d.random.IntN(5000)) * time.Millisecond)
	d.wires.heal()
	startAll(victims...)
}

// restore begins a restore, and crashes the leader at a random moment during or after it.
func (d *disasters) restore() {
	leader := d.leader()
	after := time.Duration(d.random.IntN(70)) * time.Millisecond
	d.t.Log("restore for", after)
	ended := leader.beginRestore(d.archives[d.random.IntN(len(d.archives))])
	time.Sleep(after)
	if len(ended) == 0 {
		leader.doomed, d.edge().doomed = true, true
	} else if err := <-ended; err != nil {
		d.t.Fatalf("restore: %v", err)
	}
	d.crash()
}

// recover crashes two voters and recovers the cluster from the third, which has missed the latest writes. It then restarts the two behind a
// network partition, and checks that they stop once the partition heals.
func (d *disasters) recover() {
	voters, edge := d.voters(), d.edge()
	survivor, lost := voters[0], voters[1:]
	d.t.Log("recover from", survivor.id)
	survivor.crash()
	d.converge()
	d.lostWork()
	crashAll(lost...)
	edge.doomed, lost[0].doomed, lost[1].doomed = true, true, true
	survivor.recoverAlone()
	d.wires.cut(ids(lost...), ids(survivor, edge))
	startAll(lost...)
	time.Sleep(time.Duration(d.random.IntN(6)) * time.Second)
	d.wires.heal()
	d.until("the removed voters stop", 5*time.Second, func() bool { return lost[0].stopReason() != nil && lost[1].stopReason() != nil })
}

// rollBackAll restores all voters from disk snapshots, following the procedure in the manual.
func (d *disasters) rollBackAll() {
	voters := d.voters()
	d.t.Log("roll back all voters")
	putBack := d.copyDisks(voters...)
	d.lostWork()
	d.edge().doomed = true
	crashAll(voters...)
	putBack()
	for _, n := range voters {
		n.markRolledBack()
	}
	startAll(voters...)
}

// rollBackTwo restarts two voters from old disk copies, without marking the copies as rolled back. It then recovers the cluster from the
// third voter, which still has all writes.
func (d *disasters) rollBackTwo() {
	voters, edge := d.voters(), d.edge()
	current, old := voters[0], voters[1:]
	d.t.Log("roll back all voters but", current.id)
	putBack := d.copyDisks(old...)
	d.work()
	crashAll(d.running()...)
	putBack()
	startAll(old...)
	d.converge()
	d.mustPut(names(d.name("other"), d.random.IntN(60))...)
	d.compactSome()
	for _, n := range voters {
		n.doomed = true
	}
	d.acceptLoss()
	current.start()
	d.until("a voter notices", time.Minute, func() bool {
		return slices.ContainsFunc(voters, func(n *simNode) bool { return n.stopReason() != nil })
	})
	crashAll(voters...)
	current.recoverAlone()
	edge.start()
}
