//go:build interop

package interop

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// startReplica starts an MCP server that keeps its sessions in memory. Its tool "count" returns the replica's name and the number of calls
// in the session, which shows whether a session has moved to another replica.
func startReplica(t *testing.T, name string) (address string) {
	var mu sync.Mutex
	counts := map[string]int{}
	server := mcp.NewServer(&mcp.Implementation{Name: name, Version: "1"}, nil)
	type request = mcp.CallToolRequest
	mcp.AddTool(server, &mcp.Tool{Name: "count"}, func(_ context.Context, r *request, _ struct{}) (*mcp.CallToolResult, any, error) {
		mu.Lock()
		defer mu.Unlock()
		counts[r.Session.ID()]++
		return answer(fmt.Sprint(name, " ", counts[r.Session.ID()])), nil, nil
	})
	listener := httptest.NewServer(mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil))
	t.Cleanup(func() {
		listener.CloseClientConnections()
		listener.Close()
	})
	return listener.Listener.Addr().String()
}

// cookieAffinity is a template of HAProxy's configuration. Its arguments are the listening address and the addresses of three replicas.
const cookieAffinity = `
defaults
    mode http
    timeout connect 10s
    timeout client 1m
    timeout server 1m
listen replicas
    bind %s
    balance roundrobin
    cookie SERVERID insert indirect nocache
    server a %s cookie a
    server b %s cookie b
    server c %s cookie c
`

// inTurn is an HTTP transport that sends requests to the nodes round robin, as a load balancer without session affinity would.
type inTurn struct {
	nodes []*node
	over  http.RoundTripper
	turn  atomic.Int32
}

func (b *inTurn) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Host, r.Host = b.nodes[int(b.turn.Add(1))%len(b.nodes)].Public, ""
	resp, err := b.over.RoundTrip(r)
	if err == nil && resp.Header.Get("Set-Cookie") != "" {
		_ = resp.Body.Close()
		return nil, fmt.Errorf("the client was sent the cookie %s", resp.Header.Get("Set-Cookie"))
	}
	return resp, err
}

func TestEachMCPSessionSticksToOneUpstreamReplicaBehindHAProxy(t *testing.T) {
	t.Parallel()
	address := testnode.FreeAddr()
	configuration := fmt.Sprintf(cookieAffinity, address, startReplica(t, "a"), startReplica(t, "b"), startReplica(t, "c"))
	startService(t, "haproxy", address, "-db", "-n", "100", "-f", writeTemp(t, "haproxy.cfg", configuration))
	voter := startNode(t, "http://"+address)
	ticket := strings.TrimSpace(voter.sallyport(t, "node", "token", "create", "--role", "edge"))
	edge := launchNode(t, "join", "--token", ticket, voter.Cluster)

	replicas := map[string]bool{}
	for _, test := range []struct {
		era        era
		path, tool string
		nodes      []*node
		sessions   int
	}{
		{legacy, "/mcp/everything", "count", []*node{voter, edge}, 3},
		{legacy, "/mcp", "everything__count", []*node{edge}, 3},
		{modern, "/mcp/everything", "count", []*node{voter}, 1},
	} {
		for range test.sessions {
			network := &inTurn{nodes: test.nodes, over: voter.client().Transport}
			session, err := mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, nil).Connect(t.Context(),
				&mcp.StreamableClientTransport{Endpoint: voter.url + test.path, HTTPClient: &http.Client{Transport: bearing{network, voter.token}}},
				&mcp.ClientSessionOptions{ProtocolVersion: string(test.era)})
			if err != nil {
				t.Fatal(err)
			}
			var replica string
			for call := 1; call <= 40; call++ {
				result, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: test.tool, Arguments: struct{}{}})
				if err != nil {
					t.Fatalf("%s at %s: call %d failed: %v", test.era, test.path, call, err)
				}
				got := result.Content[0].(*mcp.TextContent).Text
				if call == 1 {
					replica, _, _ = strings.Cut(got, " ")
				}
				if want := fmt.Sprint(replica, " ", call); got != want {
					t.Fatalf("%s at %s: got %q, want %q", test.era, test.path, got, want)
				}
			}
			replicas[replica] = true
			if err := session.Close(); err != nil {
				t.Errorf("%s at %s: ending the session failed: %v", test.era, test.path, err)
			}
		}
	}
	// Two of the three replicas are enough. Requests outside sessions also advance HAProxy's round robin, so one replica may get no session.
	if len(replicas) < 2 {
		t.Errorf("the sessions were at the replicas %v, want several, since sessions share no cookies", replicas)
	}
}
