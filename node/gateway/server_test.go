package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// server is a fake upstream MCP server. Most tools echo their session id and parameters. The tool "slow" never replies, and the tools
// "streaming" and "waiting" run until the test finishes them with the method send.
type server struct {
	modern bool
	// stateless makes the server answer initialize without a session id. It applies only to MCP revisions before 2026-07-28.
	stateless bool
	noGET     bool // noGET makes the server refuse GET requests.
	// pages maps a pagination cursor to the JSON fields of the tools/list result for that page. The first page has the cursor "".
	pages map[string]string
	down  atomic.Bool
	// intercept is an optional hook that sees each request first. If it returns true, it has written the response, and the
	// server does nothing more.
	intercept func(http.ResponseWriter, *http.Request, serverMessage) bool
	// transportError, if set, fails tool calls after the connection is established.
	transportError atomic.Pointer[error]
	// redirect, if set, makes the server answer tool calls with an HTTP redirect to this location.
	redirect atomic.Pointer[string]

	mu       sync.Mutex // mu protects the fields below.
	begun    int
	sessions []string
	streams  []*serverStream
	// answers records the JSON-RPC responses and notifications that the server has received from the gateway.
	answers  []string
	requests map[string]int // requests counts the requests for each method.
}

func (s *server) openStreams() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, stream := range s.streams {
		if stream.ctx.Err() == nil {
			n++
		}
	}
	return n
}

func (s *server) openSessions() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sessions)
}

func (s *server) count(method string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests[method]
}

type serverStream struct {
	// about is the label by which server.send selects this stream: its session id, its subscription filter, or "running" for a tool call.
	about string
	said  chan string
	ctx   context.Context
}

type serverMessage struct {
	ID     json.RawMessage
	Method string
	Params json.RawMessage
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	var m serverMessage
	var params struct {
		Name, Cursor  string
		Notifications json.RawMessage
	}
	_ = json.Unmarshal(body, &m) // The error is ignored because GET and DELETE requests have no body.
	_ = json.Unmarshal(m.Params, &params)
	s.mu.Lock()
	if s.requests == nil {
		s.requests = map[string]int{}
	}
	s.requests[m.Method]++
	s.mu.Unlock()
	session := r.Header.Get(mcp.HeaderSession)
	const capabilities = `"capabilities":{"tools":{"listChanged":true},"resources":{"subscribe":true},"events":{}}`
	switch {
	case s.intercept != nil && s.intercept(w, r, m):
	case r.Method == http.MethodDelete:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.sessions = slices.DeleteFunc(s.sessions, func(id string) bool { return id == session })
	case m.Method == "server/discover" && s.modern:
		s.reply(w, m, `"supportedVersions":["2026-07-28"],`+capabilities)
	case m.Method == "initialize":
		if !s.stateless {
			w.Header().Set(mcp.HeaderSession, s.begin())
		}
		s.reply(w, m, `"protocolVersion":"2025-11-25","serverInfo":{"name":"u","version":"1"},`+capabilities)
	case m.Method == "server/discover", r.Method == http.MethodGet && s.noGET, !s.knows(session):
		http.NotFound(w, r)
	case r.Method == http.MethodGet:
		s.stream(w, r, session)
	case m.Method == "subscriptions/listen" && strings.Contains(string(body), "x://refused"):
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32602,"message":"no"}}`, m.ID)
	case m.Method == "subscriptions/listen":
		const acknowledged = `"method":"notifications/subscriptions/acknowledged","params":{"notifications":%s}`
		s.stream(w, r, string(params.Notifications), fmt.Sprintf(acknowledged, params.Notifications))
	case m.Method == "" || m.ID == nil:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.answers = append(s.answers, string(body))
		w.WriteHeader(http.StatusAccepted)
	case m.Method == "tools/list" && s.pages != nil:
		s.reply(w, m, s.pages[params.Cursor])
	case m.Method == "tools/list":
		s.reply(w, m, `"tools":[{"name":"t","inputSchema":{"type":"object"}}]`)
	case params.Name == "streaming", params.Name == "waiting":
		s.run(w, r, m, params.Name == "streaming")
	case strings.HasPrefix(params.Name, "slow"):
		w.Header().Set("Content-Type", "text/event-stream")
		w.WriteHeader(http.StatusOK)
		<-r.Context().Done()
	default:
		s.reply(w, m, fmt.Sprintf(`"content":[{"type":"text","text":%q}]`, "session "+session+": "+string(m.Params)))
	}
}

func (s *server) reply(w http.ResponseWriter, to serverMessage, members string) {
	if s.modern {
		members = `"resultType":"complete",` + members
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{%s}}`, to.ID, members)
}

func (s *server) begin() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun++
	s.sessions = append(s.sessions, fmt.Sprint(s.begun))
	return fmt.Sprint(s.begun)
}

func (s *server) knows(session string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.modern || s.stateless || slices.Contains(s.sessions, session)
}

func (s *server) open(ctx context.Context, about string) *serverStream {
	open := &serverStream{ctx: ctx, about: about, said: make(chan string, 16)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams = append(s.streams, open)
	return open
}

// run serves a tool call that finishes when the test calls s.send("running", "done"). If the parameter streams is true, the response is an
// event stream, which also carries the messages that the test sends before "done".
func (s *server) run(w http.ResponseWriter, r *http.Request, m serverMessage, streams bool) {
	result := `"content":[{"type":"text","text":"done"}]`
	if s.modern {
		result = `"resultType":"complete",` + result
	}
	open, format := s.open(r.Context(), "running"), "%s"
	w.Header().Set("Content-Type", "application/json")
	if streams {
		format = "data: %s\n\n"
		w.Header().Set("Content-Type", "text/event-stream")
		w.WriteHeader(http.StatusOK)
	}
	for {
		select {
		case members := <-open.said:
			if members == "done" {
				fmt.Fprintf(w, format, fmt.Sprintf(`{"jsonrpc":"2.0","id":%s,"result":{%s}}`, m.ID, result))
				return
			}
			if streams {
				fmt.Fprintf(w, format, `{"jsonrpc":"2.0",`+members+`}`)
			}
		case <-r.Context().Done():
			return
		}
	}
}

func (s *server) stream(w http.ResponseWriter, r *http.Request, about string, first ...string) {
	open := s.open(r.Context(), about)
	for _, members := range first {
		open.said <- members
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.WriteHeader(http.StatusOK)
	for {
		select {
		case members, ok := <-open.said:
			if !ok {
				return
			}
			fmt.Fprintf(w, "data: {\"jsonrpc\":\"2.0\",%s}\n\n", members)
		case <-r.Context().Done():
			return
		}
	}
}

// send writes a JSON-RPC message with the given fields to the server's open streams. The parameter about selects the streams by a part of
// their session id or subscription filter. "running" selects tool calls, and "" selects all.
func (s *server) send(about, members string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, open := range s.streams {
		if open.ctx.Err() == nil && strings.Contains(open.about, about) {
			open.said <- members
		}
	}
}

// restart simulates a restart of the server, by closing all its streams and forgetting its sessions.
func (s *server) restart() {
	s.mu.Lock()
	s.sessions = nil
	s.mu.Unlock()
	s.breakStreams()
}

func (s *server) breakStreams() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, open := range s.streams {
		close(open.said)
	}
	s.streams = nil
}

func (s *server) responses() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.answers, "\n")
}
