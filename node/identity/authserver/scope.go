package authserver

import (
	"iter"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Scopes returns the scopes that an access token can have: calling tools, getting prompts and reading resources.
func Scopes() []string { return []string{"mcp:tools", "mcp:prompts", "mcp:resources"} }

// scopesOf parses a scope parameter. It ignores unknown scopes, because clients routinely request openid or offline_access. If no known
// scope remains, it returns all scopes.
func scopesOf(parameter string) []string {
	asked := strings.Fields(parameter)
	known := slices.DeleteFunc(Scopes(), func(s string) bool { return !slices.Contains(asked, s) })
	if len(known) == 0 {
		return Scopes()
	}
	return known
}

// limitScopes intersects the requested scopes with limits. Empty limits allow every scope.
func limitScopes(asked, limits []string) ([]string, error) {
	if len(limits) == 0 {
		return asked, nil
	}
	allowed := slices.DeleteFunc(slices.Clone(asked), func(s string) bool { return !slices.Contains(limits, s) })
	if len(allowed) == 0 {
		return nil, refuse(
			invalidScope, "The grant allows none of the requested scopes: request other scopes, or obtain a broader grant",
		)
	}
	return allowed, nil
}

// Addresses yields the URLs at which clients reach the gateway: the public URL base, the URL for MCP clients, and the URL of each node
// whose record is signed.
func Addresses(view raftfsm.View, base string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if !yield(base) {
			return
		}
		if s, ok := view.Settings(); ok && s.MCPURL != "" && !yield(s.MCPURL) {
			return
		}
		for n := range view.Nodes() {
			if !n.Removed() && len(n.Signature) > 0 && !yield(n.URL) {
				return
			}
		}
	}
}

// pathOf returns the path of one of the gateway's URLs, without the trailing slash that some clients add.
func pathOf(view raftfsm.View, base, address string) (path string, ours bool) {
	for own := range Addresses(view, base) {
		if path, ours = strings.CutPrefix(address, own); ours && (path == "" || path[0] == '/') {
			return strings.TrimSuffix(path, "/"), true
		}
	}
	return "", false
}

// resourceOf normalizes a resource parameter (RFC 8707) to the whole gateway, which is the default, or to one MCP endpoint. The result
// always starts with the public URL, so a token that was requested through one node's URL is valid on all nodes.
func resourceOf(view raftfsm.View, base, parameter string) (string, error) {
	address, _, _ := strings.Cut(parameter, "?") // the query filters lists, and does not restrict access
	path, ours := pathOf(view, base, address)
	switch {
	case parameter == "" || (ours && path == "" && address == parameter):
		return base, nil
	case ours && IsEndpoint(view, path):
		return base + path, nil
	}
	return "", refuse(invalidTarget, "The resource is not an endpoint of this gateway: use the one that its protected resource metadata names")
}

// IsEndpoint reports whether a path is an MCP endpoint: that of all upstreams, one upstream, or a tool set.
func IsEndpoint(view raftfsm.View, path string) (is bool) {
	if name, ok := strings.CutPrefix(path, "/mcp/sets/"); ok {
		_, is = view.Toolset(name)
	} else if name, ok := strings.CutPrefix(path, "/mcp/"); ok {
		_, is = view.Upstream(name)
	}
	return is || path == "/mcp"
}

// covers reports whether a token for the resource URL in held is also valid for the one in asked. base is the gateway's public URL.
func covers(base, held, asked string) bool { return held == asked || held == base }

// limitResource returns the requested resource if one of limits covers it. Without a resource parameter, it returns the first valid limit.
// Empty limits allow every resource.
func limitResource(view raftfsm.View, base, parameter string, limits []string) (string, error) {
	if len(limits) == 0 {
		return resourceOf(view, base, parameter)
	}
	for _, limit := range limits {
		held, err := resourceOf(view, base, limit)
		if err != nil || limit == "" {
			continue
		}
		if parameter == "" {
			return held, nil
		}
		asked, err := resourceOf(view, base, parameter)
		if err != nil {
			return "", err
		}
		if covers(base, held, asked) {
			return asked, nil
		}
	}
	return "", refuse(invalidTarget, "The grant does not cover this resource: request the one that it was issued for")
}
