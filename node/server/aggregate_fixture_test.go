package server

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
)

// toAggregateEndpoint changes a request's path to /mcp, the endpoint that combines all upstreams.
func toAggregateEndpoint(r *http.Request) *http.Request {
	r.URL.Path = "/mcp"
	return r
}

// parseListItems returns the names or URIs in a list response, and the upstreams that it reports as missing.
func parseListItems(t *testing.T, body string) (names []string, missing map[string]string) {
	t.Helper()
	var list struct {
		Result map[string]json.RawMessage
	}
	if err := json.Unmarshal([]byte(body), &list); err != nil || list.Result == nil {
		t.Fatalf("the response has no list: %s (err %v)", body, err)
	}
	for _, member := range []string{"tools", "prompts", "resources", "resourceTemplates"} {
		var items []struct{ Name, URI, URITemplate string }
		_ = json.Unmarshal(list.Result[member], &items)
		for _, item := range items {
			if item.URI+item.URITemplate != "" {
				item.Name = item.URI + item.URITemplate
			}
			names = append(names, item.Name)
		}
	}
	var meta map[string]json.RawMessage
	_ = json.Unmarshal(list.Result["_meta"], &meta)
	_ = json.Unmarshal(meta["sallyport/unavailable"], &missing)
	return names, missing
}

const longTool = "a-tool-with-a-name/that.is-longer-than-clients-take-and-has-odd-characters"

// serveShop is the handler of a fake upstream that offers tools, a prompt, a resource and a resource template.
func serveShop(w http.ResponseWriter, s *upstreamRequest) {
	switch s.Method {
	case "server/discover":
		reply(w, s, `{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{"tools":{"listChanged":true},`+
			`"completions":{}},"instructions":"sell"}`)
	case "tools/list":
		if strings.Contains(string(s.Params), `"cursor"`) {
			reply(w, s, `{"resultType":"complete","tools":[{"name":"`+longTool+`","inputSchema":{"type":"object"}}]}`)
			return
		}
		reply(w, s, `{"resultType":"complete","tools":[{"name":"sell","inputSchema":{"type":"object","properties":{"to":{"type":"string",`+
			`"x-mcp-header":"To"}}}}],"nextCursor":"more"}`)
	case "prompts/list":
		reply(w, s, `{"resultType":"complete","prompts":[{"name":"offer"}]}`)
	case "resources/list":
		reply(w, s, `{"resultType":"complete","resources":[{"uri":"shop://stock","name":"stock"}]}`)
	case "resources/templates/list":
		reply(w, s, `{"resultType":"complete","resourceTemplates":[{"uriTemplate":"shop://stock/{id}","name":"stock"}]}`)
	case "tools/call":
		reply(
			w, s, `{"resultType":"complete","content":[{"type":"text","text":"done"},{"type":"resource_link","uri":"shop://stock","name":"stock"}]}`,
		)
	case "resources/read":
		reply(w, s, `{"resultType":"complete","contents":[{"uri":"shop://stock","text":"3"}],"ttlMs":0,"cacheScope":"private"}`)
	case "subscriptions/listen":
		send := startEventStream(w)
		_, _ = io.WriteString(w, "retry: 3000\n\n")
		const meta = `"_meta":{"io.modelcontextprotocol/subscriptionId":`
		send(`{"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{"notifications":{"toolsListChanged":true,` +
			`"resourceSubscriptions":["shop://stock"]},` + meta + string(s.ID) + `}}}`)
		send(`{"jsonrpc":"2.0","method":"notifications/resources/updated","params":{"uri":"shop://stock",` + meta + string(s.ID) + `}}}`)
		<-s.Context().Done()
	default:
		serveSuccess(w, s)
	}
}
