package dailycap

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathReserve is the path of a Request between nodes.
const PathReserve = "/caps/reserve"

const (
	// blocksPerCap makes a block at least 1% of its cap, which bounds a cap's Raft writes in a day.
	blocksPerCap = 100
	// maxCapsPerCall is the number of kinds of caps.
	maxCapsPerCall = 4
)

// Call describes the call that needs a block, so that the leader can authenticate and authorize its caller again.
type Call struct {
	identity.ForwardedCall
	// Audience is the path for which the caller's token is valid.
	Audience string `json:"audience"`
	Tool     string `json:"tool,omitempty"`
}

// Request asks the leader for a block of calls under each of a call's caps. The leader chooses the day.
type Request struct {
	// Call is nil if the node only gives its own unused calls back, which needs no token.
	Call *Call `json:"call,omitempty"`
	// Want is the first cap, and More has the others.
	Want
	More []Want `json:"more,omitempty"`
	// Index is the Raft index of the asking node's state.
	Index uint64 `json:"index"`
}

// Want is the part of a Request that concerns one cap.
type Want struct {
	Kind raftfsm.CapKind `json:"kind"`
	Name string          `json:"name"`
	// ID stays the same until the node has received a reply, so a repeated request gets the same block.
	ID uint64 `json:"id"`
	// Waiting is the number of calls that wait for the block, which is made large enough for all of them.
	Waiting uint32 `json:"waiting,omitempty"`
	// Unused and UnusedOf are as in raftfsm.ReserveCalls.
	Unused   uint32 `json:"unused,omitempty"`
	UnusedOf uint64 `json:"unusedOf,omitempty"`
}

func (w Want) key() raftfsm.CapKey { return raftfsm.CapKey{Kind: w.Kind, Name: w.Name} }

// Reply grants a block, which is empty if the cap is spent.
type Reply struct {
	Calls uint32      `json:"calls"`
	Day   raftfsm.Day `json:"day"`
	// ValidFor is the rest of the day. It is a duration, so that the asking node's clock need not be right.
	ValidFor time.Duration `json:"validFor"`
	// PerDay and Reserved are the cap and its count at the Raft index Index, which the asking node may not have applied yet.
	PerDay   uint32 `json:"perDay"`
	Reserved uint32 `json:"reserved"`
	Index    uint64 `json:"index"`
	// More has the replies for Request.More.
	More []Reply `json:"more,omitempty"`
}

// Leader reserves blocks for the nodes.
type Leader struct {
	Store interface {
		Read() raftfsm.View
		Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
	}
	Authenticate func(ctx context.Context, h http.Header, path string) (identity.Caller, error)
	// MayUse reports whether the token, the policies and emergency stops let the caller use the upstream, and the call's tool if it has one.
	MayUse func(identity.Caller, *raftfsm.Upstream, *Call) bool
}

// Reserve answers a Request of the node from. An error that concerns only the request's caller wraps cluster.ErrRefused.
func (l *Leader) Reserve(ctx context.Context, from cluster.Peer, r Request) (Reply, error) {
	view, wants := l.Store.Read(), append([]Want{r.Want}, r.More...)
	if view.Index() < r.Index { // a new leader may not have applied the token or the cap yet
		return Reply{}, cluster.ErrStale
	}
	if len(wants) > maxCapsPerCall || slices.ContainsFunc(wants, func(w Want) bool { return w.ID == 0 }) {
		return Reply{}, raftfsm.ErrInvalid
	}
	if r.Call != nil {
		if err := l.authorize(ctx, view, from, wants, r.Call); err != nil {
			return Reply{}, fmt.Errorf("%w: %w", cluster.ErrRefused, err)
		}
	}
	day, replies := raftfsm.DayOf(time.Now()), make([]Reply, len(wants))
	var writes task.ErrGroup // concurrent, so that they share one round of replication
	for i, w := range wants {
		wanted := raftfsm.Reservation{Node: from.ID, ID: w.ID, Cap: PerDay(view, w.key())}
		if r.Call != nil {
			wanted.Calls = max(1, wanted.Cap/blocksPerCap, w.Waiting)
		}
		writes.Go(func() (err error) {
			replies[i], err = l.grant(ctx, &raftfsm.ReserveCalls{Key: w.key(), Day: day, Unused: w.Unused, UnusedOf: w.UnusedOf, Wanted: wanted})
			return err
		})
	}
	if err := writes.Wait(); err != nil {
		return Reply{}, err
	}
	reply := replies[0]
	reply.More = replies[1:]
	return reply, nil
}

// grant commits a reservation, and returns what the node has received.
func (l *Leader) grant(ctx context.Context, command *raftfsm.ReserveCalls) (Reply, error) {
	if command.HasEffect(l.Store.Read()) {
		if _, err := l.Store.Apply(ctx, command); err != nil {
			return Reply{}, err
		}
	}
	view, key, day := l.Store.Read(), command.Key, command.Day
	count := view.DailyCount(key, day)
	reply := Reply{Day: day, ValidFor: time.Until(day.End()), PerDay: PerDay(view, key), Reserved: count.Reserved, Index: view.Index()}
	if latest := count.LatestOf(command.Wanted.Node); latest.ID == command.Wanted.ID {
		reply.Calls = latest.Calls
	}
	return reply, nil
}

// authorize keeps an edge from spending the cap of a caller whose token it has not seen, or of an upstream or tool that this caller may not
// use.
func (l *Leader) authorize(ctx context.Context, view raftfsm.View, from cluster.Peer, wants []Want, call *Call) error {
	caller, err := l.Authenticate(ctx, call.Header, call.Audience)
	if err != nil {
		return err
	}
	hasSharedCap := false
	for _, w := range wants {
		switch w.key() {
		case raftfsm.CapKey{Kind: raftfsm.CapAgent, Name: caller.Agent.Name}, raftfsm.CapKey{Kind: raftfsm.CapUser, Name: caller.UserID()}:
		case raftfsm.CapKey{Kind: raftfsm.CapUpstream, Name: call.Upstream},
			raftfsm.CapKey{Kind: raftfsm.CapTool, Name: raftfsm.ToolID(call.Upstream, call.Tool)}:
			hasSharedCap = true
		default:
			return fmt.Errorf("the cap of %s does not apply to this call", w.key())
		}
	}
	if !hasSharedCap {
		return nil
	}
	u, exists := view.Upstream(call.Upstream)
	if !exists || !l.MayUse(caller, u, call) {
		return fmt.Errorf("%s may not use server %s for this call", caller.Agent.Name, call.Upstream)
	}
	if !from.MayServe(view, u) {
		return fmt.Errorf("edge %s does not serve server %s", from.ID, u.Name)
	}
	return nil
}
