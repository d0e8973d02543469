package aggregate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// minGapInterval limits how often a watcher lists the tools of an upstream that ends every stream at once.
const minGapInterval = 30 * time.Second

var errNoMember = errors.New("no client of this watcher has access any more")

// watcher is the listener for one watcherKey. It only signals that a list may have changed, and passes on no content. It is opened, and
// audited, as a request of one member, but lasts until the last member has left.
type watcher struct {
	all    *watchers
	key    watcherKey
	heard  heard
	cancel context.CancelFunc
	// ready ends when the upstream has accepted or refused the first stream, or has taken too long.
	ready    context.Context
	setReady context.CancelFunc
	members  int // protected by watchers.mu

	hasOpened bool
	reopened  chan struct{} // signals that changes may have been missed between two streams
}

func startWatcher(all *watchers, key watcherKey) *watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &watcher{all: all, key: key, cancel: cancel, reopened: make(chan struct{}, 1)}
	w.ready, w.setReady = context.WithTimeout(ctx, handshakeTimeout)
	task.Go(func() { task.Keep(ctx, w.closeGaps) })
	task.Go(func() {
		if u, ok := all.aggregate.state.Read().Upstream(key.upstream); ok { // otherwise its members are about to leave
			all.aggregate.keepListening(ctx, u, w)
		}
	})
	return w
}

// subscriptions returns the members, in no particular order.
func (w *watcher) subscriptions() (members []*subscription) {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	for s, joined := range w.all.joined {
		i, ok := slices.BinarySearchFunc(joined, w.key.upstream, func(other *watcher, name string) int {
			return strings.Compare(other.key.upstream, name)
		})
		if ok && joined[i] == w {
			members = append(members, s)
		}
	}
	return members
}

// anyMember returns the request of a member that may use the upstream, with the watcher's capabilities and without a session.
func (w *watcher) anyMember(u *raftfsm.Upstream) (*pipeline.Request, error) {
	policies := w.all.aggregate.filters.Policies
	for _, s := range w.subscriptions() {
		req, err := policies.Refresh(s.req.WithoutMessage())
		isActive := err == nil && !req.Caller.Paused
		if isActive && !isPersonal(u) && req.VisibleCaller(u) == w.key.visible && policies.MayUse(req, u) {
			req.Client.SessionName = ""
			req.Client.Capabilities = pipeline.NormalizedCapabilities(jsontext.Value(w.key.capabilities))
			return req, nil
		}
	}
	return nil, errNoMember
}

func (w *watcher) request(u *raftfsm.Upstream) (*pipeline.Request, error) {
	req, err := w.anyMember(u)
	if err != nil {
		return nil, err
	}
	params := mcp.Object{{Name: "notifications", Value: mcp.ListenFilter(mcp.ChangingLists(), nil, nil).JSON()}}
	sub, err := req.NewSubrequest(u, jsontext.Value("1"), "subscriptions/listen", params)
	if err == nil {
		sub.Watch = new(pipeline.Watch)
	}
	return sub, err
}

func (w *watcher) opened() {
	if w.hasOpened {
		select {
		case w.reopened <- struct{}{}:
		default:
		}
		return
	}
	w.hasOpened = true
	w.heard.noteGap(w.all.aggregate.catalog.Changes.Now())
	w.wakeMembers()
}

// closeGaps runs until ctx ends, and handles each reopening of the watcher's stream, before which a change may have been missed.
//
// Many proxies cut every quiet stream after a minute, and waking all members each time would be costly. So closeGaps fetches the tools
// once, and wakes the members only if those may have changed. Otherwise it just records the gap, for their next regular check. For an
// upstream in another region it does not even do that, because each member would have to fetch its own lists from there.
func (w *watcher) closeGaps(ctx context.Context) {
	var lastHash string
	var lastGap catalog.Moment
	for {
		select {
		case <-w.reopened:
		case <-ctx.Done():
			return
		}
		gap := w.all.aggregate.catalog.Changes.Now()
		hash, isLocal := w.hashTools(ctx, gap)
		mayDiffer := hash == "" || hash != lastHash || w.heard.last("tools").announced > lastGap
		if mayDiffer || isLocal {
			w.heard.noteGap(gap)
		}
		if mayDiffer {
			for _, list := range mcp.ChangingLists() { // ends the ttlMs of the cached lists, for the clients that do not listen
				w.all.aggregate.catalog.Changes.Announce(w.key.upstream, list)
			}
			w.wakeMembers()
		}
		lastHash, lastGap = hash, gap
		if retry.Sleep(ctx, minGapInterval) != nil {
			return
		}
	}
}

// hashTools returns the hash of the upstream's tools after a gap, or "" if that is not known.
func (w *watcher) hashTools(ctx context.Context, gap catalog.Moment) (hash string, isLocal bool) {
	a := w.all.aggregate
	u, ok := a.state.Read().Upstream(w.key.upstream)
	if !ok {
		return "", false
	}
	req, err := w.anyMember(u)
	if err != nil {
		return "", false
	}
	r := a.newReader(req, nil)
	t := r.targetWith(u, a.upstreams.IsLocal(u), byAll)
	q := r.query(t, "tools/list")
	q.Changed, q.Cause = gap, catalog.AfterGap
	fetch, _ := a.catalog.Entries.Fetch(ctx, q, r.fetcher(t, q, 0))
	switch <-fetch.Done; {
	case fetch.Err != nil, fetch.AsOf < gap:
		return "", t.isLocal
	case fetch.List.Filtered != nil:
		return fetch.List.Filtered.Original, t.isLocal
	}
	return string(fetch.List.Digest[:]), t.isLocal
}

func (w *watcher) wakeMembers() {
	for _, s := range w.subscriptions() {
		s.wakeDetector()
	}
}

func (w *watcher) changed(list string, at catalog.Moment) {
	w.heard.noteAnnouncement(list, at)
	w.wakeMembers()
}

func (w *watcher) received(m *mcp.Message, _ []byte) {
	if m.Method == mcp.MethodAcknowledged {
		w.setReady()
	}
}

func (w *watcher) ended() { w.setReady() }
