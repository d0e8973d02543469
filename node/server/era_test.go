package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// onlyModern starts a proxy for an MCP server, and returns the proxy's URL. The proxy refuses every MCP revision but 2026-07-28.
func onlyModern(t *testing.T, url string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		if r.Header.Get("Mcp-Protocol-Version") != "2026-07-28" {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"jsonrpc":"2.0","id":null,"error":{"code":-32022,"message":"x","data":{"supported":["2026-07-28"],"requested":""}}}`)
			return
		}
		out, err := http.NewRequestWithContext(r.Context(), r.Method, url, bytes.NewReader(body))
		if err != nil {
			return
		}
		out.Header = r.Header
		resp, err := http.DefaultTransport.RoundTrip(out)
		if err != nil {
			return
		}
		defer resp.Body.Close()
		maps.Copy(w.Header(), resp.Header)
		w.Header().Del("Content-Length")
		w.WriteHeader(resp.StatusCode)
		buf := make([]byte, 64<<10)
		for {
			n, err := resp.Body.Read(buf)
			answer := bytes.ReplaceAll(buf[:n], []byte(`"2025-11-25"`), []byte(`"2020-01-01"`))
			for _, old := range []string{"2025-06-18", "2025-03-26", "2024-11-05"} {
				answer = bytes.ReplaceAll(answer, []byte(old), []byte("2020-01-01"))
			}
			if _, werr := w.Write(answer); err != nil || werr != nil {
				return
			}
			if err := http.NewResponseController(w).Flush(); err != nil {
				return
			}
		}
	}))
	t.Cleanup(func() { closeServerAndStreams(server) })
	return server.URL
}

// The official Go SDK is the client and the server. Each side speaks MCP 2026-07-28 or an older revision, and the client uses HTTP/1.1,
// HTTP/2 and HTTP/3 in turn.
func TestCallsWorkForEveryCombinationOfMCPAndHTTPVersions(t *testing.T) {
	t.Parallel()
	f := launch(t)
	for _, name := range []string{"both", "modern", "legacy"} {
		server, url := newSDKUpstream(t, name != "legacy")
		if name == "modern" {
			url = onlyModern(t, url)
		}
		f.upstream("to-"+name, url)
		for proto, rt := range f.protocols() {
			for _, version := range []string{"2026-07-28", "2025-11-25"} {
				t.Run(fmt.Sprintf("%s to %s over %s", version, name, proto), func(t *testing.T) {
					testClient(t, f, server, "to-"+name, version, rt)
				})
			}
		}
	}
}

func testClient(t *testing.T, f *fixture, server *mcp.Server, upstream, version string, rt http.RoundTripper) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	progress := make(chan float64, 16)
	changed := make(chan struct{}, 16)
	client := mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, &mcp.ClientOptions{
		ProgressNotificationHandler: func(_ context.Context, r *mcp.ProgressNotificationClientRequest) {
			if r.Params.ProgressToken == "tok" {
				progress <- r.Params.Progress
			}
		},
		ToolListChangedHandler: func(context.Context, *mcp.ToolListChangedRequest) { changed <- struct{}{} },
	})
	session, err := client.Connect(
		ctx, &mcp.StreamableClientTransport{Endpoint: f.URL() + "/mcp/" + upstream, HTTPClient: &http.Client{Transport: bearer{rt, f.token}}},
		&mcp.ClientSessionOptions{ProtocolVersion: version},
	)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := session.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}()
	if got := session.InitializeResult(); got == nil || got.ProtocolVersion != version || got.Instructions != "be nice" {
		t.Fatalf("initialize result = %+v, want version %s and the upstream's instructions", got, version)
	}
	tools, err := session.ListTools(ctx, nil)
	if err != nil || len(tools.Tools) < 3 {
		t.Fatalf("ListTools = %+v, %v, want at least 3 tools", tools, err)
	}
	res, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "echo", Arguments: map[string]any{"text": "hällo"}})
	if err != nil || len(res.Content) != 1 || res.Content[0].(*mcp.TextContent).Text != "hällo" {
		t.Fatalf("echo = %+v, %v, want \"hällo\"", res, err)
	}
	params := &mcp.CallToolParams{Name: "progress"}
	params.SetProgressToken("tok")
	if _, err := session.CallTool(ctx, params); err != nil {
		t.Fatalf("the call with progress failed: %v", err)
	}
	for want := range 3 {
		select {
		case got := <-progress:
			if got != float64(want+1) {
				t.Fatalf("progress %v, want %d", got, want+1)
			}
		case <-ctx.Done():
			t.Fatal("timed out waiting for the progress notification")
		}
	}
	if r, err := session.ReadResource(ctx, &mcp.ReadResourceParams{URI: "test://r"}); err != nil || r.Contents[0].Text != "content" {
		t.Fatalf("ReadResource = %+v, %v, want \"content\"", r, err)
	}
	if p, err := session.GetPrompt(ctx, &mcp.GetPromptParams{Name: "p"}); err != nil || p.Description != "d" {
		t.Fatalf("GetPrompt = %+v, %v, want the description \"d\"", p, err)
	}
	if _, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "none"}); err == nil {
		t.Fatal("calling an unknown tool succeeded")
	}
	if upstream == "to-both" && version != "2026-07-28" {
		// Skip the check of notifications: this stateless server has no stream on which it could notify a client of an older MCP revision.
		return
	}
	// Keep adding tools until a notification arrives, because the client may not be listening yet.
	for ctx.Err() == nil {
		mcp.AddTool(server, &mcp.Tool{Name: "fresh" + rand.Text()},
			func(context.Context, *mcp.CallToolRequest, struct{}) (*mcp.CallToolResult, any, error) {
				return &mcp.CallToolResult{}, nil, nil
			})
		select {
		case <-changed:
			return
		case <-time.After(time.Second):
		}
	}
	t.Error("the client received no notification that the tools changed")
}

// While the upstream is down, a proxy in front of it answers with errors. The gateway must not draw a lasting conclusion about the
// upstream's MCP revision from those.
func TestUpstreamsMCPRevisionIsDetectedAgainAfterAnOutage(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method == "initialize" {
			writeJSON(w, http.StatusNotFound, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"error":{"code":-32601,"message":"no such method"}}`)
			return
		}
		serveSuccess(w, s)
	})
	serve := u.Config.Handler
	var down atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			http.Error(w, "default backend", http.StatusNotFound)
			return
		}
		serve.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	rt := f.protocols()["HTTP/2.0"]
	for name, first := range map[string]func(upstream string) *http.Request{
		"for-modern": func(u string) *http.Request { return f.modern(u, "1", "t", "{}") },
		"for-legacy": func(u string) *http.Request {
			return f.legacy(u, "", "1", "initialize", `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}`)
		},
	} {
		f.upstream(name, proxy.URL)
		down.Store(true)
		_, body := f.do(rt, first(name))
		assertThat(t, "no result while the upstream "+name+" is down", !strings.Contains(body, "result"), body)
		down.Store(false)
		f.assertServes(rt, name)
		f.openSession(rt, name)
	}
}
