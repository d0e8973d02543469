package peer

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// upstreamKind is the way in which an upstream of an Office speaks MCP. It is the first segment of its URL's path.
type upstreamKind string

const (
	withSessions upstreamKind = "sessions"  // the legacy era, with sessions and a GET stream
	stateless    upstreamKind = "stateless" // the legacy era, without either
	modern       upstreamKind = "modern"
)

const pathCounts = "/counts"

// UpstreamCounts is what the upstreams of an Office have seen together.
type UpstreamCounts struct {
	Requests int `json:"requests"`
	// Streams and Sessions count those that are open now.
	Streams  int `json:"streams"`
	Sessions int `json:"sessions"`
	// Roots counts the successful responses to requests for roots.
	Roots int `json:"roots"`
}

// officeUpstreams serves all upstreams of an Office.
type officeUpstreams struct {
	tools map[string]string // the member "tools" of a list, by the name of the upstream

	mu                       sync.Mutex // protects the following
	requests, streams, roots int
	sessions                 map[string]officeClient
}

// officeClient holds the capabilities that a session's client has declared.
type officeClient struct {
	Roots *struct{} `json:"roots"`
}

// firstEvent asks for roots if the client has any, as servers for files and browsers do.
func (c officeClient) firstEvent() string {
	if c.Roots == nil {
		return ": open"
	}
	return fmt.Sprintf(`data: {"jsonrpc":"2.0","id":%q,"method":"roots/list"}`, rand.Text())
}

// serveOffice uses HTTP/2, so that the streams of a large run do not exhaust the limit on open files.
func serveOffice(_ context.Context, args []string) (hello, error) {
	if len(args) != 2 {
		return hello{}, errors.New("office needs sizes and a number of upstreams")
	}
	var sizes staff.Sizes
	upstreams, err := strconv.Atoi(args[1])
	if err := errors.Join(err, sizes.Set(args[0])); err != nil {
		return hello{}, err
	}
	ca, config, err := certificate()
	if err != nil {
		return hello{}, err
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return hello{}, err
	}
	u := &officeUpstreams{tools: map[string]string{}, sessions: map[string]officeClient{}}
	for i := range upstreams {
		u.tools[OfficeUpstream(i)] = `"tools":[` + strings.Join(toolsOf(sizes, i), ",") + `]`
	}
	routes := http.NewServeMux()
	routes.HandleFunc(pathCounts, u.serveCounts)
	routes.Handle("/"+RedactedUpstream, new(upstream))
	routes.HandleFunc("/{kind}/{name}", u.serveMCP)
	server := &http.Server{
		Handler: routes, TLSConfig: config, ReadHeaderTimeout: time.Minute, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo),
	}
	go func() { _ = server.ServeTLS(ln, "", "") }() // runs until the process exits
	return hello{URL: "https://" + ln.Addr().String(), CA: ca.CertPEM()}, nil
}

func toolCount(sizes staff.Sizes, upstream int) int {
	if sizes == staff.Company {
		return 20 + upstream%5*20
	}
	return 10
}

// toolsOf returns the definitions of an upstream's tools, which are named t0, t1 and so on.
func toolsOf(sizes staff.Sizes, upstream int) (tools []string) {
	count := toolCount(sizes, upstream)
	if sizes == staff.Company {
		return corpus.Definitions(upstream, count)
	}
	for i := range count {
		tools = append(tools, fmt.Sprintf(`{"name":"t%d","description":"Returns a short text.","inputSchema":{"type":"object"}}`, i))
	}
	return tools
}

func (u *officeUpstreams) locked(change func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	change()
}

func (u *officeUpstreams) serveCounts(w http.ResponseWriter, _ *http.Request) {
	var counts UpstreamCounts
	u.locked(func() {
		counts = UpstreamCounts{Requests: u.requests, Streams: u.streams, Sessions: len(u.sessions), Roots: u.roots}
	})
	_ = json.NewEncoder(w).Encode(counts) // fails only if the benchmark has ended
}

// officeMessage is the part of a JSON-RPC message that an upstream of an Office reads.
type officeMessage struct {
	ID     json.RawMessage `json:"id"`
	Method string          `json:"method"`
	Params struct {
		Capabilities officeClient `json:"capabilities"`
	} `json:"params"`
	Result *struct{} `json:"result"`
}

func (u *officeUpstreams) serveMCP(w http.ResponseWriter, r *http.Request) {
	kind, session := upstreamKind(r.PathValue("kind")), r.Header.Get(mcp.HeaderSession)
	var client officeClient
	hasSession := false
	u.locked(func() {
		u.requests++
		client, hasSession = u.sessions[session]
	})
	var m officeMessage
	if r.Method == http.MethodPost && json.NewDecoder(r.Body).Decode(&m) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	switch needsSession := kind == withSessions && m.Method != "initialize"; {
	case r.Header.Get("Authorization") == "":
		w.WriteHeader(http.StatusUnauthorized)
	case needsSession && session == "":
		m.fail(w, http.StatusBadRequest, codeServerError, "no session")
	case needsSession && !hasSession:
		m.fail(w, http.StatusNotFound, codeServerError, "unknown session")
	case needsSession && r.Method == http.MethodGet:
		u.holdStream(w, r, client.firstEvent())
	case needsSession && r.Method == http.MethodDelete:
		u.locked(func() { delete(u.sessions, session) })
	case r.Method != http.MethodPost:
		w.WriteHeader(http.StatusMethodNotAllowed)
	case m.Result != nil:
		u.locked(func() { u.roots++ })
		w.WriteHeader(http.StatusAccepted)
	case m.ID == nil, m.Method == "":
		w.WriteHeader(http.StatusAccepted)
	case kind == modern:
		u.answerModern(w, r, m)
	default:
		u.answerLegacy(w, r, kind, m)
	}
}

const (
	codeServerError, codeMethodNotFound = -32000, -32601

	officeCapabilities = `"capabilities":{"tools":{"listChanged":true}}`
	officeContent      = `"content":[{"type":"text","text":"done"}]`
)

func (u *officeUpstreams) answerLegacy(w http.ResponseWriter, r *http.Request, kind upstreamKind, m officeMessage) {
	switch m.Method {
	case "initialize":
		if kind == withSessions {
			session := rand.Text()
			u.locked(func() { u.sessions[session] = m.Params.Capabilities })
			w.Header().Set(mcp.HeaderSession, session)
		}
		m.succeed(w, `"protocolVersion":"`+mcp.LatestLegacy+`","serverInfo":{"name":"office","version":"1"},`+officeCapabilities)
	case "ping":
		m.succeed(w, "")
	case "tools/list":
		m.succeed(w, u.tools[r.PathValue("name")])
	case "tools/call":
		m.succeed(w, officeContent)
	case "server/discover":
		m.fail(w, http.StatusBadRequest, codeServerError, "unsupported protocol version")
	default:
		m.fail(w, http.StatusOK, codeMethodNotFound, "method not found")
	}
}

func (u *officeUpstreams) answerModern(w http.ResponseWriter, r *http.Request, m officeMessage) {
	const complete, cacheable = `"resultType":"complete",`, `"ttlMs":300000,"cacheScope":"private",`
	switch m.Method {
	case "server/discover":
		m.succeed(w, complete+cacheable+`"supportedVersions":["`+mcp.LatestModern+`"],`+officeCapabilities)
	case "tools/list":
		m.succeed(w, complete+cacheable+u.tools[r.PathValue("name")])
	case "tools/call":
		m.succeed(w, complete+officeContent)
	case "subscriptions/listen":
		u.holdStream(w, r, fmt.Sprintf(`data: {"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged",`+
			`"params":{"notifications":{"toolsListChanged":true},"_meta":{%q:%s}}}`, mcp.MetaSubscription, m.ID))
	default:
		m.fail(w, http.StatusNotFound, codeMethodNotFound, "method not found")
	}
}

// holdStream sends one event, and keeps the stream open until the gateway closes it.
func (u *officeUpstreams) holdStream(w http.ResponseWriter, r *http.Request, event string) {
	u.locked(func() { u.streams++ })
	defer u.locked(func() { u.streams-- })
	w.Header().Set("Content-Type", "text/event-stream")
	_, _ = io.WriteString(w, event+"\n\n") // after an error, the context ends
	_ = http.NewResponseController(w).Flush()
	<-r.Context().Done()
}

func (m officeMessage) succeed(w http.ResponseWriter, members string) {
	m.respond(w, http.StatusOK, `"result":{`+members+`}`)
}

func (m officeMessage) fail(w http.ResponseWriter, status, code int, message string) {
	m.respond(w, status, fmt.Sprintf(`"error":{"code":%d,"message":%q}`, code, message))
}

func (m officeMessage) respond(w http.ResponseWriter, status int, outcome string) {
	id := m.ID
	if id == nil {
		id = json.RawMessage("null")
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,%s}`, id, outcome) // the gateway may have disconnected
}
