package aggregate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// minRelisten is the shortest time between two attempts to open a notification stream to an upstream.
const minRelisten = 5 * time.Second

// subscription merges the notifications of all usable upstreams into one subscriptions/listen stream. One goroutine per upstream sends to
// the updates channel, and only the request's own goroutine writes to the client.
type subscription struct {
	aggregate *Aggregate
	req       *pipeline.Request
	lists     []string
	// uris and tasks hold the resources and tasks to which the client subscribes, by upstream and as that upstream names them.
	uris, tasks map[string][]string
	updates     chan update
	suspicions  suspicions
	wake        chan struct{} // wakes the follower
}

// update is a notification from an upstream or, if isFirst is set, the sign that the upstream has acknowledged the subscription or failed
// to.
type update struct {
	notification []byte
	isFirst      bool
	// uris and tasks are the resources and tasks for which the upstream has accepted the subscription.
	uris, tasks []string
}

func (a *Aggregate) listen(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &subscription{
		aggregate: a, req: req, lists: mcp.ListenedLists(req.Message.Filter),
		uris: map[string][]string{}, tasks: map[string][]string{}, updates: make(chan update), wake: make(chan struct{}, 1),
	}
	view := a.state.Read()
	for _, prefixed := range req.Message.Subscriptions {
		if upstream, uri, ok := prefix.SplitURI(prefixed); ok {
			s.uris[upstream] = append(s.uris[upstream], uri)
		}
	}
	for _, task := range req.Tasks {
		upstream, _, _ := prefix.SplitName(task.Tool)
		s.tasks[upstream] = append(s.tasks[upstream], task.ID)
	}
	if err := out.Open(); err != nil {
		return err
	}
	listeners := map[string]context.CancelFunc{}
	s.adjust(ctx, listeners)
	count := len(listeners)
	go s.followChanges(ctx, view, listeners, out.Guard)

	notifications := s.acknowledge(ctx, count)
	f := a.filters.For(req, &out.Outcome, nil)
	for {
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
		select {
		case u := <-s.updates:
			if notifications = notifications[:0]; !u.isFirst {
				notifications = append(notifications, u.notification)
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// acknowledge waits up to fanOutTimeout for count upstreams to accept or refuse the subscription. It returns the merged acknowledgement,
// followed by the notifications that arrived meanwhile. Subscriptions to list changes are always accepted, because the gateway itself sends
// those when upstreams are added or removed.
func (s *subscription) acknowledge(ctx context.Context, count int) [][]byte {
	var uris, tasks []string
	var early [][]byte
	ctx, cancel := context.WithTimeout(ctx, fanOutTimeout)
	defer cancel()
	for count > 0 && ctx.Err() == nil && len(early) < pageSize {
		select {
		case u := <-s.updates:
			if uris, tasks = append(uris, u.uris...), append(tasks, u.tasks...); u.isFirst {
				count--
			} else {
				early = append(early, u.notification)
			}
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

// adjust starts and stops listeners so that there is one for each upstream that the caller may use now. It reports whether any changed.
func (s *subscription) adjust(ctx context.Context, listeners map[string]context.CancelFunc) (changed bool) {
	current, err := s.aggregate.filters.Policies.Refresh(s.req)
	if err != nil {
		return false // the caller's access has ended, and the request's guard is about to close the stream
	}
	unwanted := maps.Clone(listeners)
	for _, u := range s.aggregate.Usable(current) {
		delete(unwanted, u.Name)
		if listeners[u.Name] == nil && len(s.filterFor(u)) > 0 {
			one, cancel := context.WithCancel(ctx)
			listeners[u.Name], changed = cancel, true
			go s.listenTo(one, u)
		}
	}
	for name, cancel := range unwanted {
		cancel()
		delete(listeners, name)
	}
	return changed || len(unwanted) > 0
}

// filterFor returns the subscription to request from one upstream. It omits resources that the caller may not read, because any of them
// would get the whole request denied.
func (s *subscription) filterFor(u *raftfsm.Upstream) mcp.Object {
	selected := scopeOf(s.aggregate.state.Read(), s.req)
	uris := slices.DeleteFunc(slices.Clone(s.uris[u.Name]), func(uri string) bool {
		_, isIncluded := selected.find(toolset.Resource, u, uri)
		return !isIncluded || !s.aggregate.filters.Policies.MayRead(s.req, u, uri)
	})
	return mcp.ListenFilter(s.lists, uris, s.tasks[u.Name])
}

// listenTo keeps a notification stream open to one upstream until ctx ends. An upstream that returns from an outage may have other tools.
func (s *subscription) listenTo(ctx context.Context, u *raftfsm.Upstream) {
	const method = "subscriptions/listen"
	isFirst, wasDown, retries := true, false, s.aggregate.retries
	for ctx.Err() == nil {
		if current, ok := s.aggregate.state.Read().Upstream(u.Name); ok {
			u = current
		}
		began, delay := time.Now(), minRelisten
		receiver := pipeline.Receiver{
			OnOpen: func() error {
				if retries.Record(s.req, u, method, nil); wasDown {
					s.suspect(u.Name, s.lists...)
				}
				return nil
			},
			OnMessage: func(body []byte) error {
				isFirst = s.forward(ctx, u.Name, body, isFirst)
				return nil
			},
		}
		switch err := s.listenOnce(ctx, u.Name, &receiver); {
		case receiver.IsOpen(), ctx.Err() != nil:
			wasDown = false
		case pipeline.IsMethodNotFound(err): // the upstream does not support notifications, so ask again only rarely
			wasDown, delay = false, catalog.MaxListTTL
			retries.Record(s.req, u, method, nil)
		default:
			wasDown = true
			retries.Record(s.req, u, method, cmp.Or(err, pipeline.ErrNoReply))
		}
		if isFirst {
			isFirst = false
			s.send(ctx, update{isFirst: true})
		}
		// The delay counts from when the stream was opened, so a long-lived stream is reopened at once and even a short outage is noticed.
		if retry.Sleep(ctx, delay-time.Since(began)) == nil && wasDown {
			retries.AwaitTurn(ctx, s.req, u, method, nil)
		}
	}
}

func (s *subscription) listenOnce(ctx context.Context, upstream string, receiver *pipeline.Receiver) error {
	u, ok := s.aggregate.state.Read().Upstream(upstream)
	if !ok {
		return pipeline.NoUpstream(upstream)
	}
	current, err := s.aggregate.filters.Policies.Refresh(s.req)
	if err != nil {
		return err
	}
	sub, err := current.NewSubrequest(u, s.req.Message.ID, "subscriptions/listen",
		mcp.Object{{Name: "notifications", Value: s.filterFor(u).JSON()}})
	if err == nil {
		err = s.aggregate.upstreams.Subrequest(ctx, sub, receiver)
	}
	if err == nil {
		_, err = receiver.Result()
	}
	return err
}

// forward passes on one message from an upstream. It returns whether the upstream's first acknowledgement is still outstanding.
func (s *subscription) forward(ctx context.Context, upstream string, body []byte, isFirst bool) bool {
	switch m, err := mcp.ParseLenient(body); {
	case err != nil, m.Kind == mcp.Response:
	case m.Kind == mcp.Request: // only a client with a session is sent requests outside a call
		s.send(ctx, update{notification: body})
	case m.Method != mcp.MethodAcknowledged:
		// Invalidate this node's cache too, since another node may be the one that talks to the upstream.
		s.aggregate.filters.Lists.Invalidate(upstream, m.Method)
		if i := slices.IndexFunc(s.lists, func(list string) bool { return m.Method == mcp.ListChangedMethod(list) }); i >= 0 {
			s.suspect(upstream, s.lists[i])
		} else {
			s.send(ctx, update{notification: prefix.Message(body, upstream)})
		}
	case isFirst:
		accepted := update{isFirst: true, tasks: m.TaskIDs}
		for _, uri := range m.Subscriptions {
			accepted.uris = append(accepted.uris, prefix.URI(upstream, uri))
		}
		s.send(ctx, accepted)
		return false
	}
	return isFirst
}
