package mcp

// RequiresTask reports whether a tool can be called only as a task (MCP 2025-11-25, Tool-Level Negotiation).
func RequiresTask(tool Object) bool {
	execution := ObjectOrEmpty(tool.Get("execution"))
	support, _ := execution.Text("taskSupport")
	return support == "required"
}
