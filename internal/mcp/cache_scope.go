package mcp

import "github.com/go-json-experiment/json/jsontext"

// No result leaves the gateway with the cacheScope "public", which would let a client show it to any of its users (MCP 2026-07-28,
// server/utilities/caching). The upstream cannot know that: a policy has permitted the result for one caller, and may refuse or redact it
// for the next. Only the result's own member counts. One that is nested deeper, or is an object or array, is data.
//
// PrivateResult applies this rule to a parsed result, and ReplyCopier to a streamed one.

const (
	memberCacheScope = "cacheScope"
	privateScope     = `"private"`
)

// PrivateResult replaces a result's cacheScope with "private". If the result is cacheable, it also adds a missing one, which some clients
// take for "public".
func PrivateResult(result Object, isCacheable bool) Object {
	scope := result.Get(memberCacheScope)
	if isCacheable || (scope != nil && scope.Kind() != '{' && scope.Kind() != '[') {
		return result.Set(memberCacheScope, jsontext.Value(privateScope))
	}
	return result
}
