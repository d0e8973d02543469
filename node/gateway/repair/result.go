package repair

import (
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// LegacyToolResult adapts a tool's result for a client before MCP 2026-07-28, which accepts only an object as structuredContent. As the
// TypeScript SDK's server does, it wraps any other value in {"result": ...}, and repeats the value as text if the result has none, because
// many clients show their model only the text. outline is nil unless the result has placeholders.
func LegacyToolResult(result mcp.Object, outline *mcp.Outline) mcp.Object {
	written := result.Get("structuredContent")
	value := written
	if outline != nil && outline.StructuredContent() != nil {
		value = outline.StructuredContent()
	}
	switch {
	case written == nil, value.Kind() == '{':
		return result
	case value.Kind() == 'n': // servers also write null for an absent member, and a wrapped null would not match their output schema
		return result.Set("structuredContent", nil)
	}
	if blocks := mcp.ArrayOrEmpty(result.Get("content")); !slices.ContainsFunc(blocks, isText) {
		text := mcp.Object{{Name: "type", Value: mcp.Quote("text")}, {Name: "text", Value: mcp.Quote(string(value))}}
		result = result.Set("content", mcp.Array(append(blocks, text.JSON())))
	}
	return result.SetObject("structuredContent", mcp.Object{{Name: "result", Value: written}})
}

func isText(block jsontext.Value) bool {
	kind, _ := mcp.ObjectOrEmpty(block).Text("type")
	return kind == "text"
}
