package gateway

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// caller is an MCP client at one endpoint. It uses the stateless protocol unless initialize has opened a session.
type caller struct {
	*rig
	token, tokenID, upstream, capabilities, session, tenant string
	// prepare is an optional hook that can change each HTTP request before it is sent.
	prepare func(*http.Request)
}

// agent creates an agent with the role "r", which may do everything. It returns the agent's client for /mcp/UPSTREAM, or for
// /mcp if upstream is empty.
func (r *rig) agent(name, upstream string) caller {
	r.t.Helper()
	r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: name, Roles: []string{"r"}}})
	return r.agentToken(name, upstream)
}

// agentToken returns a client of an existing agent, with a new token.
func (r *rig) agentToken(name, upstream string) caller {
	r.t.Helper()
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		r.t.Fatal(err)
	}
	c := caller{rig: r, token: token.ExposeString(), tokenID: rand.Text(), upstream: upstream, capabilities: `{"elicitation":{},"roots":{}}`}
	expires := time.Now().Add(tokenLifetime).UnixMilli()
	r.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: c.tokenID, Agent: name, Hash: hash, ExpireTime: expires}})
	return c
}

// tokenLifetime is how long test tokens are valid. It is short enough for a token to expire while a call waits for the client's input.
const tokenLifetime = 5 * time.Minute

// eachWay runs a test for every combination of a client and a server that each speak "modern" MCP (2026-07-28) or "legacy" MCP (with
// sessions). The upstream is named "u", and each combination runs at both /mcp/u and the merged endpoint /mcp.
func eachWay(t *testing.T, test func(*testing.T, *server, caller)) {
	for _, way := range []string{"modern to modern", "modern to legacy", "legacy to modern", "legacy to legacy"} {
		for _, upstream := range []string{"u", ""} {
			t.Run(way+" at mcp "+upstream, func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig) {
					s, c := r.upstream("u", &server{modern: strings.HasSuffix(way, "modern")}), r.agent("A", upstream)
					if strings.HasPrefix(way, "legacy") {
						c = c.initialize()
					}
					test(t, s, c)
				})
			})
		}
	}
}

func (c caller) initialize() caller {
	c.t.Helper()
	params := `{"protocolVersion":"2025-11-25","capabilities":` + c.capabilities + `,"clientInfo":{"name":"t","version":"1"}}`
	a := c.send(http.MethodPost, `{"jsonrpc":"2.0","id":0,"method":"initialize","params":`+params+`}`, http.Header{})
	c.session = a.header.Get(mcp.HeaderSession)
	if c.session == "" {
		c.t.Fatalf("initialize returned no session: %s", a.read())
	}
	return c
}

// ask sends a JSON-RPC request. params is the content of the params object, without the braces.
func (c caller) ask(method, params string) *received {
	body, header := c.request(`"`+rand.Text()+`"`, method, params)
	return c.send(http.MethodPost, body, header)
}

func (c caller) request(id, method, params string) (body string, _ http.Header) {
	header := http.Header{}
	if c.session == "" {
		var named struct{ Name, URI string }
		if _ = json.Unmarshal([]byte("{"+params+"}"), &named); named.Name+named.URI != "" {
			header.Set(mcp.HeaderName, named.Name+named.URI)
		}
		header.Set(mcp.HeaderVersion, mcp.LatestModern)
		header.Set(mcp.HeaderMethod, method)
		meta := fmt.Sprintf(`"_meta":{%q:%q,%q:%s}`, mcp.MetaProtocolVersion, mcp.LatestModern, mcp.MetaClientCaps, c.capabilities)
		params = strings.TrimPrefix(params+","+meta, ",")
	}
	return fmt.Sprintf(`{"jsonrpc":"2.0","id":%s,"method":%q,"params":{%s}}`, id, method, params), header
}

// call calls a tool of the upstream "u". At the merged endpoint /mcp, it adds the upstream's prefix to the tool's name.
func (c caller) call(tool string, params ...string) *received {
	if c.upstream == "" {
		tool = "u__" + tool
	}
	return c.ask("tools/call", strings.Join(append(params, `"name":"`+tool+`"`), ","))
}

// listen opens the stream on which the client is notified of changes to the tool list.
func (c caller) listen() *received {
	if c.session == "" {
		return c.ask("subscriptions/listen", `"notifications":{"toolsListChanged":true}`)
	}
	return c.send(http.MethodGet, "", http.Header{})
}

// send starts an HTTP request, and returns once the gateway has answered or is blocked. It does not advance the fake clock.
func (c caller) send(method, body string, header http.Header) *received {
	request := c.httpRequest(c.t.Context(), method, body, header)
	a := &received{t: c.t, header: http.Header{}}
	go func() {
		defer a.ended.Store(true)
		c.gateway.ServeHTTP(a, request)
	}()
	synctest.Wait()
	return a
}

func (c caller) httpRequest(ctx context.Context, method, body string, header http.Header) *http.Request {
	request := httptest.NewRequestWithContext(ctx, method, "/mcp/"+c.upstream, strings.NewReader(body))
	request.SetPathValue("upstream", c.upstream)
	request.Header = header
	header.Set("Authorization", "Bearer "+c.token)
	header.Set("Content-Type", "application/json")
	header.Set("Accept", "application/json, text/event-stream")
	if c.tenant != "" {
		header.Set("X-Tenant", c.tenant)
	}
	if c.session != "" {
		header.Set(mcp.HeaderSession, c.session)
		header.Set(mcp.HeaderVersion, mcp.LatestLegacy)
	}
	if c.prepare != nil {
		c.prepare(request)
	}
	return request
}

// received records the part of an HTTP response that has arrived so far.
type received struct {
	t      *testing.T
	header http.Header
	status atomic.Int32
	ended  atomic.Bool

	mu   sync.Mutex // mu protects the field text.
	text bytes.Buffer
}

func (a *received) Header() http.Header    { return a.header }
func (a *received) WriteHeader(status int) { a.status.Store(int32(status)) }
func (a *received) Flush()                 {}

func (a *received) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.text.Write(p)
}

// read waits one second, and returns the text that has arrived since the last read.
func (a *received) read() string {
	time.Sleep(time.Second)
	synctest.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	return string(a.text.Next(a.text.Len()))
}

// wants reads the newly arrived part of the response, and checks that it contains each of the texts. A text with the prefix
// "!" must be absent instead.
func (a *received) wants(texts ...string) {
	a.t.Helper()
	got := a.read()
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(got, text) == absent {
			a.t.Errorf("received %q, want %q", got, texts)
			return
		}
	}
}

func (a *received) wantsStatus(want int) *received {
	a.t.Helper()
	if got := a.status.Load(); int(got) != want {
		a.t.Errorf("status is %d, want %d", got, want)
	}
	return a
}

// member reads the newly arrived part of the response, and returns the value of the first JSON string field with the given name.
func (a *received) member(name string) string {
	a.t.Helper()
	text := a.read()
	_, rest, found := strings.Cut(text, `"`+name+`":"`)
	if !found {
		a.t.Fatalf("received %q, want a member %s", text, name)
	}
	value, _, _ := strings.Cut(rest, `"`)
	return value
}
