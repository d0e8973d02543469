package gateway

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// modelEditor simulates an MCP client, such as a code editor, that is connected to /mcp. It lists the tools whenever it is notified of a
// change, and never retries a failed request.
type modelEditor struct {
	caller
	editorProfile
	world *world
	name  string
	user  *modelUser
	// node receives all of the editor's requests.
	node        int
	lastEventID string

	ctx  context.Context // ctx is cancelled when the editor exits.
	stop context.CancelFunc
	// stopStream closes the editor's notification stream. It is nil if no stream is open.
	stopStream  context.CancelFunc
	initialized chan struct{}
	listIsDue   chan struct{}

	tools         []string
	notifications int
	// lastList is the start time of the editor's last successful tools/list request.
	lastList        time.Time
	lastCall        time.Time // lastCall is when the last successful call began.
	upstreamSession string    // upstreamSession is the session in which the last successful call ran.
}

func (w *world) startEditor(index int, listens bool) *modelEditor {
	e := &modelEditor{
		editorProfile: w.profiles[index], world: w, name: fmt.Sprint("editor ", index),
		initialized: make(chan struct{}), listIsDue: make(chan struct{}, 1),
	}
	e.node = e.firstNode
	e.user = w.users[e.userName]
	e.caller = caller{rig: w.rig, token: e.user.token, capabilities: e.declared}
	e.ctx, e.stop = context.WithCancel(w.t.Context())
	if listens {
		e.openStream()
	}
	e.requestList()
	go e.run()
	return e
}

func (e *modelEditor) run() {
	e.world.mu.Lock()
	defer e.world.mu.Unlock()
	if !e.isModern {
		params := `{"protocolVersion":"2025-11-25","capabilities":` + e.declared + `,"clientInfo":{"name":"t","version":"1"}}`
		body := `{"jsonrpc":"2.0","id":0,"method":"initialize","params":` + params + `}`
		e.session = e.exchange(e.httpRequest(e.ctx, http.MethodPost, body, http.Header{})).Header().Get(mcp.HeaderSession)
		if e.session == "" && e.ctx.Err() == nil {
			e.t.Errorf("%s got no session after:\n%s", e.name, strings.Join(e.world.trace, "\n"))
		}
	}
	close(e.initialized)
	for e.await(e.listIsDue) {
		e.listTools()
	}
}

// await waits for the channel event, and releases the simulation's lock meanwhile. It returns false if the editor has exited.
func (e *modelEditor) await(event <-chan struct{}) bool {
	e.world.unlocked(func() {
		select {
		case <-event:
		case <-e.ctx.Done():
		}
	})
	return e.ctx.Err() == nil
}

// enqueue runs the function work in a new goroutine, under the simulation's lock, once the editor's MCP handshake is complete.
func (e *modelEditor) enqueue(work func()) {
	go func() {
		e.world.mu.Lock()
		defer e.world.mu.Unlock()
		if e.await(e.initialized) {
			work()
		}
	}()
}

func (e *modelEditor) note(event string) { e.world.note("  " + e.name + " " + event) }

func (e *modelEditor) post(ctx context.Context, method, params string) *http.Request {
	body, header := e.request(strconv.Quote(rand.Text()), method, params)
	return e.httpRequest(ctx, http.MethodPost, body, header)
}

func (e *modelEditor) exchange(request *http.Request) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	node := e.world.nodes[e.node]
	e.world.unlocked(func() { node.ServeHTTP(response, request) })
	return response
}

func (e *modelEditor) requestList() {
	select {
	case e.listIsDue <- struct{}{}:
	default:
	}
}

func (e *modelEditor) listTools() {
	e.note("lists")
	began := time.Now()
	reply := e.exchange(e.post(e.ctx, "tools/list", "")).Body.String()
	tools, ok := listedToolNames(reply)
	if e.isModern {
		e.user.lastModernTools = tools
		// After the first stateless tool call, a list request also counts as a use of the upstream, so record its time.
		if len(e.world.modernUses) > 0 {
			e.world.modernUses = append(e.world.modernUses, began)
		}
	}
	if !ok {
		e.note("gets no list: " + reply)
		return
	}
	e.tools, e.lastList = tools, began
	e.note(fmt.Sprint("has ", e.tools))
}

func listedToolNames(reply string) (names []string, isList bool) {
	_, tools, isList := strings.Cut(reply, `"tools":[`)
	for _, rest := range strings.Split(tools, `"name":"`)[1:] {
		// Tool names have the form UPSTREAM__TOOL. Other "name" fields in the response belong to its _meta, and are skipped.
		if name, _, _ := strings.Cut(rest, `"`); strings.Contains(name, "__") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, isList
}

func (e *modelEditor) callTool(name string) {
	began := time.Now()
	if e.isModern {
		e.world.modernUses = append(e.world.modernUses, began)
	}
	reply := e.exchange(e.post(e.ctx, "tools/call", `"name":"u__`+name+`"`)).Body.String()
	e.receive(reply)
	if strings.Contains(reply, lossReport) {
		e.note("is told that its session is lost")
		e.world.unlocked(func() { time.Sleep(time.Millisecond) })
		e.callTool(name)
		return
	}
	_, rest, ok := strings.Cut(reply, `"text":"session `)
	if !ok {
		e.note("fails to call: " + strings.TrimSpace(reply))
		return
	}
	e.lastCall = began
	e.upstreamSession, _, _ = strings.Cut(rest, ":")
}

func (e *modelEditor) receive(message string) {
	if strings.Contains(message, toolsChanged) {
		e.note("is notified")
		e.notifications++
		e.requestList()
	}
}

// openStream opens the editor's notification stream, and reopens it whenever it breaks, until closeStream is called.
func (e *modelEditor) openStream() {
	if e.stopStream != nil {
		return
	}
	ctx, cancel := context.WithCancel(e.ctx)
	e.stopStream = cancel
	e.enqueue(func() {
		for ctx.Err() == nil {
			e.readStream(ctx)
			e.world.unlocked(func() { _ = retry.Sleep(ctx, time.Second) })
		}
	})
}

func (e *modelEditor) readStream(ctx context.Context) {
	e.note("listens")
	request := e.httpRequest(ctx, http.MethodGet, "", http.Header{})
	if e.isModern {
		request = e.post(ctx, "subscriptions/listen", `"notifications":{"toolsListChanged":true}`)
		if !e.lastList.IsZero() {
			e.listIfOvertaken()
			// Check again a moment later, because another editor of the same user may list at this very instant, before the
			// gateway sees the new stream.
			time.AfterFunc(time.Nanosecond, func() { e.enqueue(e.listIfOvertaken) })
		}
	}
	if e.lastEventID != "" {
		request.Header.Set(mcp.HeaderLastEvent, e.lastEventID)
	}
	node := e.world.nodes[e.node]
	e.world.unlocked(func() {
		response := roundTrip(node, request)
		defer response.Body.Close()
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			e.world.mu.Lock()
			e.lastEventID = cmp.Or(lastEventID(lines.Text()), e.lastEventID)
			e.receive(lines.Text())
			e.world.mu.Unlock()
		}
	})
	e.note("has no stream")
}

// listIfOvertaken lists the tools again if another stateless editor of the same user has since received a different list. The gateway
// cannot tell those editors apart, so it would not notify this one. Listing unconditionally would hide missing notifications.
func (e *modelEditor) listIfOvertaken() {
	if !slices.Equal(e.user.lastModernTools, e.tools) {
		e.requestList()
	}
}

func (e *modelEditor) closeStream() {
	if e.stopStream != nil {
		e.stopStream()
		e.stopStream = nil
	}
}

// move continues the editor's session at the other node, which may know nothing of its calls so far.
func (e *modelEditor) move() {
	if e.isModern {
		return
	}
	e.closeStream()
	e.node = 1 - e.node
	e.lastCall = time.Time{}
	e.openStream()
}

func (e *modelEditor) leave(endsSession bool) {
	e.stop()
	if endsSession && e.session != "" {
		e.exchange(e.httpRequest(e.t.Context(), http.MethodDelete, "", http.Header{}))
	}
}
