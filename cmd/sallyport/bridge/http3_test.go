package bridge

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

// This is an end-to-end test: the MCP SDK's client talks to the relay over stdio, and the relay talks to the SDK's server over HTTP/3.
func TestRelayWorksOverHTTP3(t *testing.T) {
	for name, c := range map[string]struct {
		version string
		options mcp.StreamableHTTPOptions
	}{
		"legacy": {"2025-11-25", mcp.StreamableHTTPOptions{}},
		"modern": {"2026-07-28", mcp.StreamableHTTPOptions{Stateless: true}},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), testTime)
			defer cancel()
			var mu sync.Mutex
			seen := map[string]bool{}
			server := newFullServer()
			handler := sdkHandler(t, server, &c.options)
			node, roots := listen(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				seen[r.Method+" "+r.Proto] = true
				mu.Unlock()
				handler.ServeHTTP(w, r)
			}))
			quic := transport.NewClient(transport.ClientConfig{RootCAs: roots})
			defer quic.Close()
			relay := startNodes(t, Node{URL: "https://" + node, Token: crypto.SecretString(canary), Transport: quic})

			var changed atomic.Bool
			client := mcp.NewClient(&mcp.Implementation{Name: "client", Version: "1"}, &mcp.ClientOptions{
				ToolListChangedHandler: func(context.Context, *mcp.ToolListChangedRequest) { changed.Store(true) },
			})
			session, err := client.Connect(
				ctx, &mcp.IOTransport{Reader: relay.out, Writer: relay.in}, &mcp.ClientSessionOptions{ProtocolVersion: c.version},
			)
			if err != nil {
				t.Fatal(err)
			}
			for _, params := range []*mcp.CallToolParams{{Name: "add", Arguments: addArgs{A: 1, B: 2}}, {Name: "grow"}} {
				if result, err := session.CallTool(ctx, params); err != nil || result.IsError {
					t.Fatalf("CallTool(%s) = %+v, %v; want success", params.Name, result, err)
				}
			}
			changeToolsUntilNotified(ctx, t, session, &changed)
			relay.closeSessionAndWait(t, session)
			want := map[string]bool{"POST HTTP/3.0": true}
			if c.version < "2026-07-28" {
				want["GET HTTP/3.0"], want["DELETE HTTP/3.0"] = true, true
			}
			mu.Lock()
			defer mu.Unlock()
			for request := range want {
				if !seen[request] {
					t.Errorf("the node received %v, want %s among them", seen, request)
				}
			}
		})
	}
}

// listen starts a node on loopback and returns its address and the certificates to trust.
func listen(t *testing.T, handler http.Handler) (address string, roots *x509.CertPool) {
	t.Helper()
	authority, err := crypto.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := authority.IssueServer([]string{"127.0.0.1"}, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	server, err := transport.Listen(transport.ServerConfig{
		Addr: "127.0.0.1:0", Handler: handler, Logger: slog.New(slog.DiscardHandler),
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve() }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = server.Shutdown(ctx)
		<-served
	})
	roots = x509.NewCertPool()
	roots.AppendCertsFromPEM(authority.CertPEM())
	return server.Addr().String(), roots
}

// The first node is down. The transport tries UDP and TCP before the relay turns to the second.
func TestHTTP3RelayFailsOverToTheNextNode(t *testing.T) {
	node, roots := listen(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if serveNonMCP(w, r) {
			return
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		m, err := parseMessage(body)
		if err != nil {
			t.Error(err)
		}
		answerJSON(w, http.StatusOK, result(m, `"second"`))
	}))
	quic := transport.NewClient(transport.ClientConfig{RootCAs: roots})
	defer quic.Close()
	gone := "https" + closedPort()[len("http"):]
	client := newLineClient(t, startNodes(t, Node{URL: gone, Transport: quic}, Node{URL: "https://" + node, Transport: quic}))
	client.send(`{"jsonrpc":"2.0","id":1,"method":"ping"}`)
	client.expect(`{"jsonrpc":"2.0","id":1,"result":"second"}`)
	client.end()
}
