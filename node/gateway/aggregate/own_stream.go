package aggregate

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxGapPause limits the fetches that a proxy causes by cutting every client's quiet stream each minute.
const maxGapPause = 5 * time.Minute

// ownStream is the listener for one client at one upstream.
type ownStream struct {
	*subscription
	ctx            context.Context
	cancel         context.CancelFunc
	upstream       string
	began          time.Time
	isAcknowledged bool
	heard          heard

	// The last gap is reported at gapReported, and the next no earlier than pauseUntil.
	gapReported, pauseUntil time.Time
	gapPauses               retry.Backoff
}

func (o *ownStream) request(u *raftfsm.Upstream) (*pipeline.Request, error) {
	current, err := o.filters.Policies.Refresh(o.req)
	if err != nil {
		return nil, err
	}
	params := mcp.Object{{Name: "notifications", Value: o.filterFor(u, o.lists).JSON()}}
	return current.NewSubrequest(u, o.req.Message.ID, "subscriptions/listen", params)
}

// isOpening reports whether the stream is about to open. A list that is fetched now would then be fetched again. o may be nil.
func (o *ownStream) isOpening() bool {
	return o != nil && o.heard.last("").gap == 0 && time.Since(o.began) < handshakeTimeout
}

func (o *ownStream) opened() {
	now := time.Now()
	if now.Before(o.gapReported) { // that report will cover this gap too
		return
	}
	if now.Sub(o.pauseUntil) > maxGapPause {
		o.gapPauses.Reset()
	}
	delay := max(o.pauseUntil.Sub(now), 0)
	o.gapReported = now.Add(delay)
	o.pauseUntil = o.gapReported.Add(o.gapPauses.Next())
	go func() {
		if retry.Sleep(o.ctx, delay) == nil {
			o.heard.noteGap(o.catalog.Changes.Now())
			o.wakeDetector()
		}
	}()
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
	case !o.isAcknowledged:
		accepted := update{isFirst: true, tasks: m.TaskIDs}
		for _, uri := range m.Subscriptions {
			accepted.uris = append(accepted.uris, prefix.URI(o.upstream, uri))
		}
		o.isAcknowledged = true
		o.send(o.ctx, accepted)
	}
}

func (o *ownStream) ended() {
	if !o.isAcknowledged {
		o.isAcknowledged = true
		o.opened() // the lists are compared once, even if the upstream has no stream
		o.send(o.ctx, update{isFirst: true})
	}
}
