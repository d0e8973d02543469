package aggregate

import (
	"cmp"
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// minRelisten is the shortest time between two attempts to open a notification stream to an upstream.
const minRelisten = 5 * time.Second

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

func (a *Aggregate) listenRepeatedly(ctx context.Context, u *raftfsm.Upstream, l listener) {
	const method = "subscriptions/listen"
	for wasDown := false; ctx.Err() == nil; {
		began, delay := time.Now(), minRelisten
		if current, ok := a.state.Read().Upstream(u.Name); ok {
			u = current
		}
		sub, err := l.request(u)
		if err != nil { // the caller's access has ended, and its guard is about to close its stream
			l.ended()
			_ = retry.Sleep(ctx, delay)
			continue
		}
		receiver := pipeline.Receiver{OnMessage: a.dispatcher(sub, l), OnOpen: func() error {
			a.retries.Record(sub, u, method, nil)
			sub.Watch.NoteOpen()
			if wasDown { // an upstream may return from an outage with other tools
				for _, list := range mcp.ChangingLists() {
					a.announce(u, list, l)
				}
			}
			a.endGap(sub, l)
			return nil
		}}
		err = a.upstreams.Subrequest(ctx, sub, &receiver)
		if err == nil {
			_, err = receiver.Result()
		}
		switch {
		case receiver.IsOpen(), ctx.Err() != nil:
			wasDown = false
		case pipeline.IsMethodNotFound(err): // the upstream does not support notifications, so ask again only rarely
			wasDown, delay = false, catalog.MaxListTTL
			a.retries.Record(sub, u, method, nil)
		default:
			wasDown = true
			a.retries.Record(sub, u, method, cmp.Or(err, pipeline.ErrNoReply))
		}
		l.ended()
		// The delay counts from when the stream was opened, so a long-lived stream is reopened at once and even a short outage is noticed.
		if retry.Sleep(ctx, delay-time.Since(began)) == nil && wasDown {
			a.retries.AwaitTurn(ctx, sub, u, method, nil)
		}
	}
}

// dispatcher returns the function that passes the messages of one stream to its listener.
func (a *Aggregate) dispatcher(sub *pipeline.Request, l listener) func(body []byte) error {
	isAcknowledged := false
	return func(body []byte) error {
		m, err := mcp.ParseLenient(body)
		if err != nil || m.Kind == mcp.Response {
			return nil
		}
		switch list, isChange := mcp.ChangedList(m.Method); {
		case isChange && m.Kind == mcp.Notification:
			a.announce(sub.Upstream, list, l)
		case m.Method == mcp.MethodAcknowledged && isAcknowledged: // a session's stream has been opened again
			a.endGap(sub, l)
		default:
			isAcknowledged = isAcknowledged || m.Method == mcp.MethodAcknowledged
			l.received(m, body)
		}
		return nil
	}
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
