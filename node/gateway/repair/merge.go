package repair

import (
	"bytes"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// MergedTool adapts a repaired tool for a list that combines several upstreams. The TypeScript SDKs cache output schemas by their $id, and
// would validate one upstream's results against another's schema. MergedTool therefore removes the $id, or the whole schema if a reference
// may depend on the $id.
func MergedTool(tool mcp.Object) mcp.Object {
	text := tool.Get("outputSchema")
	schema := mcp.ObjectOrEmpty(text)
	if schema.Get("$id") == nil {
		return tool
	}
	if len(text) <= maxSchemaBytes {
		if root, err := readNode(jsontext.NewDecoder(bytes.NewBuffer(text))); err == nil && hasOnlyLocalReferences(root) {
			return tool.SetObject("outputSchema", schema.Set("$id", nil))
		}
	}
	return tool.Set("outputSchema", nil)
}

func hasOnlyLocalReferences(n *node) bool {
	for _, keyword := range []string{"$ref", "$dynamicRef"} {
		if ref := n.members[keyword]; ref != nil && ref.kind == '"' && !strings.HasPrefix(ref.text, "#") {
			return false
		}
	}
	return n.all(hasOnlyLocalReferences)
}
