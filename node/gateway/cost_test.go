//go:build !race

// This file is excluded under the race detector, where sync.Pool drops items at random and allocation counts vary.

package gateway

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// staticCredential provides a fixed credential without allocating, so that it does not distort the gateway's allocation count.
type staticCredential struct {
	*rig
	header []credential.Field
}

func (s staticCredential) Credential(context.Context, *raftfsm.Upstream, string) (credential.Credential, error) {
	return credential.Credential{ID: "u:gateway", Generation: 1, Header: s.header}, nil
}

// answering is a fake upstream that responds without allocating, so that it does not distort the gateway's allocation count.
type answering struct {
	text   []byte
	header http.Header
	resp   http.Response
	body   bytes.Reader
}

func (a *answering) Read(p []byte) (int, error) { return a.body.Read(p) }
func (a *answering) Close() error               { return nil }

// Do returns the prepared response, or the supported protocol versions if the request is server/discover.
func (a *answering) Do(_ context.Context, _ *raftfsm.Upstream, call *transport.Call) (*http.Response, error) {
	if _, err := call.Authorizer.Authorize(); err != nil {
		return nil, err
	}
	if a.body.Reset(a.text); call.Header.Get(mcp.HeaderMethod) == "server/discover" {
		a.body.Reset([]byte(`{"jsonrpc":"2.0","id":"probe","result":{"supportedVersions":["` + mcp.LatestModern + `"]}}`))
	}
	a.resp = http.Response{StatusCode: http.StatusOK, Header: a.header, Body: a, ContentLength: a.body.Size()}
	return &a.resp, nil
}

// client is an http.ResponseWriter that does not allocate.
type client struct {
	header http.Header
	status int
	text   []byte
}

func (c *client) Header() http.Header              { return c.header }
func (c *client) WriteHeader(status int)           { c.status = status }
func (c *client) SetReadDeadline(time.Time) error  { return nil }
func (c *client) SetWriteDeadline(time.Time) error { return nil }
func (c *client) Write(p []byte) (int, error) {
	c.text = append(c.text, p...)
	return len(p), nil
}

// newCall returns a function that makes one tool call through the whole gateway. The network and the decryption of
// the credential are faked.
func newCall(t testing.TB) func() {
	t.Helper()
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []raftfsm.Command{
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: "http://u.example/mcp", Grant: raftfsm.GrantStatic}},
		&raftfsm.PutPolicy{Policy: raftfsm.Policy{
			Name: "p", Cedar: `permit (principal, action == Action::"tools/call", resource in Upstream::"u");`,
		}},
		&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "t", Agent: "A", Hash: hash}},
	} {
		apply(t, state, c)
	}
	log, err := audit.Open(audit.Config{Dir: t.TempDir(), Node: "n"})
	if err != nil {
		t.Fatal(err)
	}
	node := &rig{state: state}
	node.monitor = access.NewMonitor(state, node)
	cfg := testConfig(t, node)
	cfg.Audit, cfg.Credentials = log, staticCredential{node, []credential.Field{{Name: "X-Api-Key", Value: crypto.SecretString("secret")}}}
	upstream := &answering{
		text: []byte(
			`{"jsonrpc":"2.0","id":17,"result":{"resultType":"complete","content":[{"type":"text","text":"` + strings.Repeat("x", 320) + `"}]}}`,
		),
		header: http.Header{"Content-Type": {"application/json"}},
	}
	cfg.Transport = upstream
	g := New(cfg)
	t.Cleanup(func() {
		g.Close()
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	})
	body := []byte(`{"jsonrpc":"2.0","id":17,"method":"tools/call","params":{"name":"echo","arguments":{"text":"` + strings.Repeat("y", 80) +
		`"},"_meta":{"` +
		mcp.MetaProtocolVersion + `":"` + mcp.LatestModern + `","` + mcp.MetaClientCaps + `":{}}}}`)
	var in bytes.Reader
	r := &http.Request{
		Method: http.MethodPost, URL: &url.URL{Path: "/mcp/u"}, Host: "n", RemoteAddr: "127.0.0.1:1", ProtoMajor: 3, Body: io.NopCloser(&in),
		ContentLength: int64(len(body)),
		Header: http.Header{
			"Authorization": {"Bearer " + token.ExposeString()}, "Content-Type": {"application/json"},
			"Accept":          {"application/json, text/event-stream"},
			mcp.HeaderVersion: {mcp.LatestModern}, mcp.HeaderMethod: {"tools/call"}, mcp.HeaderName: {"echo"},
		},
	}
	r.SetPathValue("upstream", "u")
	w := &client{header: http.Header{}}
	return func() {
		in.Reset(body)
		clear(w.header)
		w.text = w.text[:0]
		g.ServeHTTP(w, r)
		if w.status != http.StatusOK || !bytes.Equal(w.text, upstream.text) {
			t.Fatalf("response = %d %s, want 200 with the upstream's body", w.status, w.text)
		}
	}
}

// A call that outgrows the stack of task.GrowStack has it copied at its deepest, which adds 6% to its CPU time. If this test fails, look
// for large frames on the way to the policies' decision.
func TestToolCallFitsItsStack(t *testing.T) {
	if runtime.GOARCH != "amd64" || testing.CoverMode() != "" {
		t.Skip("the sizes of frames are known only for a plain build for amd64")
	}
	call := newCall(t)
	// The first call fills the caches, and a garbage collection can move a stack too, so one call that fits is enough.
	for range 20 {
		hasMoved := make(chan bool)
		go func() {
			task.GrowStack()
			hasMoved <- movesStack(call)
		}()
		if !<-hasMoved {
			return
		}
	}
	t.Error("the stack grew during every call")
}

// movesStack runs call below as much stack as the HTTP/3 server and the listener's handlers use.
//
//go:noinline
func movesStack(call func()) bool {
	var callers [2400]byte
	before := uintptr(unsafe.Pointer(&callers))
	call()
	return uintptr(unsafe.Pointer(&callers)) != before
}

// Every allocation on the path of a tool call adds work for the garbage collector, so this test fails if their number grows.
func TestToolCallStaysWithinItsAllocationLimit(t *testing.T) {
	const limit = 17
	call := newCall(t)
	call()
	if n := testing.AllocsPerRun(1000, call); n > limit {
		t.Errorf("a call allocates %.0f times, want %d at most", n, limit)
	}
}

func BenchmarkCall(b *testing.B) {
	call := newCall(b)
	b.ReportAllocs()
	for b.Loop() {
		call()
	}
}
