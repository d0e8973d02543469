package userpages

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/html"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/identity/login"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// fixture is a test server for the users' web pages, with an OpenID provider, an authorization server that grants
// everything, and a browser.
type fixture struct {
	t           *testing.T
	state       *statetest.State
	provider    *oauthtest.Provider
	connections *connections
	access      *access
	records     *records
	states      map[string]health.State
	gateway     *httptest.Server
	console     *Handler
	browser     *browser
	log         *bytes.Buffer
	declined    []string
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{t: t, log: &bytes.Buffer{}, records: &records{}}
	f.gateway = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f.console.ServeHTTP(w, r) }))
	t.Cleanup(f.gateway.Close)
	f.provider = oauthtest.NewProvider(t, f.gateway.URL+"/callback")
	f.state = statetest.New(t, f.gateway.URL)
	f.state.PutProvider("corp", f.provider, oauthtest.ClientSecret, nil)
	f.connections = newConnections(t, f.state)
	f.access = &access{state: f.state}
	log := slog.New(slog.NewTextHandler(&lockedWriter{to: f.log}, nil))
	f.console = New(Config{
		Store: f.state, Connections: f.connections, Access: f.access, Records: f.records, Logger: log,
		Decline:      func(credential string) { f.declined = append(f.declined, credential) },
		ServerStates: func(context.Context) map[string]health.State { return f.states },
		SignIn: login.New(login.Config{
			Store: f.state, Control: f.state.Control, Node: "n1", Logger: log,
			Profile: func(issuer, tokenURL string) login.Profile { return provider.For(issuer, tokenURL) },
		}),
	})
	f.state.Must(
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantAuthorizationCode}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "open", URL: "https://open.example/mcp", Grant: raftfsm.GrantNone}},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "SupportAgent"}},
	)
	for _, subject := range []string{"alice", "bob"} {
		f.state.Must(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#" + subject, IdP: "corp", Subject: subject}})
	}
	f.browser = f.newBrowser()
	return f
}

type lockedWriter struct {
	mu sync.Mutex
	to io.Writer
}

// Write implements io.Writer.
func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.to.Write(p)
}

// token stores a gateway token of SupportAgent.
func (f *fixture) token(id, user string, change func(*raftfsm.GatewayToken)) {
	f.t.Helper()
	token := raftfsm.GatewayToken{ID: id, Hash: sha256.Sum256([]byte(id)), Agent: "SupportAgent", User: user}
	if change != nil {
		change(&token)
	}
	f.state.Must(&raftfsm.PutGatewayToken{Time: 1, Token: token})
}

// connections is a fake of the credential manager. Its authorization server shows no prompt.
type connections struct {
	state  *statetest.State
	server *httptest.Server

	mu          sync.Mutex // protects the fields below
	err         error
	answer      func(url.Values)
	address     string // if set, overrides the URL to which browsers are redirected
	began       []credential.ConnectRequest
	finished    int
	entered     []string
	describeErr error
}

func newConnections(t *testing.T, state *statetest.State) *connections {
	c := &connections{state: state}
	c.server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := url.Values{"code": {"a code"}, "state": {r.FormValue("state")}, "iss": {c.server.URL}}
		c.mu.Lock()
		if c.answer != nil {
			c.answer(answer)
		}
		c.mu.Unlock()
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+answer.Encode(), http.StatusFound)
	}))
	t.Cleanup(c.server.Close)
	return c
}

// Describe implements Connections.
func (c *connections) Describe(context.Context, string, string) (credential.Connection, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return credential.Connection{Issuer: c.server.URL, Scopes: []string{"crm.read"}}, c.describeErr
}

// Connect implements Connections.
func (c *connections) Connect(ctx context.Context, r credential.ConnectRequest) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.began = append(c.began, r)
	if c.err != nil || c.address != "" {
		return c.address, c.err
	}
	state := rand.Text()
	_, err := c.state.Apply(ctx, &raftfsm.PutFlow{Flow: c.flow(r, state, time.Now().Add(time.Minute)), Sealed: []byte("sealed")})
	return c.server.URL + "/authorize?" + url.Values{"state": {state}, "redirect_uri": {c.callback()}}.Encode(), err
}

// callback returns the gateway's redirect URI for the fake authorization server. Each authorization server has its own.
func (c *connections) callback() string {
	settings, _ := c.state.Read().Settings()
	return settings.PublicURL + PathCallback + "/its-own"
}

func (c *connections) flow(r credential.ConnectRequest, state string, expiry time.Time) raftfsm.Flow {
	id := sha256.Sum256([]byte(state))
	var binding uint64
	if u, ok := c.state.Read().Upstream(r.Upstream); ok {
		binding = u.BindingIndex
	}
	return raftfsm.Flow{
		ID: hex.EncodeToString(id[:]), Kind: raftfsm.FlowConnect, User: r.User, Upstream: r.Upstream, UpstreamIndex: binding,
		Issuer: c.server.URL, IssuerSent: true,
		TokenURL: c.server.URL + "/token", ClientID: "sallyport", RedirectURI: c.callback(), Browser: r.Browser, Return: r.Return,
		ExpireTime: expiry.UnixMilli(),
	}
}

// Finish implements Connections.
func (c *connections) Finish(ctx context.Context, flow *raftfsm.Flow, answer url.Values) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finished++
	if c.err != nil {
		return c.err
	}
	_, err := c.state.Apply(ctx, &raftfsm.ConnectCredential{Flow: flow.ID, Attempt: flow.Attempt.ID, Credential: raftfsm.Credential{
		ID: raftfsm.CredentialID(flow.Upstream, raftfsm.UserSubject(flow.User)), Upstream: flow.Upstream, Subject: raftfsm.UserSubject(flow.User),
		Grant: raftfsm.GrantAuthorizationCode, State: raftfsm.CredentialActive, Generation: 1, Scope: "crm.read",
		Sealed: map[string][]byte{"eu": []byte("x")},
	}})
	return err
}

// Enter implements Connections.
func (c *connections) Enter(_ context.Context, user, name string, values ...crypto.Secret) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, value := range values {
		c.entered = append(c.entered, user+" "+name+" "+value.ExposeString())
	}
	return c.err
}

func (c *connections) set(change func(*connections)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c)
}

// browser follows redirects, keeps cookies, and sends forms as browsers do.
type browser struct {
	browsertest.Browser
	t *testing.T
}

func (f *fixture) newBrowser() *browser {
	b := &browser{Browser: *browsertest.New(f.gateway.Client().Transport), t: f.t}
	b.Origin = "null"
	return b
}

// view is a page that the test browser has loaded: the response, its body and the parsed HTML.
type view struct {
	*http.Response
	body string
	root *html.Node
}

func (b *browser) do(req *http.Request) *view {
	b.t.Helper()
	return b.mustParse(b.Load(req))
}

func (b *browser) mustParse(page *browsertest.Page, err error) *view {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
	root, err := html.Parse(strings.NewReader(page.Source))
	if err != nil {
		b.t.Fatal(err)
	}
	return &view{Response: page.Response, body: page.Source, root: root}
}

func (b *browser) get(address string) *view {
	b.t.Helper()
	return b.mustParse(b.Open(b.t.Context(), address))
}

func (b *browser) post(address string, form url.Values) *view {
	b.t.Helper()
	return b.mustParse(b.Send(b.t.Context(), address, form))
}

// submit posts the page's form with the given action attribute, and follows a Refresh header in the response.
func (b *browser) submit(v *view, action string, extra url.Values) *view {
	b.t.Helper()
	next := b.post(v.Request.URL.ResolveReference(&url.URL{Path: action}).String(), v.form(b.t, action, extra))
	if address, ok := strings.CutPrefix(next.Header.Get("Refresh"), "0; url="); ok {
		return b.get(address)
	}
	return next
}

// form returns the input values of the page's form with the given action attribute, merged with the extra values.
func (v *view) form(t *testing.T, action string, extra url.Values) url.Values {
	t.Helper()
	forms, err := browsertest.Forms(v.body)
	if err != nil {
		t.Fatal(err)
	}
	for _, form := range forms {
		if form.Action == action {
			maps.Copy(form.Inputs, extra)
			return form.Inputs
		}
	}
	t.Fatalf("page %s has no form for %s:\n%s", v.Request.URL, action, v.body)
	return nil
}

// assertPage checks that a page has the given status and shows all the given texts.
func (v *view) assertPage(t *testing.T, status int, texts ...string) {
	t.Helper()
	if v.StatusCode != status {
		t.Fatalf("%s: status %d, want %d:\n%s", v.Request.URL.Path, v.StatusCode, status, v.body)
	}
	shown := v.text()
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			t.Errorf("%s does not show %q:\n%s", v.Request.URL.Path, text, shown)
		}
	}
}

// text returns the visible text, in one line.
func (v *view) text() string {
	var words []string
	for n := range v.root.Descendants() {
		if n.Type == html.TextNode {
			words = append(words, strings.Fields(n.Data)...)
		}
	}
	return strings.Join(words, " ")
}

// signIn signs a browser in as the given user of the fake identity provider.
func (f *fixture) signIn(b *browser, subject string) {
	f.t.Helper()
	f.provider.Behave(oauthtest.Behaviour{Subject: subject})
	b.get(f.gateway.URL+"/login").assertPage(f.t, http.StatusOK, "Your connections", subject)
}

// link returns the target of the page's link with the given text.
func (v *view) link(t *testing.T, text string) string {
	t.Helper()
	for n := range v.root.Descendants() {
		if n.Data == "a" && n.FirstChild != nil && strings.Contains(n.FirstChild.Data, text) {
			return browsertest.Attribute(n, "href")
		}
	}
	t.Fatalf("there is no link %q:\n%s", text, v.body)
	return ""
}
