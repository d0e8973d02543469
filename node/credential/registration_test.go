package credential

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// forgetful is an authorization server with dynamic registration, which a test can make forget its clients.
type forgetful struct {
	*httptest.Server

	mu         sync.Mutex // protects the fields below
	clients    map[string]bool
	registered int
	publicOnly bool
	page       func(known bool) int // returns the HTTP status of the authorization page
}

func newForgetful(t *testing.T) *forgetful {
	t.Helper()
	s := &forgetful{clients: map[string]bool{}, page: func(known bool) int {
		if known {
			return http.StatusOK
		}
		return http.StatusBadRequest
	}}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/.well-known/oauth-authorization-server":
			fmt.Fprintf(w, `{"issuer":%[1]q,"authorization_endpoint":"%[1]s/authorize","token_endpoint":"%[1]s/token",`+
				`"registration_endpoint":"%[1]s/register","code_challenge_methods_supported":["S256"]}`, s.URL)
		case "/register":
			var asked struct {
				Auth string `json:"token_endpoint_auth_method"`
			}
			_ = json.NewDecoder(r.Body).Decode(&asked)
			if s.publicOnly && asked.Auth != "none" {
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			s.registered++
			id := fmt.Sprint("client-", s.registered)
			s.clients[id] = true
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintf(w, `{"client_id":%q,"token_endpoint_auth_method":"none"}`, id)
		case "/authorize":
			w.WriteHeader(s.page(s.clients[r.FormValue("client_id")]))
		case "/token":
			refusal := "invalid_client"
			if s.clients[r.FormValue("client_id")] {
				refusal = "invalid_grant"
			}
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"error":%q}`, refusal)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// beginFlows has the user ann begin n OAuth flows without finishing them, and returns the client id that the gateway used in each.
func (f *fixture) beginFlows(n int) (clients []string) {
	f.t.Helper()
	for range n {
		to, err := f.Connect(f.t.Context(), ConnectRequest{User: ann, Upstream: "crm"})
		if err != nil {
			f.t.Fatal(err)
		}
		at, err := url.Parse(to)
		if err != nil {
			f.t.Fatal(err)
		}
		clients = append(clients, at.Query().Get("client_id"))
	}
	return clients
}

func TestOAuthClientIsRegisteredAgainIfTheAuthorizationServerForgetsIt(t *testing.T) {
	always := func(status int) func(bool) int { return func(bool) int { return status } }
	for name, test := range map[string]struct {
		page    func(known bool) int // the authorization page's status; if nil, the page rejects unknown clients
		forgets bool
		want    string // the client ids that the gateway is expected to use in the next three OAuth flows
	}{
		"it is known":                         {nil, false, "[client-1 client-1 client-1]"},
		"its page tells":                      {nil, true, "[client-2 client-2 client-2]"},
		"its token endpoint alone tells":      {always(http.StatusOK), true, "[client-2 client-2 client-2]"},
		"its page turns everybody away":       {always(http.StatusBadRequest), false, "[client-1 client-1 client-1]"},
		"its page is for browsers alone":      {always(http.StatusForbidden), false, "[client-1 client-1 client-1]"},
		"people close its page, and it knows": {always(http.StatusOK), false, "[client-1 client-1 client-1]"},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := newFixture(t), newForgetful(t)
			f.setUpAccounts(newAuthority(t))
			f.putOAuthCRM(raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: s.URL, Scopes: []string{"read"}})
			if test.page != nil {
				s.page = test.page
			}
			f.beginFlows(1)
			if test.forgets {
				s.mu.Lock()
				clear(s.clients)
				s.mu.Unlock()
			}
			if got := fmt.Sprint(f.beginFlows(3)); got != test.want {
				t.Errorf("the authorization request used the client %s, want %s", got, test.want)
			}
		})
	}
}

func TestDynamicClientRegistrationFallsBackToAPublicClient(t *testing.T) {
	f, s := newFixture(t), newForgetful(t)
	f.setUpAccounts(newAuthority(t))
	f.putOAuthCRM(raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: s.URL, Scopes: []string{"read"}})
	s.publicOnly = true
	if got := f.beginFlows(1); got[0] != "client-1" {
		t.Errorf("the authorization requests used the clients %q, want client-1", got)
	}
}
