package pipeline

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
	"github.com/sallyport-gateway/sallyport/internal/compression"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Headers that nodes add to the requests which they forward. They are removed from clients' requests.
const (
	// HeaderSession names the client's session, so that the receiving node uses the same pooled upstream session for all of its requests.
	HeaderSession = "Sallyport-Session"
	// HeaderLogLevel carries the log level that the client has set in its session.
	HeaderLogLevel = "Sallyport-Log-Level"
	// HeaderToolset names the tool set that the client called, when a node forwards a request for one of the set's upstreams.
	HeaderToolset = "Sallyport-Toolset"
	// HeaderEra is the era of the client on whose behalf a subrequest is made.
	HeaderEra = "Sallyport-Era"
	// HeaderWatcher marks the subrequest of a watcher.
	HeaderWatcher = "Sallyport-Watcher"
	// HeaderMaxListAge and HeaderChangeAge carry Request.ListedAfter and Request.ChangedAt, in milliseconds before now.
	HeaderMaxListAge, HeaderChangeAge = "Sallyport-Max-List-Age", "Sallyport-Change-Age"
	// HeaderMaxSessionAge carries Request.SessionAfter in the same way.
	HeaderMaxSessionAge = "Sallyport-Max-Session-Age"
	// HeaderAcceptEncoding replaces Accept-Encoding between nodes. It names the encoding that the forwarding node can decompress.
	HeaderAcceptEncoding = "Sallyport-Accept-Encoding"
)

// NodeHeaders returns the names of all those headers.
func NodeHeaders() [9]string {
	return [...]string{
		HeaderSession, HeaderLogLevel, HeaderToolset, HeaderEra, HeaderWatcher, HeaderMaxListAge, HeaderChangeAge, HeaderMaxSessionAge,
		HeaderAcceptEncoding,
	}
}

// Envelope returns the client name and capabilities that the gateway puts in the _meta of the stateless requests that it makes for this
// client.
func (r *Request) Envelope() mcp.Envelope {
	envelope := mcp.Envelope{Client: r.Node.Info(), Capabilities: r.Capabilities()}
	if declared, err := mcp.ParseObject(envelope.Capabilities); err == nil && len(r.Tasks) > 0 {
		tasks := mcp.Object{{Name: mcp.ExtensionTasks, Value: jsontext.Value("{}")}}
		envelope.Capabilities = declared.SetObject("extensions", tasks).JSON()
	}
	return envelope
}

// NewSubrequest returns a request that the gateway makes to one upstream, in stateless MCP, on behalf of the same caller and client. params
// may be nil.
func (r *Request) NewSubrequest(u *raftfsm.Upstream, id jsontext.Value, method string, params mcp.Object) (*Request, error) {
	header, body := r.Envelope().Request(id, method, params)
	header.Set("Content-Type", "application/json")
	header.Set("Accept", "application/json, text/event-stream")
	message, err := mcp.Parse(body.Bytes())
	if err != nil {
		return nil, Invalid(mcp.CodeInvalidParams, err.Error())
	}
	sub := &Request{
		Node: r.Node, Caller: r.Caller, Client: r.Client, Began: time.Now(), Upstream: u, Scope: r.Scope,
		HTTPMethod: http.MethodPost, Header: header, Modern: true, Message: message, Body: body,
		Subrequest: true, CallerCharged: r.CallerCharged, UpstreamCharged: r.UpstreamCharged, Admin: r.Admin,
		ListedAfter: r.ListedAfter, ChangedAt: r.ChangedAt, SessionAfter: r.SessionAfter, Span: r.Span,
	}
	sub.Client.Admission = nil // the charge stays with the client's own request
	sub.Client.Capabilities = DeclaredCapabilities(message.Meta.ClientCapabilities)
	return sub, nil
}

// HTTPRequest returns the request in the form in which another node can serve it, with the caller's own token.
func (r *Request) HTTPRequest(ctx context.Context) *http.Request {
	target := *r.Client.URL
	header := r.Header.Clone()
	body := buffer.Whole(r.Client.Body)
	if r.Subrequest {
		target, body = url.URL{Path: "/mcp/" + r.Upstream.Name}, r.Body
		header.Set(HeaderEra, r.Client.Era)
		r.setSharingHeaders(header)
		header["Authorization"] = r.Client.Header["Authorization"]
		for name, value := range r.ForwardedHeaders(r.Upstream) {
			header.Set(name, value)
		}
		for name, value := range map[string]string{
			HeaderToolset: r.Scope.Toolset, HeaderSession: r.Client.SessionName, mcp.HeaderTraceparent: r.Span.Parent(),
			mcp.HeaderClientName: r.Client.Header.Get(mcp.HeaderClientName),
		} {
			if value != "" {
				header.Set(name, value)
			}
		}
	}
	if r.Client.SetRequestID != nil {
		header.Set(mcp.HeaderWantRequestID, "1")
	}
	if r.SessionState != nil {
		header.Set(HeaderLogLevel, r.SessionState.Level())
	}
	header.Set(HeaderAcceptEncoding, compression.Gzip)
	out := &http.Request{Method: r.HTTPMethod, URL: &target, Host: r.Client.Host, RemoteAddr: r.Client.RemoteAddr, Header: header}
	if body.Len() > 0 {
		out.Body, out.ContentLength = io.NopCloser(body.Reader()), int64(body.Len())
	}
	return out.WithContext(ctx)
}
