package pipeline

import (
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

// maxHintedReply is the size in bytes above which a reply is not about an unknown tool, and so is not parsed again.
const maxHintedReply = 16 << 10

// Hinter finds what a caller may have meant by a tool call that its upstream has answered with an error.
type Hinter interface {
	// Hint returns a sentence, or "".
	Hint(*Request, *access.Guard) string
}

// AddHintsFrom has the reply completed with a hint, if req is a tool call and the reply reports a failure.
func (r *Response) AddHintsFrom(h Hinter, req *Request) {
	if req.Is("tools/call") {
		r.hinter = h
		r.hinted = req
	}
}

// WithHint appends a hint to an error's message.
func WithHint(message, hint string) string { return strings.TrimRight(message, ". ") + ". " + hint }

// withHint returns the parts of a reply, to which it has added the hint if there is one.
func (r *Response) withHint(parts [][]byte) [][]byte {
	hasFailed := r.Outcome.Status == RPCError || r.Outcome.Status == ToolError
	if r.hinter == nil || !hasFailed || len(parts) != 1 || len(parts[0]) > maxHintedReply {
		return parts
	}
	hint := r.hinter.Hint(r.hinted, r.Guard)
	if hint == "" {
		return parts
	}
	reply := mcp.ObjectOrEmpty(parts[0])
	failure, result := mcp.ObjectOrEmpty(reply.Get("error")), mcp.ObjectOrEmpty(reply.Get("result"))
	if message, ok := failure.Text("message"); ok {
		return [][]byte{reply.SetObject("error", failure.Set("message", mcp.Quote(WithHint(message, hint)))).JSON()}
	}
	blocks, err := mcp.ParseArray(result.Get("content"))
	if err != nil {
		return parts
	}
	content := mcp.Array(slices.Concat(blocks, []jsontext.Value{TextBlock(hint)}))
	return [][]byte{reply.SetObject("result", result.Set("content", content)).JSON()}
}
