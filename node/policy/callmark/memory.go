// Package callmark remembers callers' earlier calls in the replicated state, for the deny rules that have `after`.
//
// Before a node forwards a call that such a rule names, and again before it delivers anything that the call has brought, it has the leader
// commit a mark. A mark covers further uses of its item for a span, which is a tenth of the rule's window, so a busy caller causes few
// writes. Before a node lets a call pass that a rule guards, it catches up with the leader's commit index. So no call that begins after the
// data was delivered can miss the mark, at any node. Without a leader, both steps fail. Only the leader's clock dates marks.
package callmark

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// leaderTimeout is how long a write or a read waits for a leader. It covers an election.
	leaderTimeout = 10 * time.Second
	// maxWrites is how often one use asks the leader for a mark that is still current when it arrives.
	maxWrites = 4
)

// Config holds the dependencies of a Memory.
type Config struct {
	Read func() raftfsm.View
	// Ask sends a Request to the leader.
	Ask func(context.Context, Request) (Reply, error)
	// CatchUp blocks until the local state includes every write committed before the call.
	CatchUp func(context.Context) error
	// Skew returns how far the leader's clock is ahead of this node's.
	Skew func() time.Duration
}

// Memory is one node's access to the marks. It is safe for concurrent use.
type Memory struct {
	cfg    Config
	reads  *sharedReads
	writes task.Flights[Reply]
	// committed holds the leader's replies until the local state has them, which on an edge that follows the log takes a poll.
	committed lru.Cache[markKey, raftfsm.CallMark]
}

type markKey struct {
	agent, user, workload string
	item                  raftfsm.MarkedItem
}

// New returns a Memory.
func New(cfg Config) *Memory {
	return &Memory{
		cfg: cfg, reads: newSharedReads(cfg.CatchUp),
		committed: lru.New[markKey, raftfsm.CallMark](lru.Limits{Entries: 10_000, TTL: time.Minute}),
	}
}

// Caller is an agent with its user or workload, if it has one, and the token that proves them to the leader.
type Caller struct {
	Agent string `json:"agent"`
	User  string `json:"user,omitempty"`
	// Workload is the workload's RepositoryKey, so that another branch or run does not shed its marks.
	Workload string                  `json:"workload,omitempty"`
	Token    identity.ForwardedToken `json:"token"`
}

// marksIn returns the stored marks that cover the caller's uses. The result must not be modified.
func (c Caller) marksIn(view raftfsm.View) []raftfsm.CallMark {
	marks := view.CallMarks(c.Agent, c.User)
	return append(slices.Clip(marks), view.WorkloadCallMarks(c.Agent, c.Workload)...)
}

// Remember returns once a committed mark covers the present use of the items, as far as the enforced rules of a version name them. The
// marks that only rules in shadow mode need are written in the background, and may be lost.
func (m *Memory) Remember(ctx context.Context, rules policy.Version, caller Caller, items []raftfsm.MarkedItem) error {
	// A mark's span can end while the leader's reply is on its way, and the rule's window would then begin before the use.
	for writes := 0; ; writes++ {
		view := m.cfg.Read()
		needed, optional := m.findUnmarked(view, rules, caller, items)
		if optional != nil {
			m.startWrite(Request{Caller: caller, Uses: optional, Index: view.Index()})
		}
		if needed == nil {
			return nil
		}
		if writes == maxWrites {
			return errors.New("the leader answers too slowly for the rule's window")
		}
		if err := m.write(ctx, Request{Caller: caller, Uses: needed, Index: view.Index()}); err != nil {
			return err
		}
	}
}

// Covers reports whether the items can be used now without a new mark.
func (m *Memory) Covers(rules policy.Version, caller Caller, items []raftfsm.MarkedItem) bool {
	needed, _ := m.findUnmarked(m.cfg.Read(), rules, caller, items)
	return needed == nil
}

// findUnmarked returns the uses that no mark covers: those that an enforced rule names, and those that only a rule in shadow mode does.
func (m *Memory) findUnmarked(view raftfsm.View, rules policy.Version, caller Caller, items []raftfsm.MarkedItem) (needed, optional []Use) {
	stored := caller.marksIn(view)
	now := time.Now()
	leaderTime := now.Add(m.cfg.Skew()).UnixMilli()
	isMissing := func(item raftfsm.MarkedItem, window time.Duration) bool {
		covers := func(mark raftfsm.CallMark) bool { return mark.Covers(item, leaderTime, spanOf(window)) }
		if window == 0 || slices.ContainsFunc(stored, covers) {
			return false
		}
		mark, ok := m.committed.Get(markKey{caller.Agent, caller.User, caller.Workload, item})
		return !ok || !covers(mark)
	}
	for _, item := range items {
		windows := rules.WindowsOf(item, now)
		switch item = item.Storable(); {
		case isMissing(item, windows.Enforced):
			needed = append(needed, Use{Item: item, Window: windows.Enforced, Span: windows.Enforced})
		case isMissing(item, windows.Shadow):
			optional = append(optional, Use{Item: item, Window: windows.Shadow, Span: max(windows.Shadow, windows.Enforced)})
		}
	}
	return needed, optional
}

// MarkedAt returns the items of an upstream that a caller has marks for, as far as this node knows.
func (m *Memory) MarkedAt(caller Caller, upstream string) (items []raftfsm.MarkedItem) {
	for _, mark := range caller.marksIn(m.cfg.Read()) {
		if mark.Item.Upstream == upstream {
			items = append(items, mark.Item)
		}
	}
	return items
}

// Recall returns the marks that this node knows of a request's caller, with their times converted to this node's clock.
func (m *Memory) Recall(r *policy.Request) []raftfsm.CallMark {
	marks := policy.MarksOf(m.cfg.Read(), r)
	skew := m.cfg.Skew().Milliseconds()
	for i := range marks {
		marks[i].Time -= skew
	}
	return marks
}

// CatchUp blocks until Recall knows every mark that was committed before the call.
func (m *Memory) CatchUp(ctx context.Context) error { return m.reads.await(ctx) }

func (m *Memory) write(ctx context.Context, r Request) error {
	select {
	case result := <-m.startWrite(r):
		if result.Shared && errors.Is(result.Err, cluster.ErrRefused) { // the leader may have refused another token of the caller
			_, err := m.ask(r)
			return err
		}
		return result.Err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// startWrite lets the calls that need the same marks share one request, which therefore does not end with any of them.
func (m *Memory) startWrite(r Request) <-chan singleflight.Result {
	return m.writes.DoChan(r.key(), func() (Reply, error) { return m.ask(r) })
}

func (m *Memory) ask(r Request) (Reply, error) {
	ctx, cancel := context.WithTimeout(context.Background(), leaderTimeout)
	defer cancel()
	reply, err := m.cfg.Ask(ctx, r)
	for isLeaderChange(err) && retry.Sleep(ctx, 100*time.Millisecond) == nil {
		reply, err = m.cfg.Ask(ctx, r)
	}
	if err != nil {
		return Reply{}, fmt.Errorf("commit the mark of a call: %w", err)
	}
	for i := range min(len(r.Uses), len(reply.Marks)) {
		m.committed.Put(markKey{r.Caller.Agent, r.Caller.User, r.Caller.Workload, r.Uses[i].Item}, reply.Marks[i])
	}
	return reply, nil
}

func isLeaderChange(err error) bool {
	return errors.Is(err, cluster.ErrUnknownOutcome) || errors.Is(err, cluster.ErrNotLeader) || errors.Is(err, cluster.ErrStale)
}

// spanOf returns the span, in milliseconds, of a mark for a rule with that window.
func spanOf(window time.Duration) int64 { return window.Milliseconds() / raftfsm.SpansPerWindow }
