package downstream

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxElicitations limits the pending elicitations of a stream, whose ids must fit into a request's header.
	maxElicitations = 16
	// errorHeadStart lets the error with the link arrive first, because a client ignores the completion of an id that it does not know.
	errorHeadStart = 250 * time.Millisecond
	// recheckInterval is how soon it is noticed that a request for approval is void, which does not change its record.
	recheckInterval = 5 * time.Second
)

// elicitations holds the elicitations whose completion a stream has yet to announce. The zero value is ready to use.
type elicitations struct {
	mu       sync.Mutex // protects the following
	pending  map[string]pipeline.Awaited
	isClosed bool
}

// add returns false if the elicitation is already pending, or cannot be taken.
func (e *elicitations) add(id string, awaited pipeline.Awaited) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, isPending := e.pending[id]; isPending || e.isClosed || len(e.pending) >= maxElicitations {
		return false
	}
	if e.pending == nil {
		e.pending = map[string]pipeline.Awaited{}
	}
	e.pending[id] = awaited
	return true
}

// removeOne removes an elicitation that is over, and returns its id, or "" if there is none.
func (e *elicitations) removeOne(isOver func(pipeline.Awaited) bool) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, awaited := range e.pending {
		if isOver(awaited) {
			delete(e.pending, id)
			return id
		}
	}
	return ""
}

func (e *elicitations) ids() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.pending))
}

func (e *elicitations) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.isClosed = true
}

// takeElicitation reports whether the stream will announce the completion of an elicitation. It never waits for the client.
func (s *Stream) takeElicitation(id string) bool {
	awaited, err := s.all.sealer.OpenElicitation(s.req, id)
	if err != nil || !s.elicitations.add(id, awaited) {
		return false
	}
	guard := s.out.Guard
	task.Go(func() {
		task.Locked(&s.writing, func() {
			if !s.isClosed && acceptsEmptyEvents(s.req) {
				s.sendWithIDLocked(mcp.Event{})
			}
		})
		if s.await(guard.Context(), awaited) == nil && guard.Wait() == nil {
			s.completeElicitations(func(other pipeline.Awaited) bool { return other == awaited })
		}
	})
	return true
}

// await blocks until the awaited event has happened, the user has declined, or ctx ends.
func (s *Stream) await(ctx context.Context, awaited pipeline.Awaited) error {
	if err := retry.Sleep(ctx, errorHeadStart); err != nil {
		return err
	}
	undeclined, stop := s.req.Node.Declines.Watch(ctx, awaited.Credential, awaited.DeclinableSince())
	defer stop()
	for undeclined.Err() == nil {
		view := s.all.state.Read()
		changed := view.WatchApprovals()
		switch {
		case awaited.User != "":
			changed = view.WatchSessionsOf(awaited.User)
		case awaited.Credential != "":
			changed = view.WatchCredential(awaited.Credential)
		}
		if hasHappened(view, awaited) {
			return nil
		}
		pause, cancel := context.WithTimeout(undeclined, recheckInterval)
		_ = changed.Wait(pause)
		cancel()
	}
	return ctx.Err()
}

// hasHappened reports whether a client's wait is over. A missing record does not end it, because this node may not have applied it yet.
func hasHappened(view raftfsm.View, awaited pipeline.Awaited) bool {
	now := time.Now()
	if now.UnixMilli() >= awaited.Deadline {
		return true
	}
	if u, ok := view.User(awaited.User); ok && u.GrantIndex > awaited.Index {
		return true
	}
	if awaited.Credential != "" {
		c, exists := view.Credential(awaited.Credential)
		return exists && c.State == raftfsm.CredentialActive && c.SameAccountSince() >= awaited.Generation
	}
	a, exists := view.Approval(awaited.Approval)
	return exists && approval.StatusOf(view, a, now) != approval.Pending
}

// completeElicitations notifies the client of each elicitation that is over.
func (s *Stream) completeElicitations(isOver func(pipeline.Awaited) bool) {
	s.writing.Lock()
	defer s.writing.Unlock()
	for !s.isClosed {
		id := s.elicitations.removeOne(isOver)
		if id == "" {
			return
		}
		params := mcp.Object{{Name: "elicitationId", Value: mcp.Quote(id)}}
		s.sendWithIDLocked(mcp.Event{Type: "message", Data: mcp.RequestBody(nil, "notifications/elicitation/complete", params.JSON())})
	}
}

// sendWithIDLocked sends an event whose id names the pending elicitations. If the event is lost, the client returns with the previous id.
func (s *Stream) sendWithIDLocked(e mcp.Event) {
	e.ID = eventID{handler: s.handlerID, elicitations: s.elicitations.ids()}.String()
	e.HasID = acceptsEmptyEvents(s.req)
	_ = s.Writer.Send(e)
}
