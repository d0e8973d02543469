package gateway

import (
	"errors"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
)

// maxHintsPerMinute limits how often one caller's tools are searched for a mistyped name.
const maxHintsPerMinute = 60

// toolHint returns a sentence that names the tools that a failed call may have meant, or "".
func (g *Gateway) toolHint(req *pipeline.Request, guard *access.Guard) string {
	if !g.admitExtraWork(req, "hint", maxHintsPerMinute) {
		return ""
	}
	similar := g.aggregate.SimilarTools(req, guard)
	if len(similar) == 0 {
		return ""
	}
	return "Tools with a similar name that you may use: " + strings.Join(similar, ", ")
}

// withToolHint adds the hint to the gateway's own refusal of a call. A mistyped name is denied if the caller may use only some tools.
func (g *Gateway) withToolHint(req *pipeline.Request, out *pipeline.Response, err error) error {
	failure, ok := errors.AsType[*pipeline.Error](err)
	if !ok || !req.Is("tools/call") || out.Outcome.IsUse || (failure.Status != pipeline.Denied && failure.Code != mcp.CodeInvalidParams) {
		return err
	}
	hint := g.toolHint(req, out.Guard)
	if hint == "" {
		return err
	}
	hinted := *failure // several requests can share one error
	hinted.Message = pipeline.WithHint(failure.Message, hint)
	return &hinted
}

// toolHints supplies the hints for calls that an upstream has answered with an error. The gateway cannot refuse an unknown name itself,
// because upstreams need not list every tool.
type toolHints struct{ *Gateway }

// Hint implements pipeline.Hinter.
func (h toolHints) Hint(req *pipeline.Request, guard *access.Guard) string {
	if _, isKnown := h.catalog.Tools.Get(req, req.Upstream, req.Message.Name); isKnown {
		return ""
	}
	return h.toolHint(req, guard)
}
