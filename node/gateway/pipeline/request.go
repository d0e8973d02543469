// Package pipeline defines the values that the gateway's steps exchange: an immutable Request, a Response that stops writing once the
// caller's access has ended, and an Error.
package pipeline

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/timing"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/limit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/node/telemetry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Handler serves a request. There are handlers for a single upstream, for the merged endpoint /mcp, for an upstream at which the user has
// no account yet, and for forwarding to another node. A handler returns its failure instead of writing it to out.
type Handler interface {
	Handle(ctx context.Context, req *Request, out *Response) error
}

// State is the replicated state.
type State interface{ Read() raftfsm.View }

// Node describes the node that serves a request.
type Node struct {
	ID, Version string
	Memory      *budget.Budget
	Turns       *turn.Queue
	Declines    *Declines
}

// Info returns the gateway's name and version as an MCP Implementation object.
func (n *Node) Info() jsontext.Value {
	return mcp.Object{{Name: "name", Value: mcp.Quote("sallyport")}, {Name: "version", Value: mcp.Quote(n.Version)}}.JSON()
}

// Client describes the HTTP request that the client sent. Requests that the gateway makes to upstreams on its behalf keep the same Client.
type Client struct {
	Era        string // "modern" (stateless MCP) or "legacy" (MCP with sessions), for policies and the audit log
	Host       string
	URL        *url.URL
	Header     http.Header
	Body       []byte
	ProtoMajor int
	// RemoteAddr is the address of the connection, which policies may trust. AuditAddr is for the audit log: in a forwarded request it is the
	// client's address as the other node reports it.
	RemoteAddr, AuditAddr string
	// Audience is the path for which the caller's token was checked.
	Audience string
	// Capabilities come from the client's message, or from its session.
	Capabilities Capabilities
	// SessionName names the client's session on this node. It is empty for clients without a session.
	SessionName string
	// ID names the client on every node: by its session or, if it is modern, by its gateway token or sign-in. Each ID has its own sessions at
	// upstreams. It is empty for other clients, and for modern ones until raftfsm.FeatureSessionsFollowClients.
	ID string
	// Home is Session.Home.
	Home string
	// IsScript is set for a modern client that has neither a sign-in nor `toolErrors: result`, and so is probably not driven by a model.
	IsScript bool
	// Version is the MCP revision of the client's session, or empty if it has none.
	Version string
	// AcceptsOnlyJSON is true if the client can receive nothing but the reply to its request, so it cannot be asked for input.
	AcceptsOnlyJSON bool
	// IsForwarded is true if the request came through another node.
	IsForwarded bool
	// SetRequestID sends the id of an audit record to the client. It is nil unless the client has sent mcp.HeaderWantRequestID.
	SetRequestID func(id string)
	// Stopwatch is nil unless the client has sent timing.HeaderWant.
	Stopwatch *timing.Stopwatch
	// Admission holds the request's charge, and Slots the places under the caller's limits that a large body has taken. Either may be nil.
	Admission *budget.Admission
	Slots     *limit.Slots
}

// Name returns what a client that runs `sallyport connect` calls itself, or "". Any caller can claim any name.
func (c *Client) Name() string {
	const maxBytes = 256
	name, err := mcp.DecodeHeaderValue(c.Header.Get(mcp.HeaderClientName))
	if err != nil {
		return ""
	}
	return Truncate(name, maxBytes)
}

// Payer returns the caller as a payer in the node's memory budget.
func (r *Request) Payer() budget.Payer {
	return r.Node.Memory.Payer(r.Caller.Agent.Name, r.Caller.UserID())
}

// AnnounceRecord sends the id of a tool call's audit record to the client, if the client has asked for it.
func (r *Request) AnnounceRecord(id string) {
	if r.Client.SetRequestID != nil && id != "" && r.Is("tools/call") {
		r.Client.SetRequestID(id)
	}
}

// Scope is the selection of upstreams and tools that a client makes with its URL: /mcp/sets/NAME, ?upstreams=a,b and ?tools=search. It can
// narrow what policies permit, but never widen it.
type Scope struct {
	Toolset   string
	Upstreams []string // empty selects all
	Tools     string   // "list", "search", or empty for the agent's setting
}

// SessionState is the state of a client's session that the gateway keeps itself, because the upstream is stateless or the client calls
// /mcp.
type SessionState interface {
	// Level returns the log level that the client has set, or "".
	Level() string
	// Ask registers that a request is being sent to the client under key, and returns a channel that receives the client's response. The
	// caller must call forget when it stops waiting.
	Ask(key string) (response <-chan *mcp.Message, forget func())
}

// Reopening describes a legacy client that has had a stream before, or whose session began at another node.
type Reopening struct {
	// LastEventID is empty if the client has sent none.
	LastEventID string
}

// Request is one MCP request, notification or response from a client, or the GET or DELETE of a session.
// It never changes once a Handler has it, so goroutines may share it. A step that needs another request makes a copy.
type Request struct {
	Node   *Node
	Caller identity.Caller
	Client Client
	Began  time.Time

	// Upstream is the request's target. For a request that /mcp answers by merging upstreams, it is the placeholder AllUpstreams().
	Upstream *raftfsm.Upstream
	Scope    Scope
	// Policies, Redactions and Checks are set by Authorize, to the version of the configuration that Caller and Upstream then come from.
	Policies   policy.Version
	Redactions redaction.Version
	Checks     check.Version

	HTTPMethod string
	Header     http.Header // the client's HTTP header or, if Subrequest is set, the header that the gateway built
	Modern     bool        // true for stateless MCP (2026-07-28), false for the earlier revisions with sessions
	Message    *mcp.Message
	Body       buffer.Spliced // the raw JSON of Message; both are empty for GET and DELETE
	// copiedBytes is the size of the bodies that WithParams has made on the way to this request, without the parts that they share.
	copiedBytes int

	// UpstreamID is the id under which the upstream gets a request in a session that it keeps. It is nil for all other messages.
	UpstreamID jsontext.Value

	Session      *Session     // the decrypted content of the client's Mcp-Session-Id, or nil if it sent none
	SessionState SessionState // non-nil only in a session that the gateway keeps itself, once it has been looked up
	Tasks        []Task       // the tasks that Message refers to
	TaskHandle   string       // the task id that the client sent to /mcp, before routing replaced it with the id for one upstream
	// Approval is set if the call has waited for an approval, or continues a call that has spent one.
	Approval ApprovalRound
	// ConfirmAction is the user's answer, such as "accept", if the client has offered to open the page on which they confirm the call.
	ConfirmAction string
	// ConnectAction is the same for the page on which they connect an account or sign in.
	ConnectAction string

	// Reopening is set in the subrequest that serves a session's GET stream, if the client may have missed changes before that stream.
	Reopening *Reopening
	// Watch is set in the subrequest of a watcher.
	Watch *Watch
	// TakePage, if set, receives the unfiltered page of a list that this node fetches, and the reply then has no items.
	TakePage func(*content.Page)
	// ListedAfter, unless it is zero, lets a subrequest be answered with a list that was requested after that time for any caller with the
	// same credential, headers and capabilities, even if its ttlMs has ended.
	ListedAfter time.Time
	// ChangedAt is when the list was last known to change. A cached list that was requested earlier counts as expired, whatever its ttlMs.
	// It is forwarded, because the node that has cached the list may not have heard of the change.
	ChangedAt time.Time
	// SessionAfter, unless it is zero, replaces a list session that was opened before it, since some servers choose tools for each session.
	SessionAfter time.Time
	// IsShared is set in a watcher's subrequest, and in a subrequest for a list if the client has no session of its own at the upstream. Such
	// a request runs in a session that callers share, in which no call ever runs.
	IsShared bool

	Prefixed         bool // the request came to /mcp, so names in its response need the upstream's prefix
	ArgumentsChanged bool // the client's Mcp-Param headers no longer match the arguments
	IsInspected      bool // a redaction, a check or an approval applies to the request, so only declared Mcp-Param headers are sent
	IsOwnResponse    bool // the gateway made this response in place of the client's
	Subrequest       bool // the gateway made this request in order to serve another
	CallerCharged    bool // the parent request was counted against the caller's limits, so a fan-out counts once
	UpstreamCharged  bool // the same for the limits of the upstream
	ViaSearch        bool // the model has named the tool in call_tool
	Admin            bool // an administrator lists tools, and may see all of them but use none

	Operation telemetry.Operation
	// Span is the parent of the spans for what is sent to the upstream. It is nil in work that outlives a client's request, which other
	// requests and callers may share.
	Span *telemetry.Span
}

// AllUpstreams returns the placeholder upstream for a request that /mcp answers itself. Its name is empty, which no real upstream's is. Its
// URL must not change, because encrypted session ids and cursors are bound to it.
func AllUpstreams() *raftfsm.Upstream { return &allUpstreams }

// allUpstreams is shared by all requests. Like the records of the replicated state, it is never modified.
var allUpstreams = raftfsm.Upstream{URL: "mcp"}

// IsAggregate reports whether /mcp answers the request itself, by merging upstreams, instead of routing it to one upstream.
func (r *Request) IsAggregate() bool { return r.Upstream != nil && r.Upstream.Name == "" }

// Method returns the MCP method, "response" for a client's response, or the HTTP method if there is no message.
func (r *Request) Method() string {
	switch {
	case r.Message == nil:
		return r.HTTPMethod
	case r.Message.Kind == mcp.Response:
		return "response"
	}
	return r.Message.Method
}

// Is reports whether the request carries a message with the given MCP method.
func (r *Request) Is(method string) bool { return r.Message != nil && r.Message.Method == method }

// WantsResponse reports whether the message is a JSON-RPC request.
func (r *Request) WantsResponse() bool { return r.Message != nil && r.Message.Kind == mcp.Request }

// IDs returns the ids of a JSON-RPC request.
func (r *Request) IDs() mcp.RequestIDs {
	if r.UpstreamID != nil {
		return mcp.RequestIDs{Upstream: r.UpstreamID, Client: r.Message.ID}
	}
	return mcp.RequestIDs{Upstream: r.Message.ID, Client: r.Message.ID}
}

// IsStream reports whether the request opens a stream that stays open until the client closes it: a GET or subscriptions/listen.
func (r *Request) IsStream() bool {
	return r.HTTPMethod == http.MethodGet || r.Is("subscriptions/listen")
}

// IsTaskRequest reports whether the request reads, updates or cancels an existing task. tasks/list is deliberately not supported: it would
// show the tasks of other callers who share the credential.
func (r *Request) IsTaskRequest() bool {
	if r.Is("tasks/get") || r.Is("tasks/cancel") {
		return true
	}
	if r.Modern {
		return r.Is("tasks/update")
	}
	return r.Is("tasks/result")
}

// ConnectTool returns the name of the tool that tells a user where to connect an account at an upstream.
func ConnectTool(u *raftfsm.Upstream) string { return "connect_" + u.Name }

// IsConnectTool reports whether the request calls ConnectTool, which the gateway serves itself.
func (r *Request) IsConnectTool() bool {
	return r.Is("tools/call") && r.Upstream.PerUser() && r.Message.Name == ConnectTool(r.Upstream)
}

// UsesGatewaySession reports whether the client's session is kept by the gateway itself instead of by an upstream.
func (r *Request) UsesGatewaySession() bool { return r.Prefixed || r.Session.IsLocal() }

// ForwardedHeaders returns the client's values for the headers in an upstream's spec.passHeaders. It is nil if the upstream lists none.
func (r *Request) ForwardedHeaders(u *raftfsm.Upstream) map[string]string {
	if len(u.PassHeaders) == 0 {
		return nil
	}
	forwarded := map[string]string{}
	for _, name := range u.PassHeaders {
		if values := r.Client.Header[name]; len(values) > 0 {
			forwarded[name] = strings.Join(values, ", ")
		}
	}
	return forwarded
}

// RedactionQuery returns the description of the request by which its redaction rules are looked up.
func (r *Request) RedactionQuery() redaction.Call {
	q := redaction.Call{
		Agent: r.Caller.Agent.Name, User: r.Caller.UserID(), Facts: r.Caller.Facts, Upstream: r.Upstream.Name,
		// A session's GET stream can carry messages about any tool, so the redactions of all tools apply to it.
		AnyTool: r.Message == nil || r.Message.Kind == mcp.Response || (r.IsStream() && r.Client.Era == "legacy"),
	}
	if r.WantsResponse() && !r.IsStream() { // a stream follows the current redactions, as it follows the current policies
		q.Version = r.Redactions
	}
	switch {
	case r.Is("tools/call"):
		q.Tool = r.Message.Name
	case r.IsTaskRequest() && len(r.Tasks) > 0:
		q.Tool = r.Tasks[0].Tool
	}
	return q
}

// WithParams returns a copy of the request whose message has other params.
func (r *Request) WithParams(params mcp.Object) (*Request, error) {
	changed := *r
	var err error
	changed.Message, changed.Body, err = r.Message.WithParams(params)
	if err != nil {
		return nil, Invalid(mcp.CodeInvalidParams, err.Error())
	}
	changed.copiedBytes += changed.Body.Len() - len(changed.Body.Insert)
	return &changed, nil
}

// WithURI returns a copy of the request, as if the client had named another resource. Unlike WithParams, it also changes what is forwarded
// to another node.
func (r *Request) WithURI(uri string) (*Request, error) {
	changed, err := r.WithParams(r.Message.ParamMembers().Set("uri", mcp.Quote(uri)))
	if err != nil {
		return nil, err
	}
	envelope, params, err := mcp.SplitRequest(buffer.Whole(r.Client.Body))
	if err != nil {
		return nil, Invalid(mcp.CodeInvalidParams, err.Error())
	}
	changed.Client.Body = mcp.JoinRequest(envelope, params.Set("uri", mcp.Quote(uri))).Bytes()
	changed.copiedBytes += cap(r.Client.Body)
	if r.Header.Get(mcp.HeaderName) != "" {
		changed.Header = r.Header.Clone()
		changed.Header.Set(mcp.HeaderName, mcp.EncodeHeaderValue(uri))
	}
	return changed, nil
}

// WithoutMessage returns a copy of the request for work that outlives it, which must not keep the body in memory.
func (r *Request) WithoutMessage() *Request {
	light := *r
	light.Message = nil
	light.Body = buffer.Spliced{}
	light.Client.Body = nil
	light.Client.Admission = nil
	light.Client.Slots = nil
	light.Client.Stopwatch = nil
	light.Tasks = nil
	light.TakePage = nil
	light.ForgetVersions()
	light.Watch = nil               // only the watcher's own stream outlasts its caller
	light.Client.SetRequestID = nil // it refers to the response writer, which is allocated together with the original request
	light.Client.Capabilities = r.Client.Capabilities.clone()
	light.Operation.URI, light.Operation.Tool = "", ""
	light.Span = nil
	return &light
}

// ForgetVersions makes long-lived work follow the current policies, redactions and checks. It would otherwise keep one compiled
// configuration in memory, with its caches, for each edit since the oldest stream began.
func (r *Request) ForgetVersions() {
	r.Policies = policy.Version{}
	r.Redactions = redaction.Version{}
	r.Checks = check.Version{}
}

// IsAboutUpstream reports whether the request only asks what the upstream offers, as initialize and the lists do, or listens for changes.
func (r *Request) IsAboutUpstream() bool {
	switch r.Method() {
	case "initialize", "notifications/initialized", "server/discover", "ping", "logging/setLevel", "subscriptions/listen":
		return true
	}
	_, isList := mcp.IsList(r.Method())
	return isList
}

// IsEssential reports whether one failure of the request shows that the upstream or the account does not work. Streams and optional methods
// show no such thing: proxies cut idle streams, and some upstreams answer every method that they do not know with status 401 or 500.
func (r *Request) IsEssential() bool {
	return auditrecord.IsHandshake(r.Method()) || r.Is("tools/list") || auditrecord.IsCall(r.Method())
}

// IsAboutItem reports whether the request uses a tool, prompt or resource, a task or an extension method, so that it or its result can
// carry data.
func (r *Request) IsAboutItem() bool {
	return r.WantsResponse() && !r.IsAboutUpstream() && !r.Is("resources/subscribe") && !r.Is("resources/unsubscribe")
}

// Truncate shortens text that a caller or an upstream has chosen, so that it cannot fill a record or a response.
func Truncate(text string, maxBytes int) string {
	if len(text) > maxBytes {
		return strings.ToValidUTF8(text[:maxBytes], "") + "…"
	}
	return text
}

// BaseTerms returns the conditions for the request's guard that are known before authorization: whether the request is a stream or a
// tool call, and the session whose end cancels it.
func (r *Request) BaseTerms(delivery *Delivery) access.Terms {
	terms := access.Terms{Serves: r.ToolCall(delivery)}
	if r.IsStream() {
		terms.Kind = access.Stream
	}
	if r.Client.SessionName != "" && r.HTTPMethod != http.MethodDelete { // a DELETE ends the session, and must not be cancelled by that itself
		terms.Session = r.Client.SessionName
	}
	return terms
}
