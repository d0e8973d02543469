package bridge

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// memoryNode is a node without sockets, for tests in virtual time. Its tool "keep" leaves state at the node, and its tool "slow" does so
// after two minutes. The tool "forge" runs, and then fails with the code of a stale node.
type memoryNode struct {
	name string
	rtt  time.Duration

	mu sync.Mutex // protects the following
	memoryState
}

type memoryState struct {
	isUnready, refuses, lacksToken bool
	scope                          move.Scope
	level                          string
	runs, streams                  int
}

func (n *memoryNode) set(change func(*memoryState)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.memoryState)
}

func (n *memoryNode) get() (state memoryState) {
	n.set(func(s *memoryState) { state = *s })
	return state
}

func (n *memoryNode) setStale(isStale bool) {
	n.set(func(s *memoryState) { s.isUnready, s.refuses = isStale, isStale })
}

func (n *memoryNode) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(cmp.Or[io.ReadCloser](r.Body, http.NoBody))
	m, _ := parseMessage(body)
	delay := n.rtt / 2
	if m.Name == "slow" {
		delay = 2 * time.Minute
	}
	if err := retry.Sleep(r.Context(), delay); err != nil {
		return nil, err
	}
	resp := n.serve(r, m)
	return resp, retry.Sleep(r.Context(), n.rtt/2)
}

func (n *memoryNode) serve(r *http.Request, m message) *http.Response {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := httptest.NewRecorder()
	stale := string(mcp.ErrorBody(m.ID, mcp.CodeStale, "stale", nil))
	switch {
	case r.URL.Path == "/readyz" && n.isUnready:
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path != "/mcp":
	case move.IsQuestion(r):
		w.Header().Set(move.HeaderScope, string(n.scope))
		if n.refuses {
			w.Header().Set(move.HeaderCutOff, "1")
		}
	case r.Method == http.MethodGet, m.Method == listenMethod:
		return n.openStream(r.Context(), m)
	case n.lacksToken:
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusServiceUnavailable)
	case n.refuses:
		w.Header().Set(move.HeaderNotServed, "1")
		answerJSON(w, http.StatusOK, stale)
	case m.Method == "initialize":
		w.Header().Set(mcp.HeaderSession, "session")
		answerJSON(w, http.StatusOK, result(m, `{"protocolVersion":"2025-11-25"}`))
	case m.Method == "logging/setLevel":
		n.level = m.Level
		answerJSON(w, http.StatusOK, result(m, "{}"))
	case m.Name == "forge":
		n.runs++
		answerJSON(w, http.StatusOK, stale)
	case m.Method == "tools/call":
		n.runs++
		if m.Name == "keep" || m.Name == "slow" {
			n.scope = move.Nothing
		}
		answerJSON(w, http.StatusOK, result(m, `"`+n.name+`"`))
	}
	return w.Result()
}

func (n *memoryNode) openStream(ctx context.Context, m message) *http.Response {
	body, events := io.Pipe()
	n.streams++
	context.AfterFunc(ctx, func() {
		n.set(func(s *memoryState) { s.streams-- })
		_ = events.CloseWithError(ctx.Err())
	})
	if m.Method == listenMethod {
		go fmt.Fprintf(events, "data: %s\n\n", mcp.Acknowledgement(m.ID, mcp.ListenFilter([]string{"tools"}, nil, nil)))
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"text/event-stream"}}, Body: body}
}

// withNearAndFar runs a test in virtual time, with a client that has chosen the nearer of two nodes.
func withNearAndFar(t *testing.T, test func(t *testing.T, c *client, near, far *memoryNode)) {
	synctest.Test(t, func(t *testing.T) {
		near := &memoryNode{name: "near", rtt: 10 * time.Millisecond, memoryState: memoryState{scope: move.All}}
		far := &memoryNode{name: "far", rtt: 80 * time.Millisecond, memoryState: memoryState{scope: move.All}}
		c := newLineClient(t, startNodes(t, Node{URL: "https://near/mcp", Transport: near}, Node{URL: "https://far/mcp", Transport: far}))
		time.Sleep(time.Second)
		test(t, c, near, far)
		c.end()
	})
}

func (c *client) startTool(name string) {
	c.send(fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q}}`, name))
}

// runTool returns the name of the node that has run the tool, or "" if the call has failed.
func (c *client) runTool(name string) string {
	c.startTool(name)
	return stringValue(member([]byte(c.next()), "result"))
}

func (c *client) wantServedBy(want string) {
	c.t.Helper()
	if got := c.runTool("look"); got != want {
		c.t.Errorf("the call was served by %q, want %q", got, want)
	}
}

// interrupt makes the near node stale for just long enough that the client leaves it.
func (c *client) interrupt(near *memoryNode) {
	c.t.Helper()
	time.Sleep(time.Second)
	near.setStale(true)
	c.wantServedBy("far")
	near.setStale(false)
}
