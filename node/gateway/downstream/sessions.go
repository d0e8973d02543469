package downstream

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

// responseHeadStart is how long the gateway waits between acknowledging a client's answer with 202 and passing that answer to the waiting
// call. Clients disconnect once they have the call's result, and some fail if they have not read the 202 by then.
const responseHeadStart = 20 * time.Millisecond

// Sessions manages the sessions of clients that speak session-based (legacy) MCP. Normally a session belongs to the upstream, and the
// gateway only passes it through. If the upstream is stateless or the client calls /mcp, the gateway keeps the session itself, and supplies
// its settings, such as the log level, with each request.
type Sessions struct {
	state   pipeline.State
	sealer  pipeline.Sealer
	monitor *access.Monitor
	clients *session.Clients
	pooled  Pooled
	ledger  *ledger.Ledger
	others  OtherNodes
	calls   session.Calls
}

// OtherNodes reaches the nodes that may serve other requests of the same session.
type OtherNodes struct {
	Cancel CancelElsewhere
	// ShareSubscription repeats a resources/subscribe or resources/unsubscribe that this node has accepted.
	ShareSubscription func(context.Context, *pipeline.Request)
}

// Pooled holds the upstream sessions that were opened for clients' sessions.
type Pooled interface {
	EndSessions(*pipeline.Request)
	EndOutdatedSession(*pipeline.Request)
	NotifyRootsChanged(clientSession string)
	SetLogLevel(ctx context.Context, clientSession, level string)
	StopListening(clientSession string)
}

// Server is the stateless handler behind a session that the gateway keeps itself. It receives the client's calls unchanged, except that
// initialize becomes server/discover and the GET stream becomes subscriptions/listen.
type Server interface {
	pipeline.Handler
	// MayRead reports whether the caller may read a resource now.
	MayRead(req *pipeline.Request, uri string) bool
}

// NewSessions returns a Sessions.
func NewSessions(
	state pipeline.State, sealer pipeline.Sealer, monitor *access.Monitor, pooled Pooled, records *ledger.Ledger, others OtherNodes,
) *Sessions {
	return &Sessions{
		state: state, sealer: sealer, monitor: monitor, clients: session.NewClients(), pooled: pooled, ledger: records, others: others,
	}
}

// Sweep drops expired sessions.
func (s *Sessions) Sweep(now time.Time) {
	s.clients.Sweep(now)
	s.calls.Sweep(now)
}

// Conditions reports that the node has too many sessions.
func (s *Sessions) Conditions() []health.Condition { return s.clients.Conditions() }

// Open decrypts the request's Mcp-Session-Id, and returns the session and the name under which this node tracks it. It returns nil if the
// request has no session. Every invalid id results in status 404, which tells the client to start a new session.
func (s *Sessions) Open(req *pipeline.Request) (_ *pipeline.Session, name string, err error) {
	ids := req.Header[mcp.HeaderSession]
	if req.Modern || len(ids) == 0 || req.Is("initialize") {
		return nil, "", nil
	}
	opened, err := s.sealer.OpenSession(req, strings.Join(ids, ","))
	if err != nil {
		return nil, "", pipeline.NoSession("the session id is not valid: " + err.Error())
	}
	if name = opened.LocalID; name == "" {
		// Name the session by a hash of the encrypted id. The upstream's own id is not unique: other servers, or the same one after a restart,
		// may use it too.
		sum := sha256.Sum256([]byte(ids[0]))
		name = base64.RawURLEncoding.EncodeToString(sum[:16])
	}
	if s.clients.HasEnded(name) {
		return nil, "", errEnded()
	}
	if opened.IsAtUpstream() {
		opened = s.takeOverIfOutdated(req, opened, name)
	}
	return opened, name, nil
}

func errEnded() error { return pipeline.NoSession("the session has ended") }

// End ends the request's session on this node, with its calls and streams.
func (s *Sessions) End(req *pipeline.Request) {
	name := req.Client.SessionName
	if client, isOpen := s.clients.Get(req.Caller.Party(), name); isOpen {
		s.clients.End(client)
		s.monitor.EndSession(name)
		s.pooled.EndSessions(req)
	}
}

// State returns the state of the client session on whose behalf a subrequest is made. ok is false if there is none, or it has ended.
func (s *Sessions) State(req *pipeline.Request) (_ pipeline.SessionState, ok bool) {
	if req.Client.SessionName == "" {
		return nil, false
	}
	return s.clients.Get(req.Caller.Party(), req.Client.SessionName)
}

// OnDeparture has release called when the request's client has left, so that a node closes its upstream streams. release must not block.
func (s *Sessions) OnDeparture(req *pipeline.Request, node string, release func(clientSession string)) {
	name := req.Client.SessionName
	if client, isOpen := s.clients.Get(req.Caller.Party(), name); isOpen {
		client.OnDeparture(node, func() { release(name) })
	}
}

// DeliverResponse passes a client's answer to an upstream's request, such as an elicitation, to the call that waits for it under key.
func (s *Sessions) DeliverResponse(req *pipeline.Request, key string, w *Writer) {
	w.AcceptNow()
	time.Sleep(responseHeadStart)
	if client, isOpen := s.clients.Get(req.Caller.Party(), req.Session.LocalID); isOpen {
		client.Answer(key, req.Message)
	}
}

// RequireLocalSession refuses a request that does not belong to a session that the gateway keeps itself.
func RequireLocalSession(req *pipeline.Request) error {
	switch {
	case req.Session == nil:
		return pipeline.BadRequest(mcp.CodeInvalidRequest, "this server needs a session: send initialize first, then its Mcp-Session-Id")
	case !req.Session.IsLocal():
		return pipeline.NoSession("the server has no sessions any more")
	}
	return nil
}

// Serve handles a request in a session that the gateway keeps itself. It answers the session's own methods, and passes the others to
// server.
func (s *Sessions) Serve(ctx context.Context, req *pipeline.Request, out *pipeline.Response, server Server) error {
	if req.Is("initialize") {
		return s.initialize(ctx, req, out, server)
	}
	if err := RequireLocalSession(req); err != nil {
		return err
	}
	client, isOpen := s.clients.Get(req.Caller.Party(), req.Session.LocalID)
	if !isOpen {
		return errEnded()
	}
	if level := req.Header.Get(pipeline.HeaderLogLevel); level != "" {
		client.SetLevel(level)
	}
	switch m := req.Message; {
	case req.HTTPMethod == http.MethodDelete:
		s.End(req)
		s.pooled.EndOutdatedSession(req)
		return out.Reply(http.StatusNoContent, nil)
	case req.HTTPMethod == http.MethodGet:
		s.OnDeparture(req, req.Node.ID, s.pooled.StopListening)
		l := newListener(req, out, client, server)
		defer s.clients.Listen(client)()
		return l.listen(ctx)
	case m.Kind != mcp.Request:
		switch m.Method {
		case "notifications/cancelled":
			for range s.Cancel(ctx, req) { // each cancelled call tells its upstream itself
			}
		case "notifications/roots/list_changed":
			s.pooled.NotifyRootsChanged(req.Client.SessionName)
		}
		return out.Accept()
	case m.Method == "logging/setLevel":
		if !slices.Contains(mcp.LogLevels(), m.Level) {
			return pipeline.Invalid(mcp.CodeInvalidParams, "the level has to be one of: "+strings.Join(mcp.LogLevels(), " "))
		}
		client.SetLevel(m.Level)
		s.pooled.SetLogLevel(ctx, req.Client.SessionName, m.Level)
	case m.Method == "resources/subscribe", m.Method == "resources/unsubscribe":
		if err := s.changeSubscription(ctx, client, m); err != nil {
			return err
		}
		s.others.ShareSubscription(ctx, req)
	case m.Method != "ping":
		return s.Call(ctx, req, out, server)
	}
	return out.Result(req, nil)
}

// Call passes a request in a session that the gateway keeps to next, together with the session's state.
func (s *Sessions) Call(ctx context.Context, req *pipeline.Request, out *pipeline.Response, next pipeline.Handler) error {
	client, isOpen := s.clients.Get(req.Caller.Party(), req.Session.LocalID)
	if !isOpen {
		return errEnded()
	}
	client.BeginCall()
	defer client.EndCall()
	inSession := *req
	inSession.SessionState = client
	return next.Handle(ctx, &inSession, out)
}

func (s *Sessions) initialize(ctx context.Context, req *pipeline.Request, out *pipeline.Response, server Server) error {
	discover, err := req.NewSubrequest(req.Upstream, jsontext.Value(`"discover"`), "server/discover", nil)
	if err != nil {
		return err
	}
	var receiver pipeline.Receiver
	if err := server.Handle(ctx, discover, out.Nested(&receiver)); err != nil {
		return err
	}
	discovery, err := receiver.Result()
	if err != nil {
		return fmt.Errorf("the server refuses server/discover: %w", err)
	}
	version := req.Message.Version
	if !mcp.IsLegacy(version) {
		version = mcp.LatestLegacy
	}
	name := rand.Text()
	begun := pipeline.Session{LocalID: name, Version: version}
	if req.IsAggregate() && s.ledger.PinIfFlooding(req, req.ClientIDFor(name)) {
		begun.Home = req.Node.ID
	}
	id, err := s.sealer.SealSession(req, s.state.Read(), begun)
	if err != nil {
		return err
	}
	client, _ := s.clients.Get(req.Caller.Party(), name) // a new session has not ended
	client.NoteInitialized()
	out.SetSession(id)
	result := mcp.InitializeResult(version, req.Upstream.Name, discovery)
	if req.IsAggregate() && version >= mcp.Version20251125 { // each tool says whether it can run as a task
		capabilities := mcp.ObjectOrEmpty(result.Get("capabilities"))
		result = result.SetObject("capabilities", capabilities.Set("tasks", jsontext.Value(`{"cancel":{},"requests":{"tools":{"call":{}}}}`)))
	}
	return out.Reply(http.StatusOK, mcp.ResultBody(req.Message.ID, result.JSON()))
}
