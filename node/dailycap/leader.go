package dailycap

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/node/assertion"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathReserve is the path of a Request between nodes.
const PathReserve = "/caps/reserve"

// blocksPerCap makes a block 1% of its cap. That bounds both the calls that a node can strand and a cap's Raft writes in a day.
const blocksPerCap = 100

// Call describes the call that needs a block, so that the leader can authenticate and authorize its caller again.
type Call struct {
	assertion.Call
	// Audience is the path for which the caller's token is valid.
	Audience string `json:"audience"`
	Tool     string `json:"tool,omitempty"`
}

// Request asks the leader for a block of calls. The leader chooses the day and the block's size.
type Request struct {
	// Call is nil if the node only gives its own unused calls back, which needs no token.
	Call *Call           `json:"call,omitempty"`
	Kind raftfsm.CapKind `json:"kind"`
	Name string          `json:"name"`
	// ID stays the same until the node has received a reply, so a repeated request gets the same block.
	ID uint64 `json:"id"`
	// Unused and UnusedOf are as in raftfsm.ReserveCalls.
	Unused   uint32 `json:"unused,omitempty"`
	UnusedOf uint64 `json:"unusedOf,omitempty"`
	// Index is the Raft index of the asking node's state.
	Index uint64 `json:"index"`
}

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
}

// Leader reserves blocks for the nodes.
type Leader struct {
	Store interface {
		Read() raftfsm.View
		Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
	}
	Authenticate func(ctx context.Context, h http.Header, path string) (identity.Caller, error)
	// MayUse reports whether the token, the policies and emergency stops let the caller use anything of the upstream.
	MayUse func(identity.Caller, *raftfsm.Upstream, assertion.Call) bool
}

// Reserve answers a Request of the node from. An error that concerns only the request's caller wraps cluster.ErrRefused.
func (l *Leader) Reserve(ctx context.Context, from cluster.Peer, r Request) (Reply, error) {
	view, key := l.Store.Read(), raftfsm.CapKey{Kind: r.Kind, Name: r.Name}
	if view.Index() < r.Index { // a new leader may not have applied the token or the cap yet
		return Reply{}, cluster.ErrStale
	}
	if r.ID == 0 {
		return Reply{}, raftfsm.ErrInvalid
	}
	day, perDay := raftfsm.DayOf(time.Now()), PerDay(view, key)
	command := &raftfsm.ReserveCalls{
		Key: key, Day: day, Unused: r.Unused, UnusedOf: r.UnusedOf, Wanted: raftfsm.Reservation{Node: from.ID, ID: r.ID, Cap: perDay},
	}
	if r.Call != nil {
		if err := l.authorize(ctx, view, from, key, r.Call); err != nil {
			return Reply{}, fmt.Errorf("%w: %w", cluster.ErrRefused, err)
		}
		command.Wanted.Calls = max(1, perDay/blocksPerCap)
	}
	if command.HasEffect(l.Store.Read()) {
		if _, err := l.Store.Apply(ctx, command); err != nil {
			return Reply{}, err
		}
	}
	view = l.Store.Read()
	count := view.DailyCount(key, day)
	reply := Reply{Day: day, ValidFor: time.Until(day.End()), PerDay: PerDay(view, key), Reserved: count.Reserved, Index: view.Index()}
	if latest := count.LatestOf(from.ID); latest.ID == r.ID {
		reply.Calls = latest.Calls
	}
	return reply, nil
}

// authorize keeps an edge from spending the cap of a caller whose token it has not seen, or of an upstream that this caller may not use.
func (l *Leader) authorize(ctx context.Context, view raftfsm.View, from cluster.Peer, key raftfsm.CapKey, call *Call) error {
	caller, err := l.Authenticate(ctx, call.Header, call.Audience)
	if err != nil {
		return err
	}
	switch key {
	case raftfsm.CapKey{Kind: raftfsm.CapAgent, Name: caller.Agent.Name}, raftfsm.CapKey{Kind: raftfsm.CapUser, Name: caller.UserID()}:
		return nil
	case raftfsm.CapKey{Kind: raftfsm.CapUpstream, Name: call.Upstream},
		raftfsm.CapKey{Kind: raftfsm.CapTool, Name: raftfsm.ToolID(call.Upstream, call.Tool)}:
	default:
		return fmt.Errorf("the cap of %s does not apply to this call", key)
	}
	u, exists := view.Upstream(call.Upstream)
	if !exists || !l.MayUse(caller, u, call.Call) {
		return fmt.Errorf("%s may not use upstream %s", caller.Agent.Name, call.Upstream)
	}
	if node, ok := view.Node(from.ID); !from.IsVoter() && (!ok || !keyrings.MayOpen(u.Regions, node.Region)) {
		return fmt.Errorf("edge %s does not serve upstream %s", from.ID, u.Name)
	}
	return nil
}
