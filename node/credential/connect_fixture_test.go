package credential

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// authority is an authorization server whose token responses a test can set. By default it issues valid tokens.
type authority struct {
	*httptest.Server

	mu       sync.Mutex // protects the fields below
	answer   http.HandlerFunc
	forms    []url.Values // the forms of the token requests so far
	revoked  []string
	issued   int
	metadata string // additional JSON members of the metadata, with a leading comma
	strays   int    // the number of requests for unknown paths
	refusal  int    // the HTTP status for revocation requests, or 0 for success
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := new(authority)
	a.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/.well-known/oauth-authorization-server":
			a.mu.Lock()
			defer a.mu.Unlock()
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"issuer":%q,"authorization_endpoint":%q,"token_endpoint":%q,"revocation_endpoint":%q,`+
				`"code_challenge_methods_supported":["S256"]%s}`,
				a.URL, a.URL+"/authorize", a.URL+"/token", a.URL+"/revoke", a.metadata)
		case "/token":
			a.token(w, r)
		case "/revoke":
			a.mu.Lock()
			defer a.mu.Unlock()
			a.revoked = append(a.revoked, r.FormValue("token"))
			if a.refusal != 0 {
				w.WriteHeader(a.refusal)
			}
		default:
			a.mu.Lock()
			defer a.mu.Unlock()
			a.strays++
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(a.Close)
	return a
}

func (a *authority) token(w http.ResponseWriter, r *http.Request) {
	_ = r.ParseForm()
	a.mu.Lock()
	a.forms = append(a.forms, r.PostForm)
	a.issued++
	answer, n := a.answer, a.issued
	a.mu.Unlock()
	if answer == nil {
		grant(w, fmt.Sprint("access-", n), fmt.Sprintf(`,"refresh_token":"refresh-%d","expires_in":3600,"scope":"read"`, n))
		return
	}
	answer(w, r)
}

// setTokenHandler sets the handler for token requests, and forgets the earlier requests.
func (a *authority) setTokenHandler(f http.HandlerFunc) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answer, a.forms = f, nil
}

// setRevocationStatus sets the HTTP status of the responses to revocation requests. With 0, they succeed.
func (a *authority) setRevocationStatus(status int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refusal = status
}

func (a *authority) tokenRequests() []url.Values {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.forms)
}

func (a *authority) revokedTokens() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.revoked)
}

// publicBase is the address of the cluster in tests.
const publicBase = "https://gateway.example"

// setUpAccounts stores the settings, identity provider and user that ann needs to connect an account. It returns the upstream "crm", which
// uses the given authorization server.
func (f *fixture) setUpAccounts(a *authority) *raftfsm.Upstream {
	f.t.Helper()
	f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: publicBase}})
	f.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", ClientID: "me"}})
	f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann"}})
	return f.putOAuthCRM(raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: a.URL, ClientID: "me", Scopes: []string{"read", "write"}})
}

// putOAuthCRM stores u as the upstream "crm", with the authorization code grant.
func (f *fixture) putOAuthCRM(u raftfsm.Upstream) *raftfsm.Upstream {
	f.t.Helper()
	u.Name, u.Grant = "crm", raftfsm.GrantAuthorizationCode
	f.apply(&raftfsm.PutUpstream{Upstream: u})
	got, _ := f.store.Read().Upstream("crm")
	return got
}

// clientKeyAt returns the key under which the client of the upstream "crm" is registered at an issuer.
func (f *fixture) clientKeyAt(issuer string) string {
	view := f.store.Read()
	u, _ := view.Upstream("crm")
	return issuer + clientFragment(view, u)
}

func (f *fixture) apply(c raftfsm.Command) {
	f.t.Helper()
	if _, err := f.store.Apply(f.t.Context(), c); err != nil {
		f.t.Fatalf("apply %T: %v", c, err)
	}
}

// begin starts the OAuth flow in which the user ann connects an account, and marks the flow as used, as the callback handler would.
func (f *fixture) begin() *raftfsm.Flow {
	f.t.Helper()
	return f.beginAs(ann)
}

func (f *fixture) beginAs(user string) *raftfsm.Flow {
	f.t.Helper()
	to, err := f.Connect(f.t.Context(), ConnectRequest{User: user, Upstream: "crm"})
	if err != nil {
		f.t.Fatal(err)
	}
	return f.takeFlow(to)
}

// takeFlow finds the OAuth flow that a URL's state parameter identifies, marks it as used, as the callback handler would, and returns it.
func (f *fixture) takeFlow(address string) *raftfsm.Flow {
	f.t.Helper()
	at, err := url.Parse(address)
	if err != nil {
		f.t.Fatal(err)
	}
	var attempt [16]byte
	_, _ = rand.Read(attempt[:])
	id := FlowID(at.Query().Get("state"))
	f.apply(&raftfsm.TakeFlow{Time: f.now().UnixMilli(), ID: id, Attempt: raftfsm.Attempt{ID: fmt.Sprintf("%x", attempt), Node: "n1"}})
	flow, ok := f.store.Read().Flow(id)
	if !ok {
		f.t.Fatal("the connect flow is not in the state")
	}
	return flow
}

// finish completes an OAuth flow, as if the authorization server had redirected the browser back with a code.
func (f *fixture) finish(flow *raftfsm.Flow) error {
	return f.Finish(f.t.Context(), flow, url.Values{"code": {"code"}, "iss": {flow.Issuer}})
}

// connect runs the whole OAuth flow in which the user ann connects an account, and returns her stored credential.
func (f *fixture) connect() *raftfsm.Credential {
	f.t.Helper()
	if err := f.finish(f.begin()); err != nil {
		f.t.Fatal(err)
	}
	return f.annsAccount()
}

// annsAccount returns the credential of the user ann for the upstream "crm", and fails the test if she has none.
func (f *fixture) annsAccount() *raftfsm.Credential {
	f.t.Helper()
	c, ok := f.store.Read().Credential("crm:user/" + ann)
	if !ok {
		f.t.Fatal("the user ann has no credential")
	}
	return c
}

// checkToken checks that ann's calls are sent with the given token.
func (f *fixture) checkToken(u *raftfsm.Upstream, token string) {
	f.t.Helper()
	c, err := f.Credential(f.t.Context(), u, ann)
	if err != nil || sent(c) != "Bearer "+token {
		f.t.Errorf("the credential sent = %q (err %v), want %q", sent(c), err, token)
	}
}

// shortenTokenTimeout makes the token requests for an upstream time out after a second.
func (f *fixture) shortenTokenTimeout(u *raftfsm.Upstream) {
	f.t.Helper()
	o, err := f.authServerClients.of(f.store.Read(), u)
	if err != nil {
		f.t.Fatal(err)
	}
	o.tokens = tokenclient.New(tokenclient.Config{Dial: o.Dial, DialPlain: o.DialPlain, Timeout: time.Second})
}

// respondWith returns a token endpoint that always responds with the given status and JSON body.

func respondWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}

// late is an HTTP handler that never responds, and returns when the client gives up.
func late(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// twice is a faulty token endpoint that writes two HTTP responses, with different tokens, to one request.
func twice(w http.ResponseWriter, _ *http.Request) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	for n := range 2 {
		body := fmt.Sprintf(`{"access_token":"once-%d","refresh_token":"refresh-once-%d","token_type":"Bearer","expires_in":3600}`, n, n)
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	}
}

func html(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/html")
	_, _ = io.WriteString(w, "<html>canary-secret</html>")
}

func redirects(w http.ResponseWriter, r *http.Request) {
	http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
}

func hangsUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// isOne reports whether err is or wraps the expected error kind. If kind is nil, err must be nil too.
func isOne(err, kind error) bool {
	return (kind == nil && err == nil) || (kind != nil && errors.Is(err, kind))
}
