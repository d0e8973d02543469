package upstream

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
)

const maxQuestions, maxQuestionID = 2 * MaxInputRequests, 256

// Questions remembers the ids under which a client was sent the upstream's latest requests, so that the upstream can cancel those.
type Questions struct {
	awaited atomic.Int32 // the number of responses that AwaitResponse is waiting for

	mu     sync.Mutex // protects recent
	recent []question
}

type question struct {
	ids       mcp.RequestIDs
	cancelled chan struct{}
}

// Questions returns the requests that the upstream has made in the session.
func (s *Session) Questions() *Questions { return &s.questions }

// Questions returns the requests that a cancellation in the exchange may name. A stateless upstream's ids are unique only within a call.
func (x *Exchange) Questions() *Questions {
	if x.Session.isShared() {
		return &x.questions
	}
	return x.Session.Questions()
}

// Add records a request. The channel is closed if the upstream cancels it.
func (q *Questions) Add(ids mcp.RequestIDs) (cancelled <-chan struct{}) {
	if len(ids.Upstream) > maxQuestionID {
		return nil
	}
	ids.Upstream = ids.Upstream.Clone() // the id would keep its whole message in memory
	added := question{ids, make(chan struct{})}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.recent) == maxQuestions {
		q.recent = slices.Delete(q.recent, 0, 1)
	}
	q.recent = append(q.recent, added)
	return added.cancelled
}

// Cancel ends the wait for the response to a request. It returns the id that the client knows, or nil if the client was not asked.
func (q *Questions) Cancel(upstreamID jsontext.Value) (clientID jsontext.Value) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, asked := range slices.Backward(q.recent) {
		if mcp.SameID(asked.ids.Upstream, upstreamID) {
			close(asked.cancelled)
			q.recent = slices.Delete(q.recent, i, i+1)
			return asked.ids.Client
		}
	}
	return nil
}

// AwaitResponse sends the client's response to one of the upstream's requests, whenever it comes. The call or stream that carried the
// request may have ended by then. forget is called when the wait is over.
func (s *Session) AwaitResponse(ids mcp.RequestIDs, response <-chan *mcp.Message, forget func()) {
	q := &s.questions
	cancelled := q.Add(ids)
	if q.awaited.Add(1) > MaxInputRequests { // the upstream's request simply times out
		q.awaited.Add(-1)
		forget()
		return
	}
	task.Go(func() {
		defer q.awaited.Add(-1)
		defer forget()
		ctx, cancel := context.WithTimeout(s.ctx, session.InputTimeout)
		defer cancel()
		select {
		case m := <-response:
			_ = s.sendUnderLease("response", func(ctx context.Context, p *permit.Permit) error {
				return s.Respond(ctx, p, p.CheckedResponse(ctx, ids.Upstream, m))
			})
		case <-cancelled:
		case <-ctx.Done():
		}
	})
}
