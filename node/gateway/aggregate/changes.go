package aggregate

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/access"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// changeDelay is how long to wait after a change before notifying a client, so that a burst of changes causes one notification.
	changeDelay = 250 * time.Millisecond
	minRetry    = 2 * time.Second
	// maxCheckInterval is how soon a change of the user's groups is noticed.
	maxCheckInterval = time.Minute
)

// listMethods returns the methods whose results a list_changed notification of one kind refers to.
func listMethods(list string) []string {
	if list == "resources" {
		return []string{"resources/list", "resources/templates/list"}
	}
	return []string{list + "/list"}
}

// suspicions collects the lists that upstreams may have changed, until the follower looks into them.
type suspicions struct {
	mu    sync.Mutex // protects lists
	lists map[upstreamList]bool
}

// upstreamList names an upstream's tools, prompts or resources.
type upstreamList struct{ upstream, list string }

func (s *subscription) suspect(upstream string, lists ...string) {
	s.suspicions.mu.Lock()
	defer s.suspicions.mu.Unlock()
	if s.suspicions.lists == nil {
		s.suspicions.lists = map[upstreamList]bool{}
	}
	for _, list := range lists {
		s.suspicions.lists[upstreamList{upstream, list}] = true
	}
	s.wakeFollower()
}

func (s *suspicions) take() (lists map[upstreamList]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lists, s.lists = s.lists, nil
	return lists
}

func (s *subscription) wakeFollower() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// follower sends list_changed when the listings that a client has differ from the present ones. A change of the policies is judged from the
// stored verdicts. It fetches a listing only if nothing else can tell: the upstream has announced a change or was edited, or the client's
// list lacked the upstream. It does not compare after every list, because an upstream whose list differs each time would then keep the
// client listing forever.
type follower struct {
	*subscription
	guard    *access.Guard
	followed map[followedKey]*followed
	next     time.Time // when to check again
}

type followedKey struct{ upstream, method string }

// followChanges notifies the client when the upstreams or items that it may see have changed. view is the state at which it subscribed.
func (s *subscription) followChanges(ctx context.Context, view raftfsm.View, listeners map[string]context.CancelFunc, guard *access.Guard) {
	f := &follower{subscription: s, guard: guard, followed: map[followedKey]*followed{}}
	defer s.aggregate.listings.Watch(s.req, f.wake)()
	version := selectionVersion(view, s.req)
	for retry.Sleep(ctx, changeDelay) == nil {
		view = s.aggregate.state.Read()
		watches, latest := configWatches(view), selectionVersion(view, s.req)
		isReselected := s.adjust(ctx, listeners) || latest != version
		version = latest
		for _, notification := range mcp.ListsChanged(s.req.Message.ID, f.check(ctx, isReselected)) {
			s.send(ctx, update{notification: notification})
		}
		f.await(ctx, watches)
	}
}

func configWatches(view raftfsm.View) []raftfsm.Watch {
	watches := []raftfsm.Watch{
		view.WatchUpstreams(), view.WatchPolicies(), view.WatchRoles(), view.WatchAgents(), view.WatchStops(), view.WatchToolsets(),
		view.WatchRedactions(),
	}
	for u := range view.Upstreams() {
		if u.Pin {
			return append(watches, view.WatchTools())
		}
	}
	return watches
}

func (f *follower) await(ctx context.Context, watches []raftfsm.Watch) {
	ctx, cancel := context.WithDeadline(ctx, f.next)
	defer cancel()
	for _, w := range watches {
		go func() {
			_ = w.Wait(ctx)
			cancel()
		}()
	}
	select {
	case <-f.wake:
	case <-ctx.Done():
	}
}

func (f *follower) checkAgainAt(t time.Time) {
	if t.Before(f.next) {
		f.next = t
	}
}

// check advances every followed listing, and returns the kinds of list that differ from the client's. isReselected means that the client
// has other upstreams or another tool set now, so that all of them do.
func (f *follower) check(ctx context.Context, isReselected bool) (changed []string) {
	a := f.aggregate
	f.next = time.Now().Add(maxCheckInterval)
	req, err := a.filters.Policies.Refresh(f.req)
	if err != nil {
		return nil // the caller's access has ended, and the request's guard is about to close the stream
	}
	usable, pinned, unused, suspected := a.Usable(req), a.pinnedTools(req), maps.Clone(f.followed), f.suspicions.take()
	for _, list := range f.lists {
		differs := isReselected
		var loaders []loader
		for _, method := range listMethods(list) {
			loaders = append(loaders, a.loader(req, f.guard, method))
		}
		for _, u := range usable {
			if list == "tools" && usesSearch(req) && !pinned.covers(u) {
				continue
			}
			isSuspect, isFollowed := suspected[upstreamList{u.Name, list}], false
			for _, l := range loaders {
				if item := f.follow(l, u); item != nil {
					delete(unused, followedKey{u.Name, l.method})
					isFollowed, differs = true, f.update(ctx, item, l, u, isSuspect, isReselected) || differs
				}
			}
			differs = differs || isSuspect && !isFollowed // the client may have listed at another node
		}
		if differs {
			changed = append(changed, list)
		}
	}
	for id := range unused {
		delete(f.followed, id)
	}
	return changed
}

// follow returns nil if a listing is of no interest to the client. Tools always are, because the client may have listed them at another
// node.
func (f *follower) follow(l loader, u *raftfsm.Upstream) *followed {
	id := followedKey{u.Name, l.method}
	if item := f.followed[id]; item != nil {
		return item
	}
	key := l.key(u)
	state := l.listings.State(key)
	if state.Served == (catalog.Served{}) && l.method != "tools/list" {
		return nil
	}
	item := &followed{
		key: key, isDue: !state.IsCurrent || state.Served.Current == 0,
		falseAlarms: retry.Backoff{Min: changeDelay, Max: maxCheckInterval}, ownDelays: retry.Backoff{Min: minRetry, Max: maxCheckInterval},
	}
	item.noteServed(state.Served, l.req.Client.SessionName != "")
	f.followed[id] = item
	return item
}

// update reports whether one listing differs from the client's, or may differ and cannot be compared.
func (f *follower) update(ctx context.Context, item *followed, l loader, u *raftfsm.Upstream, isSuspect, isReselected bool) (differs bool) {
	// The configuration comes first, because the latest list may be that of another client without a session.
	differs = item.noteConfiguration(l, u)
	item.noteServed(l.listings.State(item.key).Served, l.req.Client.SessionName != "")
	if isSuspect && item.isKnown && item.isCertain {
		item.isSuspect = true
	} else if isSuspect {
		differs, item.isKnown = true, false
	}
	if isReselected && item.isDue {
		item.isKnown = false // the client is about to list, and needs no second notification
	}
	return f.advance(ctx, item, l, u) || differs
}

func (f *follower) wakeWhenDone(ctx context.Context, fetch *catalog.Fetch) {
	select {
	case <-fetch.Done:
		f.wakeFollower()
	case <-ctx.Done():
	}
}
