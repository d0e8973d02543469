package callmark

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathMark is the route at which the leader answers a Request.
const PathMark = "/calls/mark"

// Request asks the leader to mark a caller's use of items.
type Request struct {
	Caller Caller `json:"caller"`
	Uses   []Use  `json:"uses"`
	// Index is how far the asking node has applied the log.
	Index uint64 `json:"index"`
}

// Use is the use of one item.
type Use struct {
	Item raftfsm.MarkedItem `json:"item"`
	// Window is that of the rule for which no mark is recent enough.
	Window time.Duration `json:"window"`
	// Span is the window of which a tenth becomes the new mark's span. It is longer than Window if that belongs to a rule in shadow mode,
	// which must not make calls wait for marks more often.
	Span time.Duration `json:"span"`
}

// key is equal for requests that commit the same marks.
func (r Request) key() string {
	return fmt.Sprintf("%q %q %q %#v", r.Caller.Agent, r.Caller.User, r.Caller.Workload, r.Uses)
}

// Reply has a committed mark for each Use of a Request.
type Reply struct {
	Marks []raftfsm.CallMark `json:"marks"`
}

// Leader commits marks for the nodes.
type Leader struct {
	Store interface {
		Read() raftfsm.View
		Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
	}
	// Authenticate accepts a token for grace after its expiry.
	Authenticate func(ctx context.Context, h http.Header, path string, grace time.Duration) (identity.Caller, error)

	writes task.Flights[Reply]
}

// Mark answers a Request of the node from. An error that concerns only the request's token wraps cluster.ErrRefused.
func (l *Leader) Mark(ctx context.Context, from cluster.Peer, r Request) (Reply, error) {
	view := l.Store.Read()
	if view.Index() < r.Index { // a new leader may not have applied the token or the upstream yet
		return Reply{}, cluster.ErrStale
	}
	isInvalid := func(u Use) bool {
		return u.Window < raftfsm.MinWithin || u.Span < u.Window || u.Span > raftfsm.MaxWithin
	}
	if len(r.Uses) > 2*raftfsm.MaxMarks || slices.ContainsFunc(r.Uses, isInvalid) {
		return Reply{}, raftfsm.ErrInvalid
	}
	if !view.Has(raftfsm.FeatureWorkloads) {
		r.Caller.Workload = ""
	}
	if !from.IsVoter() {
		if err := l.authorize(ctx, view, from, r); err != nil {
			return Reply{}, fmt.Errorf("%w: %w", cluster.ErrRefused, err)
		}
	}
	select {
	case result := <-l.writes.DoChan(r.key(), func() (Reply, error) { return l.commit(r) }): // a caller may be busy at several nodes
		return result.Val.(Reply), result.Err
	case <-ctx.Done():
		return Reply{}, context.Cause(ctx)
	}
}

// authorize keeps an edge from restricting a caller whose token it has not seen. The token may have expired, as a call's result can
// arrive after that.
func (l *Leader) authorize(ctx context.Context, view raftfsm.View, from cluster.Peer, r Request) error {
	header, path := r.Caller.Token.Request()
	caller, err := l.Authenticate(ctx, header, path, access.ExpiryGrace)
	if err != nil {
		return err
	}
	if caller.Agent.Name != r.Caller.Agent || caller.UserID() != r.Caller.User ||
		caller.DistinctWorkload().RepositoryKey() != r.Caller.Workload {
		return fmt.Errorf("the token is not that of agent %s with this user or workload", r.Caller.Agent)
	}
	for _, use := range r.Uses {
		if u, exists := view.Upstream(use.Item.Upstream); !exists || !from.MayServe(view, u) {
			return fmt.Errorf("edge %s does not serve server %.64q", from.ID, use.Item.Upstream)
		}
	}
	return nil
}

// commit writes the marks that the state lacks.
func (l *Leader) commit(r Request) (Reply, error) {
	stored := r.Caller.marksIn(l.Store.Read())
	now := time.Now().UnixMilli()
	command := &raftfsm.PutCallMarks{Agent: r.Caller.Agent, User: r.Caller.User, Workload: r.Caller.Workload}
	var reply Reply
	for _, use := range r.Uses {
		mark := raftfsm.CallMark{Item: use.Item, Time: now, SpanMillis: spanOf(use.Span)}
		if i := slices.IndexFunc(stored, func(m raftfsm.CallMark) bool { return m.Covers(use.Item, now, spanOf(use.Window)) }); i >= 0 {
			mark = stored[i]
		} else {
			command.Marks = append(command.Marks, mark)
		}
		reply.Marks = append(reply.Marks, mark)
	}
	if command.Marks == nil {
		return reply, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), leaderTimeout)
	defer cancel()
	_, err := l.Store.Apply(ctx, command)
	return reply, err
}
