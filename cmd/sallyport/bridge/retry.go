package bridge

import (
	"context"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// maxRetries limits the retries of one request. More than two nodes are unlikely to fail at once.
const maxRetries = 2

// defaultSilenceLimit is how long a running call waits for a silent node, which may only be paused. It is below QUIC's idle timeout.
const defaultSilenceLimit = 15 * time.Second

// post sends m to a node. The more is lost by giving up on m, the longer it waits for a node that falls silent: a call that cannot be
// retried would fail, an idempotent tool would start over, and other requests are quick to repeat.
func (r *relay) post(ctx context.Context, m message, header http.Header) (*http.Response, error) {
	r.clientName.addTo(header)
	req := request{method: http.MethodPost, header: header, content: m.raw}
	switch {
	case !r.isIdempotent(m):
		req.silenceLimit = r.silenceLimit
	case m.Method == "tools/call":
		req.silenceLimit = r.silenceLimit / 5
	}
	return r.sendPastStaleNodes(ctx, req)
}

// withRetries calls send, and calls it again after a broken connection if m is idempotent.
func (r *relay) withRetries(ctx context.Context, m message, send func() (message, error)) (message, error) {
	for left := maxRetries; ; left-- {
		reply, err := send()
		if reply.failedWith(mcp.CodeStale) {
			r.nodes.requestScan() // this node refused because its state is out of date, so look for another
		}
		if left == 0 || ctx.Err() != nil || !isBrokenConnection(err) || !r.isIdempotent(m) {
			return reply, err
		}
		r.log.Info("retrying a request", "method", m.label(), "because", err)
	}
}

// isIdempotent reports whether running m twice is harmless.
func (r *relay) isIdempotent(m message) bool {
	switch m.Method {
	case "initialize", "server/discover", "ping", "tools/list", "prompts/list", "prompts/get", "resources/list", "resources/read",
		"resources/templates/list", "completion/complete", "logging/setLevel", listenMethod:
		return true
	case "notifications/initialized", "notifications/cancelled", "notifications/roots/list_changed":
		return true
	case "tools/call":
		// A retry would create a second task, even for an idempotent tool.
		return !m.HasTask && r.idempotent.has(m.Name)
	}
	return false
}

// idempotentTools holds the tools that relayed tools/list responses marked read-only or idempotent. An evicted tool is not retried.
type idempotentTools struct{ names lru.Cache[string, struct{}] }

func newIdempotentTools() idempotentTools {
	return idempotentTools{lru.New[string, struct{}](lru.Limits{Entries: maxTools})}
}

func (h *idempotentTools) has(tool string) bool {
	_, ok := h.names.Get(tool)
	return ok
}

// record records the annotations in a tools/list response.
func (h *idempotentTools) record(reply message) {
	tools := mcp.ArrayOrEmpty(member(reply.Result, "tools"))
	for _, tool := range tools {
		name, hints := stringValue(member(tool, "name")), member(tool, "annotations")
		if string(member(hints, "readOnlyHint")) == "true" || string(member(hints, "idempotentHint")) == "true" {
			h.names.Put(name, struct{}{})
		} else {
			h.names.Delete(name)
		}
	}
}

// clear clears the set after the server reports that its tools have changed.
func (h *idempotentTools) clear() {
	h.names.DeleteFunc(func(string, struct{}) bool { return true })
}
