package aggregate

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	methodListen = "subscriptions/listen"
	// minRelisten is the shortest time between two attempts to open a notification stream to an upstream.
	minRelisten = 5 * time.Second
)

// listener is the owner of a notification stream to one upstream: a watcher, or one client. One goroutine calls all its methods.
type listener interface {
	// request returns the subrequest for the next attempt.
	request(*raftfsm.Upstream) (*pipeline.Request, error)
	// opened is called when the stream has begun, or has resumed after a gap.
	opened()
	// changed is called for a list_changed notification, and received for other notifications and for requests.
	changed(list string, at catalog.Moment)
	received(m *mcp.Message, body []byte)
	// ended is called after each attempt.
	ended()
}

// keepListening keeps a notification stream open to one upstream until ctx ends.
func (a *Aggregate) keepListening(ctx context.Context, u *raftfsm.Upstream, l listener) {
	task.Keep(ctx, func(ctx context.Context) { a.listenRepeatedly(ctx, u, l) })
}

// listenRepeatedly makes one attempt after the other. The pause between two depends on how soon the upstream's answer can change:
//
//   - A stream that has lasted or has been of use is reopened at once, so that even a short outage is noticed.
//   - So is one that has ended because the client's session is at another node now.
//   - After a failure, the listener takes turns with the upstream's other listeners.
//   - While the upstream closes each stream at once, or refuses the request as invalid, the pause grows to maxGapPause.
//   - An upstream that has no notifications is asked again only when even the longest-lived list would have expired.
//
// An edit of the upstream ends the last two pauses.
func (a *Aggregate) listenRepeatedly(ctx context.Context, u *raftfsm.Upstream, l listener) {
	fruitless := retry.Backoff{Min: minRelisten, Max: maxGapPause}
	for wasDown := false; ctx.Err() == nil; {
		began := time.Now()
		if current, ok := a.state.Read().Upstream(u.Name); ok && current.ModifyIndex != u.ModifyIndex {
			u = current
			fruitless.Reset()
		}
		sub, err := l.request(u)
		if err != nil { // the stream is about to be closed, for example because the caller's access has ended
			l.ended()
			_ = retry.Sleep(ctx, minRelisten)
			continue
		}
		attempt := listenAttempt{Aggregate: a, sub: sub, listener: l, followsOutage: wasDown}
		holder := a.upstreams.HolderOf(sub, u)
		err = attempt.run(ctx)
		if now := a.upstreams.HolderOf(sub, u); sub.Watch == nil && now != "" && now != holder {
			continue
		}
		var pause time.Duration
		wasDown = false
		switch {
		case ctx.Err() != nil:
		case attempt.hasDelivered, attempt.isOpen && time.Since(began) >= minRelisten:
			fruitless.Reset()
		case pipeline.IsMethodNotFound(err), err == nil && !attempt.hasAcceptedAny:
			pause = catalog.MaxListTTL
			a.retries.Record(sub, u, methodListen, nil)
		case attempt.isOpen:
			pause = fruitless.Next()
		default:
			wasDown = true
			a.retries.Record(sub, u, methodListen, err)
			if isRefusedAsInvalid(err) {
				pause = fruitless.Next()
			}
		}
		l.ended()
		a.awaitEdit(ctx, u, began.Add(pause))
		if retry.Sleep(ctx, minRelisten-time.Since(began)) == nil && wasDown {
			a.retries.AwaitTurn(ctx, sub, u, methodListen, nil)
		}
	}
}

func isRefusedAsInvalid(err error) bool {
	reply, ok := errors.AsType[*pipeline.ReplyError](err)
	return ok && (reply.Code == mcp.CodeInvalidRequest || reply.Code == mcp.CodeInvalidParams)
}

// awaitEdit returns at the deadline, or as soon as an upstream has another configuration than u.
func (a *Aggregate) awaitEdit(ctx context.Context, u *raftfsm.Upstream, deadline time.Time) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for ctx.Err() == nil {
		view := a.state.Read()
		if current, ok := view.Upstream(u.Name); ok && current.ModifyIndex != u.ModifyIndex {
			return
		}
		_ = view.WatchUpstreams().Wait(ctx) // the loop checks ctx
	}
}

// listenAttempt is one subscriptions/listen request. It passes the messages of its stream to a listener.
type listenAttempt struct {
	*Aggregate
	sub           *pipeline.Request
	listener      listener
	followsOutage bool

	isOpen, isAcknowledged bool
	// hasAcceptedAny is set once the upstream has agreed to send any kind of notification.
	hasAcceptedAny bool
	// hasDelivered is set by any message but an acknowledgement or list_changed, which some servers send on every stream.
	hasDelivered bool
}

// run returns nil if the upstream has completed the subscription.
func (t *listenAttempt) run(ctx context.Context) error {
	receiver := pipeline.Receiver{OnOpen: t.opened, OnMessage: t.dispatch}
	if err := t.upstreams.Subrequest(ctx, t.sub, &receiver); err != nil {
		return err
	}
	_, err := receiver.Result()
	return err
}

func (t *listenAttempt) opened() error {
	t.isOpen = true
	t.retries.Record(t.sub, t.sub.Upstream, methodListen, nil)
	t.sub.Watch.NoteOpen()
	if t.followsOutage { // an upstream may return from an outage with other tools
		for _, list := range mcp.ChangingLists() {
			t.announce(t.sub.Upstream, list, t.listener)
		}
	}
	t.endGap(t.sub, t.listener)
	return nil
}

func (t *listenAttempt) dispatch(body []byte) error {
	m, err := mcp.ParseLenient(body)
	if err != nil || m.Kind == mcp.Response {
		return nil
	}
	switch list, isChange := mcp.ChangedList(m.Method); {
	case isChange && m.Kind == mcp.Notification:
		t.announce(t.sub.Upstream, list, t.listener)
	case m.Method != mcp.MethodAcknowledged:
		t.hasDelivered = true
		t.listener.received(m, body)
	case t.isAcknowledged: // a session's stream has been opened again
		t.endGap(t.sub, t.listener)
	default:
		t.isAcknowledged = true
		t.hasAcceptedAny = mcp.AcceptsAnyNotification(m)
		t.listener.received(m, body)
	}
	return nil
}

func (a *Aggregate) endGap(sub *pipeline.Request, l listener) {
	// A stream may outlast an edit of its upstream.
	if u, exists := a.state.Read().Upstream(sub.Upstream.Name); exists && !a.upstreams.IsLocal(u) {
		a.remoteGaps.Put(callersKey{pipeline.VersionOf(u), sub.VisibleCaller(u)}, a.catalog.Changes.Now())
	}
	l.opened()
}

// announce handles an upstream's notification that a list has changed. It expires every caller's stored copy of the list, but only the
// clients behind l fetch it again right away. Otherwise a notification on one user's stream would cause a fetch for every user.
func (a *Aggregate) announce(u *raftfsm.Upstream, list string, l listener) {
	l.changed(list, a.catalog.Changes.Announce(u.Name, list))
}
