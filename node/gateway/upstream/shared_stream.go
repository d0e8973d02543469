package upstream

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	// sharedOmits lists the parts of a request's identity that the key of a shared stream ignores. All callers that present the same
	// credential, headers and capabilities share one stream. That is safe because list_changed reveals nothing about the list's content.
	sharedOmits = pipeline.PartCaller | pipeline.PartToken | pipeline.PartClientSession | pipeline.PartDeclared
	// maxVariants limits the streams that differ only in their capabilities, which callers choose. Further clients share the plain stream.
	maxVariants    = 8
	noCapabilities = "{}"
)

// sharedStreams lets all clients that subscribe only to list_changed notifications share one subscriptions/listen stream per upstream and
// credential. Otherwise a few hundred clients at /mcp would keep thousands of streams open.
type sharedStreams struct {
	mu      sync.Mutex // protects streams and their fields
	streams map[sharedKey]variants
}

// variants holds streams by the capabilities that they declare.
type variants map[string]*sharedStream

// choose returns the capabilities of the stream that serves a client with the given ones.
func (v variants) choose(capabilities string) string {
	count := len(v)
	if v[noCapabilities] != nil {
		count--
	}
	if v[capabilities] == nil && count >= maxVariants {
		return noCapabilities
	}
	return capabilities
}

type sharedKey struct {
	identity pipeline.Identity // without the capabilities
	lists    string
}

type sharedStream struct {
	capabilities    string
	ctx             context.Context // its cause says why the stream ended
	cancel          context.CancelCauseFunc
	acknowledgement *Event // the upstream's acknowledgement of the subscription, replayed to clients that join later
	members         map[*member]struct{}
}

// openerError means that a shared stream could not be opened, for a reason that concerns only the client whose permit was used, such as a
// revocation. The other clients try again.
type openerError struct {
	error
	opener *member
}

// member is one client's view of a shared stream.
type member struct {
	client *Client
	permit *permit.Permit
	ctx    context.Context
	cancel context.CancelCauseFunc
	id     jsontext.Value
	key    sharedKey
	lists  []string

	stream *sharedStream
	queue  chan Event
}

// CanShare reports whether a subscriptions/listen request asks only for list_changed notifications, so that it can use a shared stream.
func CanShare(m *mcp.Message) bool {
	filter := mcp.ObjectOrEmpty(m.Filter)
	return len(filter) > 0 && len(filter) == len(mcp.ListenedLists(m.Filter))
}

// ListenShared subscribes a client to the shared stream, for a request for which CanShare is true. The caller must call leave when done.
func (c *Client) ListenShared(ctx context.Context, p *permit.Permit, request *mcp.Message) (_ Stream, leave func()) {
	m := &member{client: c, permit: p, id: request.ID, lists: mcp.ListenedLists(request.Filter), queue: make(chan Event, subscriberQueue)}
	m.key = sharedKey{p.Identity().Without(sharedOmits | pipeline.PartCapabilities), strings.Join(m.lists, " ")}
	m.ctx, m.cancel = context.WithCancelCause(ctx)
	m.join()
	return m, func() {
		m.cancel(nil)
		m.leave()
	}
}

func (m *member) join() {
	all := &m.client.shared
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.streams[m.key] == nil {
		all.streams[m.key] = variants{}
	}
	capabilities := all.streams[m.key].choose(string(m.permit.Request().Capabilities()))
	s, ok := all.streams[m.key][capabilities]
	if !ok || s.ctx.Err() != nil {
		s = &sharedStream{capabilities: capabilities, members: map[*member]struct{}{}}
		s.ctx, s.cancel = context.WithCancelCause(context.WithoutCancel(m.ctx))
		all.streams[m.key][capabilities] = s
		task.Go(func() { s.cancel(task.Run(func() error { return m.run(s) })) })
	}
	if s.acknowledgement != nil {
		m.queue <- *s.acknowledgement
	}
	m.stream, s.members[m] = s, struct{}{}
}

func (m *member) leave() {
	all, s := &m.client.shared, m.stream
	all.mu.Lock()
	defer all.mu.Unlock()
	if delete(s.members, m); len(s.members) == 0 {
		s.cancel(nil)
		if all.streams[m.key][s.capabilities] == s {
			delete(all.streams[m.key], s.capabilities)
		}
		if len(all.streams[m.key]) == 0 {
			delete(all.streams, m.key)
		}
	}
}

// run opens the shared stream with a permit derived from that of m, the first client to subscribe, and reads it. It returns why the stream
// ended.
//
// Once it is open, the stream lasts as long as any member, each of which has a permit and a guard of its own. If it ended with the access
// of m, all others would have to list again, in case they had missed a notification.
func (m *member) run(s *sharedStream) error {
	own, err := m.permit.Background("subscriptions/listen", nil)
	if err != nil {
		return &openerError{err, m}
	}
	closePermit := sync.OnceFunc(own.Close)
	defer closePermit()
	defer task.AfterDone(own.Context(), closePermit)()
	ctx, cancel := context.WithCancel(context.WithoutCancel(own.Context()))
	defer cancel()
	defer task.AfterDone(s.ctx, cancel)()
	detach := task.AfterDone(own.Context(), cancel)
	params := mcp.Object{{Name: "notifications", Value: mcp.ListenFilter(m.lists, nil, nil).JSON()}}
	envelope := own.Request().Envelope()
	envelope.Capabilities = jsontext.Value(s.capabilities)
	resp, err := m.client.Do(ctx, &own.Permit, ModernRequest(envelope, jsontext.Value("1"), "subscriptions/listen", params))
	if !detach() {
		if err == nil {
			_ = resp.Body.Close()
		}
		return &openerError{context.Cause(own.Context()), m}
	}
	if _, isPersonal := errors.AsType[*pipeline.Error](err); isPersonal {
		return &openerError{err, m}
	} else if err != nil {
		return err
	}
	defer resp.Body.Close()
	in, err := NewStream(resp)
	for err == nil {
		var e Event
		if e, err = in.Next(); err == nil && e.IsMessage() {
			m.client.shared.broadcast(s, e)
		}
	}
	return err
}

func (all *sharedStreams) broadcast(s *sharedStream, e Event) {
	e.Buffer = nil // all members get the same bytes, so none may release them
	all.mu.Lock()
	defer all.mu.Unlock()
	if s.acknowledgement == nil {
		s.acknowledgement = &e
	}
	for m := range s.members {
		select {
		case m.queue <- e:
		default:
			m.cancel(errTooSlow)
		}
	}
}

// Next implements Stream.
func (m *member) Next() (Event, error) {
	for {
		e, err := m.receive()
		lost, isOpeners := errors.AsType[*openerError](err)
		switch {
		case err == nil:
			return Event{Event: mcp.Event{Type: "message", Data: mcp.Resubscribe(e.Data, m.id)}, HTTPStatus: e.HTTPStatus}, nil
		case !isOpeners:
			return Event{}, err
		case lost.opener == m:
			return Event{}, lost.error
		}
		m.leave()
		m.join()
	}
}

func (m *member) receive() (Event, error) {
	select {
	case e := <-m.queue:
		return e, nil
	case <-m.ctx.Done():
		return Event{}, context.Cause(m.ctx)
	case <-m.stream.ctx.Done():
	}
	select {
	case e := <-m.queue: // deliver the events that were queued before the stream ended
		return e, nil
	default:
		return Event{}, context.Cause(m.stream.ctx)
	}
}
