package upstream

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
)

// The time that a client takes to answer an upstream never counts against spec.timeout, which limits the wait for a response to begin.
// An upstream that asks in the call's own event stream has begun its response already. One that responds in JSON must ask on the session's
// GET stream, so the gateway notes those questions. The transport looks at them only when a call's timeout has run out, and starts the
// timeout again from the last answer.

const (
	// maxInputWait limits how long questions can put off one call's timeout.
	maxInputWait = MaxInputRequests * session.InputTimeout
	// maxAskingSessions limits the sessions of clients at upstreams whose questions a node remembers.
	maxAskingSessions = 20_000
)

// FindInputWait asks the other nodes for Client.InputWait in the session of a request.
type FindInputWait func(ctx context.Context, req *pipeline.Request, callBegan time.Time) (until time.Time)

// inputWaits holds the latest questions on one session's GET stream. The zero value is ready to use.
type inputWaits struct {
	mu     sync.Mutex // protects recent
	recent []inputWait
}

type inputWait struct {
	id    jsontext.Value // nil once the wait is over
	asked time.Time
	until time.Time // of an unanswered question, when the client's time runs out
}

// isQuestion reports whether m is a request that a client with these capabilities will answer, and whose id is short enough to keep.
func isQuestion(m *mcp.Message, capabilities jsontext.Value) bool {
	return m.Kind == mcp.Request && len(m.ID) <= maxQuestionID && mcp.AcceptsRequest(capabilities, m.Method, m.Params())
}

func (w *inputWaits) begin(id jsontext.Value) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.recent) == MaxInputRequests {
		// An answered question goes first, so that a series of short questions does not displace an open form.
		oldest := max(0, slices.IndexFunc(w.recent, func(wait inputWait) bool { return !wait.until.After(now) }))
		w.recent = slices.Delete(w.recent, oldest, oldest+1)
	}
	w.recent = append(w.recent, inputWait{id: id.Clone(), asked: now, until: now.Add(session.InputTimeout)})
}

// end records that a question was answered or cancelled.
func (w *inputWaits) end(id jsontext.Value) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, wait := range w.recent {
		if wait.id != nil && mcp.SameID(wait.id, id) {
			w.recent[i] = inputWait{asked: wait.asked, until: earlier(wait.until, now)}
		}
	}
}

// until returns the last moment at which a call may have waited for the client, or the zero time. The upstream does not say which call a
// question belongs to, so every question counts that is not older than the call.
func (w *inputWaits) until(callBegan time.Time) (last time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, wait := range w.recent {
		if !wait.asked.Before(callBegan) {
			last = later(last, wait.until)
		}
	}
	return earlier(last, time.Now())
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// noteStreamMessage records the question or the cancellation in a message on a pooled session's GET stream.
func (s *Session) noteStreamMessage(m *mcp.Message) {
	switch {
	case m.Method == methodCancelled:
		s.inputs.end(m.CancelID)
	case !s.isShared() && isQuestion(m, jsontext.Value(s.key.Capabilities)):
		s.inputs.begin(m.ID)
	}
}

// NoteStreamMessage is noteStreamMessage for the GET stream req of a session that the client has opened at the upstream.
func (c *Client) NoteStreamMessage(req *pipeline.Request, m *mcp.Message) {
	switch {
	case m.Method == methodCancelled:
		c.EndInputWait(req, m.CancelID)
	case isQuestion(m, req.Capabilities()):
		c.relayedInputs.GetOrPut(req.Client.SessionName, func() *inputWaits { return new(inputWaits) }).begin(m.ID)
	}
}

// EndInputWait records that a question was answered or cancelled in the session that the client of req has opened at the upstream.
func (c *Client) EndInputWait(req *pipeline.Request, id jsontext.Value) {
	if inputs, ok := c.relayedInputs.Get(req.Client.SessionName); ok {
		inputs.end(id)
	}
}

// InputWait returns the last moment at which a call may have waited for a client that has opened its session at the upstream, or the zero
// time. It knows only of the questions that have passed this node.
func (c *Client) InputWait(clientSession string, callBegan time.Time) (until time.Time) {
	if inputs, ok := c.relayedInputs.Get(clientSession); ok {
		return inputs.until(callBegan)
	}
	return time.Time{}
}

// PausedUntil implements transport.Pauses.
func (t *roundTrip) PausedUntil() (until time.Time) {
	req := t.permit.Request()
	if !t.isCall || !req.IsAboutItem() {
		return time.Time{}
	}
	if req.Session.IsAtUpstream() && mcp.AcceptsAnyRequest(req.Capabilities()) {
		// A load balancer may have sent the client's GET stream to another node.
		until = later(t.client.InputWait(req.Client.SessionName, t.began), t.client.findInputWait(t.ctx, req, t.began))
	} else if t.session != nil {
		until = t.session.inputs.until(t.began)
	}
	return earlier(until, t.began.Add(maxInputWait))
}
