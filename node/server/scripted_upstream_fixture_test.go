package server

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// scriptedUpstream is a fake MCP server whose responses the test writes. Only the gateway's probe for its MCP revision
// is answered automatically.
type scriptedUpstream struct {
	*httptest.Server
	mu       sync.Mutex // protects the field requests
	requests []*upstreamRequest
}

// upstreamRequest is a request as it reached the upstream.
type upstreamRequest struct {
	*http.Request
	Body   string
	ID     json.RawMessage
	Method string // the JSON-RPC method; the HTTP method is Request.Method
	Params json.RawMessage
}

const (
	onlyModernEra = `["2026-07-28"]`
	onlyLegacyEra = ``
	bothEras      = `["2025-11-25","2026-07-28"]`
)

// unreachableURL is a URL that refuses connections. A closed server's URL would not do, because another test may reuse its port.
const unreachableURL = "http://127.0.0.1:1"

// newScriptedUpstream starts a fake MCP server that passes requests to the given handler. The parameter eras lists the MCP revisions that
// it announces in response to server/discover.
func newScriptedUpstream(t *testing.T, eras string, answer func(http.ResponseWriter, *upstreamRequest)) *scriptedUpstream {
	t.Helper()
	u := new(scriptedUpstream)
	u.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		s := &upstreamRequest{Request: r, Body: string(body)}
		if len(body) > 0 {
			var m struct {
				ID     json.RawMessage
				Method string
				Params json.RawMessage
			}
			if err := json.Unmarshal(body, &m); err != nil {
				t.Errorf("the upstream got %q: %v", body, err)
				return
			}
			s.ID = m.ID
			s.Method = m.Method
			s.Params = m.Params
		}
		if s.Method == "server/discover" && string(s.ID) == `"probe"` {
			if eras == onlyLegacyEra {
				http.Error(w, "what is that?", http.StatusNotFound)
				return
			}
			reply(w, s, `{"resultType":"complete","supportedVersions":`+eras+`,"capabilities":{}}`)
			return
		}
		u.mu.Lock()
		u.requests = append(u.requests, s)
		u.mu.Unlock()
		answer(w, s)
	}))
	cleanUp(t, func() { closeServerAndStreams(u.Server) })
	return u
}

// closeServerAndStreams closes a server and its connections, because the node keeps streams open after its clients have finished.
func closeServerAndStreams(s *httptest.Server) {
	s.CloseClientConnections()
	s.Close()
}

// got returns the received requests with the given JSON-RPC method, or all requests if method is empty.
func (u *scriptedUpstream) got(method string) (out []*upstreamRequest) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, s := range u.requests {
		if method == "" || s.Method == method {
			out = append(out, s)
		}
	}
	return out
}

func reply(w http.ResponseWriter, s *upstreamRequest, result string) {
	writeJSON(w, http.StatusOK, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"result":`+result+`}`)
}

func writeJSON(w http.ResponseWriter, status int, body string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body)
}

// startEventStream begins an event stream, and returns a function that sends one message.
func startEventStream(w http.ResponseWriter) func(message string) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.WriteHeader(http.StatusOK)
	rc := http.NewResponseController(w)
	_ = rc.Flush()
	return func(message string) {
		_, _ = io.WriteString(w, "data: "+message+"\n\n")
		_ = rc.Flush()
	}
}

const done = `{"resultType":"complete","content":[{"type":"text","text":"done"}]}`

// serveSuccess is an upstream handler that answers every request with a trivial success.
func serveSuccess(w http.ResponseWriter, s *upstreamRequest) {
	switch s.Method {
	case "initialize":
		w.Header().Set("Mcp-Session-Id", "upstream-session")
		reply(w, s, `{"protocolVersion":"2025-11-25","capabilities":{"tools":{},"logging":{},"resources":{"subscribe":true}},`+
			`"serverInfo":{"name":"u","version":"1"}}`)
	case "":
		w.WriteHeader(http.StatusMethodNotAllowed)
	default:
		if s.ID == nil {
			w.WriteHeader(http.StatusAccepted)
			return
		}
		reply(w, s, done)
	}
}

// message builds a request in MCP revision 2026-07-28. The argument params is a JSON object without its outer braces.
func (f *fixture) message(upstream, id, method, params string, header ...string) *http.Request {
	f.t.Helper()
	if params != "" {
		params += ","
	}
	capabilities := `{}`
	if strings.HasPrefix(method, "tasks/") {
		capabilities = `{"extensions":{"io.modelcontextprotocol/tasks":{}}}`
	}
	body := `{"jsonrpc":"2.0","id":` + id + `,"method":"` + method + `","params":{` + params +
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":` + capabilities + `}}}`
	h := []string{"Mcp-Protocol-Version", "2026-07-28", "Mcp-Method", method}
	var named struct{ Name, URI string }
	if err := json.Unmarshal([]byte(`{`+strings.TrimSuffix(params, ",")+`}`), &named); err == nil && named.Name+named.URI != "" {
		h = append(h, "Mcp-Name", named.Name+named.URI)
	}
	return f.post(upstream, body, append(h, header...)...)
}

// legacy builds a request in MCP revision 2025-11-25, which has sessions. The argument params is a JSON object, or empty.
func (f *fixture) legacy(upstream, session, id, method, params string, header ...string) *http.Request {
	f.t.Helper()
	body := `{"jsonrpc":"2.0","method":"` + method + `"`
	if id != "" {
		body += `,"id":` + id
	}
	if params != "" {
		body += `,"params":` + params
	}
	return f.post(upstream, body+`}`, append([]string{"Mcp-Protocol-Version", "2025-11-25", "Mcp-Session-Id", session}, header...)...)
}

// openSession sends an initialize request of MCP 2025-11-25, and returns the session id.
func (f *fixture) openSession(rt http.RoundTripper, upstream string) (session string) {
	f.t.Helper()
	params := `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`
	resp, body := f.do(rt, f.legacy(upstream, "", "0", "initialize", params))
	if session = resp.Header.Get("Mcp-Session-Id"); resp.StatusCode != http.StatusOK || session == "" {
		f.t.Fatalf("initialize: status %d, session %q, want 200 with a session: %s", resp.StatusCode, session, body)
	}
	return session
}

// rpcResponse is a decoded JSON-RPC message or HTTP error from the gateway.
type rpcResponse struct {
	ID     json.RawMessage
	Result json.RawMessage
	Error  struct {
		Code    int
		Message string
		Data    struct{ Advice, RequestID string }
	}
	Detail string // set if the response is an HTTP error in application/problem+json instead of JSON-RPC
	Params json.RawMessage
	Method string
}

// text returns all human-readable text of the error.
func (a rpcResponse) text() string {
	return strings.TrimSpace(a.Error.Message + " " + a.Error.Data.Advice + a.Detail)
}

func decode(t *testing.T, body string) (a rpcResponse) {
	t.Helper()
	dec := json.NewDecoder(strings.NewReader(body))
	if err := dec.Decode(&a); err != nil {
		t.Fatalf("decode the response %q: %v", body, err)
	}
	return a
}

// messages decodes the JSON-RPC messages in the body of a server-sent event stream.
func messages(t *testing.T, body string) (out []rpcResponse) {
	t.Helper()
	for line := range strings.SplitSeq(body, "\n") {
		if data, ok := strings.CutPrefix(line, "data: "); ok && data != "" {
			out = append(out, decode(t, data))
		}
	}
	return out
}

// assertServes checks that the node still serves calls.
func (f *fixture) assertServes(rt http.RoundTripper, upstream string) {
	f.t.Helper()
	resp, body := f.do(rt, f.modern(upstream, `"alive"`, "t", "{}"))
	if resp.StatusCode != http.StatusOK || !bytes.Contains([]byte(body), []byte(`"done"`)) {
		f.t.Errorf("the node no longer serves: status %d: %s", resp.StatusCode, body)
	}
}

// assertResponse checks a response's status, JSON-RPC code (0 for none) and text.
func assertResponse(t *testing.T, resp *http.Response, body string, status, code int, words string) {
	t.Helper()
	a := decode(t, body)
	if resp.StatusCode != status || a.Error.Code != code || !strings.Contains(a.text(), words) || (a.text() == "" && words != "") {
		t.Errorf("status %d, code %d: %s; want %d, %d and %q", resp.StatusCode, a.Error.Code, body, status, code, words)
	}
	for _, name := range []string{"Set-Cookie", "X-Upstream", "Mcp-Session-Id"} {
		if resp.Header.Get(name) != "" {
			t.Errorf("unexpected response header %s: %q", name, resp.Header.Get(name))
		}
	}
	if resp.StatusCode != http.StatusUnauthorized && resp.Header.Get("WWW-Authenticate") != "" {
		t.Errorf("unexpected WWW-Authenticate header on a status other than 401: %q", resp.Header.Get("WWW-Authenticate"))
	}
}

// assertThat fails the test unless the condition is true. The failure reads "want WANT; got GOT", with the arguments of those names.
func assertThat(t *testing.T, want string, held bool, got ...any) {
	t.Helper()
	if !held && len(got) == 0 {
		t.Errorf("want %s", want)
	} else if !held {
		t.Errorf("want %s; got %v", want, got)
	}
}

// waitUntil polls the given function until it returns true. After a timeout, it marks the test as failed but returns, so that the caller
// can report what it found instead.
func waitUntil(t testing.TB, reached func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !reached(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Errorf("the awaited state was not reached within %s", waitTimeout)
			return
		}
	}
}
