package credential

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	maxPreviewBytes = 8 << 20
	maxPreviewTools = 200
)

// PreviewedTool is a tool of an upstream that has not been applied yet.
type PreviewedTool struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
}

// previewLister lists the tools of an upstream that the gateway cannot route to yet.
type previewLister struct {
	pool       *Pool
	upstream   *raftfsm.Upstream
	credential transport.Field
	// session and version are those of a session of the protocol before 2026-07-28.
	session, version string
}

// Authorize implements transport.Authorizer.
func (l *previewLister) Authorize() (a transport.Authorization, err error) {
	if l.credential.Value != "" {
		a.Header = []transport.Field{l.credential}
	}
	return a, nil
}

// list sets the name and the tools of p. It tries the stateless protocol first, and then a session.
func (l *previewLister) list(ctx context.Context, p *Preview) error {
	result, err := l.request(ctx, http.Header{mcp.HeaderVersion: {mcp.Version20260728}, mcp.HeaderMethod: {"tools/list"}}, probe)
	meta := mcp.ObjectOrEmpty(result.Get("_meta")) // the name is optional
	info := meta.Get(mcp.MetaServerInfo)
	if err != nil {
		if info, result, err = l.listInSession(ctx); err != nil {
			return err
		}
	}
	tools, err := mcp.ParseArray(result.Get("tools"))
	if err != nil {
		return errors.New("the response to tools/list has no list of tools")
	}
	cursor, _ := result.Text("nextCursor")
	p.Name = l.text(info, "name")
	p.MoreTools = cursor != "" || len(tools) > maxPreviewTools
	for _, t := range tools[:min(len(tools), maxPreviewTools)] {
		p.Tools = append(p.Tools, PreviewedTool{Name: l.text(t, "name"), Description: l.text(t, "description")})
	}
	return nil
}

// text returns a string member of an object, or "". It removes the credential, which an upstream might echo.
func (l *previewLister) text(object jsontext.Value, member string) string {
	parsed := mcp.ObjectOrEmpty(object)
	text, _ := parsed.Text(member)
	if words := strings.Fields(l.credential.Value); len(words) > 0 {
		text = strings.ReplaceAll(text, words[len(words)-1], "[credential]")
	}
	return raftfsm.TruncateDescription(text)
}

func (l *previewLister) listInSession(ctx context.Context) (serverInfo jsontext.Value, list mcp.Object, err error) {
	defer func() {
		if l.session != "" {
			l.notify(ctx, http.MethodDelete, nil)
		}
	}()
	initialized, err := l.request(ctx, http.Header{}, `{"jsonrpc":"2.0","id":2,"method":"initialize","params":{"protocolVersion":"`+
		mcp.LatestLegacy+`","capabilities":{},"clientInfo":{"name":"sallyport","version":"preview"}}}`)
	if err != nil {
		return nil, nil, err
	}
	l.version = l.text(initialized.JSON(), "protocolVersion")
	l.notify(ctx, http.MethodPost, []byte(`{"jsonrpc":"2.0","method":"notifications/initialized"}`))
	list, err = l.request(ctx, http.Header{}, `{"jsonrpc":"2.0","id":3,"method":"tools/list"}`)
	return initialized.Get("serverInfo"), list, err
}

func (l *previewLister) send(ctx context.Context, method string, h http.Header, body []byte) (*http.Response, error) {
	h.Set("Content-Type", "application/json")
	h.Set("Accept", "application/json, text/event-stream")
	for name, value := range map[string]string{mcp.HeaderSession: l.session, mcp.HeaderVersion: l.version} {
		if value != "" {
			h.Set(name, value)
		}
	}
	return l.pool.Do(ctx, l.upstream, &transport.Call{Method: method, URL: l.upstream.URL, Header: h, Body: buffer.Whole(body), Authorizer: l})
}

// notify sends a message whose outcome does not matter.
func (l *previewLister) notify(ctx context.Context, method string, body []byte) {
	if resp, err := l.send(ctx, method, http.Header{}, body); err == nil {
		resp.Body.Close()
	}
}

// listStatusError is the HTTP status with which an upstream has refused a request of a preview.
type listStatusError int

func (e listStatusError) Error() string {
	return fmt.Sprintf("the server responded with HTTP %d", int(e))
}

// request returns the result of a JSON-RPC request. Its errors do not quote the upstream, which might echo the credential.
func (l *previewLister) request(ctx context.Context, h http.Header, body string) (mcp.Object, error) {
	resp, err := l.send(ctx, http.MethodPost, h, []byte(body))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, listStatusError(resp.StatusCode)
	}
	if session := resp.Header.Get(mcp.HeaderSession); session != "" {
		l.session = session
	}
	var message []byte
	if limited := io.LimitReader(resp.Body, maxPreviewBytes); strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
		message = firstResponse(mcp.NewEventReader(limited, maxPreviewBytes))
	} else {
		message, _ = io.ReadAll(limited) // an incomplete message does not parse
	}
	m, err := mcp.Parse(message)
	if err != nil || m.Kind != mcp.Response || m.Error != nil {
		return nil, errors.New("the server responded without an MCP result")
	}
	return mcp.ParseObject(m.Result)
}

// firstResponse returns the first JSON-RPC response in a stream, or nil.
func firstResponse(events *mcp.EventReader) []byte {
	for {
		event, err := events.Next()
		if err != nil {
			return nil
		}
		if m, err := mcp.Parse(event.Data); err == nil && m.Kind == mcp.Response {
			return event.Data
		}
	}
}
