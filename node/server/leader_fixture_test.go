package server

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
)

// A stall of the machine can cause an election at any moment, so no test with several voters may assume that the first still leads. Tests
// write through fixture.apply, fixture.atLeader or the admin API, which all find the leader. A test that needs a certain leader calls
// fixture.lead right before that step.

// roster holds the nodes that a test has started in one cluster.
type roster struct {
	mu    sync.Mutex
	nodes []*Node
}

// enroll adds the fixture's node to the list of its cluster's running nodes.
func (f *fixture) enroll() {
	if f.roster == nil {
		f.roster = new(roster)
	}
	f.roster.mu.Lock()
	defer f.roster.mu.Unlock()
	f.roster.nodes = append(f.roster.running(), f.Node)
}

// running returns the nodes that have not failed, been removed or begun to stop. The caller holds r.mu.
func (r *roster) running() []*Node {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(n *Node) bool {
		select {
		case <-n.Done():
			return true
		default:
			_, draining := n.load()
			return draining
		}
	})
}

// members returns the running nodes of the fixture's cluster.
func (f *fixture) members() []*Node {
	f.roster.mu.Lock()
	defer f.roster.mu.Unlock()
	return f.roster.running()
}

// leader waits until the cluster has a leader, and returns that node.
func (f *fixture) leader() (leader *Node) {
	f.t.Helper()
	f.waitFor("a leader", func() bool {
		for _, n := range f.members() {
			// Check the leader's id too, because the method Leads still returns true for a moment after the node has lost the leadership.
			if n.cluster.Leads() && n.cluster.Leader() == n.ID() {
				leader = n
			}
		}
		return leader != nil
	})
	return leader
}

// atLeader calls the function write with the leader, and again with the next leader if an election interrupts it. It then waits until f's
// own node has applied the change.
func (f *fixture) atLeader(what string, write func(leader *cluster.Node) error) {
	f.t.Helper()
	var err error
	f.waitFor("a leader to "+what, func() bool {
		err = write(f.leader().cluster)
		return !errors.Is(err, cluster.ErrNotLeader) && !errors.Is(err, cluster.ErrUnknownOutcome)
	})
	if err != nil {
		f.t.Fatalf("%s: %v", what, err)
	}
	f.catchUpWith(f)
}

// lead makes the voter the leader, unless it already is, and waits until all running nodes know that.
func (f *fixture) lead() {
	f.t.Helper()
	f.waitFor("the leadership of "+f.ID(), func() bool {
		if leader := f.leader(); leader != f.Node {
			_ = leader.cluster.Transfer(f.ID()) // a failed transfer is tried again in the next poll
			return false
		}
		return !slices.ContainsFunc(f.members(), func(n *Node) bool { return n.cluster.Leader() != f.ID() })
	})
}

// transferLeadership moves the leadership between two voters through f's admin API. It retries only if an unrelated election interfered.
func (f *fixture) transferLeadership(from, to *fixture) {
	f.t.Helper()
	const attempts = 5
	for range attempts {
		from.lead()
		term := from.cluster.Status().Term
		got, err := f.tryAdmin(http.MethodPost, wire.PathTransfer, fmt.Sprintf(`{"to":%q}`, to.ID()))
		if err != nil {
			f.t.Fatalf("transfer the leadership to %s: %v", to.ID(), err)
		}
		if got.StatusCode != http.StatusNoContent {
			if f.leader().cluster.Status().Term == term {
				f.t.Fatalf("transferring the leadership to %s = %d %s, want 204", to.ID(), got.StatusCode, got.body)
			}
			continue
		}
		var next *Node
		f.waitFor("the next leader", func() bool {
			next = f.leader()
			return next.cluster.Status().Term > term
		})
		if next == to.Node {
			return
		}
		if next.cluster.Status().Term == term+1 {
			f.t.Fatalf("the leadership went to %s, want %s", next.ID(), to.ID())
		}
	}
	f.t.Fatalf("none of %d transfers of the leadership to %s succeeded", attempts, to.ID())
}
