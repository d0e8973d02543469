//go:build faults

package faults

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Kind is the type of a fault.
type Kind string

// The random schedule draws from these kinds of fault.
const (
	Kill   Kind = "kill"   // The process gets SIGKILL, and is restarted.
	Pause  Kind = "pause"  // The process gets SIGSTOP, and later SIGCONT.
	Power  Kind = "power"  // The node loses its unsynced writes, and is restarted.
	Slow   Kind = "slow"   // Every fsync of the node is delayed by slowSync.
	Split  Kind = "split"  // All packets between Fault.Nodes and the other nodes are dropped.
	Leader Kind = "leader" // The current leader is partitioned from the other nodes.
	Deaf   Kind = "deaf"   // Packets from the other nodes to Fault.Nodes are dropped.
	Mute   Kind = "mute"   // Packets from Fault.Nodes to the other nodes are dropped.
	Unplug Kind = "unplug" // Fault.Nodes are cut off from all nodes and clients.
)

// Fault is one scheduled failure of nodes, disks or the network.
type Fault struct {
	At    time.Duration // The fault begins this long after the start of the schedule.
	For   time.Duration // The fault is undone after this long.
	Kind  Kind
	Nodes []int // Nodes lists the affected nodes. A Leader fault chooses its node only when it begins.
}

func (f Fault) end() time.Duration { return f.At + f.For }

func (f Fault) String() string {
	nodes := make([]string, len(f.Nodes))
	for i, n := range f.Nodes {
		nodes[i] = fmt.Sprint(n)
	}
	return fmt.Sprintf("%7.1fs %-6s [%s] for %s", f.At.Seconds(), f.Kind, strings.Join(nodes, " "), f.For.Round(time.Millisecond))
}

// onProcess reports whether a fault acts on a node's process. A node can have only one such fault at a time.
func (f Fault) onProcess() bool {
	return f.Kind == Kill || f.Kind == Pause || f.Kind == Power || f.Kind == Slow
}

// shape describes the cluster that a schedule is planned for. Nodes are numbered, voters first.
type shape struct {
	voters, edges int
	kinds         []Kind
}

func (s shape) nodes() int { return s.voters + s.edges }

// These constants shape the random schedule of faults, which is divided into cycles. Each cycle ends with a calm period, in which a
// majority of voters is healthy for long enough to elect a leader and make progress.
const (
	cycle       = 18 * time.Second
	calm        = 7 * time.Second
	leastGap    = 500 * time.Millisecond
	mostGap     = 3 * time.Second
	mostAtOnce  = 4
	firstFault  = 2 * time.Second
	recovery    = 500 * time.Millisecond // This is the least time between two faults of one process.
	retries     = 40
	shortestFor = 100 * time.Millisecond
)

// weight sets how often the planner draws a kind of fault, and how long such a fault may last.
type weight struct {
	kind        Kind
	weight      int
	least, most time.Duration
}

var weights = []weight{
	{Kill, 24, shortestFor, 8 * time.Second},
	{Pause, 22, shortestFor, 15 * time.Second},
	{Leader, 12, time.Second, 10 * time.Second},
	{Split, 20, 500 * time.Millisecond, 12 * time.Second},
	{Deaf, 7, time.Second, 10 * time.Second},
	{Mute, 7, time.Second, 10 * time.Second},
	{Unplug, 6, 500 * time.Millisecond, 8 * time.Second},
	{Slow, 8, 4 * time.Second, 15 * time.Second},
	{Power, 10, shortestFor, 5 * time.Second},
}

// plan returns the schedule of faults for a run. The same seed, shape and length give the same schedule.
func plan(seed uint64, s shape, length time.Duration) []Fault {
	p := planner{shape: s, random: rand.New(rand.NewPCG(seed, 0)), length: length}
	for at := firstFault; at < length-time.Second; {
		p.add(at)
		at += leastGap + rand64(p.random, mostGap-leastGap)
	}
	return p.faults
}

type planner struct {
	shape
	random *rand.Rand
	length time.Duration
	faults []Fault
}

// add draws random faults that begin at the given time, and schedules the first one that is compatible with those already planned.
func (p *planner) add(at time.Duration) {
	for range retries {
		f, ok := p.draw(at)
		if !ok {
			return
		}
		if p.fits(f) {
			p.faults = append(p.faults, f)
			return
		}
		// The fault does not fit into the schedule. Shorten it so that it is over before the next calm period, and try again.
		if into := at % cycle; into < cycle-calm {
			f.For = min(f.For, cycle-calm-into)
			if f.For >= shortestFor && p.fits(f) {
				p.faults = append(p.faults, f)
				return
			}
		}
	}
}

func (p *planner) draw(at time.Duration) (Fault, bool) {
	total := 0
	for _, w := range weights {
		if p.possible(w.kind) {
			total += w.weight
		}
	}
	if total == 0 {
		return Fault{}, false
	}
	chosen := p.random.IntN(total)
	for _, w := range weights {
		if !p.possible(w.kind) {
			continue
		}
		if chosen -= w.weight; chosen < 0 {
			f := Fault{At: at, Kind: w.kind, For: min(logUniform(p.random, w.least, w.most), p.length-at)}
			f.Nodes = p.targets(w.kind)
			return f, true
		}
	}
	return Fault{}, false
}

// possible reports whether a kind of fault is enabled and applies to this cluster. Network faults need more than one node.
func (p *planner) possible(k Kind) bool {
	return slices.Contains(p.kinds, k) && (p.nodes() > 1 || Fault{Kind: k}.onProcess())
}

func (p *planner) targets(k Kind) []int {
	switch k {
	case Leader:
		return nil
	case Split:
		// One side of the partition is either a single edge, or some but not all of the voters together with random edges.
		if (p.edges > 0 && p.random.IntN(3) == 0) || p.voters == 1 {
			return []int{p.voters + p.random.IntN(p.edges)}
		}
		side := p.random.Perm(p.voters)[:1+p.random.IntN(p.voters-1)]
		for e := range p.edges {
			if p.random.IntN(2) == 0 {
				side = append(side, p.voters+e)
			}
		}
		slices.Sort(side)
		return side
	case Power:
		if p.random.IntN(6) == 0 { // One in six power losses hits all nodes at once.
			return sequence(p.nodes())
		}
	}
	return []int{p.random.IntN(p.nodes())}
}

// fits reports whether a fault can be added to those planned so far.
func (p *planner) fits(f Fault) bool {
	atOnce := 1
	for _, other := range p.faults {
		if other.end() > f.At {
			atOnce++
		}
		if f.onProcess() && other.onProcess() && other.end()+recovery > f.At && overlap(f.Nodes, other.Nodes) {
			return false
		}
	}
	if atOnce > mostAtOnce {
		return false
	}
	for begin := f.At / cycle * cycle; begin < f.end(); begin += cycle {
		if from, to := begin+cycle-calm, begin+cycle; f.At < to && f.end() > from && p.impaired(f, from, to) > (p.voters-1)/2 {
			return false
		}
	}
	return true
}

// impaired counts the voters that f or an already planned fault affects in the given period.
func (p *planner) impaired(f Fault, from, to time.Duration) int {
	voters, unknown := map[int]bool{}, 0
	for _, g := range append(slices.Clone(p.faults), f) {
		if g.At >= to || g.end()+recovery <= from {
			continue
		}
		if g.Kind == Leader {
			unknown++
			continue
		}
		hit := p.votersOf(g.Nodes)
		if g.Kind == Split && 2*len(hit) > p.voters {
			hit = p.votersOf(others(g.Nodes, p.nodes()))
		}
		for _, v := range hit {
			voters[v] = true
		}
	}
	return len(voters) + unknown
}

func (p *planner) votersOf(nodes []int) []int {
	var v []int
	for _, n := range nodes {
		if n < p.voters {
			v = append(v, n)
		}
	}
	return v
}

func sequence(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// others returns the indexes of the nodes in a cluster of size n that are not in the given list.
func others(nodes []int, n int) []int {
	return slices.DeleteFunc(sequence(n), func(i int) bool { return slices.Contains(nodes, i) })
}

func overlap(a, b []int) bool {
	return slices.ContainsFunc(a, func(i int) bool { return slices.Contains(b, i) })
}

func rand64(r *rand.Rand, n time.Duration) time.Duration { return time.Duration(r.Int64N(int64(n))) }

// logUniform draws a random duration within the given bounds, such that each order of magnitude is equally likely.
func logUniform(r *rand.Rand, least, most time.Duration) time.Duration {
	low, high := math.Log(float64(least)), math.Log(float64(most))
	return time.Duration(math.Exp(low + r.Float64()*(high-low)))
}
