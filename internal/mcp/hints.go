package mcp

// Hints returns a tool's readOnlyHint and destructiveHint. Without annotations, a tool counts as destructive (MCP, ToolAnnotations).
func Hints(tool Object) (readOnly, destructive bool) {
	annotations, err := ParseObject(tool.Get("annotations"))
	if err != nil {
		return false, true
	}
	readOnly = string(annotations.Get("readOnlyHint")) == "true"
	return readOnly, !readOnly && string(annotations.Get("destructiveHint")) != "false"
}
