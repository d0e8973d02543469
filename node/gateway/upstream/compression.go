package upstream

import (
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// Express's compression middleware and nginx hold back the events of a stream that they compress. Progress would arrive with the result,
// and a request for input never. So the gateway asks for compression only if it expects no message before the result.

// mayCompress reports whether a request may ask for a compressed response.
func (c *Client) mayCompress(req *pipeline.Request, out *Request) bool {
	if !out.IsCall || !req.WantsResponse() || req.IsStream() || req.Upstream.NoCompression {
		return false
	}
	meta := &req.Message.Meta
	if meta.ProgressToken != nil || meta.LogLevel != "" || out.wantsLogs {
		return false
	}
	if !mayBringRequests(out) {
		return true
	}
	streams, isKnown := c.usesEventStreams.Get(pipeline.VersionOf(req.Upstream))
	return isKnown && !streams
}

// mayBringRequests reports whether the upstream could send the client requests before its response. A stateless one never does.
func mayBringRequests(out *Request) bool {
	if out.isOperation() {
		return false
	}
	return out.IsCall && out.Header[mcp.HeaderMethod] == nil && (mcp.MayAskForInput(out.Method) || out.Method == "tasks/result")
}

// noteFraming records whether a session-based upstream answers calls with event streams. One stream outweighs any number of JSON bodies.
func (c *Client) noteFraming(version pipeline.UpstreamVersion, out *Request, resp *http.Response) {
	if !mayBringRequests(out) || resp.StatusCode != http.StatusOK {
		return
	}
	if IsEventStream(resp) {
		c.usesEventStreams.Put(version, true)
	} else {
		c.usesEventStreams.GetOrPut(version, func() bool { return false })
	}
}
