//go:build interop

package interop

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"testing"
)

// The merged endpoint /mcp adds these prefixes to the tool names and resource URIs of the upstream "everything".
const (
	joinedName = "everything__"
	joinedURI  = "everything+"
)

// renaming starts a proxy that lets the conformance suite use its fixed tool names at the merged endpoint /mcp. The proxy adds the
// upstream's name prefix to requests, and removes it from responses.
func renaming(t *testing.T, shim string) string {
	t.Helper()
	target, err := url.Parse(shim)
	if err != nil {
		t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{
		FlushInterval: -1,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme = target.Scheme
			r.Out.URL.Host = target.Host
			r.Out.URL.Path = target.Path
		},
		ModifyResponse: func(resp *http.Response) error {
			resp.Header.Del("Content-Length")
			resp.ContentLength = -1
			resp.Body = &renamed{Closer: resp.Body, in: bufio.NewReader(resp.Body)}
			return nil
		},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxShimBody))
		if err != nil {
			http.Error(w, err.Error(), http.StatusRequestEntityTooLarge)
			return
		}
		body = rename(body, r.Header)
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		r.Header.Set("Content-Length", strconv.Itoa(len(body)))
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.URL + target.Path
}

// renamed wraps a response body, and removes the prefixes "everything__" and "everything+" that the gateway adds to names and URIs.
type renamed struct {
	io.Closer
	in   *bufio.Reader
	rest []byte
}

func (r *renamed) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		line, err := r.in.ReadBytes('\n')
		if len(line) == 0 {
			return 0, err
		}
		r.rest = []byte(strings.NewReplacer(joinedName, "", joinedURI, "").Replace(string(line)))
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// rename adds the upstream's prefix to the names and URIs in an MCP request. It leaves a body that it cannot parse unchanged, because the
// conformance suite sends invalid requests on purpose.
func rename(body []byte, h http.Header) []byte {
	var message map[string]json.RawMessage
	var method string
	var params map[string]json.RawMessage
	if json.Unmarshal(body, &message) != nil || json.Unmarshal(message["method"], &method) != nil ||
		json.Unmarshal(message["params"], &params) != nil {
		return body
	}
	prefixed := func(in map[string]json.RawMessage, member, prefix string) {
		var name string
		if json.Unmarshal(in[member], &name) == nil && in[member] != nil {
			in[member], _ = json.Marshal(prefix + name)
		}
	}
	prefix := ""
	switch method {
	case "tools/call", "prompts/get":
		prefix = joinedName
		prefixed(params, "name", prefix)
	case "resources/read", "resources/subscribe", "resources/unsubscribe":
		prefix = joinedURI
		prefixed(params, "uri", prefix)
	case "completion/complete":
		var ref map[string]json.RawMessage
		if json.Unmarshal(params["ref"], &ref) == nil {
			prefixed(ref, "name", joinedName)
			prefixed(ref, "uri", joinedURI)
			params["ref"], _ = json.Marshal(ref)
		}
	case "subscriptions/listen":
		var filter map[string]json.RawMessage
		var uris []string
		if json.Unmarshal(params["notifications"], &filter) == nil && json.Unmarshal(filter["resourceSubscriptions"], &uris) == nil {
			for i := range uris {
				uris[i] = joinedURI + uris[i]
			}
			filter["resourceSubscriptions"], _ = json.Marshal(uris)
			params["notifications"], _ = json.Marshal(filter)
		}
	}
	if name := h.Get("Mcp-Name"); name != "" && !strings.HasPrefix(name, "=?") {
		h.Set("Mcp-Name", prefix+name)
	}
	message["params"], _ = json.Marshal(params)
	body, _ = json.Marshal(message)
	return body
}

// Every conformance scenario that an MCP revision requires must pass through the merged endpoint /mcp, with a single upstream behind it.
func TestConformanceScenariosPassThroughTheAggregateEndpoint(t *testing.T) {
	t.Parallel()
	for _, revision := range []era{legacy, modern} {
		t.Run(string(revision), func(t *testing.T) {
			n := startNode(t, everythingServer(t, revision))
			through := suite(t, revision, renaming(t, shim(t, n.url+"/mcp", n.token, n.roots)))
			held, required := 0, scored(t, revision)
			for _, scenario := range required {
				if through.hasPassed(scenario) {
					held++
				} else {
					t.Errorf("the scored scenario %s failed: %s", scenario, through.failures(scenario))
				}
			}
			t.Logf("%d of %d scored scenarios hold", held, len(required))
		})
	}
}
