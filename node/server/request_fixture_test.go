package server

import (
	"net/http"
	"strings"
)

const (
	modernMeta = `"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}`
	callParams = `"params":{"name":"t","arguments":{},` + modernMeta + `}`
)

func nested(depth int) string {
	return strings.Repeat(`{"a":`, depth) + "1" + strings.Repeat("}", depth)
}

// callVariants returns four requests that call an upstream's tool "t": in the old and the new MCP revision, at /mcp/UPSTREAM and at /mcp.
func (f *fixture) callVariants(rt http.RoundTripper, upstream string) map[string]*http.Request {
	f.t.Helper()
	return map[string]*http.Request{
		"legacy":        f.legacy(upstream, f.openSession(rt, upstream), "1", "tools/call", `{"name":"t","arguments":{}}`),
		"modern":        f.modern(upstream, "1", "t", "{}"),
		"legacy at all": toAggregateEndpoint(f.legacy("", f.openAll(rt, "{}"), "1", "tools/call", `{"name":"`+upstream+`__t","arguments":{}}`)),
		"modern at all": toAggregateEndpoint(f.modern(upstream, "1", upstream+"__t", "{}")),
	}
}

// openAll opens a session of MCP 2025-11-25 at /mcp, the endpoint that merges all upstreams.
func (f *fixture) openAll(rt http.RoundTripper, capabilities string) (session string) {
	f.t.Helper()
	params := `{"protocolVersion":"2025-11-25","capabilities":` + capabilities + `,"clientInfo":{"name":"t","version":"1"}}`
	resp, _ := f.do(rt, toAggregateEndpoint(f.legacy("", "", "0", "initialize", params)))
	return resp.Header.Get("Mcp-Session-Id")
}
