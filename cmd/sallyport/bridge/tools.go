package bridge

import (
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// maxTools limits each cache of tool metadata.
const maxTools = 10_000

// toolHeaders maps a tool's name to the parameters that a call must also send as headers (x-mcp-header). It is filled from relayed
// tools/list responses. A missing entry costs one refused call, after which the list is fetched again.
type toolHeaders = lru.Cache[string, []mcp.Param]

func newToolHeaders() toolHeaders { return lru.New[string, []mcp.Param](lru.Limits{Entries: maxTools}) }

// recordToolHeaders records the header parameters of the tools in a tools/list response. As the specification requires, it removes tools
// with invalid x-mcp-header annotations, which cannot be called over HTTP. All other values keep their original bytes.
func (r *relay) recordToolHeaders(reply message) message {
	tools := mcp.ArrayOrEmpty(member(reply.Result, "tools"))
	var valid []jsontext.Value
	for _, tool := range tools {
		name := stringValue(member(tool, "name"))
		params, err := mcp.ToolParams(member(tool, "inputSchema"))
		if err != nil {
			r.log.Warn("a tool with invalid header annotations is left out of tools/list", "tool", truncate(name), "error", err)
			continue
		}
		if len(params) == 0 {
			r.tools.Delete(name)
		} else {
			r.tools.Put(name, params)
		}
		valid = append(valid, tool)
	}
	if len(valid) < len(tools) {
		result := mcp.ObjectOrEmpty(reply.Result)
		reply.Result = result.Set("tools", mcp.Array(valid)).JSON()
		reply.raw = mcp.ResultBody(reply.ID, reply.Result)
	}
	return reply
}
