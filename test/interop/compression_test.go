//go:build interop

package interop

import (
	"bytes"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

const asJSON, asEvents = "application/json", "text/event-stream"

// reportCall describes one call of the tool "report". The client makes the call through a proxy that records the node's response.
type reportCall struct {
	node *node
	tap  *wiretap
	era  era
	form string // form is the response's expected content type: an event stream if the client asks for progress, and otherwise JSON.
	// progressed must be called when a progress event reaches the client. The upstream sends the result only then.
	progressed func()
}

func TestClientsReadCompressedResults(t *testing.T) {
	t.Parallel()
	var records strings.Builder
	for i := range 10_000 { // The node compresses a large result in separate chunks. 10,000 records are enough for several chunks.
		fmt.Fprintf(&records, "record %d of the report; ", i)
	}
	report, progressed := records.String(), make(chan struct{}, 1)
	n := launchNode(t, "start", "--bootstrap", "--compression", "always")
	n.readAdmin(t)
	n.serve(t, reportServer(t, report, progressed))
	n.issue(t)

	// Each function calls the tool with a different MCP client, and returns that client's output, which must contain the whole report.
	for name, read := range map[string]func(*testing.T, reportCall) string{
		"TypeScript SDK": readWithTypeScript, "Go SDK": readWithGo, "curl": readWithCurl, "connect": readWithConnect,
	} {
		for _, e := range []era{legacy, modern} {
			for _, form := range []string{asJSON, asEvents} {
				t.Run(fmt.Sprintf("%s, %s, %s", name, e, form), func(t *testing.T) {
					tap := startWiretap(t, n)
					got := read(t, reportCall{node: n, tap: tap, era: e, form: form, progressed: func() { progressed <- struct{}{} }})
					if !strings.Contains(got, report) {
						t.Fatalf("the client read %d bytes, which lack the report: %.200s", len(got), got)
					}
					ctx, cancel := context.WithTimeout(t.Context(), deadline)
					defer cancel()
					wire := receive(ctx, t, tap.calls, "the call's response on the wire")
					if wire.era != e || wire.form != form || wire.coding != "gzip" {
						t.Errorf("the wire had era %q, type %q and coding %q, want %s, %s and gzip", wire.era, wire.form, wire.coding, e, form)
					}
					if !bytes.HasPrefix(wire.body.Bytes(), []byte("\x1f\x8b")) || wire.body.Len() > len(report)/3 {
						t.Errorf("the wire had %d bytes that begin with %.2q, want %d bytes in gzip", wire.body.Len(), &wire.body, len(report))
					}
				})
			}
		}
	}
}

// reportServer starts an MCP server for old and new MCP revisions, and returns its URL. Its tool "report" normally responds with JSON. If
// a call asks for progress, the tool sends one progress event, and waits on the channel progressed before it sends the result.
func reportServer(t *testing.T, report string, progressed <-chan struct{}) string {
	t.Helper()
	server := mcp.NewServer(&mcp.Implementation{Name: "reports", Version: "1"}, nil)
	mcp.AddTool(server, &mcp.Tool{Name: "report", Description: "Return a large report."},
		func(ctx context.Context, req *mcp.CallToolRequest, _ struct{}) (*mcp.CallToolResult, any, error) {
			token := req.Params.GetProgressToken()
			if token == nil {
				return answer(report), nil, nil
			}
			if err := req.Session.NotifyProgress(ctx, &mcp.ProgressNotificationParams{ProgressToken: token, Progress: 1}); err != nil {
				return nil, nil, err
			}
			select {
			case <-progressed:
				return answer(report), nil, nil
			case <-ctx.Done():
				return nil, nil, ctx.Err()
			case <-t.Context().Done():
				return nil, nil, t.Context().Err()
			}
		})
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		options := &mcp.StreamableHTTPOptions{Stateless: true, JSONResponse: !bodyContains(r, `"progressToken"`)}
		mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, options).ServeHTTP(w, r)
	})
}

// bodyContains reports whether a request's body contains the text. It leaves the body readable for the next handler.
func bodyContains(r *http.Request, text string) bool {
	body, _ := io.ReadAll(r.Body) // A read error is ignored here, because the next handler will refuse the truncated body.
	r.Body = io.NopCloser(bytes.NewReader(body))
	return bytes.Contains(body, []byte(text))
}

// wiretap is a proxy in front of a node, which records the responses to tool calls as the node sent them. It changes neither
// Accept-Encoding nor a body. It hides the list of nodes, because `sallyport connect` would otherwise bypass the proxy.
type wiretap struct {
	*httptest.Server
	endpoint string
	// env has the environment variables that make a client trust this proxy's certificate, and that give it the gateway token.
	env   []string
	calls chan *tappedResponse
}

type tappedResponse struct {
	http.ResponseWriter
	era          era
	form, coding string
	body         bytes.Buffer
}

func (r *tappedResponse) Write(p []byte) (int, error) {
	r.form, r.coding = r.Header().Get("Content-Type"), r.Header().Get("Content-Encoding")
	r.body.Write(p)
	return r.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController reach the underlying writer, so that the reverse proxy can flush streamed events.
func (r *tappedResponse) Unwrap() http.ResponseWriter { return r.ResponseWriter }

func startWiretap(t *testing.T, n *node) *wiretap {
	t.Helper()
	target, err := url.Parse(n.url)
	if err != nil {
		t.Fatal(err)
	}
	toNode := n.client().Transport.(*http.Transport)
	toNode.DisableCompression = true
	proxy := &httputil.ReverseProxy{Transport: toNode, FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	tap := &wiretap{calls: make(chan *tappedResponse, 8)}
	tap.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/nodes" {
			http.NotFound(w, r)
			return
		}
		if bodyContains(r, `"tools/call"`) {
			tapped := &tappedResponse{ResponseWriter: w, era: era(r.Header.Get("Mcp-Protocol-Version"))}
			defer func() { tap.calls <- tapped }()
			w = tapped
		}
		proxy.ServeHTTP(w, r)
	}))
	tap.EnableHTTP2 = true
	tap.StartTLS()
	t.Cleanup(func() {
		tap.CloseClientConnections()
		tap.Close()
		toNode.CloseIdleConnections()
	})
	ca := written(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: tap.Certificate().Raw})))
	tap.endpoint = tap.URL + "/mcp/everything"
	tap.env = []string{"NODE_EXTRA_CA_CERTS=" + ca, "CURL_CA_BUNDLE=" + ca, "SALLYPORT_CACERT=" + ca, "SALLYPORT_TOKEN=" + n.token}
	return tap
}

func readWithTypeScript(t *testing.T, c reportCall) string {
	return c.readOutput(t, "node", "compression.mjs", c.tap.endpoint, string(c.era), c.form)
}

func readWithCurl(t *testing.T, c reportCall) string {
	var meta []string
	if c.era == modern {
		meta = append(meta, `"io.modelcontextprotocol/protocolVersion":"`+string(modern)+`","io.modelcontextprotocol/clientCapabilities":{}`)
	}
	if c.form == asEvents {
		meta = append(meta, `"progressToken":1`)
	}
	return c.readOutput(t, "curl", "--compressed", "--no-buffer", "--silent", "--show-error", c.tap.endpoint,
		"-H", "Authorization: Bearer "+c.node.token, "-H", "Content-Type: "+asJSON, "-H", "Accept: "+asJSON+", "+asEvents,
		"-H", "Mcp-Protocol-Version: "+string(c.era), "-H", "Mcp-Method: tools/call", "-H", "Mcp-Name: report",
		"-d", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"report","arguments":{},"_meta":{`+strings.Join(meta, ",")+`}}}`)
}

// readOutput runs a client program and returns its output. It calls c.progressed as soon as the program prints the word "progress".
func (c reportCall) readOutput(t *testing.T, program string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	cmd, printed := command(ctx, t, program, args...), &progressWatcher{progressed: c.progressed}
	cmd.Env = append(cmd.Env, c.tap.env...)
	cmd.Stdout = printed
	cmd.Stderr = t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s: %v; it printed %.200q", program, err, printed.text)
	}
	return string(printed.text)
}

type progressWatcher struct {
	text       []byte
	progressed func() // progressed is called when the output first contains "progress", and is then set to nil.
}

func (w *progressWatcher) Write(p []byte) (int, error) {
	w.text = append(w.text, p...)
	if w.progressed != nil && bytes.Contains(w.text, []byte("progress")) {
		w.progressed()
		w.progressed = nil
	}
	return len(p), nil
}

type withToken struct {
	next  http.RoundTripper
	token string
}

func (w withToken) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+w.token)
	return w.next.RoundTrip(req)
}

func readWithGo(t *testing.T, c reportCall) string {
	client := &http.Client{Transport: withToken{c.tap.Client().Transport, c.node.token}}
	return c.readSession(t, &mcp.StreamableClientTransport{Endpoint: c.tap.endpoint, HTTPClient: client})
}

func readWithConnect(t *testing.T, c reportCall) string {
	cmd := command(t.Context(), t, c.node.program, "connect", c.tap.endpoint)
	cmd.Env, cmd.Stderr = append(cmd.Env, c.tap.env...), t.Output()
	return c.readSession(t, &mcp.CommandTransport{Command: cmd})
}

// readSession calls the tool "report" with the Go SDK's client over the given transport, and returns the result's text.
func (c reportCall) readSession(t *testing.T, transport mcp.Transport) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	client := mcp.NewClient(&mcp.Implementation{Name: "sallyport-interop", Version: "1"}, &mcp.ClientOptions{
		ProgressNotificationHandler: func(context.Context, *mcp.ProgressNotificationClientRequest) { c.progressed() },
	})
	session, err := client.Connect(ctx, transport, &mcp.ClientSessionOptions{ProtocolVersion: string(c.era)})
	if err != nil {
		t.Fatalf("connect: %v", err)
	}
	defer session.Close()
	call := &mcp.CallToolParams{Name: "report"}
	if c.form == asEvents {
		call.SetProgressToken("p-1")
	}
	result, err := session.CallTool(ctx, call)
	if err != nil || len(result.Content) != 1 {
		t.Fatalf("tools/call = %+v, %v, want a result with one text", result, err)
	}
	return result.Content[0].(*mcp.TextContent).Text
}
