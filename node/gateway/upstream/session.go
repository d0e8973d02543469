package upstream

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/session"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Session is a session that the gateway has opened at a session-based (legacy) upstream and keeps in a pool. It serves clients that have no
// session of their own there, such as stateless clients and clients of /mcp.
type Session struct {
	client   *Client
	key      pipeline.Identity
	id       string // the Mcp-Session-Id, or "" if the upstream is stateless
	version  string
	init     mcp.Object // the fields of the upstream's initialize result that the gateway needs
	cookies  Cookies
	lastID   atomic.Int64
	idPrefix string // makes the ids of requests unique, if other nodes have used the session
	// idleTimeout and isOfScript describe the client for which the session was opened.
	idleTimeout time.Duration
	isOfScript  bool
	// The session's mark has the log index at which it was opened, and the newest generation with which it has been used.
	markIndex      uint64
	markGeneration atomic.Uint64
	lease          atomic.Pointer[permit.Lease] // nil if the upstream is stateless
	isReplacement  atomic.Bool                  // see Client.Replacement
	isPinging      atomic.Bool
	openedAt       time.Time
	ctx            context.Context // ends with the session
	cancel         context.CancelFunc

	stream    sessionStream // reads the GET stream
	router    router        // takes that stream's messages to the client
	questions Questions     // the upstream's requests that the client has been sent
	inputs    inputWaits    // those on the GET stream, which put off the timeouts of calls
	resources resourceSubscriptions
	tasks     openTasks
	settling  settling
	logLevel  logLevel
	replacing replacing
	recording recording
}

func (c *Client) newSession(key pipeline.Identity, owner *pipeline.Client, mark raftfsm.AccountMark) *Session {
	s := &Session{client: c, key: key, markIndex: mark.Index, idleTimeout: owner.SessionIdleTimeout(), isOfScript: owner.IsScript}
	s.markGeneration.Store(mark.Generation)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.recording.superseded, s.recording.supersede = context.WithCancel(context.Background())
	s.stream.init(s)
	s.router.session = s
	s.router.notices.total = &c.noticeBytes
	s.router.owesRoots.Store(true) // a request that the upstream sends before the GET stream is open is lost
	s.resources.session = s
	s.resources.byURI = map[string]*resource{}
	s.logLevel.turn = newTurn()
	return s
}

func (s *Session) mark() raftfsm.AccountMark {
	return raftfsm.AccountMark{Index: s.markIndex, Generation: s.markGeneration.Load()}
}

// isShared reports whether several callers may use the session, so that a message on its stream could concern any of them.
func (s *Session) isShared() bool { return s.IsStateless() || s.key.Caller == "" }

// hasOneClient reports whether exactly one client uses the session. That needs a client with a session at the gateway, because the
// sessionless clients that have one token share one upstream session.
func (s *Session) hasOneClient() bool { return !s.isShared() && s.key.ClientSession != "" }

// isForLists reports whether s is a list session at an upstream that keeps state.
func (s *Session) isForLists() bool { return !s.IsStateless() && s.key == session.ListKey(s.key) }

// Key implements session.Held.
func (s *Session) Key() pipeline.Identity { return s.key }

// IsStateless implements session.Held.
func (s *Session) IsStateless() bool { return s.id == "" }

// Close implements session.Held.
func (s *Session) Close(ending session.Ending) {
	staysOpen := s.recordEnding(ending)
	s.stream.close()
	s.cancel()
	if ending != session.Gone && !staysOpen {
		s.client.cleanup.end(s)
	}
}

// Withdraw implements session.Held. Subscribers then listen again, in a new session.
func (s *Session) Withdraw() {
	s.recordEnd(raftfsm.SessionLost)
	s.stream.endSubscriptions(access.ErrAccountReplaced)
}

// Shrink implements session.Held. It keeps only the capabilities from the initialize result, since calls need nothing else.
func (s *Session) Shrink() {
	s.init = slices.DeleteFunc(s.init, func(m mcp.Member) bool { return m.Name != "capabilities" })
}

// Size implements session.Held.
func (s *Session) Size() int {
	size := s.key.Size() + len(s.id) + len(s.version)
	for _, m := range s.init {
		size += len(m.Value)
	}
	return size
}

// Bind returns a request with the session's id, protocol version and cookies. It modifies out.Header.
func (s *Session) Bind(out Request) Request {
	if s.id != "" { // otherwise other callers may share s
		out.Header.Set(mcp.HeaderSession, s.id)
		out.Cookies = &s.cookies
		out.session = s
	}
	out.Header.Set(mcp.HeaderVersion, s.version)
	return out
}

func (s *Session) newID() jsontext.Value {
	number := strconv.AppendInt(nil, s.lastID.Add(1), 10)
	if s.idPrefix == "" {
		return number
	}
	return mcp.Quote(s.idPrefix + string(number))
}

// request builds an HTTP request with a JSON-RPC request in this session, or with a notification if id is nil.
func (s *Session) request(id jsontext.Value, method string, params jsontext.Value) Request {
	return s.requestWithBody(method, buffer.Whole(mcp.RequestBody(id, method, params)))
}

func (s *Session) requestWithBody(method string, body buffer.Spliced) Request {
	return s.Bind(Request{HTTPMethod: http.MethodPost, Method: method, Header: jsonHeader(), Body: body})
}

// post sends a message whose response does not matter, apart from its HTTP status.
func (s *Session) post(ctx context.Context, p *permit.Permit, out Request) error {
	resp, err := s.client.send(ctx, p, new(p.Attempt()), out)
	if err != nil {
		return err
	}
	defer Discard(resp)
	return CheckResponse(resp)
}

// sendUnderLease sends a message between the caller's requests, under a permit of its own.
func (s *Session) sendUnderLease(method string, send func(context.Context, *permit.Permit) error) error {
	lease := s.lease.Load()
	if lease == nil {
		return errSessionGone
	}
	ctx, cancel := context.WithTimeout(s.ctx, cleanupTimeout)
	defer cancel()
	own, err := lease.Permit(ctx, method, &s.router)
	if err != nil {
		return err
	}
	defer own.Close()
	return send(own.Context(), &own.Permit)
}

// Respond sends the response to one of the upstream's requests.
func (s *Session) Respond(ctx context.Context, p *permit.Permit, body []byte) error {
	s.inputs.end(mcp.ObjectOrEmpty(body).Get("id"))
	resp, err := s.client.Do(ctx, p, s.requestWithBody("response", buffer.Whole(body)))
	if err != nil {
		return err
	}
	defer Discard(resp)
	s.settling.noteResponse(body)
	return CheckResponse(resp)
}

// Decline responds to an upstream's request that no client can answer.
func (s *Session) Decline(ctx context.Context, p *permit.Permit, m *mcp.Message) {
	if m.Method == methodListRoots {
		s.router.owesRoots.Store(true)
	}
	_ = s.Respond(ctx, p, Refusal(m)) // if sending fails, the upstream's request simply times out
}

// capability returns the features of one of the upstream's capabilities, and whether the upstream announces it.
func (s *Session) capability(name string) (mcp.Object, bool) {
	all := mcp.ObjectOrEmpty(s.init.Get("capabilities"))
	features, err := mcp.ParseObject(all.Get(name))
	return features, err == nil
}

func (s *Session) hasFeature(capability, feature string) bool {
	features, _ := s.capability(capability)
	return string(features.Get(feature)) == "true"
}

// announces reports whether the upstream announces the capability that a method belongs to.
func (s *Session) announces(method string) bool {
	name, _, _ := strings.Cut(method, "/")
	if name == "completion" {
		name = "completions"
	}
	_, ok := s.capability(name)
	return ok
}
