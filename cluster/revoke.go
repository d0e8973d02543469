package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// revoker accepts revocations from operators and from other nodes.
type revoker struct {
	*replica
	peerNet     *peerNet
	readIndexer *readIndexer

	sender *revocation.Sender
}

// Revoke applies a revocation on this node immediately, pushes it to all other nodes and commits it. With wait, it returns once every node
// has confirmed it or has stopped serving. Only voters call Revoke; an edge forwards its caller's request.
func (rv *revoker) Revoke(ctx context.Context, r raftfsm.Revocation, now int64, wait bool) (revocation.Progress, error) {
	if r.SignOut { // a user who logs out needs only their own token, so no admin token is recorded as the author
		r.SignOut = rv.Read().RequireLevel(raftfsm.AuthorLevel) == nil // an old member must not block a revocation
	} else {
		r.Author = rv.authorOf(ctx)
	}
	if err := rv.Read().RequireLevel(raftfsm.LevelOf(&raftfsm.Revoke{Revocation: r})); err != nil {
		return revocation.Progress{}, err // an older node would neither enforce nor relay this kind of revocation
	}
	// Catch up first. The revocation records how much of the log this node had applied, and has no effect if its subject was revoked and
	// granted access again after that point. On a lagging node, an older decision could thus cancel this revocation. Wait only briefly,
	// because reachable nodes must enforce a revocation within a second even without a leader.
	catching, cancel := context.WithTimeout(ctx, catchUpTimeout)
	_ = rv.readIndexer.CatchUp(catching)
	cancel()
	r.Origin, r.OriginIndex = rv.id, rv.state.Applied()
	e, err := revocation.Sign(r, now, rv.identity.Key, rv.identity.Chain())
	if err != nil {
		return revocation.Progress{}, err
	}
	// Without a quorum the commit never comes, so wait for it only briefly.
	committing, cancel := context.WithTimeout(ctx, rv.readIndexer.leadership.timeout(commitTimeout))
	p, err := rv.sender.Revoke(committing, e, wait)
	cancel()
	if err != nil || !wait || p.State != revocation.StateCommitted || len(p.Missing) == 0 {
		return p, err
	}
	return rv.sender.Revoke(ctx, e, wait)
}

func (rv *revoker) handlePush(_ context.Context, _ Peer, data []byte) (struct{}, error) {
	e, err := revocation.Decode(data)
	if err != nil {
		return struct{}{}, err
	}
	return struct{}{}, rv.sender.Receive(e, rv.peerNet.verifyVoter)
}

const (
	// catchUpTimeout limits how long a revocation waits for the local replica to catch up.
	catchUpTimeout = 300 * time.Millisecond
	// commitTimeout limits how long a revocation waits for its commit.
	commitTimeout = 5 * time.Second
	// lastHeardTimeout limits the request that asks the leader which nodes may still serve.
	lastHeardTimeout = time.Second
)

// revocationPeers implements revocation.Peers: it carries revocations to other nodes and into the Raft log.
type revocationPeers struct {
	*replica
	leadership *leadership
	peerNet    *peerNet
	writer     *writer
	forwarder  *forwarder
}

// Nodes implements revocation.Peers. It returns the ids of all members except this node.
func (rv *revocationPeers) Nodes() []string {
	r := rv.currentRaft()
	if r == nil {
		return nil
	}
	var ids []string
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if id := string(s.ID); id != rv.id {
			ids = append(ids, id)
		}
	}
	view := rv.state.Read()
	for m := range view.Nodes() { // also the edges that are outside the Raft group, or entering or leaving it
		if m.ID != rv.id && !m.Removed() {
			ids = append(ids, m.ID)
		}
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { // Raft's configuration drops a node only after its removal
		m, ok := view.Node(id)
		return ok && m.Removed()
	})
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Lingering implements revocation.Peers.
func (rv *revocationPeers) Lingering() map[string]revocation.Lingering {
	nodes := rv.lingeringNodes()
	delete(nodes, rv.id)
	return nodes
}

// LastHeard implements revocation.Peers.
func (rv *revocationPeers) LastHeard(ctx context.Context) map[string]time.Time {
	heard := map[string]time.Time{}
	silent, err := rv.silences()
	if err != nil {
		ctx, cancel := context.WithTimeout(ctx, lastHeardTimeout)
		defer cancel()
		var leader string
		if leader, err = rv.leadership.otherLeader(); err == nil {
			silent, err = askLeader[map[string]time.Duration](ctx, rv.forwarder, leader, pathHeard, struct{}{})
		}
	}
	if err != nil {
		rv.log.Debug("cannot ask the leader which nodes may still serve: waiting for all that have not confirmed the revocation", "error", err)
	}
	now := time.Now()
	for id, ago := range silent {
		heard[id] = now.Add(-ago)
	}
	return heard
}

func (rv *revocationPeers) handleLastHeard(context.Context, Peer, struct{}) (map[string]time.Duration, error) {
	return rv.silences()
}

// silences returns how long ago each other node last asked the leader to confirm that its state is fresh. A node that has not asked for
// longer than --max-staleness has stopped serving calls. silences fails on any node but the leader.
func (rv *revocationPeers) silences() (map[string]time.Duration, error) {
	led, leads := rv.leadership.tenure()
	if !leads {
		return nil, ErrNotLeader
	}
	silent := map[string]time.Duration{}
	for _, id := range rv.Nodes() {
		silent[id] = led
		if ago, ok := rv.reports.age(id); ok {
			silent[id] = ago
		}
	}
	return silent, nil
}

// MaxStaleness implements revocation.Peers.
func (rv *revocationPeers) MaxStaleness(node string) time.Duration {
	return rv.Read().MaxStalenessOf(node, rv.fresh.Bound())
}

// Push implements revocation.Peers.
func (rv *revocationPeers) Push(ctx context.Context, node string, e revocation.Event) error {
	data, err := e.Encode()
	if err != nil {
		return err
	}
	_, err = ask[struct{}](ctx, rv.peerNet.peer, node, pathPush, data)
	return err
}

// Submit implements revocation.Peers.
func (rv *revocationPeers) Submit(ctx context.Context, e revocation.Event) (uint64, error) {
	if rv.leadership.Leads() {
		return rv.commitRevocation(ctx, e, true)
	}
	leader, err := rv.leadership.otherLeader()
	if err != nil {
		return 0, err
	}
	data, err := e.Encode()
	if err != nil {
		return 0, err
	}
	index, err := askLeader[uint64](ctx, rv.forwarder, leader, pathSubmit, data)
	return index, markRejected(err)
}

// commitRevocation commits a revocation through Raft, at most once for each revocation id. If a voter submitted the event (fromVoter), the
// signature is not checked again: that voter checked it on receipt, and the signer's removal since then must not undo the revocation.
func (rv *revocationPeers) commitRevocation(ctx context.Context, e revocation.Event, fromVoter bool) (uint64, error) {
	if !rv.leadership.Leads() {
		return 0, ErrNotLeader
	}
	if !fromVoter {
		if err := e.Verify(rv.peerNet.verifyVoter); err != nil {
			return 0, fmt.Errorf("%w: %w", revocation.ErrRejected, err)
		}
	}
	if r, ok := rv.Read().Revocation(e.Revocation.ID); ok {
		return r.CreateIndex, nil
	}
	command := &raftfsm.Revoke{Time: e.Time, Revocation: e.Revocation}
	// The request id depends only on the event, so every node that submits it gets the same result.
	id := RequestOf(WithRequest(ctx, "revocation "+e.Revocation.ID), command)
	if res, ok := rv.Read().Repeated(id); ok { // without this, an edge could fill the log by submitting a rejected revocation again and again
		return res.Index, markRejected(res.Err)
	}
	res, err := rv.writer.commit(ctx, command, id, e.Revocation.Author)
	return res.Index, markRejected(err)
}

// markRejected wraps revocation.ErrRejected around the errors that are final, so that the sender stops retrying.
func markRejected(err error) error {
	if errors.Is(err, raftfsm.ErrNotFound) || errors.Is(err, raftfsm.ErrInvalid) || errors.Is(err, raftfsm.ErrAuthorRevoked) {
		return fmt.Errorf("%w: %w", revocation.ErrRejected, err)
	}
	return err
}

func (rv *revocationPeers) handleSubmit(ctx context.Context, who Peer, data []byte) (uint64, error) {
	e, err := revocation.Decode(data)
	if err != nil {
		return 0, err
	}
	return rv.commitRevocation(ctx, e, who.IsVoter())
}
