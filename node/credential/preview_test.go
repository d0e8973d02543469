package credential

import (
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestPreviewOfAnUpstreamShowsItsNameAndTools(t *testing.T) {
	const tools = `"tools":[{"name":"find","description":"Finds key-1."}]`
	stateless := respondWith(http.StatusOK, `{"jsonrpc":"2.0","id":1,"result":{"_meta":{"`+mcp.MetaServerInfo+`":{"name":"CRM"}},`+tools+`}}`)
	var sessions atomic.Int32
	withSession := func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case strings.Contains(string(body), `"initialize"`):
			sessions.Add(1)
			w.Header().Set(mcp.HeaderSession, "s")
			fmt.Fprint(w, `{"jsonrpc":"2.0","id":2,"result":{"protocolVersion":"2025-06-18","serverInfo":{"name":"CRM"}}}`)
		case r.Header.Get(mcp.HeaderSession) != "s" || r.Header.Get(mcp.HeaderVersion) != "2025-06-18":
			w.WriteHeader(http.StatusBadRequest)
		case r.Method == http.MethodDelete:
			sessions.Add(-1)
		default:
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "data:\n\ndata: "+`{"jsonrpc":"2.0","id":3,"result":{"nextCursor":"2",`+tools+"}}\n\n")
		}
	}
	withKey := func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Key") != "Key key-1" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		stateless(w, r)
	}
	listed := []PreviewedTool{{"find", "Finds key-1."}}
	for _, c := range []struct {
		name    string
		handler http.HandlerFunc
		key     string
		want    Preview
	}{
		{"stateless", stateless, "", Preview{Status: 200, Name: "CRM", Tools: listed}},
		{"session", withSession, "", Preview{Status: 400, Name: "CRM", Tools: listed, MoreTools: true}},
		{"echoed key", withKey, "Key key-1", Preview{Status: 403, Name: "CRM", Tools: []PreviewedTool{{"find", "Finds [credential]."}}}},
		{"wrong key", withKey, "other", Preview{Status: 403, ToolsProblem: "the server responded with HTTP 403", ToolsStatus: 403}},
		{"not MCP", respondWith(200, "<html>"), "", Preview{Status: 200, ToolsProblem: "the server responded without an MCP result"}},
	} {
		u := &raftfsm.Upstream{Name: "preview", URL: tokenServer(t, c.handler).URL}
		got, err := newFixture(t).Preview(t.Context(), u, PreviewCredential{Header: "X-Key", Secret: crypto.SecretString(c.key)})
		if err != nil || !reflect.DeepEqual(got, c.want) || sessions.Load() != 0 {
			t.Errorf("%s: got %+v, %v and %d open sessions, want %+v and none", c.name, got, err, sessions.Load(), c.want)
		}
	}
}

func TestUpstreamPreviewFindsTheIssuerBehindCloudflareAccessAndAmazonAPIGateway(t *testing.T) {
	for name, c := range map[string]struct {
		status         int
		header, scheme string
	}{
		"Cloudflare Access":  {http.StatusFound, "WWW-Authenticate", "Cloudflare-Access"},
		"Amazon API Gateway": {http.StatusUnauthorized, "X-Amzn-Remapped-WWW-Authenticate", "Bearer"},
	} {
		issuer := oauthtest.NewServer(t).Issuer()
		server := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/mcp":
				w.Header().Set(c.header, c.scheme+` resource_metadata="http://`+r.Host+`/metadata"`)
				w.WriteHeader(c.status)
			case "/metadata":
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"resource":"http://%s/mcp","authorization_servers":[%q]}`, r.Host, issuer)
			default:
				http.NotFound(w, r)
			}
		})
		got, err := newFixture(t).Preview(t.Context(), &raftfsm.Upstream{Name: "preview", URL: server.URL + "/mcp"}, PreviewCredential{})
		if err != nil || got.Issuer != issuer {
			t.Errorf("%s: got %+v (err %v), want the issuer %s", name, got, err, issuer)
		}
	}
}
