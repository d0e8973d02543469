package revocation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// link implements Peers for one node of the simulated cluster.
type link struct{ *member }

func (l link) Nodes() []string {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.w.members), func(n string) bool { return n == l.id })
}

// travel simulates sending a message between two nodes, by waiting for the network latency. If they are partitioned, it
// blocks until ctx is done.
func (l link) travel(ctx context.Context, from, to string) error {
	if l.w.reach(from, to) != nil {
		<-ctx.Done()
		return fmt.Errorf("%w: %w", errCut, ctx.Err())
	}
	select {
	case <-time.After(oneWay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l link) LastHeard(context.Context) map[string]time.Time {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	return maps.Clone(l.w.heard)
}

func (l link) Lingering() map[string]Lingering { return nil }

func (l link) MaxStaleness(string) time.Duration { return maxStaleness }

func (l link) Push(ctx context.Context, node string, e Event) error {
	l.w.mu.Lock()
	l.w.pushes[[2]string{l.id, node}]++
	to, refuses := l.w.nodes[node], l.w.refuses
	l.w.mu.Unlock()
	if err := l.travel(ctx, l.id, node); err != nil {
		return err
	}
	wire, err := e.Encode()
	if err != nil {
		return err
	}
	if e, err = Decode(wire); err != nil {
		return err
	}
	if err := refuses(node, e); err != nil {
		return err
	}
	if err := to.sender.Receive(e, to.verify); err != nil {
		return err
	}
	return l.travel(ctx, node, l.id)
}

func (l link) Submit(ctx context.Context, e Event) (uint64, error) {
	l.w.mu.Lock()
	l.w.submits[l.id]++
	leader := l.w.leader
	l.w.mu.Unlock()
	if leader == "" {
		return 0, errors.New("no leader")
	}
	if leader != l.id {
		if err := l.travel(ctx, l.id, leader); err != nil {
			return 0, err
		}
	}
	if !l.w.quorum(leader) {
		return 0, errors.New("the leader has no quorum")
	}
	var id raftfsm.RequestID
	copy(id[:], fmt.Sprintf("%16.16s", e.Revocation.ID[len(e.Revocation.ID)-6:]))
	res := l.w.commitAt(leader, &raftfsm.Revoke{Time: e.Time, Revocation: e.Revocation}, id)
	if errors.Is(res.Err, errNotLeader) {
		return 0, res.Err
	}
	time.AfterFunc(lag, l.w.replicate)
	l.w.mu.Lock()
	lost := l.w.lost > 0
	if lost {
		l.w.lost--
	}
	l.w.mu.Unlock()
	if lost {
		return 0, errors.New("the leader is gone, the outcome is not known")
	}
	if leader != l.id {
		if err := l.travel(ctx, leader, l.id); err != nil {
			return 0, err
		}
	}
	if res.Err != nil {
		return 0, fmt.Errorf("%w: %w", ErrRejected, res.Err)
	}
	return res.Index, nil
}
