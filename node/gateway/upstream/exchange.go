package upstream

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	// MaxInputRequests limits how many times an upstream may ask the client for input during one call, and how many questions it may ask at
	// once.
	MaxInputRequests = 16
	// cleanupTimeout limits the requests that the gateway sends after a client has gone, such as a cancellation or an unsubscribe.
	cleanupTimeout = 5 * time.Second
)

var (
	errSessionGone      = pipeline.NewFault("no longer knows the session")
	errTooManySuspended = pipeline.NewFault("asks for input, but too many calls already wait for their clients on this node")
)

// Exchange is a request in flight in a pooled session at a session-based (legacy) upstream. It can outlive the client's HTTP request: if
// the upstream asks a stateless client for input, the client answers in a new request. So an Exchange has its own permit. Only one
// goroutine at a time may use it.
type Exchange struct {
	// ID is the id of the request as the upstream knows it.
	ID      jsontext.Value
	Session *Session
	// Pending is the upstream's request for input, while the exchange is suspended until the client answers.
	Pending *mcp.Message

	began     time.Time
	permit    *permit.Owned
	ctx       context.Context
	cancel    context.CancelCauseFunc
	unbind    func() bool // detaches the exchange from the client's request, so that it can outlive it
	results   chan result
	failure   chan error // gets the error with which the response has ended; it has room, so that run need not wait for Next
	outlet    outlet     // receives messages from the session's GET stream
	backlog   []Event    // Next returns these first
	questions Questions
	admission budget.Admission // the call's charge, once the exchange has outlived the client's request
	finished  atomic.Bool      // the upstream has stopped working on the request
	// drainTimer closes the permit of a finished exchange, unless the upstream ends its response first. See closePermit.
	drainTimer  atomic.Pointer[time.Timer]
	hasReturned atomic.Bool // run no longer uses the permit
	// isClaimed is set by run before it sends the request, or by End if that comes first.
	isClaimed atomic.Bool
	// hasSignOfRunning is set once the session's GET stream has brought more than log messages, such as progress or a request for input.
	hasSignOfRunning bool
}

type result struct {
	event Event
	// isBarrier marks a result without content. Sending it waits until the previous event has been delivered.
	isBarrier bool
}

// Params returns a request's params, given the JSON-RPC id that its session has chosen. They are nil if the request has none.
type Params func(id jsontext.Value) (mcp.Object, error)

// Relay reads an exchange, and must call its End method or pass it to Suspend. If Next fails, Relay returns that error.
type Relay func(*Exchange) error

// Call sends the permit's request in a pooled session, and has relay read the response. If the upstream has lost the session, Call opens a
// new one and tries once more, unless Admit refuses that. The exchange is cancelled when ctx ends. cursor is the upstream's cursor if
// the request asks a list session for a later page.
func (c *Client) Call(ctx context.Context, p *permit.Permit, level func() string, cursor string, params Params, relay Relay) (err error) {
	for isRetry := false; ; isRetry = true {
		s := c.pages.take(p, cursor)
		if s == nil && !isRetry {
			s = c.outdatedSessionOfTask(p)
		}
		if s == nil {
			s, err = c.Session(ctx, p)
		}
		if err != nil {
			return err
		}
		id := s.newID()
		members, err := params(id)
		if err == nil {
			err = s.SetLogLevel(ctx, p, level)
		}
		if err == nil {
			err = c.Admit(ctx, p, s)
		}
		if err != nil {
			s.Release()
			return err
		}
		method := p.Request().Message.Method
		out := s.requestWithBody(method, mcp.SplicedRequest(id, method, members))
		out.IsCall = true
		x := s.start(ctx, p, id, out)
		if err := relay(x); isRetry || !errors.Is(err, errSessionGone) || x.hasSignOfRunning {
			return err
		}
	}
}

func (s *Session) start(ctx context.Context, p *permit.Permit, id jsontext.Value, out Request) *Exchange {
	x := &Exchange{ID: id, Session: s, began: time.Now(), permit: p.Detach(), results: make(chan result), failure: make(chan error, 1)}
	x.ctx, x.cancel = context.WithCancelCause(x.permit.Context())
	x.bind(ctx)
	s.router.addExchange(x)
	// Send in a goroutine, because the upstream may ask for input on the session's GET stream, and wait for the answer, before it sends the
	// response headers.
	task.Go(func() { x.run(out) })
	return x
}

func (x *Exchange) bind(ctx context.Context) {
	x.unbind = task.AfterDone(ctx, func() { x.cancel(context.Cause(ctx)) })
}

// canAsk reports whether the exchange's response can carry a request to the client.
func (x *Exchange) canAsk() bool {
	req := x.permit.Request()
	return req.SessionState != nil || mcp.MayAskForInput(req.Method())
}

func (x *Exchange) mayRunTool() bool {
	return x.permit.Request().Is("tools/call") && x.permit.Delivery().MayBeRunning()
}

// Context returns a context that is cancelled when the exchange ends.
func (x *Exchange) Context() context.Context { return x.ctx }

// Next implements Stream.
func (x *Exchange) Next() (Event, error) {
	for len(x.backlog) == 0 {
		select {
		case r := <-x.results:
			if r.isBarrier {
				continue
			}
			// The event may be the reply, which must not overtake the progress that has already arrived.
			x.backlog = x.Session.router.takeNotices(&x.outlet)
			if len(x.backlog) == 0 {
				return r.event, nil
			}
			x.backlog = append(x.backlog, r.event)
		case err := <-x.failure:
			return Event{}, cmp.Or(context.Cause(x.ctx), err) // a revocation meanwhile takes precedence
		case <-x.outlet.ready:
			if e, ok := x.Session.router.take(&x.outlet); ok {
				x.hasSignOfRunning = x.hasSignOfRunning || !isLog(e.Data)
				return e, nil
			}
		case <-x.ctx.Done():
			return Event{}, context.Cause(x.ctx)
		}
	}
	e := x.backlog[0]
	x.backlog = slices.Delete(x.backlog, 0, 1)
	return e, nil
}

func isLog(body []byte) bool {
	method, _ := mcp.ObjectOrEmpty(body).Text("method")
	return method == methodLog
}

func (x *Exchange) run(out Request) {
	task.GrowStack()
	if err := task.Run(func() error { return x.sendAndReceive(out) }); err != nil {
		x.failure <- err
	}
	x.hasReturned.Store(true)
	x.endDrain()
}

// sendAndReceive returns nil only if the exchange was cancelled.
func (x *Exchange) sendAndReceive(out Request) error {
	stopwatch := x.permit.Request().Client.Stopwatch
	stopwatch.BeginWait()
	x.Session.settling.wait(x)
	stopwatch.EndWait()
	if x.ctx.Err() != nil || x.isClaimed.Swap(true) {
		return nil
	}
	err := x.receive(out)
	if x.ctx.Err() != nil {
		return nil
	}
	x.Finish()
	if _, isStatus := errors.AsType[StatusError](err); isStatus && !x.Session.announces(out.Method) && !x.mayRunTool() {
		// Some servers answer an unknown method with an HTTP error. Convert that to the JSON-RPC error that clients expect.
		x.emit(messageEvent(mcp.ErrorBody(x.ID, mcp.CodeMethodNotFound, "the server does not know the method", nil)))
	}
	return err
}

// emit passes an event to Next. It returns only when a large event has been delivered, because reading on gives back the event's charge.
func (x *Exchange) emit(e Event) {
	x.send(result{event: e})
	if len(e.Data) >= budget.Small {
		x.send(result{isBarrier: true})
	}
}

func (x *Exchange) send(r result) {
	select {
	case x.results <- r:
	case <-x.ctx.Done():
	}
}

// receive sends the request and passes each message of the response to Next. If the stream breaks after an event with an id, receive
// resumes from there (MCP 2025-11-25, Resumability and Redelivery). It does not recognize the final reply, so it reads until the stream
// fails or ends, and always returns an error.
func (x *Exchange) receive(out Request) error {
	s, p := x.Session, &x.permit.Permit
	resp, err := s.client.Do(p.Context(), p, out) // not x.ctx: see closePermit
	if err != nil {
		return err
	}
	// A host keeps the session when its process ends. The loss is reported like any other, and only once.
	if resp.Header.Get(mcp.HeaderStateLost) != "" && (s.client.recordID(p.Request()) != "" || p.Request().Client.SessionName == "") {
		s.noteRefusedCall(p.Request())
		s.recordForgotten()
		p.Delivery().Retract()
		Discard(resp)
		return errSessionGone
	}
	ping := func(id jsontext.Value) Request { return s.request(id, "ping", nil) }
	isRefused := RefusesSession(resp)
	if gone, mayHaveRun := s.client.IsSessionGone(x.ctx, p, resp, x.ID, ping); gone {
		if !mayHaveRun {
			s.noteRefusedCall(p.Request())
		}
		if isRefused { // calls with the earlier token may still be running
			s.client.sessions.Withdraw(s)
		} else {
			s.client.sessions.Drop(s)
		}
		if !mayHaveRun {
			p.Delivery().Retract()
			Discard(resp)
			return errSessionGone
		}
	}
	for delay := time.Second; ; {
		lastID, broken := x.emitAll(resp, &delay)
		if lastID == "" { // there is no event to resume from, or the last resumption brought nothing new
			return broken
		}
		if err := retry.Sleep(x.ctx, delay); err != nil {
			return err
		}
		header := http.Header{"Accept": {"text/event-stream"}, mcp.HeaderLastEvent: {lastID}}
		if resp, err = s.client.Do(x.ctx, p, s.Bind(Request{HTTPMethod: http.MethodGet, Method: "GET", Header: header})); err != nil {
			return err
		}
		if !IsEventStream(resp) {
			Discard(resp)
			return broken
		}
	}
}

// emitAll passes each event of a response to Next, and returns the id of the last one. If an event has a retry field, emitAll stores it in
// delay.
func (x *Exchange) emitAll(resp *http.Response, delay *time.Duration) (lastID string, err error) {
	defer Discard(resp)
	in, err := NewStream(resp)
	for err == nil {
		if x.ctx.Err() != nil {
			return "", context.Cause(x.ctx)
		}
		var e Event
		if e, err = in.Next(); err != nil {
			break
		}
		if e.HasID {
			lastID = e.ID
		}
		if d, ok := retryDelay(e.Retry); ok {
			*delay = d
		}
		if e.IsMessage() {
			x.emit(e)
		}
	}
	return lastID, err
}

// Respond sends the response to one of the upstream's requests. Any goroutine may call it.
func (x *Exchange) Respond(body []byte) error {
	return x.Session.Respond(x.ctx, &x.permit.Permit, body)
}

// Finish records that the reply has arrived, so that End does not cancel the request.
func (x *Exchange) Finish() { x.finished.Store(true) }

// Caller implements session.Suspended.
func (x *Exchange) Caller() string { return x.permit.Request().Caller.Party() }

// End closes the exchange. If the upstream is still working, End sends it notifications/cancelled, because in session-based MCP a closed
// connection does not cancel a request.
func (x *Exchange) End() {
	x.Session.router.removeExchange(x)
	if time.Since(x.began) > time.Minute && x.Session.client.sessions.Continue(x.Session) { // the time of a long call is not idle time
		x.Session.Release()
	}
	x.Session.Release()
	x.unbind()
	x.closePermit()
	x.cancel(nil)
	x.admission.Release()
	if !x.isClaimed.Swap(true) {
		x.permit.Delivery().Retract() // undoes markSent
	}
	if !x.finished.Load() && x.permit.Delivery().MayBeRunning() {
		params := mcp.Object{{Name: "requestId", Value: x.ID}, {Name: "reason", Value: mcp.Quote("the caller went away")}}
		cancellation := x.Session.request(nil, methodCancelled, params.JSON())
		task.Go(func() { x.Session.cleanUp(&x.permit.Permit, cancellation) })
	}
}

// closePermit breaks off the request to the upstream. After the reply, it first gives run some time to read the end of the response, for
// which the client does not wait. Servers end an event stream in a separate write, and breaking off before that would close an HTTP/1.1
// connection, so that the next call needs a new TLS handshake.
func (x *Exchange) closePermit() {
	if !x.finished.Load() || x.hasReturned.Load() {
		x.permit.Close()
		return
	}
	x.drainTimer.Store(task.AfterFunc(drainTimeout, x.permit.Close))
	if x.hasReturned.Load() { // run may have missed the timer
		x.endDrain()
	}
}

// endDrain closes the permit now if drainTimer is waiting to do so.
func (x *Exchange) endDrain() {
	if timer := x.drainTimer.Load(); timer != nil && timer.Stop() {
		x.permit.Close()
	}
}

// cleanUp sends a message, such as a cancellation, after the call that p authorized has ended. It is authorized and audited separately,
// so nothing is sent if the caller has been revoked.
func (s *Session) cleanUp(p *permit.Permit, out Request) {
	own, err := p.Background(out.Method, p.Request().ToolCall(p.Delivery()))
	if err != nil {
		return
	}
	defer own.Close()
	out.parent = p.Request().Span
	ctx, cancel := context.WithTimeout(own.Context(), cleanupTimeout)
	defer cancel()
	_ = s.post(ctx, &own.Permit, out) // no client is left to be told of a failure
}

// markSent makes a suspended call count as sent, although it may still be waiting for its session to settle. The end of the client's HTTP
// request would otherwise give back the call's approval and its place under the daily caps, and forbid sending it.
func (x *Exchange) markSent() error {
	if x.permit.Delivery().MayBeRunning() {
		return nil
	}
	if err := x.permit.SpendApproval(x.ctx); err != nil {
		return err
	}
	return x.permit.BeginSending()
}

// Suspend stores an exchange under key while the upstream waits for input. A stateless (modern) client supplies the input by repeating its
// request, which then calls Resume. If Suspend succeeds, the caller must no longer use the exchange.
func (c *Client) Suspend(key string, x *Exchange, pending *mcp.Message) error {
	if err := x.markSent(); err != nil {
		return err
	}
	if !x.unbind() {
		return pipeline.ErrClientGone
	}
	if x.Pending == nil { // a resumed call already has the charge of its first request
		x.admission = x.permit.Request().Client.Admission.Detach()
	}
	x.Pending = pending
	ctx := x.ctx // read this first, because another goroutine may take x as soon as it is added
	if !c.suspended.Add(key, x) {
		return errTooManySuspended
	}
	task.AfterDone(ctx, func() { c.suspended.Drop(key) })
	return nil
}

// Resume returns the exchange that Suspend stored under key. The exchange is now cancelled when ctx ends. The caller must end it or suspend
// it again.
func (c *Client) Resume(ctx context.Context, key string) (*Exchange, bool) {
	x, ok := c.suspended.Take(key)
	if ok {
		x.bind(ctx)
	}
	return x, ok
}
