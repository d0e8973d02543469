package host

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/mcp"
)

const (
	healthPath = "/healthz"
	// keepAliveInterval keeps proxies between the gateway and the host from closing a silent stream.
	keepAliveInterval = 25 * time.Second
	writeTimeout      = 30 * time.Second
)

// request is an authenticated HTTP request.
type request struct {
	*responder
	ctx       context.Context
	server    *hosted
	assertion assertion
	header    http.Header
	message   *mcp.Message
}

// ServeHTTP implements http.Handler.
func (h *Host) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	out, server := &responder{w: w}, h.servers[r.URL.Path]
	if server == nil {
		if r.URL.Path != healthPath {
			out.refuse(http.StatusNotFound, mcp.CodeUpstream, "the host has no server at this URL")
		}
		return
	}
	a, err := h.verifier.verify(r.Context(), r.Header, server.url)
	if err != nil {
		if h.refusals.Allow() {
			h.log.Warn("a request was refused", "server", server.name, "from", r.RemoteAddr, "error", err)
		}
		if errors.Is(err, errNoKeys) {
			out.refuse(http.StatusServiceUnavailable, mcp.CodeUpstream, errNoKeys.Error()+": its log has the reason")
			return
		}
		w.Header().Set("Www-Authenticate", `Bearer error="invalid_token"`)
		out.refuse(http.StatusUnauthorized, mcp.CodeDenied, err.Error())
		return
	}
	req := &request{responder: out, ctx: r.Context(), server: server, assertion: a, header: r.Header}
	switch r.Method {
	case http.MethodGet, http.MethodDelete:
		req.message = &mcp.Message{Kind: mcp.Request, Method: r.Method}
	case http.MethodPost:
		body, err := mcp.ReadBody(r.Body, r.ContentLength, maxMessage)
		if err == nil {
			req.message, err = mcp.Parse(body)
		}
		if err == nil && (req.message.Method == http.MethodGet || req.message.Method == http.MethodDelete) {
			err = errors.New("the method is not one of MCP")
		}
		if err != nil {
			out.refuse(http.StatusBadRequest, mcp.CodeInvalidRequest, err.Error())
			return
		}
		out.id = req.message.ID
	default:
		out.refuse(http.StatusMethodNotAllowed, mcp.CodeInvalidRequest, "use POST, GET or DELETE")
		return
	}
	if err := h.serve(req); err != nil {
		code := mcp.CodeUpstream
		if errors.As(err, new(limitError)) {
			code = mcp.CodeLimited
		}
		out.refuse(http.StatusOK, code, fmt.Sprintf("the server %s %v", server.name, err))
	}
}

// serve responds to a request, or returns an error that continues "the server NAME".
func (h *Host) serve(r *request) error {
	m := r.message
	switch id := r.header.Get(mcp.HeaderSession); {
	case m.Method == "initialize" || m.Kind == mcp.Request && m.Meta.ProtocolVersion != "":
		return h.serveWithoutSession(r)
	case id != "":
		s, ok := h.sessions.Get(id)
		if ok && s.caller == r.assertion.caller && s.process.key.server == r.server {
			return h.serveInSession(r, s)
		}
		r.refuseSession()
	case m.Kind == mcp.Notification: // a modern client cancels by closing its connection, and has no other notifications
		r.w.WriteHeader(http.StatusAccepted)
	default:
		r.refuse(http.StatusBadRequest, mcp.CodeInvalidRequest, "the request has neither an Mcp-Session-Id nor a protocol version in _meta")
	}
	return nil
}

// serveWithoutSession serves initialize, and all requests of the modern era.
func (h *Host) serveWithoutSession(r *request) error {
	c, err := credentialOf(r.server, r.header)
	if err != nil {
		return err
	}
	p, err := h.pool.acquire(r.server, r.assertion, c)
	if err != nil {
		return err
	}
	defer h.hold(p, r.message.Method)()
	select {
	case <-p.ready:
	case <-p.ctx.Done():
		return context.Cause(p.ctx)
	case <-r.ctx.Done():
		return nil
	}
	isLegacy, isInitialize := p.initialized.Error == nil, r.message.Method == "initialize"
	if !isLegacy && !isInitialize {
		return r.relay(p, nil)
	}
	if !isLegacy {
		r.finish(http.StatusOK, mcp.ResponseTo(r.id, p.initialized))
		return nil
	}
	result, _ := mcp.ParseObject(p.initialized.Result)
	version, _ := result.Text("protocolVersion")
	if !isInitialize {
		data := mcp.Object{{Name: "supported", Value: mcp.Texts([]string{version})}}.Set("requested", mcp.Quote(r.message.Meta.ProtocolVersion))
		r.finish(http.StatusBadRequest, mcp.ErrorBody(r.id, mcp.CodeUnsupportedVersion, "the server needs initialize", data.JSON()))
		return nil
	}
	if mcp.IsLegacy(r.message.Version) { // the legacy revisions only add to each other
		version = min(version, r.message.Version)
	}
	params, _ := mcp.ParseObject(r.message.Params)
	s := &session{rand.Text(), r.assertion.caller, p, mcp.ClientCapabilities(params.Get("capabilities")), map[string]bool{}}
	h.sessions.Put(s.id, s)
	r.w.Header().Set(mcp.HeaderSession, s.id)
	r.finish(http.StatusOK, mcp.ResultBody(r.id, result.Set("protocolVersion", mcp.Quote(version)).JSON()))
	return nil
}

// hold returns the function that releases an acquired process. A stream releases it at once, because it may stay open for ever.
func (h *Host) hold(p *process, method string) (release func()) {
	if method == methodStream || method == methodListen {
		h.pool.release(p, false)
		return func() {}
	}
	return func() { h.pool.release(p, method != "ping") }
}

func (h *Host) serveInSession(r *request, s *session) error {
	p, m := s.process, r.message
	if m.Kind != mcp.Request || m.Method == http.MethodDelete {
		// These may concern a running call, so they also reach a process whose credential has changed.
		h.deliver(r, s)
		r.w.WriteHeader(http.StatusAccepted)
		return nil
	}
	if c, err := credentialOf(r.server, r.header); err != nil || !h.pool.acquireExisting(p, r.assertion, c) {
		r.refuseSession()
		return nil
	}
	defer h.hold(p, m.Method)()
	if on := m.Method == "resources/subscribe"; on || m.Method == "resources/unsubscribe" {
		if err := p.router.subscribe(s, m.URI, on); err != nil {
			return err
		}
		if !on {
			r.finish(http.StatusOK, mcp.ResultBody(r.id, jsontext.Value("{}")))
			return nil
		}
	}
	return r.relay(p, s)
}

// deliver handles a message that gets no response.
func (h *Host) deliver(r *request, s *session) {
	switch m, router := r.message, s.process.router; {
	case m.Method == http.MethodDelete:
		h.sessions.Delete(s.id)
		router.cancel(s, nil)
	case m.Kind == mcp.Response:
		h.pool.renew(s.process, r.assertion)
		router.respond(s, m)
	case m.Method == methodCancelled && m.CancelID != nil:
		router.cancel(s, m.CancelID)
	case m.Method == "notifications/roots/list_changed" && r.server.Roots:
		router.input.add(mcp.RequestBody(nil, m.Method, nil))
	}
}

// relay sends the request to the process, and copies the messages for it until the response. The host cannot resume a stream, so a closed
// connection cancels the request in both eras.
func (r *request) relay(p *process, s *session) error {
	c, err := p.router.begin(s, r.message)
	if err != nil {
		return err
	}
	defer func() {
		if p.router.end(c) && c.method != methodListen {
			go p.probe()
		}
	}()
	timeout, lastMessage := r.server.Timeout.or(defaultTimeout), time.Now()
	isStream := c.method == methodStream || c.method == methodListen
	if c.method == methodStream {
		r.stream(nil)
	}
	for {
		wait := keepAliveInterval
		if !isStream {
			if wait = min(wait, timeout-time.Since(lastMessage)); wait <= 0 {
				return fmt.Errorf("sent neither a response nor progress for %s (timeout), so the call was cancelled; it may have run", timeout)
			}
		}
		select {
		case <-c.events.wake:
			lastMessage = time.Now()
			r.stream(c.events.take())
		case m := <-c.response:
			r.respond(c, m)
			return nil
		case <-p.ctx.Done():
			if len(c.response) > 0 {
				continue
			}
			if cause := context.Cause(p.ctx); !isStream {
				return fmt.Errorf("%w; the call may have run", cause)
			}
			r.respond(c, &mcp.Message{Result: jsontext.Value(`{"resultType":"complete"}`)})
			return nil
		case <-r.ctx.Done():
			return nil
		case <-time.After(wait):
			if r.isStreaming {
				r.stream(nil)
			}
		}
	}
}

func (r *request) respond(c *call, m *mcp.Message) {
	if events := c.events.take(); len(events) > 0 {
		r.stream(events)
	}
	switch body := mcp.ResponseTo(r.id, m); {
	case c.method == methodStream:
	case c.method == methodListen && m.Error == nil:
		r.finish(http.StatusOK, mcp.SubscriptionEnd(r.id))
	default:
		r.finish(http.StatusOK, body)
	}
}

// responder writes a response as JSON, or as an event stream if other messages precede it. It ignores write errors, because they also
// cancel the request's context.
type responder struct {
	w           http.ResponseWriter
	id          jsontext.Value
	isStreaming bool
}

func (r *responder) stream(messages [][]byte) {
	if !r.isStreaming {
		r.isStreaming = true
		r.w.Header().Set("Content-Type", "text/event-stream")
		r.w.Header().Set("X-Accel-Buffering", "no")
	}
	var text []byte
	for _, message := range messages {
		text = mcp.AppendEvent(text, mcp.Event{Type: "message", Data: message})
	}
	if text == nil {
		text = []byte(":\n\n")
	}
	r.write(text)
}

func (r *responder) finish(status int, body []byte) {
	if r.isStreaming {
		r.stream([][]byte{body})
		return
	}
	r.w.Header().Set("Content-Type", "application/json")
	r.w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	r.w.WriteHeader(status)
	r.write(body)
}

func (r *responder) write(text []byte) {
	control := http.NewResponseController(r.w)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, _ = r.w.Write(text)
	_ = control.Flush()
	_ = control.SetWriteDeadline(time.Time{})
}

func (r *responder) refuse(status, code int, message string) {
	r.finish(status, mcp.ErrorBody(r.id, code, message, nil))
}

// refuseSession makes the client open a new session. The error has no id, which tells the gateway that the request has not run.
func (r *responder) refuseSession() {
	r.finish(http.StatusNotFound, mcp.ErrorBody(nil, mcp.CodeInvalidRequest, "the session has ended", nil))
}
