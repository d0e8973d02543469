//go:build faults

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

// These kinds of fault exist only in the tests of token refreshes, and target the node that runs a refresh. Those tests also use the
// general kinds Kill, Pause, Power, Unplug and Leader.
const (
	Transfer Kind = "transfer" // The refreshing node hands Raft leadership to another node.
	Lost     Kind = "lost"     // The authorization server rotates the refresh token, but its response is lost.
)

// These are faults of the authorization server. Limited and Dropped hit one request, and Forgotten hits all requests while it lasts.
const (
	Limited   Kind = "limited"   // The server responds with 429, and asks for a retry after one second.
	Dropped   Kind = "dropped"   // The server closes the connection before it consumes the refresh token.
	Forgotten Kind = "forgotten" // The server rejects the gateway's OAuth client as unknown.
)

// Place is the point in a refresh attempt at which a fault is injected.
type Place string

// A fault can be injected at each step of a refresh, and when the authorization server has consumed the refresh token
// but not yet responded.
const (
	AtBegin    = Place(StepBegin)
	AtBegun    = Place(StepBegun)
	AtMarked   = Place(StepMarked)
	AtPost     = Place("post")
	AtAnswered = Place(StepAnswered)
	AtKept     = Place(StepKept)
	AtDone     = Place(StepDone)
)

// Placed is a fault that is timed to hit a token refresh at a chosen point. It hits the next refresh that reaches that point.
type Placed struct {
	Place Place
	Kind  Kind
	For   time.Duration
	// If Late is set, the refresh stays blocked for the duration of the fault. Otherwise it continues as soon as the fault has begun.
	Late bool
}

func (p Placed) String() string {
	when := "goes on at once"
	if p.Late {
		when = "goes on afterwards"
	}
	return fmt.Sprintf("%s at %s for %s, %s", p.Kind, p.Place, p.For.Round(time.Millisecond), when)
}

// gentleFor is how long a leader can be silent without losing leadership.
const gentleFor = 600 * time.Millisecond

// lengths lists the faults to inject at every point of a token refresh, each with its shortest and longest duration. The long pauses and
// partitions cause an election.
var lengths = []struct {
	kind        Kind
	least, most time.Duration
}{
	{Transfer, 0, 0},
	{Transfer, 0, 0},
	{Pause, 50 * time.Millisecond, gentleFor},
	{Pause, 50 * time.Millisecond, gentleFor},
	{Pause, time.Second, 3 * time.Second},
	{Leader, 100 * time.Millisecond, gentleFor},
	{Leader, 100 * time.Millisecond, gentleFor},
	{Leader, time.Second, 3 * time.Second},
	{Unplug, 200 * time.Millisecond, 2 * time.Second},
	{Kill, 50 * time.Millisecond, 1500 * time.Millisecond},
	{Power, 50 * time.Millisecond, time.Second},
}

// gentle reports whether a fault is mild enough to be injected at any time. Harsher faults wait until the cluster has no backlog of
// refreshes, because killing a node during a burst of refreshes would lose all of those accounts.
func (p Placed) gentle() bool {
	switch p.Kind {
	case Transfer, Lost, Limited, Dropped, Forgotten:
		return true
	case Pause, Leader:
		return p.For <= gentleFor
	}
	return false
}

// planPlacedFaults returns a generator of an endless sequence of faults, determined by the seed. The sequence consists of shuffled rounds,
// each of which combines the given kinds of fault with the points of a token refresh.
func planPlacedFaults(seed uint64, kinds []Kind) func() Placed {
	random := rand.New(rand.NewPCG(seed, 1))
	var round []Placed
	return func() Placed {
		if len(round) == 0 {
			round = allPlaced(random, kinds)
		}
		next := round[0]
		round = round[1:]
		return next
	}
}

func allPlaced(random *rand.Rand, kinds []Kind) (round []Placed) {
	for _, at := range []Place{AtBegin, AtBegun, AtMarked, AtPost, AtAnswered, AtKept, AtDone} {
		for _, l := range lengths {
			// A node is unplugged only just before, during or just after its token request. At any other step, unplugging would only repeat the
			// fault that partitions the leader.
			toNobody := l.kind == Unplug && at != AtMarked && at != AtPost && at != AtAnswered
			if !slices.Contains(kinds, l.kind) || toNobody {
				continue
			}
			p := Placed{Place: at, Kind: l.kind, For: l.least}
			if l.most > l.least {
				p.For = logUniform(random, l.least, l.most)
			}
			p.Late = l.kind == Transfer || random.IntN(2) == 0
			round = append(round, p)
		}
	}
	if slices.Contains(kinds, Lost) {
		round = append(round, Placed{Place: AtPost, Kind: Lost, Late: true})
	}
	for _, p := range []Placed{{Kind: Limited}, {Kind: Dropped}, {Kind: Forgotten, For: time.Second}} {
		if slices.Contains(kinds, p.Kind) {
			p.Place = AtBegun
			round = append(round, p)
		}
	}
	random.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
	return round
}

// injectedFault records when a fault was injected, and which node, refresh attempt and credential it hit.
type injectedFault struct {
	Placed
	node       string
	attempt    string
	credential string
	from, to   time.Duration // These are the times at which the fault began and at which it was completely undone.
	// next is the new refresh token that the authorization server had issued to this attempt before the fault, or "" if it had issued none.
	next string
	// deposed is set if the refreshing node had lost leadership by the time the test let the refresh continue.
	deposed bool
}

// placer injects faults at chosen points of refresh attempts.
type placer struct {
	cluster *Cluster
	nemesis *nemesis
	steps   *steps
	as      *authServer
	clock   clock
	calm    func() bool
	say     func(format string, args ...any)
	missed  *Tally // missed counts, for each point of a refresh, how often the test timed out waiting for a refresh to get there.

	mu  sync.Mutex // mu protects the fields below.
	all []injectedFault
}

const (
	// arrival limits the wait for a token refresh to reach the point at which a fault is to be injected.
	arrival = 30 * time.Second
	// ahead is how many faults are planned in advance. While refreshes are backed up, the test picks a mild fault from among them.
	ahead = 20
)

// run injects and undoes faults one after another until ctx is done. While the cluster has a backlog of refreshes, it postpones harsh
// faults such as kills, and injects only mild ones (see Placed.gentle).
func (p *placer) run(ctx context.Context, next func() Placed) {
	var waiting []Placed
	for ctx.Err() == nil {
		for len(waiting) < ahead {
			waiting = append(waiting, next())
		}
		calm := p.calm()
		at := slices.IndexFunc(waiting, func(f Placed) bool { return calm || f.gentle() })
		if at < 0 {
			wait(ctx, 50*time.Millisecond)
			continue
		}
		made, err := p.injectFault(ctx, waiting[at])
		if err != nil && ctx.Err() == nil {
			p.cluster.Findings.Add("harness", "%s: %v", waiting[at], err)
		}
		if made {
			waiting = slices.Delete(waiting, at, at+1)
		}
	}
}

// injectFault waits for a token refresh to reach f.Place, injects the fault, and undoes it. It returns false if no refresh gets there, or
// if the fault is a harsh one and the cluster has a backlog of refreshes by then.
func (p *placer) injectFault(ctx context.Context, f Placed) (made bool, err error) {
	waiting, cancel := context.WithTimeout(ctx, arrival)
	defer cancel()
	h, goOn, err := p.awaitAttempt(waiting, f)
	if err != nil {
		p.missed.Add(string(f.Place))
		return false, nil
	}
	defer goOn()
	if !f.gentle() && !p.calm() {
		return false, nil
	}
	node := p.node(h.node)
	p.say("%7.1fs %-8s at %-8s of %s on %s for %s", h.from.Seconds(), f.Kind, f.Place, h.credential, h.node, f.For.Round(time.Millisecond))
	at := p.recordFault(h)
	p.as.fail(f.Kind, userOf(h.credential))
	err = p.begin(ctx, node, f.Kind)
	// Let the blocked refresh continue now, unless it must wait out the fault (f.Late). A paused process waits in any case.
	if !f.Late || f.Kind == Pause {
		goOn()
	}
	wait(ctx, f.For)
	if f.Late && f.Kind != Pause {
		p.change(at, func(h *injectedFault) { h.deposed = p.deposed(ctx, node) })
		goOn()
	}
	p.as.restoreClient()
	err = errors.Join(err, p.end(node, f.Kind))
	p.change(at, func(h *injectedFault) { h.to = p.clock.now() })
	return true, err
}

// awaitAttempt waits until a token refresh reaches the point f.Place. The refresh is blocked there until the returned function is called.
func (p *placer) awaitAttempt(ctx context.Context, f Placed) (injectedFault, func(), error) {
	h := injectedFault{Placed: f}
	step := Step(f.Place)
	if f.Place == AtPost {
		step = StepBegun
	}
	v, err := p.steps.next(ctx, step)
	if err != nil {
		return h, nil, err
	}
	h.node = v.node
	h.attempt = v.attempt
	h.credential = v.credential
	goOn := v.release
	user := userOf(v.credential)
	switch f.Place {
	case AtPost:
		held := p.as.delayResponse(user)
		v.release()
		select {
		case h.next = <-held.arrived:
		case <-ctx.Done():
			p.as.cancelDelay(user)
			return h, nil, ctx.Err()
		}
		// The released attempt may have given up before it sent anything. The request then belongs to a later attempt.
		sender := p.steps.lastMarked(v.credential)
		h.node = sender.node
		h.attempt = sender.attempt
		goOn = sync.OnceFunc(func() { held.release <- f.Kind != Lost })
	case AtAnswered, AtKept:
		h.next = p.as.lastRefreshToken(user)
	}
	h.from = p.clock.now()
	return h, goOn, nil
}

func (p *placer) node(id string) int {
	return slices.IndexFunc(p.cluster.Nodes, func(n *Node) bool { return n.ID == id })
}

// recordFault records the start of a fault, and returns its index.
func (p *placer) recordFault(h injectedFault) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = append(p.all, h)
	return len(p.all) - 1
}

func (p *placer) change(at int, how func(*injectedFault)) {
	p.mu.Lock()
	h := p.all[at]
	p.mu.Unlock()
	how(&h)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all[at] = h
}

func (p *placer) faults() []injectedFault {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.all)
}

func (p *placer) begin(ctx context.Context, node int, k Kind) error {
	n := p.cluster.Nodes[node]
	switch k {
	case Kill:
		return n.kill()
	case Pause:
		return n.pause()
	case Power:
		return p.nemesis.powerOff(node)
	case Leader:
		return p.nemesis.block(p.nemesis.pairs(Fault{Kind: Split, Nodes: []int{node}}), true)
	case Unplug:
		return p.nemesis.plug(node, false)
	case Transfer:
		return p.transfer(ctx, node)
	}
	return nil
}

func (p *placer) end(node int, k Kind) error {
	n := p.cluster.Nodes[node]
	switch k {
	case Kill, Power:
		return n.start()
	case Pause:
		return n.resume()
	case Leader:
		return p.nemesis.block(p.nemesis.pairs(Fault{Kind: Split, Nodes: []int{node}}), false)
	case Unplug:
		return p.nemesis.plug(node, true)
	}
	return nil
}

// transfer asks a node to hand over leadership. It ignores failures: the node may no longer lead, or no other voter may be ready.
func (p *placer) transfer(ctx context.Context, node int) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	body, err := json.Marshal(map[string]string{})
	if err != nil {
		return err
	}
	_, _ = p.cluster.Ask(ctx, node, http.MethodPost, "/v1/transfer", nil, body)
	return nil
}

// deposed reports whether a node other than the given one is the leader. It polls briefly, in case an election is under way.
func (p *placer) deposed(ctx context.Context, node int) bool {
	for range 5 {
		if leader, ok := p.cluster.Leader(ctx); ok && leader != node {
			return true
		}
		wait(ctx, 50*time.Millisecond)
	}
	return false
}
