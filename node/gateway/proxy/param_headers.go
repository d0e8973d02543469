package proxy

import (
	"context"
	"net/http"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/upstream"
)

// In MCP 2026-07-28, a tool's definition can require a call to repeat some arguments in Mcp-Param headers. Policies read the body, while an
// upstream may route by the headers, so this file makes sure that the two agree.

func hasParamHeaders(h http.Header) bool {
	for name := range h {
		if strings.HasPrefix(name, mcp.HeaderParamPrefix) {
			return true
		}
	}
	return false
}

// checkParamHeaders refuses a tool call whose Mcp-Param headers differ from its arguments. It can check that only if the tool's definition
// is known.
func (p *Proxy) checkParamHeaders(req *pipeline.Request) error {
	if !req.Modern || !req.Is("tools/call") || req.ArgumentsChanged {
		return nil
	}
	tool, known := p.filters.Catalog.Tools.Get(req, req.Upstream, req.Message.Name)
	if !known && hasParamHeaders(req.Header) {
		tool, _ = p.filters.Catalog.Tools.Recall(p.filters.State.Read(), req)
	}
	if err := mcp.CheckParams(req.Header, tool.Params, req.Message.Arguments); err != nil {
		return pipeline.BadRequest(mcp.CodeHeaderMismatch, err.Error())
	}
	return nil
}

// learnParamHeaders fetches the definition of an unknown tool if the call's Mcp-Param headers must be checked or rewritten, and then checks
// them.
func (p permitted) learnParamHeaders(ctx context.Context, req *pipeline.Request) error {
	if !req.Modern || !req.Is("tools/call") || (!req.ArgumentsChanged && !hasParamHeaders(req.Header)) {
		return nil
	}
	p.learnTool(ctx, req)
	return p.checkParamHeaders(req)
}

func (p *Proxy) setParamHeaders(h http.Header, req *pipeline.Request) {
	if tool, known := p.filters.Catalog.Tools.Get(req, req.Upstream, req.Message.Name); known && req.Is("tools/call") {
		mcp.SetParams(h, tool.Params, req.Message.Arguments)
	}
}

// learnTool caches the definition of the called tool, by listing a stateless upstream's tools if the tool is not known yet. It ignores
// failures, because the call that follows will report them.
func (p permitted) learnTool(ctx context.Context, req *pipeline.Request) {
	if _, known := p.filters.Catalog.Tools.Recall(p.filters.State.Read(), req); known {
		return
	}
	id := jsontext.Value(`"tools"`)
	_ = mcp.ReadPages(ctx, pipeline.MaxList, func(ctx context.Context, cursor string) (string, int, error) {
		m, _, err := p.servers.Ask(ctx, p.permit, id, upstream.ModernRequest(req.Envelope(), id, "tools/list", mcp.PageParams(cursor)))
		if err != nil {
			return "", 0, err
		}
		result := mcp.ObjectOrEmpty(m.Result)
		if page, err := p.filters.ParsePage("tools/list", result); err == nil {
			p.filters.Catalog.Tools.Learn(req, page, p.filters.State.Read().Index())
		}
		if _, known := p.filters.Catalog.Tools.Get(req, req.Upstream, req.Message.Name); known {
			return "", 0, nil
		}
		next, _ := result.Text("nextCursor")
		return next, len(m.Result), nil
	})
}
