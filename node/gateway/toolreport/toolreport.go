// Package toolreport stores the tool definitions that upstreams list in the replicated state. Policies rely on them, and operators approve
// them.
package toolreport

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// path is the leader's endpoint for reports. Policies rely on the definitions, so an edge has a voter repeat the list request instead of
// reporting, unless no voter can: see reportsItself.
const path = "/tools/seen"

const (
	// minInterval is the time between two reports for one upstream, so that an upstream whose tools keep changing cannot fill the Raft log.
	minInterval = 10 * time.Second
	// awaitedInterval replaces minInterval while an administrator waits. It is not zero, because a team may list its own upstream in a loop.
	awaitedInterval = time.Second
	timeout         = 10 * time.Second
	maxSchemas      = 512 << 10 // bytes in one report
	maxDescriptions = 512 << 10 // bytes in one report
	// toolsPerCommand and gonePerCommand keep Raft commands small.
	toolsPerCommand, gonePerCommand = 16, 256
)

// Reporter sends new and changed tool definitions to the leader.
type Reporter struct {
	Config
	sendToLeader func(context.Context, report) (struct{}, error)
	added        chan struct{} // wakes Run

	mu      sync.Mutex         // protects the following
	waiting map[string]*report // by upstream
	sending map[string]*report // by upstream
}

// Config holds the dependencies of a Reporter.
type Config struct {
	Cluster *cluster.Node
	IsVoter func() bool
	// Peer returns a handler that forwards requests to another node.
	Peer   func(id string) http.Handler
	Logger *slog.Logger
}

// New returns a Reporter. It must be called before the cluster starts.
func New(c Config) *Reporter {
	t := &Reporter{Config: c, added: make(chan struct{}, 1), waiting: map[string]*report{}, sending: map[string]*report{}}
	route := rpc.ForMembers(path, rpc.MaxMessage, rpc.PerSecond(2, 500))
	t.sendToLeader = cluster.AskLeader(c.Cluster, route, t.commit)
	return t
}

// Seen queues tool definitions for the next report. It implements filter.ToolReporter. The first definition of a tool is always reported,
// because it may become the approved one. If the tool changes while that is queued, its latest definition follows in the next report.
func (t *Reporter) Seen(u *raftfsm.Upstream, tools []raftfsm.Tool, gone []string, request *http.Request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.waiting[u.Name]
	if r == nil {
		r = newReport(u.Name, request)
		t.waiting[u.Name] = r
	}
	for _, tool := range tools {
		r.add(tool)
	}
	if len(gone) > 0 {
		r.Gone = gone // the latest list counts
	}
	t.wake()
}

func (t *Reporter) wake() {
	select {
	case t.added <- struct{}{}:
	default:
	}
}

// IsPending implements filter.ToolReporter.
func (t *Reporter) IsPending(upstream, tool string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.waiting[upstream].has(tool) || t.sending[upstream].has(tool)
}

// Await hastens the reports that are queued for an upstream, and waits a few seconds at most until the local state has them.
func (t *Reporter) Await(ctx context.Context, upstream string) {
	const longest, interval = 3 * time.Second, 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	t.expedite(upstream)
	for range retry.Poll(ctx, interval) {
		t.mu.Lock()
		isQueued := t.waiting[upstream] != nil || t.sending[upstream] != nil
		t.mu.Unlock()
		if !isQueued {
			_ = t.Cluster.CatchUp(ctx) // if this fails, the tools arrive a moment later
			return
		}
	}
}

func (t *Reporter) expedite(upstream string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for r := t.waiting[upstream]; r != nil; r = r.next {
		r.isAwaited = true
	}
	t.wake()
}

// Run sends the queued reports until ctx ends, at most one per upstream and minInterval, or awaitedInterval.
func (t *Reporter) Run(ctx context.Context) {
	last := map[string]time.Time{}
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		select {
		case <-t.added:
		case <-again.C:
		case <-ctx.Done():
			return
		}
		due, left := t.takeDue(last)
		health.ReportJob(ctx, nil) // a lost report is made again at the next tools/list
		for _, r := range due {
			last[r.Upstream] = time.Now()
			t.send(ctx, *r)
			t.mu.Lock()
			delete(t.sending, r.Upstream)
			t.mu.Unlock()
		}
		if left {
			again.Reset(awaitedInterval / 10)
		}
	}
}

// takeDue removes and returns the reports that may be sent now. left is true if others remain queued.
func (t *Reporter) takeDue(last map[string]time.Time) (due []*report, left bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(last, func(_ string, at time.Time) bool { return time.Since(at) > minInterval })
	for name, r := range t.waiting {
		if at, soon := last[name]; !soon || (r.isAwaited && time.Since(at) >= awaitedInterval) {
			due = append(due, r)
			t.sending[name] = r
			t.waiting[name] = r.next
			if r.next == nil {
				delete(t.waiting, name)
			}
		}
	}
	return due, len(t.waiting) > 0
}

func (t *Reporter) send(ctx context.Context, r report) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if !t.IsVoter() && !reportsItself(t.Cluster.Read(), t.Cluster.ID(), r.Upstream) {
		t.repeatOnVoter(ctx, r)
		return
	}
	for len(r.Tools)+len(r.Gone) > 0 && ctx.Err() == nil {
		if _, err := t.sendToLeader(ctx, r.takeCommand()); err != nil {
			t.Logger.Debug("cannot report a server's tool definitions to the leader", "upstream", r.Upstream, "error", err)
		}
	}
}

// reportsItself reports whether an edge's word counts for an upstream's tools.
func reportsItself(view raftfsm.View, edge, upstream string) bool {
	u, ok := view.Upstream(upstream)
	return ok && mayEdgeReport(view.Nodes(), edge, u)
}

// mayEdgeReport reports whether an upstream is confined to regions without a voter that include the edge's. Only edges contact such an
// upstream, so the cluster would otherwise never learn its tools.
func mayEdgeReport(nodes iter.Seq[*raftfsm.Node], edge string, u *raftfsm.Upstream) bool {
	isInRegions := false
	for n := range nodes {
		if n.Removed() || !slices.Contains(u.Regions, n.Region) {
			continue
		}
		if n.Role == raftfsm.RoleVoter {
			return false
		}
		isInRegions = isInRegions || n.ID == edge
	}
	return isInRegions
}

// repeatOnVoter repeats the client's request, with the client's token, on a voter in one of the upstream's regions. That voter then sees
// and reports the definitions itself.
func (t *Reporter) repeatOnVoter(ctx context.Context, r report) {
	u, ok := t.Cluster.Read().Upstream(r.Upstream)
	if !ok {
		return
	}
	for _, m := range t.Cluster.Members() {
		if m.Voter && m.Healthy() && (len(u.Regions) == 0 || slices.Contains(u.Regions, m.Record.Region)) {
			t.Peer(m.Record.ID).ServeHTTP(discardWriter{}, r.request.WithContext(ctx))
			return
		}
	}
	t.Logger.Debug("no voter is available to list a server's tools", "upstream", r.Upstream)
}

// discardWriter is an http.ResponseWriter that discards the response.
type discardWriter struct{}

// Header implements http.ResponseWriter.
func (discardWriter) Header() http.Header { return http.Header{} }

// Write implements http.ResponseWriter.
func (discardWriter) Write(p []byte) (int, error) { return len(p), nil }

// WriteHeader implements http.ResponseWriter.
func (discardWriter) WriteHeader(int) {}

// commit runs on the leader. It commits a report, and logs the tools whose definitions have changed.
func (t *Reporter) commit(ctx context.Context, from cluster.Peer, r report) (struct{}, error) {
	view := t.Cluster.Read()
	if !from.IsVoter() && (!reportsItself(view, from.ID, r.Upstream) || len(r.Tools) > toolsPerCommand || len(r.Gone) > gonePerCommand) {
		return struct{}{}, fmt.Errorf("%w: edge %s may not report the tools of server %s", cluster.ErrRefused, from.ID, r.Upstream)
	}
	var changed []string
	for _, tool := range r.Tools {
		if known, ok := view.Tool(r.Upstream, tool.Name); (ok && string(known.Digest) != string(tool.Digest)) ||
			(!ok && view.IsPinClosed(r.Upstream)) {
			changed = append(changed, tool.Name)
		}
	}
	if len(changed) > 0 {
		t.Logger.Warn(
			"a server has changed the definition of tools: `sallyport tool list` shows those that are not approved", "upstream", r.Upstream,
			"tools", changed,
		)
	}
	command := &raftfsm.PutTools{Time: time.Now().UnixMilli(), Upstream: r.Upstream, Tools: storable(view, r), Gone: r.Gone}
	_, err := t.Cluster.Apply(ctx, command)
	return struct{}{}, err
}

// storable returns a report's tools. If the report omitted a schema or description because of its size limits,
// the stored one is kept.
func storable(view raftfsm.View, r report) []raftfsm.Tool {
	tools := slices.Clone(r.Tools)
	for i := range tools {
		tool := &tools[i]
		if known, ok := view.ToolRecord(r.Upstream, tool.Name); ok && string(known.Digest) == string(tool.Digest) {
			tool.Description = cmp.Or(tool.Description, known.Description)
			if len(tool.InputSchema) == 0 {
				tool.InputSchema = known.InputSchema
			}
		}
	}
	return tools
}
