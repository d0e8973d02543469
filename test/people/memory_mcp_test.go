package people

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// editor is a client of /mcp for the length of one visit.
type editor struct {
	*world
	bearer, session string
	isModern        bool
	leave           func() // leave closes the editor's stream, and abandons its session.
}

func (e *editor) open() {
	var listen *http.Request
	if e.isModern {
		listen = e.message("subscriptions/listen", object{"notifications": object{"toolsListChanged": true}})
	} else {
		e.session = e.ask("initialize", object{
			"protocolVersion": mcp.LatestLegacy, "capabilities": object{}, "clientInfo": object{"name": "editor", "version": "1"},
		}, "serverInfo").Header().Get(mcp.HeaderSession)
		listen = e.request(http.MethodGet, "")
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan response, 1)
	go func() { ended <- e.send(listen.WithContext(ctx)) }()
	e.leave = func() {
		cancel()
		(<-ended).expect(true)
	}
}

func (e *editor) work() {
	e.ask("tools/list", object{}, "mail__find")
	for _, tool := range []string{"wiki__find", "mail__find"} {
		e.ask("tools/call", object{"name": tool, "arguments": object{}}, toolOutput)
	}
}

func (e *editor) ask(method string, params object, want string) response {
	r := e.send(e.message(method, params))
	if !strings.Contains(r.Body.String(), want) {
		panic(difference{fmt.Sprintf("the response to %s lacks %q", method, want), r.String()})
	}
	return r
}

func (e *editor) message(method string, params object) *http.Request {
	if e.isModern {
		params["_meta"] = object{mcp.MetaProtocolVersion: mcp.LatestModern, mcp.MetaClientCaps: object{}}
	}
	body := must(json.Marshal(object{"jsonrpc": "2.0", "id": rand.Text(), "method": method, "params": params}))
	r := e.request(http.MethodPost, string(body))
	if e.isModern {
		r.Header.Set(mcp.HeaderVersion, mcp.LatestModern)
		r.Header.Set(mcp.HeaderMethod, method)
		if name, ok := params["name"].(string); ok {
			r.Header.Set(mcp.HeaderName, name)
		}
	}
	return r
}

func (e *editor) request(method, body string) *http.Request {
	r := newRequest(method, "/mcp", e.bearer, "application/json", body)
	r.Header.Set("Accept", "application/json, text/event-stream")
	if e.session != "" {
		r.Header.Set(mcp.HeaderVersion, mcp.LatestLegacy)
		r.Header.Set(mcp.HeaderSession, e.session)
	}
	return r
}

const (
	officeAddress, modernPath, legacyPath = "127.0.0.1:1", "/modern", "/legacy"
	toolOutput                            = "the tool ran"
)

// serveOffice is a server of each era. It accepts any session id, so that it needs no memory.
func serveOffice(w http.ResponseWriter, r *http.Request) {
	var request struct {
		ID     json.RawMessage
		Method string
	}
	_ = json.NewDecoder(r.Body).Decode(&request) // GET and DELETE have no body.
	respond := func(members string) {
		if r.URL.Path == modernPath {
			members += `,"resultType":"complete","ttlMs":300000,"cacheScope":"private"`
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{%s}}`, request.ID, members)
	}
	const capabilities = `"capabilities":{"tools":{"listChanged":true}}`
	switch {
	case r.Method == http.MethodGet:
		holdStream(w, r, ": open")
	case request.ID == nil:
		w.WriteHeader(http.StatusAccepted)
	case request.Method == "initialize":
		w.Header().Set(mcp.HeaderSession, rand.Text())
		respond(capabilities + `,"protocolVersion":"` + mcp.LatestLegacy + `","serverInfo":{"name":"office","version":"1"}`)
	case r.URL.Path == legacyPath && r.Header.Get(mcp.HeaderSession) == "":
		w.WriteHeader(http.StatusBadRequest)
	case request.Method == "subscriptions/listen":
		holdStream(w, r, fmt.Sprintf(`data: {"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged",`+
			`"params":{"notifications":{"toolsListChanged":true},"_meta":{%q:%s}}}`, mcp.MetaSubscription, request.ID))
	case request.Method == "tools/list":
		respond(`"tools":[{"name":"find","inputSchema":{"type":"object"}}]`)
	case request.Method == "tools/call":
		respond(`"content":[{"type":"text","text":"` + toolOutput + `"}]`)
	default:
		respond(capabilities + `,"supportedVersions":["` + mcp.LatestModern + `"]`)
	}
}

func holdStream(w http.ResponseWriter, r *http.Request, event string) {
	w.Header().Set("Content-Type", "text/event-stream")
	fmt.Fprint(w, event, "\n\n")
	w.(http.Flusher).Flush()
	<-r.Context().Done()
}
