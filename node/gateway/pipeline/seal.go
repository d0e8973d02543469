package pipeline

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// SessionMemory is how long a node remembers an unused session's settings, and that it has ended.
	SessionMemory = 24 * time.Hour
	// MaxUpstreamSessionID is the length in bytes of the longest session id that the gateway accepts from an upstream.
	MaxUpstreamSessionID = 8 << 10

	maxSealedText = 512 << 10
	maxEventID    = 1 << 10 // the longest event id accepted from an upstream; the client must be able to send it back in a header
	stateLifetime = time.Hour

	// sealOmits lists the parts of a request's identity to which encrypted values are not bound. The values thus stay valid after a new
	// gateway token, a credential refresh, a reconnected account, other client capabilities, and an edit of the upstream that keeps its URL.
	sealOmits = PartToken | PartClientSession | PartUpstreamIndex | PartCredential | PartBearer | PartGeneration | PartCapabilities |
		PartDeclared
	// headersMember is the JSON key, inside an encrypted value, of the hash of the headers forwarded to the upstream. The hash is not in the
	// associated data because version 0.1 does not know it, and both versions must decrypt each other's values during an upgrade.
	headersMember = "f"
)

// Errors of Sealer.
var (
	ErrNotOurs       = errors.New("this gateway did not issue it to this agent for this server, or it has expired")
	ErrOtherHeaders  = errors.New("it was issued for other values of the headers that are forwarded to the server")
	ErrLongSessionID = fmt.Errorf("the server's session id has more than %d bytes", MaxUpstreamSessionID)
)

// Keyring encrypts and decrypts with keys that every node has.
type Keyring interface {
	Seal(secret crypto.Secret, b crypto.Binding) ([]byte, error)
	Open(sealed []byte, b crypto.Binding) (crypto.Secret, error)
}

// Sealer encrypts (seals) the values that upstreams give to clients: session ids, cursors, request states, task ids and event ids. Any node
// can decrypt (open) such a value, but only for the caller and upstream for which it was sealed.
type Sealer struct{ Keyring Keyring }

// binding returns the associated data that ties an encrypted value to its caller and upstream. Its format must not change, because clients
// still have values from earlier releases. A space is a safe separator, since names contain none.
func binding(id Identity, kind, detail string) crypto.Binding {
	return crypto.Binding{Kind: kind, ID: strings.Join([]string{id.Caller, id.Upstream.Name, id.Upstream.URL, detail}, " ")}
}

func headersDigest(id Identity) jsontext.Value {
	return mcp.Quote(base64.RawURLEncoding.EncodeToString(id.Headers[:16]))
}

// sealable lists the contents of encrypted values.
type sealable interface {
	Session | expiring | Task | Event | Awaited | receipts
}

func seal[T sealable](s Sealer, id Identity, kind, detail string, value T, bindHeaders bool) (string, error) {
	id = id.Without(sealOmits)
	plain, err := json.Marshal(value)
	if err != nil {
		return "", fmt.Errorf("seal a %s: %w", kind, err)
	}
	if bindHeaders {
		plain = fmt.Appendf(plain[:len(plain)-1], `,%q:%s}`, headersMember, headersDigest(id))
	}
	sealed, err := s.Keyring.Seal(crypto.NewSecret(plain), binding(id, kind, detail))
	if err != nil {
		return "", fmt.Errorf("seal a %s: %w", kind, err)
	}
	if base64.RawURLEncoding.EncodedLen(len(sealed)) > maxSealedText {
		return "", fmt.Errorf("the server sent a %s of %d bytes, which is too long", kind, len(plain))
	}
	return base64.RawURLEncoding.EncodeToString(sealed), nil
}

func open[T sealable](s Sealer, id Identity, kind, detail, text string) (value T, err error) {
	members, err := s.openMembers(id, kind, detail, text)
	if err == nil && json.Unmarshal(members.JSON(), &value) != nil {
		err = ErrNotOurs
	}
	return value, err
}

// openMembers decrypts a value, and checks that it was sealed for id.
func (s Sealer) openMembers(id Identity, kind, detail, text string) (mcp.Object, error) {
	id = id.Without(sealOmits)
	if len(text) > maxSealedText {
		return nil, ErrNotOurs
	}
	sealed, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil {
		return nil, ErrNotOurs
	}
	plain, err := s.Keyring.Open(sealed, binding(id, kind, detail))
	if err != nil {
		return nil, ErrNotOurs
	}
	members, err := mcp.ParseObject(plain.Expose())
	if err != nil {
		return nil, ErrNotOurs
	}
	if digest := members.Get(headersMember); digest != nil && string(digest) != string(headersDigest(id)) {
		return nil, ErrOtherHeaders
	}
	return members, nil
}

// Session is the data that the gateway encrypts into the Mcp-Session-Id that it gives a client.
//
// A session id does not expire, because the official SDKs do not recover from the 404, and no node can know whether the session is in use
// at another. It grants nothing without a token. The ids of earlier releases have a field "e", which is ignored.
type Session struct {
	// UpstreamID is the upstream's own session id, if the upstream keeps the session.
	UpstreamID string `json:"u,omitempty"`
	// Cookies is the Cookie header with which that session began, so that every node reaches the same replica of the upstream.
	Cookies string `json:"k,omitempty"`
	// LocalID names the session if the gateway keeps it.
	LocalID      string         `json:"b,omitempty"`
	Version      string         `json:"v"`
	Capabilities jsontext.Value `json:"c,omitempty"`
	// Index is the Raft log index at which the session began. The session is invalid if its caller was revoked at a later index.
	Index uint64 `json:"i"`
	// Generation completes the Mark of a session at the upstream. The ids of 0.7.0 and earlier lack it.
	Generation uint64 `json:"g,omitempty"`
	// Home is the node to which the client is pinned, if its caller has begun too many sessions to record them all.
	Home string `json:"n,omitempty"`
	// Outdated is the session at the upstream that the client's id names, if the gateway keeps this session in its place.
	Outdated *Session `json:"-"`
}

// Mark says with which account or key a session at the upstream began.
func (s *Session) Mark() raftfsm.AccountMark {
	return raftfsm.AccountMark{Index: s.Index, Generation: s.Generation}
}

// readSession does the work of json.Unmarshal without parsing the text again, because every request in a session opens its id.
func readSession(members mcp.Object) (*Session, error) {
	index, err := strconv.ParseUint(string(members.Get("i")), 10, 64)
	if err != nil {
		return nil, err
	}
	s := &Session{Capabilities: members.Get("c"), Index: index}
	s.UpstreamID, _ = members.Text("u")
	s.Cookies, _ = members.Text("k")
	s.LocalID, _ = members.Text("b")
	s.Home, _ = members.Text("n")
	s.Version, _ = members.Text("v")
	if generation := members.Get("g"); generation != nil {
		s.Generation, err = strconv.ParseUint(string(generation), 10, 64)
	}
	return s, err
}

// IsLocal reports whether the gateway keeps the session. s may be nil.
func (s *Session) IsLocal() bool { return s != nil && s.LocalID != "" }

// IsAtUpstream reports whether the upstream keeps the session. s may be nil.
func (s *Session) IsAtUpstream() bool { return s != nil && s.UpstreamID != "" }

// SealSession returns the session id for a client that has sent initialize.
func (s Sealer) SealSession(req *Request, view raftfsm.View, session Session) (string, error) {
	if len(session.UpstreamID) > MaxUpstreamSessionID {
		return "", ErrLongSessionID
	}
	session.Capabilities = req.Capabilities()
	session.Index = cmp.Or(session.Index, view.Index())
	// Bind the id to the forwarded headers only if it contains an upstream's session. For a session that the gateway keeps, the pool of
	// upstream sessions already separates requests by those headers.
	return seal(s, req.Identity(req.Upstream), "session", "", session, session.IsAtUpstream())
}

// OpenSession decrypts a client's session id. It fails if the id was issued to another caller, or predates a revocation of the caller.
func (s Sealer) OpenSession(req *Request, text string) (*Session, error) {
	id := req.Identity(req.Upstream)
	members, err := s.openMembers(id, "session", "", text)
	if err != nil {
		return nil, err
	}
	session, err := readSession(members)
	if err != nil || session.Index < id.CallerIndex {
		return nil, ErrNotOurs
	}
	return session, nil
}

// expiring is the content of an encrypted cursor or request state: the original value and when it expires.
type expiring struct {
	Text    string `json:"t"`
	Expires int64  `json:"e"` // Unix seconds
	// Page is a hash of the page that a cursor came with, by which a repetition of that page is recognized.
	Page string `json:"p,omitempty"`
	// Parties is the partiesIndex at which the value was issued.
	Parties uint64 `json:"x,omitempty"`
}

// partiesIndex is the log index since which the names of the caller and the upstream have meant the same parties, with unbroken access.
func partiesIndex(id Identity) uint64 { return max(id.CallerIndex, id.Upstream.CreateIndex) }

// predatesParties reports whether a value was issued at an earlier log index than partiesIndex. Values of 0.7.0 and earlier have index 0,
// and stay valid.
func predatesParties(index uint64, id Identity) bool { return index != 0 && index < partiesIndex(id) }

// StateKind says what an encrypted value is for, so that a client cannot use one kind in place of another.
type StateKind string

// The kinds of state.
const (
	Cursor        StateKind = "cursor"
	RequestState  StateKind = "state"    // an upstream's own requestState
	SuspendedCall StateKind = "waiting"  // the gateway's own requestState, which locates a call that waits for the client's input
	ApprovedCall  StateKind = "approved" // the requestState of a call that has spent an approval
)

// stateDetail returns the method, and the tool, prompt or resource, to which an encrypted cursor or request state is bound.
func stateDetail(req *Request, kind StateKind) string {
	if kind == Cursor {
		return req.Message.Method
	}
	return req.Message.Method + "/" + req.Message.Item()
}

// SealState encrypts a cursor or a request state for the client. The result is valid for an hour.
func (s Sealer) SealState(req *Request, kind StateKind, text string) (string, error) {
	return s.sealExpiring(req, kind, expiring{Text: text})
}

// SealCursor is SealState for an upstream's cursor. page is a hash of the items that came with it.
func (s Sealer) SealCursor(req *Request, cursor, page string) (string, error) {
	return s.sealExpiring(req, Cursor, expiring{Text: cursor, Page: page})
}

// PreviousPage returns the hash that SealCursor stored in the request's cursor, or "".
func (s Sealer) PreviousPage(req *Request) string {
	value, _ := open[expiring](s, req.Identity(req.Upstream), string(Cursor), stateDetail(req, Cursor), req.Message.Cursor)
	return value.Page
}

func (s Sealer) sealExpiring(req *Request, kind StateKind, value expiring) (string, error) {
	value.Expires = time.Now().Add(stateLifetime).Unix()
	id := req.Identity(req.Upstream)
	value.Parties = partiesIndex(id)
	return seal(s, id, string(kind), stateDetail(req, kind), value, true)
}

// OpenState decrypts the request's cursor or request state. Its error can be sent to the client as it is.
func (s Sealer) OpenState(req *Request, kind StateKind) (string, error) {
	if kind == Cursor {
		return s.openState(req, kind, req.Message.Cursor)
	}
	return s.openState(req, kind, req.Message.RequestState)
}

func (s Sealer) openState(req *Request, kind StateKind, text string) (string, error) {
	name, remedy := "requestState", "call again without it"
	if kind == Cursor {
		name, remedy = "the cursor", "list from the start"
	}
	id := req.Identity(req.Upstream)
	value, err := open[expiring](s, id, string(kind), stateDetail(req, kind), text)
	if err == nil && (time.Now().Unix() >= value.Expires || predatesParties(value.Parties, id)) {
		err = ErrNotOurs
	}
	if err != nil {
		return "", Invalid(mcp.CodeInvalidParams, name+" is not valid: "+err.Error()+": "+remedy)
	}
	return value.Text, nil
}

// Location says on which node, and under which key, a call is waiting for input from its client, or a task's session is kept.
type Location struct {
	Node string `json:"n"`
	Key  string `json:"k"`
}

// SealLocation encrypts the location of a waiting call as a requestState. A stateless client sends it back with its input, so that any node
// can find the call.
func (s Sealer) SealLocation(req *Request, at Location) (string, error) {
	text, err := json.Marshal(at)
	if err != nil {
		return "", err
	}
	return s.SealState(req, SuspendedCall, string(text))
}

// Continues returns the location of the waiting call for which a request brings input, if there is one. A stateless (modern) client sends
// the location in requestState. A session-based (legacy) client sends it as the id of its JSON-RPC response.
func (s Sealer) Continues(req *Request) (at Location, ok bool) {
	switch {
	case req.Modern && req.Message.HasState:
		var sealed Location
		text, err := s.OpenState(req, SuspendedCall)
		ok = err == nil && json.Unmarshal([]byte(text), &sealed) == nil
		return sealed, ok
	case req.Method() == "response" && req.Session.IsLocal():
		return LocationIn(req.Message.ID)
	}
	return at, false
}

// LocationIn undoes Location.RequestID.
func LocationIn(id jsontext.Value) (at Location, ok bool) {
	text, _ := mcp.Object{{Name: "id", Value: id}}.Text("id")
	at.Key, at.Node, ok = strings.Cut(text, ".")
	return at, ok
}

// RequestID encodes the location as the JSON-RPC id of a request to a session-based client. The client's response repeats the id, so any
// node can route it to the waiting call.
func (at Location) RequestID() jsontext.Value { return mcp.Quote(at.Key + "." + at.Node) }

// Task is the data that the gateway encrypts into the task id that it gives a client. It names the tool, because a task is authorized and
// redacted like the call that began it.
type Task struct {
	ID   string `json:"i"` // the upstream's id
	Tool string `json:"t"`
	// Index is the log index at which the task began, or 0 if that is not known.
	Index uint64 `json:"x,omitempty"`
	// Session locates the pooled session in which the task began. It is zero if the task began in none, or that is not known.
	Session Location `json:"s,omitzero"`
	// Handle is the encrypted task id that the client knows.
	Handle string `json:"-"`
}

// SealTask encrypts an upstream's task id for the client. At /mcp the result is encrypted a second time together with the upstream's name,
// so that later requests about the task can be routed.
func (s Sealer) SealTask(req *Request, view raftfsm.View, id string, session Location) (string, error) {
	task := Task{ID: id, Tool: req.Message.Name, Index: view.Index(), Session: session}
	handle, err := seal(s, req.Identity(req.Upstream), "task", "", task, true)
	if err != nil || !req.Prefixed {
		return handle, err
	}
	outer := Task{ID: handle, Tool: prefix.Name(req.Upstream.Name, req.Message.Name)}
	return seal(s, req.Identity(AllUpstreams()), "task", "", outer, false)
}

// OpenTask decrypts the task id that a client sent. Its error can be sent to the client as it is.
func (s Sealer) OpenTask(req *Request, handle string) (Task, error) {
	id := req.Identity(req.Upstream)
	task, err := open[Task](s, id, "task", "", handle)
	if err == nil && predatesParties(task.Index, id) {
		err = ErrNotOurs
	}
	if err != nil {
		return Task{}, NoTask(err.Error())
	}
	task.Handle = handle
	return task, nil
}

// WithTasks decrypts the task ids in the request's message, and returns a copy of the request with Tasks filled in.
func (s Sealer) WithTasks(req *Request) (*Request, error) {
	if req.Message == nil || (!req.IsTaskRequest() && len(req.Message.TaskIDs) == 0) {
		return req, nil
	}
	handles := req.Message.TaskIDs
	if req.IsTaskRequest() {
		handles = []string{req.Message.TaskID}
	}
	opened := *req
	opened.Tasks = make([]Task, len(handles))
	for i, handle := range handles {
		var err error
		opened.Tasks[i], err = s.OpenTask(req, handle)
		if err != nil {
			return nil, err
		}
	}
	if req.TaskHandle != "" {
		opened.Tasks[0].Handle = req.TaskHandle
	}
	return &opened, nil
}

// Event is the data that the gateway encrypts into the id of a server-sent event. A client sends the id back to resume a broken stream (MCP
// 2025-11-25, Resumability and Redelivery). Event also describes the request that the stream answers, if any, because the resumed response
// must be filtered for that request.
type Event struct {
	UpstreamID string         `json:"e"`
	Method     string         `json:"m,omitempty"`
	ID         jsontext.Value `json:"i,omitempty"`
	SentID     jsontext.Value `json:"s,omitempty"` // see Request.UpstreamID
	Name       string         `json:"n,omitempty"`
	URI        string         `json:"u,omitempty"`
	Ref        mcp.Ref        `json:"r,omitzero"`
	TaskID     string         `json:"t,omitempty"`
	HasTask    bool           `json:"h,omitempty"`
}

// SealEvent encrypts an upstream's event id for the client. It returns "" if the client cannot resume from the event.
func (s Sealer) SealEvent(req *Request, id string) (string, error) {
	if id == "" || req.Modern || req.Client.AcceptsOnlyJSON || len(id) > maxEventID {
		return "", nil
	}
	event := Event{UpstreamID: id}
	if m := req.Message; m != nil {
		if m.Cursor != "" || len(m.Name)+len(m.URI)+len(m.Ref.Name)+len(m.Ref.URI) > maxEventID { // the event could not describe the request
			return "", nil
		}
		event = Event{id, m.Method, m.ID, req.UpstreamID, m.Name, m.URI, m.Ref, m.TaskID, m.HasTask}
	}
	return seal(s, req.Identity(req.Upstream), "event", "", event, true)
}

// Request returns the request that the event's stream answers, given the GET that resumes the stream.
func (e *Event) Request(get *Request) *Request {
	earlier := *get
	earlier.HTTPMethod, earlier.UpstreamID = http.MethodPost, e.SentID
	earlier.Message = &mcp.Message{
		Kind: mcp.Request, Method: e.Method, ID: e.ID, Name: e.Name, URI: e.URI, Ref: e.Ref, TaskID: e.TaskID, HasTask: e.HasTask,
	}
	return &earlier
}

// OpenEvent decrypts the value of a Last-Event-Id header.
func (s Sealer) OpenEvent(req *Request, text string) (Event, error) {
	return open[Event](s, req.Identity(req.Upstream), "event", "", text)
}

// ResumesCall reports whether a request is a GET that continues the response to an earlier POST, and so is not the session's own stream.
func (s Sealer) ResumesCall(req *Request) bool {
	if req.HTTPMethod != http.MethodGet || req.Upstream == nil {
		return false
	}
	event, err := s.OpenEvent(req, req.Header.Get(mcp.HeaderLastEvent))
	return err == nil && event.Method != ""
}
