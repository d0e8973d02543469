package aggregate

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var errNotNeeded = errors.New("the client no longer uses the server")

// ownStream is the listener for one client at one upstream.
type ownStream struct {
	*subscription
	ctx            context.Context
	cancel         context.CancelFunc
	upstream       string
	began          time.Time
	isAcknowledged bool
	heard          heard

	// accepted holds the resources that the upstream has last acknowledged, as the client names them.
	accepted atomic.Pointer[[]string]
	// listGaps and resourceGaps pace what follows a gap: comparing the lists, and reporting all resources as updated. resourceGaps covers
	// only the gaps between two subrequests, because an upstream session reports those in its own GET stream itself.
	listGaps, resourceGaps gapReports
}

func (o *ownStream) request(u *raftfsm.Upstream) (*pipeline.Request, error) {
	current, err := o.filters.Policies.Refresh(o.req)
	if err != nil {
		return nil, err
	}
	if !o.needsOwnStream(current, u) { // the session has expired, and listening would open another
		o.wakeDetector()
		return nil, errNotNeeded
	}
	params := mcp.Object{{Name: "notifications", Value: o.filterFor(u, o.lists).JSON()}}
	return current.NewSubrequest(u, o.req.Message.ID, "subscriptions/listen", params)
}

// isOpening reports whether the stream is about to open. A list that is fetched now would then be fetched again. o may be nil.
func (o *ownStream) isOpening() bool {
	return o != nil && o.heard.last("").gap == 0 && time.Since(o.began) < handshakeTimeout
}

func (o *ownStream) opened() {
	o.listGaps.schedule(o.ctx, func() {
		o.heard.noteGap(o.catalog.Changes.Now())
		o.wakeDetector()
	})
}

func (o *ownStream) changed(list string, at catalog.Moment) {
	o.heard.noteAnnouncement(list, at)
	o.wakeDetector()
}

func (o *ownStream) received(m *mcp.Message, body []byte) {
	switch {
	case m.Kind == mcp.Request: // only a client with a session is sent requests outside a call
		o.send(o.ctx, update{notification: body})
	case m.Method != mcp.MethodAcknowledged:
		o.send(o.ctx, update{notification: prefix.Message(body, o.upstream)})
	default:
		o.acknowledged(m)
	}
}

// acknowledged is called once for each attempt that the upstream accepts.
func (o *ownStream) acknowledged(m *mcp.Message) {
	var uris []string
	for _, uri := range m.Subscriptions {
		uris = append(uris, prefix.URI(o.upstream, uri))
	}
	o.accepted.Store(&uris)
	if o.isAcknowledged {
		o.resourceGaps.schedule(o.ctx, o.updateAllResources)
		return
	}
	o.isAcknowledged = true
	o.send(o.ctx, update{isFirst: true, uris: uris, tasks: m.TaskIDs})
}

func (o *ownStream) updateAllResources() {
	for _, uri := range *o.accepted.Load() {
		params := mcp.Object{{Name: "uri", Value: mcp.Quote(uri)}}
		o.send(o.ctx, update{notification: mcp.SubscribedNotification(o.req.Message.ID, "notifications/resources/updated", params)})
	}
}

func (o *ownStream) ended() {
	if !o.isAcknowledged {
		o.isAcknowledged = true
		o.opened() // the lists are compared once, even if the upstream has no stream
		o.send(o.ctx, update{isFirst: true})
	}
}
