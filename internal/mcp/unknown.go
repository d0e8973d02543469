package mcp

import (
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// This file finds the members that MCP does not define. Another parser may read them, so the gateway must inspect or drop them wherever it
// inspects the rest of a message.

// isDefinedParam reports whether MCP defines a member of params for a method.
func isDefinedParam(method, name string) bool {
	_, isList := IsList(method)
	switch name {
	case "_meta", "arguments", "inputResponses", "requestState": // these are treated alike for every method
		return true
	case "name":
		return method == "tools/call" || method == "prompts/get"
	case "task":
		return method == "tools/call"
	case "uri":
		return slices.Contains([]string{"resources/read", "resources/subscribe", "resources/unsubscribe", "skills/get"}, method)
	case "ref":
		return method == "completion/complete"
	case "taskId":
		return strings.HasPrefix(method, "tasks/")
	case "cursor":
		return isList
	case "level":
		return method == "logging/setLevel"
	case "notifications":
		return method == "subscriptions/listen"
	case "protocolVersion", "capabilities", "clientInfo":
		return method == "initialize"
	case "requestId", "reason":
		return method == "notifications/cancelled"
	case "progressToken", "progress", "total", "message":
		return method == "notifications/progress"
	}
	return false
}

// SplitParams separates the members of params that the protocol gives a meaning from all others, which can carry any data.
func SplitParams(method string, params Object) (defined, others Object) {
	for _, m := range params {
		if isDefinedParam(method, m.Name) {
			defined = append(defined, m)
		} else {
			others = append(others, m)
		}
	}
	return defined, others
}

// OtherParams returns the members of a client's params that SplitParams does not count as defined, as an object. It is nil if there are
// none.
func (m *Message) OtherParams() jsontext.Value {
	if _, others := SplitParams(m.Method, m.ParamMembers()); others != nil {
		return others.JSON()
	}
	return nil
}

// WithoutUnknownOptions removes from a request's task and ref whatever MCP does not define there. It reports whether it removed anything.
func WithoutUnknownOptions(params Object) (_ Object, changed bool) {
	for i, m := range params {
		if m.Name != "task" && m.Name != "ref" {
			continue
		}
		members, err := ParseObject(m.Value)
		count := len(members)
		item := "uri"
		if kind, _ := members.Text("type"); kind == "ref/prompt" {
			item = "name"
		}
		members = slices.DeleteFunc(members, func(option Member) bool {
			if m.Name == "task" {
				return option.Name != "ttl" || option.Value.Kind() != '0'
			}
			return option.Name != "type" && option.Name != item
		})
		if len(members) < count || (err != nil && m.Value.Kind() != 'n') {
			params[i].Value, changed = members.JSON(), true
		}
	}
	return params, changed
}

// Encode returns the message with only the members that JSON-RPC defines for its kind.
func (m *Message) Encode() []byte {
	if m.Kind == Response {
		return ResponseTo(m.ID, m)
	}
	return RequestBody(m.ID, m.Method, m.Params())
}

// IsResultMember reports whether MCP defines a member of the result of a tool call, a prompt, a resource, a completion or a task.
func IsResultMember(name string) bool { return slices.Contains(resultMembers[:], name) }

// IsContentMember reports whether MCP defines a member of a content item, or of a message or resource that holds one.
func IsContentMember(name string) bool { return slices.Contains(contentMembers[:], name) }

// These arrays are never modified.
var (
	resultMembers = [...]string{
		"content", "structuredContent", "isError", "_meta", "resultType", "contents", "messages", "description", "completion",
		"inputRequests", "requestState", "ttlMs", "cacheScope", "task", "taskId", "status", "statusMessage", "createdAt", "lastUpdatedAt",
		"ttl", "pollInterval", "pollIntervalMs",
	}
	contentMembers = [...]string{
		"type", "text", "data", "blob", "mimeType", "uri", "name", "title", "description", "size", "resource", "role", "content",
		"annotations", "audience", "priority", "lastModified", "icons", "src", "sizes", "theme", "_meta",
	}
)

// WithoutCaseVariants removes the members of a result and of its content items that differ from a defined one only in case. A parser that
// ignores case, like Go's, would read them instead of the defined ones. It returns nil if there are none.
func WithoutCaseVariants(result jsontext.Value) jsontext.Value {
	return withoutCaseVariants(result, resultMembers[:], 0)
}

func withoutCaseVariants(v jsontext.Value, defined []string, depth int) jsontext.Value {
	const deepest = 6 // a result, its messages, a message, its content, an item and its resource
	changed := false
	clean := func(item *jsontext.Value, defined []string) {
		if cleaned := withoutCaseVariants(*item, defined, depth+1); cleaned != nil {
			*item, changed = cleaned, true
		}
	}
	switch {
	case depth == deepest:
	case v.Kind() == '[':
		items := ArrayOrEmpty(v)
		for i := range items {
			clean(&items[i], defined)
		}
		if changed {
			return Array(items)
		}
	case v.Kind() == '{':
		members := ObjectOrEmpty(v)
		count := len(members)
		members = slices.DeleteFunc(members, func(m Member) bool {
			return slices.ContainsFunc(defined, func(name string) bool { return name != m.Name && strings.EqualFold(name, m.Name) })
		})
		for i, m := range members {
			switch m.Name {
			case "content", "contents", "messages", "resource":
				clean(&members[i].Value, contentMembers[:])
			case "result": // of a task
				clean(&members[i].Value, resultMembers[:])
			}
		}
		if changed || len(members) < count {
			return members.JSON()
		}
	}
	return nil
}
