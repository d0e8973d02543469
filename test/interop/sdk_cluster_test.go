//go:build interop

package interop

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// roaming is an HTTP transport that sends requests to several nodes round robin.
type roaming struct {
	http.RoundTripper

	mu    sync.Mutex // mu protects the fields below.
	hosts []string
	next  int
}

func (r *roaming) RoundTrip(req *http.Request) (*http.Response, error) {
	r.mu.Lock()
	host := r.hosts[r.next%len(r.hosts)]
	r.next++
	r.mu.Unlock()
	req = req.Clone(req.Context())
	req.URL.Host, req.Host = host, host
	return r.RoundTripper.RoundTrip(req)
}

// among sets the nodes over which the transport spreads its requests from now on.
func (r *roaming) among(t *testing.T, nodes []*node) {
	t.Helper()
	var hosts []string
	for _, n := range nodes {
		at, err := url.Parse(n.url)
		if err != nil {
			t.Fatal(err)
		}
		hosts = append(hosts, at.Host)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hosts = hosts
}

// dial opens a session with the go-sdk client.
func (n *node) dial(ctx context.Context, t *testing.T, e era, transport http.RoundTripper) *mcp.ClientSession {
	t.Helper()
	client := mcp.NewClient(&mcp.Implementation{Name: "sallyport-interop", Version: "1"}, nil)
	session, err := client.Connect(ctx,
		&mcp.StreamableClientTransport{Endpoint: n.endpoint(), HTTPClient: &http.Client{Transport: transport}},
		&mcp.ClientSessionOptions{ProtocolVersion: string(e)})
	if err != nil {
		t.Fatalf("connect: %v", err)
	}
	return session
}

// simple calls the tool test_simple_text.
func simple(ctx context.Context, session *mcp.ClientSession) error {
	result, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "test_simple_text"})
	if err != nil {
		return err
	}
	if len(result.Content) == 1 {
		if text, ok := result.Content[0].(*mcp.TextContent); ok && text.Text == simpleText {
			return nil
		}
	}
	return fmt.Errorf("it answers %+v", result)
}

// caller calls a tool in a loop until it is stopped.
type caller struct {
	calls   int
	longest time.Duration
	failed  error
}

func (c *caller) run(ctx context.Context, session *mcp.ClientSession, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		default:
		}
		begun := time.Now()
		if err := simple(ctx, session); err != nil {
			c.failed = errors.Join(c.failed, fmt.Errorf("call %d, after %v: %w", c.calls, time.Since(begun), err))
			return
		}
		c.calls++
		c.longest = max(c.longest, time.Since(begun))
	}
}

// The Go SDK's client spreads the requests of one session over three nodes, using HTTP/3. Its calls must keep working while the leader
// dies and another is elected.
func TestGoSDKSessionSpansThreeNodesAndSurvivesLosingTheLeader(t *testing.T) {
	t.Parallel()
	for _, e := range []era{legacy, modern} {
		t.Run(string(e), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			nodes := startCluster(t, everythingServer(t, e))

			over := nodes[0].overHTTP3(t)
			everywhere := &roaming{RoundTripper: over}
			everywhere.among(t, nodes)
			traveller := nodes[0].dial(ctx, t, e, everywhere)
			id := traveller.ID()
			if (id != "") != (e == legacy) {
				t.Errorf("session id %q in the %s era, want one only for a legacy session", id, e)
			}
			for range 2 * len(nodes) {
				if err := simple(ctx, traveller); err != nil {
					t.Fatalf("a call in a session across all nodes failed: %v", err)
				}
			}
			for i, n := range nodes {
				if n.calls(t) == 0 {
					t.Errorf("node %d has answered no call", i)
				}
			}

			leader := nodes[0].leader(t, nodes)
			if leader == nil {
				t.Fatalf("no node is the leader: %+v", nodes[0].members(t))
			}
			var left []*node
			for _, n := range nodes {
				if n != leader {
					left = append(left, n)
				}
			}
			stop := make(chan struct{})
			callers := make([]caller, len(left))
			var work sync.WaitGroup
			stopped := sync.OnceFunc(func() {
				close(stop)
				work.Wait()
			})
			defer stopped()
			for i, n := range left {
				session := n.dial(ctx, t, e, n.overHTTP3(t))
				work.Go(func() { callers[i].run(ctx, session, stop) })
			}

			everywhere.among(t, left)
			leader.end(t, syscall.SIGKILL)
			died := time.Now()
			left[0].await(t, "another leader", func() error {
				if next := left[0].leader(t, left); next == nil {
					return fmt.Errorf("%+v", left[0].members(t))
				}
				return nil
			})
			elected := time.Since(died)
			if err := simple(ctx, traveller); err != nil {
				t.Errorf("a call in the session failed after a node died: %v", err)
			}
			if traveller.ID() != id {
				t.Error("the session id changed")
			}
			left[0].issue(t)
			left[1].token = left[0].token
			left[1].await(t, "the token that the cluster issued after the death", left[1].knowsToken)
			stopped()
			for i, c := range callers {
				t.Logf(
					"another leader was known after %v; caller %d: %d calls, the longest took %v", elected.Round(time.Millisecond), i, c.calls,
					c.longest.Round(time.Millisecond),
				)
				if c.failed != nil || c.calls == 0 {
					t.Errorf("caller %d made %d calls and ended with %v, want some calls and no error", i, c.calls, c.failed)
				}
			}
			for _, answer := range over.seen() {
				if !strings.Contains(answer, " HTTP/3.0 ") {
					t.Errorf("a response did not come over HTTP/3: %s", answer)
				}
			}
		})
	}
}
