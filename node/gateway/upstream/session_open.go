package upstream

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
)

// maxInitializeMember limits the bytes in each field of the initialize result that a session stores.
const maxInitializeMember = 64 << 10

// opener opens a pooled session with the credential and authorization of the request that first needs it.
type opener struct {
	ctx    context.Context
	client *Client
	permit *permit.Permit
	// recordID is empty if the session is not recorded.
	recordID string
}

// Fits implements session.Opener.
func (o opener) Fits(s *Session) bool {
	if !o.permit.HasSameAccount(s.mark()) {
		return false
	}
	return s.IsStateless() || s.matchesRecord(o.client.ledger.Find(o.recordID))
}

// Failed implements session.Opener. If opening failed only because this request was cancelled, revoked or timed out, other requests that
// wait for the same session may try themselves.
func (o opener) Failed(err error) (othersMayTry bool) {
	if o.ctx.Err() != nil || errors.Is(err, ledger.ErrMoved) {
		return true
	}
	o.client.ForgetEras(o.permit.Request())
	return false
}

// IsPassive implements session.Opener. A client of /mcp opens its streams again with each access token, whether or not it is in use.
func (o opener) IsPassive() bool {
	req := o.permit.Request()
	return (req.IsForAggregate() && req.IsStream()) || (req.IsBackgroundList() && !req.IsShared)
}

// refusedHandshakeError carries the upstream's reason for refusing a handshake to all requests that wait in the pool for that session.
type refusedHandshakeError struct {
	error
	refusal permit.SharedRefusal
}

// getSession returns the pool's session for a key. Requests with the same key share one handshake, but may have different credentials,
// because the key stays the same after an edit of the upstream or a change of the caller's token. So if a handshake was refused with
// another credential than this request's, getSession tries again.
func (o opener) getSession(key pipeline.Identity) (*Session, error) {
	for {
		s, err := o.client.sessions.Get(o.ctx, key, o)
		refused, ok := errors.AsType[*refusedHandshakeError](err)
		if !ok {
			return s, err
		}
		if o.permit.AdoptRefusal(refused.refusal) {
			return nil, refused.error
		}
	}
}

// Open implements session.Opener.
func (o opener) Open(key pipeline.Identity) (*Session, error) {
	if s, err := o.continueRecorded(key); s != nil || err != nil {
		return s, err
	}
	s, err := o.handshake(key)
	if err == nil {
		return s, nil
	}
	if refusal, ok := o.permit.ShareRefusal(); ok {
		return nil, &refusedHandshakeError{err, refusal}
	}
	return nil, err
}

func (o opener) handshake(key pipeline.Identity) (*Session, error) {
	s := o.client.newSession(key, &o.permit.Request().Client, o.permit.Mark())
	version := mcp.LatestLegacy
	if own := o.permit.Request().Session; own != nil && mcp.IsLegacy(own.Version) {
		version = own.Version
	}
	refusal, err := o.initialize(s, version)
	if refusal != nil {
		if other, named := mcp.FallbackVersion(refusal.reply); named {
			refusal, err = o.initialize(s, other)
		}
	}
	if refusal != nil {
		failure := pipeline.ParseReplyError(refusal.reply)
		o.permit.NoteRefusedHandshake(failure)
		return nil, throttled(explainInitialize(o.permit.Request().Upstream.Name, failure), refusal.header)
	}
	if err != nil {
		return nil, o.client.ExplainRefusal(o.ctx, o.permit, err)
	}
	if !s.IsStateless() {
		s.renewLease(o.permit)
	}
	resp, err := o.client.Do(o.ctx, o.permit, s.request(nil, "notifications/initialized", nil))
	if err != nil {
		s.Close(session.Ended)
		return nil, err
	}
	Discard(resp) // ignore the status: if the upstream rejected the session, the next request will fail
	s.openedAt = time.Now()
	if req := o.permit.Request(); key.ClientID != "" && req.Client.ID != "" && !s.IsStateless() {
		s.beginRecording(ledger.IDOf(req, req.Upstream), newInstance())
	}
	s.settling.begin(s)
	return s, nil
}

// explainInitialize explains a refused initialize. With these two codes, `sallyport host` says why a stdio server cannot be used.
func explainInitialize(upstream string, refusal *pipeline.ReplyError) error {
	if refusal.Code == mcp.CodeUpstream || refusal.Code == mcp.CodeLimited {
		message := fmt.Sprintf("%s refuses to initialize a session: %.300s", upstream, refusal.Message)
		return pipeline.GatewayFailure(pipeline.UpstreamError, refusal.Code, message)
	}
	return InitializeError(refusal.Code)
}

// InitializeError is the code of the JSON-RPC error with which an upstream has answered the gateway's initialize.
type InitializeError int

func (e InitializeError) Error() string { return e.About(pipeline.Unnamed) }

// About words the refusal with the name of its upstream.
func (e InitializeError) About(name string) string {
	return fmt.Sprintf("%s refuses to initialize a session (code %d)", name, int(e))
}

// errorResponse is a JSON-RPC error with the header of its HTTP response.
type errorResponse struct {
	reply  jsontext.Value
	header http.Header
}

// initialize sends initialize with the given protocol version. If the upstream responds with a JSON-RPC error, that error is returned as
// refusal.
func (o opener) initialize(s *Session, version string) (refusal *errorResponse, err error) {
	id := s.newID()
	m, header, err := o.client.Ask(o.ctx, o.permit, id, s.initializeRequest(id, o.permit, version))
	if err != nil {
		return nil, err
	}
	if m.Error != nil {
		return &errorResponse{m.Error, header}, nil
	}
	s.init, err = copyInitializeResult(m.Result)
	if err != nil {
		return nil, err
	}
	s.version, _ = s.init.Text("protocolVersion")
	if s.version == "" || mcp.LooksModern(s.version) {
		return nil, pipeline.NewFault("speaks no protocol version that this gateway knows")
	}
	s.id = header.Get(mcp.HeaderSession)
	if len(s.id) > pipeline.MaxUpstreamSessionID {
		return nil, pipeline.ErrLongSessionID
	}
	return nil, nil
}

func (s *Session) initializeRequest(id jsontext.Value, p *permit.Permit, version string) Request {
	capabilities := mcp.ObjectOrEmpty(jsontext.Value(s.key.Capabilities))
	if capabilities.Get("roots") != nil { // the gateway also uses the notification to make the upstream repeat a request that found no client
		capabilities = capabilities.Set("roots", jsontext.Value(`{"listChanged":true}`))
	}
	params := mcp.Object{
		{Name: "protocolVersion", Value: mcp.Quote(version)},
		{Name: "capabilities", Value: capabilities.JSON()},
		{Name: "clientInfo", Value: p.Request().Node.Info()},
	}
	body := buffer.Whole(mcp.RequestBody(id, "initialize", params.JSON()))
	return Request{HTTPMethod: http.MethodPost, Method: "initialize", Header: jsonHeader(), Body: body, Cookies: &s.cookies}
}

// copyInitializeResult copies the members that a session needs. It drops instructions that are longer than any model would read.
func copyInitializeResult(result jsontext.Value) (mcp.Object, error) {
	all, err := mcp.ParseObject(result)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", mcp.ErrReply, err)
	}
	var copied mcp.Object
	for _, name := range []string{"protocolVersion", "capabilities", "serverInfo", "instructions"} {
		switch value := all.Get(name); {
		case len(value) <= maxInitializeMember:
			copied = copied.Set(name, value.Clone())
		case name != "instructions":
			return nil, fmt.Errorf("the %s in the server's initialize result has more than %d bytes", name, maxInitializeMember)
		}
	}
	return copied, nil
}
