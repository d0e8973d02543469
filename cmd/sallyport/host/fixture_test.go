//go:build unix

package host

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const testURL = "http://localhost"

// issuer is a fake gateway. It signs identity assertions, the JWTs that tell the host who is calling, and serves the keys that verify them.
type issuer struct {
	*httptest.Server
	mu   sync.Mutex
	keys []jose.JSONWebKey
}

func newIssuer(t testing.TB) *issuer {
	i := &issuer{}
	i.rotate(t)
	i.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i.mu.Lock()
		defer i.mu.Unlock()
		var public []jose.JSONWebKey
		for _, key := range i.keys {
			public = append(public, key.Public())
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"issuer": i.URL + issuerPath, "jwks_uri": i.URL + issuerPath + "/jwks", "keys": public})
	}))
	t.Cleanup(i.Close)
	return i
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (i *issuer) rotate(testing.TB) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = append(i.keys, jose.JSONWebKey{Key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), KeyID: fmt.Sprint(len(i.keys))})
}

// sign returns a JWT that identifies a user to the hosted server "s". Any claims in `changes` override the defaults.
func (i *issuer) sign(user string, changes map[string]any) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.keys[len(i.keys)-1]}, nil))
	claims := map[string]any{
		"iss": i.URL + issuerPath, "sub": user, "act": map[string]string{"sub": "Agent"}, "aud": testURL + "/s",
		"exp": time.Now().Add(assertionLifetime).Unix(),
	}
	return must(jwt.Signed(signer).Claims(claims).Claims(changes).Serialize())
}

type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// fixture is a running `sallyport host` that serves one stdio server, named "s".
type fixture struct {
	t       testing.TB
	host    *Host
	issuer  *issuer
	address string
	log     logBuffer
	stop    func()
}

func testConfig(gateway, role string, s Server) Config {
	if s.Command == nil {
		s.Command = []string{must(os.Executable())}
	}
	s.Secrets = map[string]string{"KEY": "X-Key"}
	env := s.Env
	s.Env = map[string]string{"TEST_ROLE": role, "GORACE": "atexit_sleep_ms=0"}
	maps.Copy(s.Env, env)
	return Config{URL: testURL, Gateway: gateway, Servers: map[string]Server{"s": s}}
}

func start(t testing.TB, role string, s Server, edits ...func(*Config)) *fixture {
	f := &fixture{t: t, issuer: newIssuer(t)}
	c := testConfig(f.issuer.URL, role, s)
	c.DataDir = t.TempDir()
	for _, edit := range edits {
		edit(&c)
	}
	f.host = must(New(c, "test", slog.New(slog.NewTextHandler(&f.log, nil))))
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	f.address = "http://" + listener.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f.host.Serve(ctx, listener) }()
	f.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Serve returned %v, want nil", err)
		}
	})
	t.Cleanup(f.stop)
	return f
}

func runHostUntilKilled(gateway string) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr())
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_ = must(New(testConfig(gateway, "legacy", Server{}), "test", slog.New(slog.DiscardHandler))).Serve(ctx, listener)
}

func (f *fixture) waitFor(what string, holds func() bool) {
	f.t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.t.Fatalf("gave up waiting until %s; the log:\n%s", what, &f.log)
		}
	}
}

func (f *fixture) waitForLog(text string) {
	f.t.Helper()
	f.waitFor("the log has "+text, func() bool { return strings.Contains(f.log.String(), text) })
}

// sweepAfter runs the host's periodic cleanup of processes as if the duration d had passed. It first waits until the number of requests in
// flight equals `running`.
func (f *fixture) sweepAfter(d time.Duration, running int) {
	f.t.Helper()
	f.waitFor("calls have ended", func() bool {
		f.host.pool.mu.Lock()
		defer f.host.pool.mu.Unlock()
		n := 0
		for _, u := range f.host.pool.all {
			n += u.running
		}
		return n == running
	})
	f.host.pool.sweep(time.Now().Add(d))
}

func (f *fixture) waitForProcesses(n int) {
	f.t.Helper()
	f.waitFor(fmt.Sprint(n, " processes run"), func() bool { return f.host.Status()[0].Processes == n })
}

func isolated(c *Config) { c.Isolation = true }

// client sends requests to the host as the gateway would, on behalf of one caller.
type client struct {
	*fixture
	assertion, key, session string
}

func (f *fixture) client(user string) *client {
	return &client{fixture: f, assertion: f.issuer.sign(user, nil), key: "key-of-" + user}
}

// open returns a client for user that has opened an MCP session with the capabilities "sampling" and "roots".
func (f *fixture) open(user string) *client {
	f.t.Helper()
	c := f.client(user)
	if got := c.initialize(); c.session == "" {
		f.t.Fatalf("initialize returned %s, want a session", got)
	}
	return c
}

func (c *client) initialize() string {
	c.session = ""
	r := c.post(`"id":0,"method":"initialize","params":{"protocolVersion":"2025-11-25","capabilities":{"sampling":{},"roots":{}}}`)
	c.session = r.Header.Get(mcp.HeaderSession)
	return r.next()
}

type response struct {
	*http.Response
	events *mcp.EventReader
}

func (c *client) send(method, body string) response {
	req := must(http.NewRequestWithContext(c.t.Context(), method, c.address+"/s", strings.NewReader(body)))
	req.Header = http.Header{assertionHeader: {c.assertion}, "X-Key": {c.key}, mcp.HeaderSession: {c.session}}
	resp := must(http.DefaultClient.Do(req))
	return response{resp, mcp.NewEventReader(resp.Body, maxMessage)}
}

func (c *client) post(members string) response {
	return c.send(http.MethodPost, "{\n\"jsonrpc\":\"2.0\","+members+"}")
}

// begin starts a tool call with the request id 7 and the progress token "p". A client without a session uses the stateless MCP 2026-07-28.
func (c *client) begin(tool string) response {
	meta := `"progressToken":"p"`
	if c.session == "" {
		meta += `,"io.modelcontextprotocol/protocolVersion":"2026-07-28"`
	}
	return c.post(fmt.Sprintf("\"id\":7,\"method\":\"tools/call\",\"params\":{\"name\":%q,\r\n\"_meta\":{%s}}", tool, meta))
}

// call calls a tool and returns the text of its result. If there is no result, as after an error, it returns the whole response.
func (c *client) call(tool string) string {
	body := c.begin(tool).next()
	var m struct{ Result *struct{ Text string } }
	if json.Unmarshal([]byte(body), &m) != nil || m.Result == nil {
		return body
	}
	return m.Result.Text
}

func (c *client) list() string { return c.post(`"id":1,"method":"tools/list"`).next() }

// next returns the next JSON-RPC message of the response, or the text "end" if the event stream has closed.
func (r response) next() string {
	if mcp.MediaType(r.Header) != "text/event-stream" {
		defer r.Body.Close()
		return string(must(mcp.ReadBody(r.Body, -1, maxMessage)))
	}
	e, _ := r.events.Next()
	return cmp.Or(string(e.Data), "end")
}

func wantIn(t testing.TB, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want it to contain %s", got, want)
		}
	}
}
