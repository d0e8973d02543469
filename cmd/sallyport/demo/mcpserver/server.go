// Package mcpserver runs the three upstreams of `sallyport demo`: an accounting system, a customer database with personal data, and a
// per-user calendar. All their data is fictitious.
//
// Like a real MCP server, each accepts only bearer tokens issued for itself (RFC 8707) and publishes its authorization server (RFC 9728).
// One endpoint serves both eras of MCP. Each server records its last caller, so that the tour can verify what the gateway sent.
package mcpserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/auth"
	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/modelcontextprotocol/go-sdk/oauthex"
)

const (
	endpointPath = "/mcp"
	metadataPath = "/.well-known/oauth-protected-resource"

	// firstModern is the first MCP revision without sessions.
	firstModern = "2026-07-28"

	idleSession = time.Hour
)

// Server is one running MCP server.
type Server struct {
	url    string
	mcp    *mcp.Server
	http   *http.Server
	served chan struct{}

	mu    sync.Mutex // protects the following
	last  Caller
	calls int
}

// Caller describes a tool call as the server received it.
type Caller struct {
	ClientID         string // claim client_id of the token
	Subject          string // claim sub of the token
	TokenFingerprint string // first 8 hex digits of the token's SHA-256
	Tool             string
	Time             time.Time // when the call reached the server
}

// start serves an MCP server with the features that register adds. It requires a token from issuer for this server, with the given scope.
func start(ctx context.Context, name, issuer, scope string, register func(*mcp.Server)) (*Server, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("start MCP server %s: listen on loopback: %w", name, err)
	}
	base := "http://" + listener.Addr().String()
	s := &Server{
		url:    base + endpointPath,
		mcp:    mcp.NewServer(&mcp.Implementation{Name: name, Version: "1.0.0"}, nil),
		served: make(chan struct{}),
	}
	verify, err := newVerifier(ctx, issuer, s.url)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start MCP server %s: %w", name, err), listener.Close())
	}
	register(s.mcp)
	s.mcp.AddReceivingMiddleware(s.rememberCaller)

	guard := auth.RequireBearerToken(verify, &auth.RequireBearerTokenOptions{
		ResourceMetadataURL: base + metadataPath + endpointPath,
		Scopes:              []string{scope},
	})
	metadata := auth.ProtectedResourceMetadataHandler(&oauthex.ProtectedResourceMetadata{
		Resource:               s.url,
		AuthorizationServers:   []string{issuer},
		ScopesSupported:        []string{scope},
		BearerMethodsSupported: []string{"header"},
		ResourceName:           name,
	})
	mux := http.NewServeMux()
	mux.Handle(endpointPath, guard(bothEras(s.mcp)))
	mux.Handle(metadataPath, metadata)
	mux.Handle(metadataPath+endpointPath, metadata)
	s.http = &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute}

	go func() {
		defer close(s.served)
		_ = s.http.Serve(listener) // returns only ErrServerClosed, after Close
	}()
	context.AfterFunc(ctx, s.Close)
	return s, nil
}

// bothEras serves MCP with and without sessions. It routes by the version header, because one SDK handler cannot serve both.
func bothEras(s *mcp.Server) http.Handler {
	server := func(*http.Request) *mcp.Server { return s }
	modern := mcp.NewStreamableHTTPHandler(server, &mcp.StreamableHTTPOptions{
		Stateless: true, PropagateRequestCancellation: true,
	})
	legacy := mcp.NewStreamableHTTPHandler(server, &mcp.StreamableHTTPOptions{SessionTimeout: idleSession})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Mcp-Protocol-Version") >= firstModern {
			modern.ServeHTTP(w, r)
			return
		}
		legacy.ServeHTTP(w, r)
	})
}

// URL is the MCP endpoint, which is also the audience that tokens must have.
func (s *Server) URL() string { return s.url }

// LastCaller returns the caller of the latest tool call, or the zero value before the first call.
func (s *Server) LastCaller() Caller {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// Calls counts the tool calls that reached the server.
func (s *Server) Calls() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls
}

// Close closes all sessions and connections, and waits until the server has stopped.
func (s *Server) Close() {
	_ = s.http.Close() // fails only if the listener is already closed
	<-s.served
	for session := range s.mcp.Sessions() {
		_ = session.Close() // its connections are already closed
	}
}
