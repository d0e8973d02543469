//go:build faults

package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// nemesis injects faults and undoes them.
type nemesis struct {
	cluster *Cluster
	clock   clock
	say     func(format string, args ...any)
	done    *Tally // done counts the injected faults by kind.

	mu        sync.Mutex // mu protects the fields below.
	blocked   map[[2]int]int
	unplugged map[int]int
	log       []string
}

func newNemesis(c *Cluster, clk clock, say func(string, ...any)) *nemesis {
	return &nemesis{cluster: c, clock: clk, say: say, done: NewTally(), blocked: map[[2]int]int{}, unplugged: map[int]int{}}
}

// run injects the planned faults. It undoes all of them before it returns, even if ctx is cancelled.
func (n *nemesis) run(ctx context.Context, faults []Fault) {
	var busy sync.WaitGroup
	defer busy.Wait()
	began := time.Now()
	for _, f := range faults {
		wait(ctx, f.At-time.Since(began))
		if ctx.Err() != nil {
			return
		}
		busy.Go(func() {
			if err := n.carryOut(ctx, f); err != nil {
				n.cluster.Findings.Add("harness", "%s: %v", f, err)
			}
		})
	}
}

// carryOut injects one fault, waits for its duration, and undoes it.
func (n *nemesis) carryOut(ctx context.Context, f Fault) error {
	if f.Kind == Leader {
		leader, ok := n.cluster.Leader(ctx)
		if !ok {
			leader = int(f.At/time.Millisecond) % len(n.cluster.Nodes) // There is no leader, so the fault hits an arbitrary node.
		}
		f.Nodes = []int{leader}
	}
	if f.onProcess() {
		for _, i := range f.Nodes { // The nodes are locked in sorted order, so two faults cannot deadlock.
			n.cluster.Nodes[i].faulted.Lock()
			defer n.cluster.Nodes[i].faulted.Unlock()
		}
	}
	n.note(f)
	var begin, end error
	switch f.Kind {
	case Kill:
		node := n.cluster.Nodes[f.Nodes[0]]
		begin = node.kill()
		wait(ctx, f.For)
		end = node.start()
	case Pause:
		node := n.cluster.Nodes[f.Nodes[0]]
		begin = node.pause()
		wait(ctx, f.For)
		end = node.resume()
	case Slow:
		restore, err := n.cluster.Nodes[f.Nodes[0]].delaySyncs(slowSync)
		if err != nil { // The fault is skipped if the system does not let strace attach to the node.
			n.say("skipped: %v", err)
			return nil
		}
		wait(ctx, f.For)
		restore()
	case Power:
		begin = n.each(f.Nodes, n.powerOff)
		wait(ctx, f.For)
		end = n.each(f.Nodes, func(i int) error { return n.cluster.Nodes[i].start() })
	case Unplug:
		begin = n.plug(f.Nodes[0], false)
		wait(ctx, f.For)
		end = n.plug(f.Nodes[0], true)
	case Split, Leader, Deaf, Mute:
		pairs := n.pairs(f)
		begin = n.block(pairs, true)
		wait(ctx, f.For)
		end = n.block(pairs, false)
	default:
		return fmt.Errorf("there is no fault %q", f.Kind)
	}
	n.done.Add(string(f.Kind))
	return errors.Join(begin, end)
}

func (n *nemesis) note(f Fault) {
	line := fmt.Sprintf("%7.1fs %-6s %s for %s", n.clock.now().Seconds(), f.Kind, n.names(f.Nodes), f.For.Round(time.Millisecond))
	n.mu.Lock()
	n.log = append(n.log, line)
	n.mu.Unlock()
	n.say("%s", line)
}

func (n *nemesis) names(nodes []int) []string {
	var names []string
	for _, i := range nodes {
		names = append(names, n.cluster.Nodes[i].ID)
	}
	return names
}

func (n *nemesis) each(nodes []int, do func(int) error) error {
	failed := make([]error, len(nodes))
	var busy sync.WaitGroup
	for i, node := range nodes {
		busy.Go(func() { failed[i] = do(node) })
	}
	busy.Wait()
	return errors.Join(failed...)
}

// powerOff stops a node before cutting its disk's power. Otherwise the node would see I/O errors, which is a different fault.
func (n *nemesis) powerOff(i int) error {
	node := n.cluster.Nodes[i]
	stop := node.pause()
	cut := n.cluster.Disks.Cut(i)
	kill := node.kill()
	return errors.Join(stop, cut, kill, n.cluster.Disks.Restore(i))
}

func (n *nemesis) plug(node int, plugged bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if plugged {
		n.unplugged[node]--
	} else {
		n.unplugged[node]++
	}
	return n.cluster.Network.Plug(node, n.unplugged[node] == 0)
}

// pairs lists the pairs of nodes between which a fault blocks packets.
func (n *nemesis) pairs(f Fault) (pairs [][2]int) {
	rest := others(f.Nodes, len(n.cluster.Nodes))
	for _, a := range f.Nodes {
		for _, b := range rest {
			if f.Kind != Deaf {
				pairs = append(pairs, [2]int{a, b})
			}
			if f.Kind != Mute {
				pairs = append(pairs, [2]int{b, a})
			}
		}
	}
	return pairs
}

// block blocks or unblocks pairs of nodes. A pair that several faults block is unblocked when the last one ends.
func (n *nemesis) block(pairs [][2]int, blocked bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	change := map[int][]int{}
	for _, pair := range pairs {
		before := n.blocked[pair]
		if blocked {
			n.blocked[pair]++
		} else {
			n.blocked[pair]--
		}
		if (before == 0) != (n.blocked[pair] == 0) {
			change[pair[0]] = append(change[pair[0]], pair[1])
		}
	}
	var failed []error
	for from, to := range change {
		slices.Sort(to)
		failed = append(failed, n.cluster.Network.Block(from, to, blocked))
	}
	return errors.Join(failed...)
}
