// Package upstream is the gateway's MCP client for upstreams. It detects whether an upstream speaks stateless (modern) or session-based
// (legacy) MCP, pools sessions, resumes broken streams, retries after a 401, and has a circuit breaker. Every request needs a
// permit.Permit, which shows that it was authorized and audited. The package never writes to a client.
package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/conceal"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/gateway/pacing"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/node/telemetry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// maxUpstreams limits the entries in each cache that is keyed by upstream.
const maxUpstreams = 4096

// Transport makes HTTP requests to upstreams.
type Transport interface {
	Do(context.Context, *raftfsm.Upstream, *transport.Call) (*http.Response, error)
}

// Observer measures requests to upstreams.
type Observer interface {
	StartClientSpan(context.Context, telemetry.Operation, *telemetry.Span) (context.Context, *telemetry.Span)
}

// Client talks to all upstreams.
type Client struct {
	transport Transport
	observer  Observer
	userAgent []string

	breaker   *breaker
	retries   *pacing.Retries
	eras      lru.Cache[erasKey, Eras]
	sessions  *session.Pool[*Session]
	ledger    *ledger.Ledger
	recorded  recordedSessions
	suspended *session.Waiting[*Exchange]
	shared    sharedStreams
	cleanup   *cleanup
	habits    *habitMemory
	pages     awaitedPages
	restAPIs  restAPIs
	// noticeBytes is the size of the notices that wait in all sessions.
	noticeBytes atomic.Int64
	// usesEventStreams records whether a session-based upstream has ever answered a call with an event stream.
	usesEventStreams lru.Cache[pipeline.UpstreamVersion, bool]
	// installing holds the upstreams whose host has announced an installation.
	installing lru.Cache[pipeline.UpstreamVersion, struct{}]
	// relayedInputs holds the questions in the sessions that clients have opened at upstreams, by the name of the client's session.
	relayedInputs lru.Cache[string, *inputWaits]
	findInputWait FindInputWait
}

// New returns a Client. version is the program's version.
func New(
	t Transport, observer Observer, retries *pacing.Retries, records *ledger.Ledger, findInputWait FindInputWait, version string,
) *Client {
	return &Client{
		transport: t, observer: observer, userAgent: []string{"sallyport/" + version}, retries: retries, ledger: records,
		breaker: newBreaker(), eras: lru.New[erasKey, Eras](lru.Limits{Entries: maxCachedEras}),
		sessions: session.NewPool[*Session](), suspended: session.NewWaiting[*Exchange](),
		shared: sharedStreams{streams: map[sharedKey]variants{}}, cleanup: newCleanup(),
		habits: newHabitMemory(), pages: awaitedPages{byKey: map[pageKey][]*awaitedPage{}},
		usesEventStreams: lru.New[pipeline.UpstreamVersion, bool](lru.Limits{Entries: maxUpstreams, Idle: 24 * time.Hour}),
		installing:       lru.New[pipeline.UpstreamVersion, struct{}](lru.Limits{Entries: maxUpstreams, TTL: installingTTL}),
		relayedInputs:    lru.New[string, *inputWaits](lru.Limits{Entries: maxAskingSessions, Idle: pipeline.SessionMemory}),
		findInputWait:    findInputWait,
		restAPIs:         newRESTAPIs(),
	}
}

// Sweep ends idle sessions, and lets go of those whose record has changed at another node.
func (c *Client) Sweep(now time.Time) {
	for _, s := range c.sessions.All() {
		c.LetGo(s.recording.id)
	}
	c.sessions.Sweep(now)
}

// Close ends the calls that are waiting for input from their clients, and the pooled sessions that no other node could continue.
func (c *Client) Close() {
	c.suspended.Close()
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	c.ledger.Flush(ctx)
	c.sessions.Close()
	c.cleanup.finish()
}

// Request is one HTTP request to an upstream, without the credential.
type Request struct {
	HTTPMethod string
	Method     string // the MCP method, for telemetry
	Header     http.Header
	Body       buffer.Spliced
	// ID is the id of the JSON-RPC request in Body, which a REST API's replies need. It may be nil in a session.
	ID jsontext.Value
	// IsCall is true for the request that the client asked for, and false for the gateway's own, such as initialize. Only the former can run
	// a tool.
	IsCall bool
	// Cookies is set in a request that belongs to an upstream session, or begins one.
	Cookies *Cookies

	wantsLogs bool // the gateway has put a log level into a stateless request
	// operationURL is set if the request is no MCP message, but calls an operation of a REST API.
	operationURL string
	// isInquiry marks a request that only investigates an earlier refusal. If it fails too, the audit record keeps the earlier reason.
	isInquiry bool

	replyTimer *replyTimer     // see withReplyTimeout
	session    *Session        // the pooled session that the request belongs to, or nil
	parent     *telemetry.Span // if set, it replaces the span of the permit's request
}

// Header values that many requests share. They are never modified.
var (
	contentJSON = []string{"application/json"}
	acceptBoth  = []string{"application/json, text/event-stream"}
	noEncoding  = []string{"identity"}
)

func jsonHeader() http.Header { return http.Header{"Content-Type": contentJSON, "Accept": acceptBoth} }

// ModernRequest builds a request in stateless (modern) MCP. envelope describes the client, and params may be nil.
func ModernRequest(envelope mcp.Envelope, id jsontext.Value, method string, params mcp.Object) Request {
	header, body := envelope.Request(id, method, params)
	header["Content-Type"], header["Accept"] = contentJSON, acceptBoth
	return Request{HTTPMethod: http.MethodPost, Method: method, Header: header, Body: body, ID: id, wantsLogs: envelope.LogLevel != ""}
}

// Do sends a request and returns the response, whatever its status. If the credential is refused, it renews that and tries once more,
// since the upstream has not processed the request. If the upstream demands more scopes or claims, which only the user can grant, Do
// returns an error. If only the session is refused, it returns that response: see RefusesSession.
func (c *Client) Do(ctx context.Context, p *permit.Permit, out Request) (*http.Response, error) {
	if p.Request().Upstream.IsREST() {
		return c.doREST(ctx, p, out)
	}
	return c.sendAndRenew(ctx, p, out)
}

func (out *Request) isOperation() bool { return out.operationURL != "" }

func (c *Client) sendAndRenew(ctx context.Context, p *permit.Permit, out Request) (*http.Response, error) {
	var claims error
	for renewed := false; ; renewed = true {
		attempt := p.Attempt()
		resp, err := c.send(ctx, p, &attempt, out)
		if err != nil {
			return nil, err
		}
		if errorType, shouldRenew := attempt.AWSRefusal(resp); errorType != "" {
			if out.isOperation() && !attempt.IsRefused(resp) { // the operation may have run, so only later calls get a new session
				if shouldRenew {
					attempt.RenewForLaterCalls(ctx)
				}
				return resp, nil
			}
			out.replyTimer.stop()
			Discard(resp)
			if !mayRenew(ctx, &attempt, renewed) || !shouldRenew || p.Renew(ctx, attempt) != nil {
				return nil, fmt.Errorf("%w (AWS reports %s)", ErrForbidden, errorType)
			}
			continue
		}
		if (inquiry{ctx, c, p, attempt}).isSessionAtFault(out, resp.StatusCode) {
			resp.Body.(*roundTrip).refusesSession = true
			return resp, nil
		}
		if !attempt.IsRefused(resp) && !attempt.IsKeyForbidden(out.Method, resp) {
			if err := attempt.ScopeChallenge(resp); err != nil {
				if out.isOperation() { // unlike any other 403 of a REST API, this one says that nothing has run
					p.Delivery().Retract()
				}
				Discard(resp)
				return nil, err
			}
			return resp, nil
		}
		out.replyTimer.stop()
		claims = cmp.Or(attempt.ClaimsChallenge(resp), claims)
		Discard(resp)
		if u := p.Request().Upstream; u.Grant == raftfsm.GrantNone && u.Query == "" {
			return nil, pipeline.ErrCredentialWanted
		}
		if !mayRenew(ctx, &attempt, renewed) {
			return nil, cmp.Or(claims, pipeline.ErrCredentialRefused)
		}
		if err := p.Renew(ctx, attempt); err != nil {
			if e, ok := errors.AsType[*pipeline.Error](err); ok && e.Connect != nil {
				return nil, cmp.Or(claims, err)
			}
			return nil, err
		}
	}
}

// mayRenew decides whether a refused request gets a second try with a new credential. If this was the second try, it records the refusal.
func mayRenew(ctx context.Context, refused *permit.Attempt, wasRenewed bool) bool {
	if wasRenewed {
		refused.NoteRenewalRefused(ctx)
		return false
	}
	return !refused.IsRenewalFutile(ctx)
}

// send makes one HTTP request, without a retry. Every request to an upstream goes through it.
func (c *Client) send(ctx context.Context, p *permit.Permit, attempt *permit.Attempt, out Request) (*http.Response, error) {
	req := p.Request()
	if !out.isInquiry {
		p.ForgetRefusal()
	}
	version := pipeline.VersionOf(req.Upstream)
	if err := c.breaker.allow(version, time.Now()); err != nil {
		return nil, pipeline.Outage{Err: err}
	}
	if err := attempt.AddAssertion(ctx); err != nil {
		return nil, err
	}
	t := &roundTrip{
		client: c, session: out.session, began: time.Now(), permit: p, attempt: *attempt, isCall: out.IsCall, timer: out.replyTimer,
	}
	ctx, t.span = c.startSpan(ctx, req, &out, t.began)
	t.ctx = ctx
	out.Header["User-Agent"], out.Header["Accept-Encoding"] = c.userAgent, noEncoding
	for name, value := range req.ForwardedHeaders(req.Upstream) {
		out.Header[name] = []string{value}
	}
	out.Cookies.addTo(out.Header)
	t.call = transport.Call{Method: out.HTTPMethod, URL: req.Upstream.URL, Header: out.Header, Body: out.Body, Authorizer: t, Pauses: t}
	if out.isOperation() {
		t.call.URL, t.call.Base = out.operationURL, req.Upstream.URL
	}
	t.call.MayCompress = c.mayCompress(req, &out)
	// A call takes several rounds if the upstream asks for input. Only a refusal of the first round shows that the tool has not run.
	isFirstRound := out.IsCall && !p.Delivery().MayBeRunning()
	req.Client.Stopwatch.BeginWait()
	resp, err := c.transport.Do(ctx, req.Upstream, &t.call)
	req.Client.Stopwatch.EndWait()
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // drop the URL from the error, because the URL may contain a credential
	}
	secrets := t.attempt.Secrets()
	err = secrets.InError(err)
	connected := t.connected && !isConnectFailure(err)
	wasRefused := func() bool { return err == nil && (out.wasRefusedUnread(resp.StatusCode) || attempt.IsRefused(resp)) }
	if isFirstRound && (!connected || wasRefused()) {
		p.Delivery().Retract()
	}
	c.breaker.record(version, err, !connected && ctx.Err() == nil, time.Now())
	if err != nil {
		t.span.End("unreachable", "")
		switch timeout, ok := errors.AsType[net.Error](err); {
		case t.refusal != nil:
			return nil, t.refusal
		case !connected:
			return nil, pipeline.Outage{Err: err}
		case ok && timeout.Timeout():
			err = pipeline.NewFault("did not respond within spec.timeout ("+err.Error()+")", pipeline.ErrTimeout, err)
		}
		return nil, &noResponseError{pipeline.Outage{Err: err}}
	}
	t.span.NoteOpened(time.Now())
	p.NoteStatus(resp.StatusCode)
	c.noteFraming(version, &out, resp)
	c.noteInstallation(version, resp)
	out.Cookies.update(resp.Header)
	concealHeader(resp.Header, secrets)
	t.body, t.status = responseBody{Reader: secrets.Reader(resp.Body), permit: p, stopwatch: req.Client.Stopwatch}, resp.StatusCode
	if isRefusal(&out, resp.StatusCode) {
		sent := permit.RefusedRequest{Method: out.Method, Header: out.Header, IsUnreadable: hasUnknownEncoding(resp)}
		t.body.refusal = t.attempt.NoteRefusal(sent, resp)
	}
	t.charged.ReadResult(ctx, req.Payer(), &t.body, resp.ContentLength)
	resp.Body = t
	return resp, nil
}

// isRefusal reports whether a status is worth recording. MCP lets a server decline streams and the end of sessions with 405.
func isRefusal(out *Request, status int) bool {
	isDeclined := status == http.StatusMethodNotAllowed && out.HTTPMethod != http.MethodPost
	return status >= http.StatusBadRequest && !isDeclined && !out.isInquiry
}

// concealHeader masks the credential in response headers, which errors and audit records quote. A session id and its cookies leave the
// node only sealed, and a challenge that contains the credential is ignored as a whole, so these stay as they are.
func concealHeader(header http.Header, secrets *conceal.Secrets) {
	if secrets == nil {
		return
	}
	text := make([]byte, 0, 64) // one buffer for all values
	for name, values := range header {
		if name == mcp.HeaderSession || name == "Set-Cookie" || name == "Www-Authenticate" {
			continue
		}
		for i, value := range values {
			text = append(text[:0], value...)
			if masked := secrets.Mask(text); string(masked) != value {
				values[i] = string(masked)
			}
		}
	}
}

// noResponseError is the failure of a request that was sent.
type noResponseError struct{ error }

func (e *noResponseError) Unwrap() error { return e.error }

func (e *noResponseError) About(name string) string { return pipeline.About(name, e.error) }

// isConnectFailure reports whether err shows that the server never read the request, even though the transport had a connection and asked
// for the credential. That happens when a TLS 1.3 server rejects the handshake after the client has finished its part, or when an idle
// connection was closed and dialling again fails.
func isConnectFailure(err error) bool {
	if err == nil {
		return false
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return true
	}
	// Match on the text, because crypto/tls does not export the type of a received alert.
	_, alert, ok := strings.Cut(err.Error(), "remote error: tls: ")
	return ok && (strings.Contains(alert, "certificate") || strings.Contains(alert, "handshake") || strings.Contains(alert, "access denied"))
}

// wasRefusedUnread reports whether an HTTP status says that the server did not process the request. A REST API may send any
// status but 401 after the operation has had its effect.
func (out *Request) wasRefusedUnread(status int) bool {
	if out.isOperation() {
		return status == http.StatusUnauthorized
	}
	isRedirect := status/100 == 3 && status != http.StatusSeeOther // 303 names the result of a request (RFC 9110 section 15.4.4)
	return isRedirect || status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusTooManyRequests
}

// roundTrip is the state of one HTTP request to an upstream. It also serves as the response's body, which masks the credential if
// the upstream echoes it, and charges the memory budget.
type roundTrip struct {
	body    responseBody
	charged budget.Reader   // reads body
	ctx     context.Context // of the request
	client  *Client
	session *Session // nil unless the request belongs to a pooled session
	began   time.Time
	permit  *permit.Permit
	attempt permit.Attempt
	isCall  bool
	call    transport.Call
	span    *telemetry.Span
	timer   *replyTimer

	connected      bool
	refusal        error // why Authorize refused to send the request, for example a revocation
	status         int
	readToEnd      bool
	endSpan        sync.Once
	refusesSession bool // see RefusesSession
}

// Authorize implements transport.Authorizer.
func (t *roundTrip) Authorize() (authorization transport.Authorization, err error) {
	t.connected = true
	t.timer.start()
	if t.isCall {
		t.refusal = t.permit.SpendApproval(t.ctx)
		if t.refusal != nil {
			return authorization, t.refusal
		}
	}
	authorization, t.refusal = t.attempt.Authorize(&t.call)
	if t.refusal == nil && t.isCall {
		t.refusal = t.permit.BeginSending()
	}
	if cookies := t.call.Header["Cookie"]; cookies != nil {
		authorization.Header = withSessionCookies(authorization.Header, cookies[0])
	}
	return authorization, t.refusal
}

// Read implements io.Reader.
func (t *roundTrip) Read(p []byte) (int, error) {
	n, err := t.charged.Read(p)
	t.readToEnd = t.readToEnd || err == io.EOF
	return n, err
}

// Close implements io.Closer.
func (t *roundTrip) Close() error {
	t.charged.Release()
	err := t.body.Close()
	t.endSpan.Do(func() {
		failure := ""
		if t.status >= http.StatusBadRequest {
			failure = strconv.Itoa(t.status)
		}
		t.span.End(failure, "")
	})
	return err
}

// drainTimeout limits the wait for the end of a response whose content is no longer needed.
const drainTimeout = 200 * time.Millisecond

// Discard closes a response's body. It first reads a short remainder, if that arrives quickly, so that the connection can be reused. It
// waits longer for the body of a refusal, whose text goes into the audit record.
func Discard(resp *http.Response) {
	rest, isAtEnd, maxWait := io.Reader(resp.Body), false, drainTimeout
	if t, ok := resp.Body.(*roundTrip); ok {
		t.charged.Release()
		rest, isAtEnd = &t.body, t.readToEnd
		if t.body.refusal != nil {
			maxWait = time.Second
		}
	}
	if !isAtEnd {
		const maxRest = 64 << 10
		defer task.AfterFunc(maxWait, func() { _ = resp.Body.Close() }).Stop()
		_, _ = io.CopyN(io.Discard, rest, maxRest)
	}
	_ = resp.Body.Close()
}
