package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// office is a voter, an edge and a host for stdio servers. The user alice is an operator, and has a browser.
type office struct {
	t       *testing.T // the running test or subtest
	nodes   []*node
	network *http.Transport
	browser *browsertest.Browser
	hostURL string
	// lasting holds, by kind, the documents that a prune must keep. They are the bystander's, who should notice nothing.
	lasting   map[string]string
	bystander mcpClient
	desks     int
}

const alice = "corp#alice"

func newOffice(t *testing.T) *office {
	voter := newNode(t)
	voter.start()
	o := &office{t: t, nodes: []*node{voter, voter.startMember("edge", "edge")}, network: voter.newTransport()}
	idp := oauthtest.NewProvider(t, voter.url+"/callback")
	server := newNotebook(t)
	o.network.TLSClientConfig.RootCAs.AddCert(idp.Server.Certificate())
	o.network.TLSClientConfig.RootCAs.AddCert(server.Certificate()) // all notebooks have the same
	o.browser = browsertest.New(o.network)
	o.browser.Origin = voter.url
	o.lasting = map[string]string{
		"Agent": documentOf("Agent", "bystander", `"roles":["staff"]`),
		"Upstream": documentOf("Upstream", "other", `"url":"%s/sessions?key=%s","caCert":%q`,
			server.URL, keyOf("other"), encodePEM("CERTIFICATE", server.Certificate().Raw)),
	}
	const cedar = `permit (principal, action, resource);
		@approval("user") forbid (principal, action, resource is Tool) when { resource.name == "guarded" };`
	o.apply(documentOf("Cluster", "default", `"publicURL":%q`, voter.url))
	o.apply(o.lasting["Agent"], o.lasting["Upstream"], documentOf("Policy", "all", `"cedar":%q`, cedar),
		documentOf("IdentityProvider", "corp", `"issuer":%q,"clientID":%q,"clientSecret":%q,"caCert":%q,"admins":{"operator":["user:alice"]}`,
			idp.Issuer(), oauthtest.ClientID, oauthtest.ClientSecret, idp.CA()))
	o.follow(o.browser.Open(t.Context(), voter.url+"/connect"))
	o.startHost()
	token := memberOf(o.admin(http.MethodPost, "/tokens", `{"agent":"bystander"}`), "token")
	o.bystander = mcpClient{office: o, node: o.nodes[1], token: &token, path: "/mcp/other"}.initialize()
	return o
}

func (o *office) startHost() {
	address := freeAddr(o.t)
	o.hostURL = "http://" + address
	file := filepath.Join(o.t.TempDir(), "host.json")
	const settings = `{"url":%q,"listen":%q,"gateway":%q,"gatewayCA":%q,
		"servers":{"stdio":{"command":["sh","-c",%q],"secrets":{"KEY":"X-Key"}}}}`
	config := fmt.Sprintf(settings, o.hostURL, address, o.nodes[0].url, o.nodes[0].readFile("ca.pem"), stdioNotebook)
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		o.t.Fatal(err)
	}
	launch(o.t, sallyport(o.t, "host", file)).waitForStderr(address)
}

// run runs a subtest, to which the office then reports.
func (o *office) run(name string, test func()) {
	outer := o.t
	defer func() { o.t = outer }()
	outer.Run(name, func(t *testing.T) {
		o.t = t
		test()
	})
}

func documentOf(kind, name, spec string, values ...any) string {
	return fmt.Sprintf(`{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":{%s}}`, kind, name, fmt.Sprintf(spec, values...))
}

// memberOf returns the first value of that name in a JSON text, or "".
func memberOf(text, name string) string {
	_, rest, _ := strings.Cut(text, `"`+name+`":`)
	if quoted, ok := strings.CutPrefix(rest, `"`); ok {
		value, _, _ := strings.Cut(quoted, `"`)
		return value
	}
	value, _, _ := strings.Cut(rest, ",")
	return value
}

func (o *office) send(method, address, token, body string, header http.Header) *http.Response {
	o.t.Helper()
	r, err := http.NewRequestWithContext(o.t.Context(), method, address, strings.NewReader(body))
	if err != nil {
		o.t.Fatal(err)
	}
	r.Header = header
	header.Set("Authorization", "Bearer "+token)
	header.Set("Content-Type", "application/json")
	resp, err := o.network.RoundTrip(r)
	if err != nil {
		o.t.Fatal(err)
	}
	return resp
}

func bodyOf(resp *http.Response) string {
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body) // a truncated body fails the caller's check
	return string(body)
}

// admin sends a request below /v1 that must succeed, and waits until the edge knows its effect.
func (o *office) admin(method, path, body string) string {
	o.t.Helper()
	resp := o.send(method, o.nodes[0].url+"/v1"+path, o.nodes[0].readFile("admin.token"), body, http.Header{})
	text := bodyOf(resp)
	if resp.StatusCode >= http.StatusMultipleChoices {
		o.t.Fatalf("%s %s = %d %s, want success", method, path, resp.StatusCode, text)
	}
	o.awaitEdge()
	return text
}

func (o *office) awaitEdge() {
	o.t.Helper()
	applied := func(n *node) string {
		return memberOf(bodyOf(o.send(http.MethodGet, n.url+"/v1/status", n.readFile("admin.token"), "", http.Header{})), "appliedIndex")
	}
	o.await("the edge to catch up", func() bool {
		index := applied(o.nodes[0])
		return index != "" && applied(o.nodes[1]) == index
	})
}

func (o *office) await(what string, isReached func() bool) {
	o.t.Helper()
	err := testnode.Await(timeoutContext(o.t), func(context.Context) error {
		if !isReached() {
			return errors.New("not yet")
		}
		return nil
	})
	if err != nil {
		o.t.Fatalf("timed out waiting for %s", what)
	}
}

func (o *office) apply(documents ...string) {
	o.t.Helper()
	o.admin(http.MethodPost, "/changes", `{"documents":[`+strings.Join(documents, ",")+`]}`)
}

func (o *office) prune(kind string) {
	o.t.Helper()
	o.admin(http.MethodPost, "/changes", `{"prune":true,"yes":true,"documents":[`+o.lasting[kind]+`]}`)
}

func (o *office) revoke(kind, id string) {
	o.t.Helper()
	o.admin(http.MethodPost, "/revocations", fmt.Sprintf(`{"kind":%q,"id":%q,"wait":true}`, kind, id))
}

// follow follows a page's redirects to the last one, which must not be an error.
func (o *office) follow(page *browsertest.Page, err error) *browsertest.Page {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
	if next, err := page.Request.URL.Parse(page.Next()); err == nil && page.Next() != "" {
		return o.follow(o.browser.Open(o.t.Context(), next.String()))
	}
	if page.StatusCode != http.StatusOK {
		o.t.Fatalf("%s shows %d, want 200: %s", page.Request.URL, page.StatusCode, page.Source)
	}
	return page
}

// press has alice press a button on one of the gateway's pages. typed goes into the field for a key, if there is one.
func (o *office) press(path, button, typed string) {
	o.t.Helper()
	page := o.follow(o.browser.Open(o.t.Context(), o.nodes[0].url+path))
	form, err := browsertest.FormWithButton(page.Source, button)
	if err != nil {
		o.t.Fatalf("%s: %v: %s", path, err, page.Source)
	}
	o.follow(o.browser.Submit(o.t.Context(), page.Request.URL, form, url.Values{"do": {button}, "value": {typed}}))
	o.awaitEdge()
}

func (o *office) disconnect(upstream string) {
	o.t.Helper()
	page := o.follow(o.browser.Open(o.t.Context(), o.nodes[0].url+"/connect"))
	forms, err := browsertest.Forms(page.Source)
	i := slices.IndexFunc(forms, func(f browsertest.Form) bool { return f.Action == "/connect/"+upstream })
	if i < 0 {
		o.t.Fatalf("the list of connections has no form for %s (err %v): %s", upstream, err, page.Source)
	}
	o.follow(o.browser.Submit(o.t.Context(), page.Request.URL, forms[i], url.Values{"do": {"disconnect"}}))
	o.awaitEdge()
}

// mcpClient calls one upstream through one node. It speaks stateless MCP unless it has a session, and never repeats a request.
type mcpClient struct {
	*office
	node                  *node
	token                 *string // a new agent's token takes the place of the old one
	path, prefix, session string
}

func (c mcpClient) initialize() mcpClient {
	c.t.Helper()
	const params = `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"test","version":"1"}}`
	resp := c.request(http.MethodPost, `{"jsonrpc":"2.0","id":0,"method":"initialize","params":`+params+`}`, http.Header{})
	c.session = resp.Header.Get("Mcp-Session-Id")
	if body := bodyOf(resp); c.session == "" {
		c.t.Fatalf("initialize at %s = %s, want a session", c.path, body)
	}
	return c
}

func (c mcpClient) request(method, body string, header http.Header) *http.Response {
	header.Set("Accept", "application/json, text/event-stream")
	if c.session != "" {
		header.Set("Mcp-Session-Id", c.session)
		header.Set("Mcp-Protocol-Version", "2025-11-25")
	}
	return c.send(method, c.node.url+c.path, *c.token, body, header)
}

// ask sends a request. name is that of its tool or task, if it has one.
func (c mcpClient) ask(method, name string, params ...string) *http.Response {
	header := http.Header{}
	if c.session == "" {
		header = http.Header{"Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {method}, "Mcp-Name": strings.Fields(name)}
		params = append(params, `"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28",`+
			`"io.modelcontextprotocol/clientCapabilities":{"extensions":{"io.modelcontextprotocol/tasks":{}}}}`)
	}
	body := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":%q,"params":{%s}}`, method, strings.Join(params, ","))
	return c.request(http.MethodPost, body, header)
}

func (c mcpClient) call(tool string, params ...string) string {
	return bodyOf(c.ask("tools/call", c.prefix+tool, append(params, `"name":"`+c.prefix+tool+`"`)...))
}

// listen opens the client's stream. The context ends when the gateway closes that stream.
func (c mcpClient) listen() context.Context {
	c.t.Helper()
	var resp *http.Response
	if c.session == "" {
		resp = c.ask("subscriptions/listen", "", `"notifications":{"promptsListChanged":true}`)
	} else {
		resp = c.request(http.MethodGet, "", http.Header{})
	}
	if resp.Header.Get("Content-Type") != "text/event-stream" {
		c.t.Fatalf("listening at %s = %s, want a stream", c.path, bodyOf(resp))
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		bodyOf(resp)
	}()
	return ctx
}
