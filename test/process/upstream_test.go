package process

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
)

const upstreamSecret = "the-upstream-wants-this"

// server is a test upstream (MCP 2026-07-28) that requires upstreamSecret in X-Api-Key. Its tool "echo" responds at once. The tool "slow"
// blocks until the test calls release, and the tool "stream" sends one event and then blocks in the same way.
type server struct {
	*httptest.Server
	t       testing.TB
	arrived chan struct{} // arrived receives a value for each call of the tools "slow" and "stream", and for each subscription.
	letGo   chan struct{} // The method release closes letGo, which lets the blocked tool calls finish.

	mu   sync.Mutex // mu protects the fields below.
	seen map[string]int
	once sync.Once
}

func newServer(t testing.TB) *server {
	t.Helper()
	s := &server{t: t, arrived: make(chan struct{}, 100), letGo: make(chan struct{}), seen: map[string]int{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(func() {
		s.release()
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

func (s *server) release() { s.once.Do(func() { close(s.letGo) }) }

// waitForCall waits until the upstream receives a subscription, or a call of the tool "slow" or "stream".
func (s *server) waitForCall() {
	s.t.Helper()
	select {
	case <-s.arrived:
	case <-timeoutContext(s.t).Done():
		s.t.Fatal("timed out waiting for the call to reach the upstream")
	}
}

// counts returns the number of calls of the tool "echo" for each set of arguments.
func (s *server) counts() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]int{}
	for arguments, n := range s.seen {
		out[arguments] = n
	}
	return out
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("X-Api-Key") != upstreamSecret {
		http.Error(w, "no key", http.StatusUnauthorized)
		return
	}
	var m struct {
		ID     json.RawMessage
		Method string
		Params struct {
			Name      string
			Arguments json.RawMessage
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		// An incomplete body does not fail the test, because some tests kill the node while it is sending a request.
		http.Error(w, "no message", http.StatusBadRequest)
		return
	}
	answer := func(result string) {
		_, _ = fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":%s}`, m.ID, result)
	}
	events := func() {
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(
			w, "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/message\",\"params\":{\"level\":\"info\",\"data\":\"begun\"}}\n\n",
		)
		w.(http.Flusher).Flush()
		s.arrived <- struct{}{}
		select {
		case <-s.letGo:
		case <-r.Context().Done():
		}
	}
	done := `{"resultType":"complete","content":[{"type":"text","text":"done"}]}`
	switch {
	case m.Method == "server/discover":
		w.Header().Set("Content-Type", "application/json")
		answer(`{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{"tools":{"listChanged":true}},` +
			`"serverInfo":{"name":"s","version":"1"}}`)
	case m.Method == "subscriptions/listen":
		events()
	case m.Method == "tools/list":
		w.Header().Set("Content-Type", "application/json")
		answer(`{"resultType":"complete","tools":[{"name":"echo","inputSchema":{"type":"object"}}]}`)
	case m.Params.Name == "stream":
		events()
		_, _ = io.WriteString(w, "data: ")
		answer(done)
		_, _ = io.WriteString(w, "\n\n")
	case m.Params.Name == "large":
		w.Header().Set("Content-Type", "application/json")
		answer(strings.Replace(done, "done", strings.Repeat("done ", 40_000), 1))
	case m.Params.Name == "slow":
		s.arrived <- struct{}{}
		select {
		case <-s.letGo:
		case <-r.Context().Done():
		}
		w.Header().Set("Content-Type", "application/json")
		answer(done)
	default:
		s.mu.Lock()
		s.seen[string(m.Params.Arguments)]++
		s.mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		answer(done)
	}
}

// addUpstream adds the server to the node as the upstream "u", creates the agent "A" with full access, and returns that agent's token.
func (n *node) addUpstream(s *server) (token string) {
	n.t.Helper()
	up := upstream("u", s.URL)
	up.Spec.Credential = manifest.CredentialSpec{
		Grant: "static", Header: manifest.StaticHeader{Name: "X-Api-Key", Value: manifest.NewSecret(crypto.SecretString(upstreamSecret))},
	}
	n.put(up)
	n.put(agent("A", "r"))
	n.put(permitAll("r"))
	return n.issueToken("A").Text
}

// newRequest builds an MCP request in the format of revision 2026-07-28.
func (n *node) newRequest(t testing.TB, token, method, name, arguments string) *http.Request {
	t.Helper()
	const meta = `"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}`
	params := `{"notifications":{"toolsListChanged":true},` + meta + `}`
	if name != "" {
		params = fmt.Sprintf(`{"name":%q,"arguments":%s,%s}`, name, arguments, meta)
	}
	body := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":%q,"params":%s}`, method, params)
	r, err := http.NewRequestWithContext(timeoutContext(t), http.MethodPost, n.url+"/mcp/u", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{
		"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"},
		"Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {method},
	}
	if name != "" {
		r.Header.Set("Mcp-Name", name)
	}
	return r
}

// exchange sends an HTTP request, and returns the response's status and complete body.
func exchange(rt http.RoundTripper, r *http.Request) (status int, body string, err error) {
	resp, err := rt.RoundTrip(r)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text), err
}
