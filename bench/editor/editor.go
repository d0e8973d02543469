// Package editor imitates the MCP client of an editor: it signs in, lists the tools at /mcp, and keeps a stream open for changes. An idle
// editor needs one connection and three goroutines, so that one process can hold ten thousand.
package editor

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	pathMCP   = "/mcp"
	dataField = "data:"
	maxEvent  = 64 << 10
	// requestTimeout is the default of the official SDKs.
	requestTimeout = time.Minute
	// reconnectDelay is the least time before an editor tries again, unless a broken stream has named one. It waits up to twice as long.
	reconnectDelay = time.Second
)

// Config describes an Editor.
type Config struct {
	Balancer *Balancer
	SignIn   *SignIn
	// IsModern selects the stateless era of MCP instead of the one with sessions.
	IsModern bool
	// IsCapable makes the editor declare roots and elicitation. It answers only requests for roots.
	IsCapable bool
	// Tools is the number of tools in a complete list.
	Tools int
	// OnList is told about every list that has arrived. shortfall describes an incomplete or outdated one, and is otherwise nil.
	OnList func(shortfall error)
	// OnError is told about every failure after which the editor tries again.
	OnError func(error)
	// OnLoss, unless it is nil, is told about every call that was refused because an upstream has lost the editor's session.
	OnLoss func()
}

// Editor is one MCP client with its own connection.
type Editor struct {
	conf    Config
	network *http.Transport

	lastID   atomic.Int64
	session  atomic.Pointer[string] // nil in the modern era, and until initialize has succeeded
	conn     atomic.Pointer[connection]
	isReady  atomic.Bool
	isMoving atomic.Bool
	lists    atomic.Int64

	// Only Run uses these fields.
	lastEventID string        // of the session's stream
	namedDelay  time.Duration // the last retry field of the latest stream
	hasAllTools bool          // the last list was complete
}

// New returns an Editor that has not connected yet.
func New(c Config) *Editor {
	e := &Editor{conf: c}
	e.network = c.Balancer.transport(&e.conn)
	return e
}

// As returns an editor for another sign-in that shares e's connection.
func (e *Editor) As(s *SignIn) *Editor {
	other := &Editor{conf: e.conf, network: e.network}
	other.conf.SignIn = s
	return other
}

// Renew refreshes the editor's access token now.
func (e *Editor) Renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s := e.conf.SignIn
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.renew(ctx, e.network)
}

// IsReady reports whether the editor's stream is open and its last list had every tool. A list from before that stream counts once the node
// has compared it.
func (e *Editor) IsReady() bool { return e.isReady.Load() }

// Lists returns how often the editor has begun to list the tools.
func (e *Editor) Lists() int64 { return e.lists.Load() }

// HasSession reports whether the editor speaks the era of MCP that has sessions.
func (e *Editor) HasSession() bool { return !e.conf.IsModern }

// Node returns the index of the node to which the editor last connected, or -1.
func (e *Editor) Node() int {
	if c := e.conn.Load(); c != nil {
		return c.node
	}
	return -1
}

// Move cuts the connection of a ready editor. The editor reopens its stream at another node, without a delay.
func (e *Editor) Move() {
	e.isReady.Store(false)
	e.isMoving.Store(true)
	e.disconnect()
}

func (e *Editor) disconnect() {
	if c := e.conn.Load(); c != nil {
		_ = c.Close() // fails only if the connection is closed already
	}
}

// Run keeps the editor connected until ctx ends. It calls started once, when the first list has arrived or the first attempt has failed.
func (e *Editor) Run(ctx context.Context, started func()) {
	defer e.disconnect()
	for {
		err := e.listen(ctx, func() {
			started()
			started = func() {}
		})
		e.isReady.Store(false)
		if err != nil && ctx.Err() == nil {
			e.conf.OnError(err)
		}
		if e.isMoving.Swap(false) && err == nil {
			continue
		}
		if retry.Sleep(ctx, cmp.Or(e.namedDelay, reconnectDelay+rand.N(reconnectDelay))) != nil {
			return
		}
	}
}

// listen opens the stream, lists the tools, and follows their changes. The end of an open stream is no error: the gateway ends it when the
// access token expires.
//
// Like the TypeScript SDK, an editor that reopens the stream of its session keeps its list until it hears of a change. An editor without
// a session lists again, because it cannot tell the node which list it has.
func (e *Editor) listen(ctx context.Context, started func()) error {
	defer started()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opening := time.AfterFunc(requestTimeout, cancel)
	stream, err := e.openStream(ctx)
	opening.Stop()
	if err != nil {
		return err
	}
	defer stream.Close()
	if !e.HasSession() || !e.hasAllTools {
		if err := e.list(ctx); err != nil {
			return err
		}
	}
	started()
	return e.follow(ctx, stream)
}

// follow reads a stream until it ends, and lists the tools again at each change.
func (e *Editor) follow(ctx context.Context, stream io.Reader) error {
	e.namedDelay = 0
	for events := mcp.NewEventReader(stream, maxEvent); ; {
		event, err := events.Next()
		if err != nil {
			return nil
		}
		if millis, err := strconv.Atoi(event.Retry); err == nil {
			e.namedDelay = time.Duration(millis) * time.Millisecond
		}
		if event.HasID {
			e.lastEventID = event.ID
		}
		// A node sends its first id after the changes that the editor has missed. The id of a closing stream comes with a delay.
		if event.HasID && event.Retry == "" {
			e.isReady.Store(e.hasAllTools)
		}
		if err := e.answerRoots(ctx, event.Data); err != nil {
			return err
		}
		if bytes.Contains(event.Data, []byte("notifications/tools/list_changed")) {
			if err := e.list(ctx); err != nil {
				return err
			}
		}
	}
}

func (e *Editor) openStream(ctx context.Context) (io.ReadCloser, error) {
	m := message{method: "subscriptions/listen", params: `"notifications":{"toolsListChanged":true}`}
	if !e.conf.IsModern {
		if err := e.initialize(ctx); err != nil {
			return nil, err
		}
		m = message{}
	}
	resp, err := e.send(ctx, m)
	if err != nil {
		return nil, fmt.Errorf("open the stream: %w", err)
	}
	return resp.Body, nil
}

// initialize opens a session, unless the editor has one.
func (e *Editor) initialize(ctx context.Context) error {
	if e.session.Load() != nil {
		return nil
	}
	params := `"protocolVersion":"` + mcp.LatestLegacy + `","capabilities":` + e.capabilities() +
		`,"clientInfo":{"name":"editor","version":"1"}`
	_, header, err := e.exchange(ctx, message{method: "initialize", params: params})
	if err != nil {
		return err
	}
	e.lastEventID = ""
	e.hasAllTools = false
	e.session.Store(new(header.Get(mcp.HeaderSession)))
	_, _, err = e.exchange(ctx, message{method: "notifications/initialized"})
	return err
}

var (
	nextCursor  = regexp.MustCompile(`"nextCursor":("[^"]+")`)
	unavailable = regexp.MustCompile(`"sallyport/unavailable":([^}]{0,200}.)`)
	outdated    = regexp.MustCompile(`"sallyport/outdated":([^}]{0,200}.)`)
)

// cutTools counts the tools of a page, each of which has one schema. rest lacks the text between the first schema and the last.
func cutTools(page []byte) (count int, rest []byte) {
	mark := []byte(`Schema"`) // a search is fastest if its first byte is rare
	first := bytes.Index(page, mark)
	if first < 0 {
		return 0, bytes.Clone(page)
	}
	return bytes.Count(page, mark), slices.Concat(page[:first], page[bytes.LastIndex(page, mark):])
}

// list reads all pages of the list. It counts the tools without parsing them, to leave the CPU to the nodes.
func (e *Editor) list(ctx context.Context) error {
	e.lists.Add(1)
	e.hasAllTools = false
	tools, reason := 0, "the gateway gives no reason"
	var shortfall error
	for m := (message{method: "tools/list"}); ; {
		var page responseBody
		if _, err := e.exchangeInto(ctx, m, &page); err != nil {
			return err
		}
		count, rest := cutTools(page.Bytes)
		page.Release()
		tools += count
		if found := unavailable.FindSubmatch(rest); found != nil {
			reason = string(found[1])
		}
		if found := outdated.FindSubmatch(rest); found != nil {
			shortfall = fmt.Errorf("an upstream's last good list stood in: %s", found[1])
		}
		cursor := nextCursor.FindSubmatch(rest)
		if cursor == nil {
			break
		}
		m.params = `"cursor":` + string(cursor[1])
	}
	if tools != e.conf.Tools {
		shortfall = fmt.Errorf("a list has %d of %d tools: %s", tools, e.conf.Tools, reason)
	}
	e.conf.OnList(shortfall)
	// No notification follows an outdated list unless the tools have changed, so the editor has nothing to wait for.
	e.hasAllTools = tools == e.conf.Tools
	e.isReady.Store(e.hasAllTools)
	return nil
}

// errSessionLost means that the gateway has refused a call, to report that the upstream has lost the editor's session.
var errSessionLost = errors.New("the upstream has lost the session")

// Call calls a tool without arguments, and fails unless the tool has succeeded. After the report of a lost session it repeats the call
// once, as the report tells a model to.
func (e *Editor) Call(ctx context.Context, tool string) error {
	err := e.callOnce(ctx, tool)
	if !errors.Is(err, errSessionLost) {
		return err
	}
	if e.conf.OnLoss != nil {
		e.conf.OnLoss()
	}
	return e.callOnce(ctx, tool)
}

func (e *Editor) callOnce(ctx context.Context, tool string) error {
	const maxRounds = 3
	params := fmt.Sprintf(`"name":%q,"arguments":{}`, tool)
	m := message{method: "tools/call", name: tool, params: params}
	for range maxRounds {
		body, _, err := e.exchange(ctx, m)
		if err != nil {
			return err
		}
		if i := bytes.LastIndex(body, []byte(dataField)); i >= 0 { // the response is the last event of a stream
			body = body[i+len(dataField):]
		}
		var response struct {
			Result *struct {
				inputRequired
				ResultType string
				IsError    bool
			}
		}
		if json.Unmarshal(body, &response) != nil || response.Result == nil || response.Result.IsError {
			if bytes.Contains(body, []byte("has lost this session")) { // a model has only the text to go by
				return fmt.Errorf("tools/call: %w", errSessionLost)
			}
			return fmt.Errorf("tools/call: %.200s", body)
		}
		if response.Result.ResultType != "input_required" {
			return nil
		}
		m.params = params + response.Result.retryParams()
	}
	return fmt.Errorf("tools/call: %s still asks for input after %d rounds", tool, maxRounds)
}

// message is a JSON-RPC message. The zero value stands for the GET request that opens a legacy stream.
type message struct {
	method   string
	name     string // of the tool
	params   string // members of the object
	response string // the whole message, if it responds to the gateway's request with this method
}

// responseBody collects a response in pooled memory, because the page of a list has megabytes.
type responseBody struct{ buffer.Buffer }

func (b *responseBody) Write(p []byte) (int, error) {
	if size := len(b.Bytes) + len(p); size > cap(b.Bytes) {
		b.Grow(max(size, 2*cap(b.Bytes)))
	}
	b.Bytes = append(b.Bytes, p...)
	return len(p), nil
}

// exchange sends a message and reads the whole response.
func (e *Editor) exchange(ctx context.Context, m message) ([]byte, http.Header, error) {
	var body responseBody
	header, err := e.exchangeInto(ctx, m, &body)
	return body.Bytes, header, err
}

func (e *Editor) exchangeInto(ctx context.Context, m message, body *responseBody) (http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := e.send(ctx, m)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m.method, err)
	}
	defer resp.Body.Close()
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		err = e.readEvents(ctx, resp.Body, body)
	} else {
		_, err = io.Copy(body, resp.Body)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m.method, err)
	}
	return resp.Header, nil
}

// send returns a successful response. The caller must close its body.
func (e *Editor) send(ctx context.Context, m message) (*http.Response, error) {
	r, err := e.newRequest(ctx, m)
	if err != nil {
		return nil, err
	}
	resp, err := e.network.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusAccepted {
		return resp, nil
	}
	if resp.StatusCode == http.StatusNotFound {
		e.session.Store(nil)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // the text only explains the status
	return nil, fmt.Errorf("%w: %.200s", StatusError(resp.StatusCode), text)
}

// StatusError is the HTTP status of a refused request.
type StatusError int

func (s StatusError) Error() string { return fmt.Sprint("status ", int(s)) }

func (e *Editor) newRequest(ctx context.Context, m message) (*http.Request, error) {
	token, err := e.conf.SignIn.Token(ctx, e.network)
	if err != nil {
		return nil, err
	}
	method, body := http.MethodGet, ""
	if m.method != "" {
		method, body = http.MethodPost, e.encode(m)
	}
	r, err := http.NewRequestWithContext(ctx, method, e.conf.Balancer.origin+pathMCP, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{
		"Authorization": {"Bearer " + token.ExposeString()}, "Accept": {"application/json, text/event-stream"},
		"Content-Type": {"application/json"},
	}
	if session := e.session.Load(); session != nil {
		r.Header.Set(mcp.HeaderVersion, mcp.LatestLegacy)
		r.Header.Set(mcp.HeaderSession, *session)
		r.Header.Set("User-Agent", "node") // as the TypeScript SDK, which gets a delay for reopening its stream
	}
	if method == http.MethodGet && e.lastEventID != "" {
		r.Header.Set(mcp.HeaderLastEvent, e.lastEventID)
	}
	if e.conf.IsModern {
		r.Header.Set(mcp.HeaderVersion, mcp.LatestModern)
		r.Header.Set(mcp.HeaderMethod, m.method)
		if m.name != "" {
			r.Header.Set(mcp.HeaderName, m.name)
		}
	}
	return r, nil
}

func (e *Editor) encode(m message) string {
	if m.response != "" {
		return m.response
	}
	params := m.params
	if e.conf.IsModern {
		meta := `"_meta":{"` + mcp.MetaProtocolVersion + `":"` + mcp.LatestModern + `","` + mcp.MetaClientCaps + `":` + e.capabilities() + "}"
		params = strings.TrimSuffix(meta+","+params, ",")
	}
	id := ""
	if !strings.HasPrefix(m.method, "notifications/") {
		id = fmt.Sprintf(`"id":%d,`, e.lastID.Add(1))
	}
	return fmt.Sprintf(`{"jsonrpc":"2.0",%s"method":%q,"params":{%s}}`, id, m.method, params)
}
