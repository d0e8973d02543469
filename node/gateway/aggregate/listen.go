package aggregate

import (
	"context"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// changeDelay is how long to wait after a change before notifying a client, so that a burst of changes causes one notification.
const changeDelay = 250 * time.Millisecond

// subscription serves one client's subscriptions/listen stream. While the client is idle it runs in the request's goroutine alone, and
// holds nothing at any upstream: shared watchers signal that a list may have changed, and its detector finds out whether it has. It has a
// stream of its own only to the upstreams at which the client subscribes, has a session, or uses its own credential.
type subscription struct {
	*Aggregate
	req   *pipeline.Request
	lists []string
	// uris and tasks hold the resources and tasks to which the client subscribes, by upstream and as that upstream names them.
	uris, tasks map[string][]string

	own     map[string]*ownStream // by upstream
	updates chan update           // from those streams; only the request's goroutine writes to the client

	wake chan struct{}
}

// update is a notification from an upstream or, if isFirst is set, the sign that the upstream has acknowledged the subscription or failed
// to.
type update struct {
	notification []byte
	isFirst      bool
	// uris and tasks are the resources and tasks for which the upstream has accepted the subscription.
	uris, tasks []string
}

func (a *Aggregate) newSubscription(req *pipeline.Request) *subscription {
	s := &subscription{
		Aggregate: a, req: req, lists: mcp.ListenedLists(req.Message.Filter), uris: map[string][]string{}, tasks: map[string][]string{},
		own: map[string]*ownStream{}, updates: make(chan update), wake: make(chan struct{}, 1),
	}
	for _, prefixed := range req.Message.Subscriptions {
		if upstream, uri, ok := prefix.SplitURI(prefixed); ok {
			s.uris[upstream] = append(s.uris[upstream], uri)
		}
	}
	for _, task := range req.Tasks {
		upstream, _, _ := prefix.SplitName(task.Tool)
		s.tasks[upstream] = append(s.tasks[upstream], task.ID)
	}
	return s
}

func (a *Aggregate) listen(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := out.Open(); err != nil {
		return err
	}
	s := a.newSubscription(req)
	a.watchers.add(s)
	defer a.watchers.remove(s)
	usable := a.Usable(req)
	changes := s.newDetector(out.Guard, usable)
	defer changes.row.Close()
	changes.redeemUseReceipts(usable)
	watchers := s.adjust(ctx, req, usable)

	f := a.filters.For(req, &out.Outcome, nil)
	notifications := s.acknowledge(ctx, watchers)
	timer, isWoken := time.NewTimer(changeDelay), true
	defer timer.Stop()
	sentID := ""
	for {
		if err := sendAll(notifications, &f, out); err != nil {
			return err
		}
		notifications = nil
		if id := changes.resumption.eventID; id != sentID {
			if err := out.Send(mcp.Event{ID: id, HasID: true}); err != nil {
				return err
			}
			sentID = id
		}
		select {
		case u := <-s.updates:
			if !u.isFirst {
				notifications = [][]byte{u.notification}
			}
		case <-s.wake:
			if !isWoken {
				isWoken = true
				timer.Reset(changeDelay)
			}
		case <-timer.C:
			notifications = mcp.ListsChanged(req.Message.ID, changes.check(ctx))
			isWoken = false
			timer.Reset(max(time.Until(changes.next), changeDelay))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func sendAll(notifications [][]byte, f *filter.Filter, out *pipeline.Response) error {
	for _, body := range notifications {
		m, err := mcp.ParseLenient(body)
		if err == nil {
			body, err = f.TaskNotification(m, body)
		}
		if err == nil && body != nil {
			err = out.SendMessage(body)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// acknowledge waits a few seconds for the upstreams to accept or refuse the client's own streams and the watchers. It returns the
// merged acknowledgement, followed by the notifications that arrived meanwhile. Subscriptions to list changes are always accepted, because
// the gateway itself sends those when upstreams are added or removed.
func (s *subscription) acknowledge(ctx context.Context, watchers []*watcher) [][]byte {
	var uris, tasks []string
	var early [][]byte
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	for count := len(s.own); count > 0 && ctx.Err() == nil && len(early) < pageSize; {
		select {
		case u := <-s.updates:
			uris = append(uris, u.uris...)
			tasks = append(tasks, u.tasks...)
			if u.isFirst {
				count--
			} else {
				early = append(early, u.notification)
			}
		case <-ctx.Done():
		}
	}
	for _, w := range watchers {
		select {
		case <-w.ready.Done():
		case <-ctx.Done():
		}
	}
	return slices.Insert(early, 0, mcp.Acknowledgement(s.req.Message.ID, mcp.ListenFilter(s.lists, uris, tasks)))
}

func (s *subscription) send(ctx context.Context, u update) {
	select {
	case s.updates <- u:
	case <-ctx.Done():
	}
}

func (s *subscription) wakeDetector() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// adjust joins the watchers and starts the streams that the client needs now, and ends the others. It returns the watchers. current is the
// request with the caller's present groups.
func (s *subscription) adjust(ctx context.Context, current *pipeline.Request, usable []*raftfsm.Upstream) []*watcher {
	keys, capabilities := make([]watcherKey, 0, len(usable)), string(current.Capabilities())
	isWanted := map[string]bool{}
	for _, u := range usable {
		// A subscription counts as use, because it may open an upstream session that remains after the subscription has ended.
		if s.isSubscribed(u) && !s.isInUse(current, u) {
			s.noteUse(current, u, true)
		}
		if s.needsOwnStream(current, u) {
			isWanted[u.Name] = true
			s.startOwn(ctx, u)
		}
		// Personal upstreams get no watcher, because each idle user would need their own. Nor does a user who must sign in again, who has
		// no list that could change.
		if len(s.lists) > 0 && !isPersonal(u) && !current.Caller.Paused {
			keys = append(keys, watcherKey{u.Name, current.VisibleCaller(u), capabilities})
		}
	}
	for name, own := range s.own {
		if !isWanted[name] {
			own.cancel()
			delete(s.own, name)
		}
	}
	return s.watchers.join(s, keys)
}

func (s *subscription) isSubscribed(u *raftfsm.Upstream) bool {
	return len(s.uris[u.Name])+len(s.tasks[u.Name]) > 0 && len(s.filterFor(u, nil)) > 0
}

// needsOwnStream reports whether the client subscribes at an upstream, or has lately called it through any node. Following the lists is
// no reason to displace the session's holder, whose next call would take the session back.
func (s *subscription) needsOwnStream(current *pipeline.Request, u *raftfsm.Upstream) bool {
	if s.isSubscribed(u) {
		return true
	}
	if len(s.lists) == 0 {
		return false
	}
	if holder := s.upstreams.HolderOf(current, u); holder != "" {
		return !s.upstreams.WouldDisplace(holder, current, u)
	}
	return s.isInUse(current, u)
}

// filterFor returns the subscription to request from one upstream. It omits resources that the caller may not read, because any of them
// would get the whole request denied.
func (s *subscription) filterFor(u *raftfsm.Upstream, lists []string) mcp.Object {
	selected := scopeOf(s.state.Read(), s.req)
	uris := slices.DeleteFunc(slices.Clone(s.uris[u.Name]), func(uri string) bool {
		_, isIncluded := selected.find(toolset.Resource, u, uri)
		return !isIncluded || !s.filters.Policies.MayRead(s.req, u, uri)
	})
	return mcp.ListenFilter(lists, uris, s.tasks[u.Name])
}

// startOwn opens a stream of the client's own to an upstream, unless there is one.
func (s *subscription) startOwn(ctx context.Context, u *raftfsm.Upstream) {
	if s.own[u.Name] != nil {
		return
	}
	own := &ownStream{subscription: s, upstream: u.Name, began: time.Now()}
	own.ctx, own.cancel = context.WithCancel(ctx)
	s.own[u.Name] = own
	task.Go(func() { s.keepListening(own.ctx, u, own) })
}
