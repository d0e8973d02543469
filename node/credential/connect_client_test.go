package credential

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// strictServer is an authorization server that restricts each client to the scopes of its registration.
type strictServer struct {
	*httptest.Server
	documents bool // announce support for client metadata documents
	// documentStatus is the HTTP status of the authorization page for a client that identifies itself by a client metadata document.
	documentStatus int
	refuses        func(scope string) bool

	mu     sync.Mutex
	scopes map[string]string // the registered scopes, keyed by client id
}

func newStrictServer(t *testing.T) *strictServer {
	s := &strictServer{scopes: map[string]string{}, refuses: func(string) bool { return false }}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/.well-known/oauth-authorization-server":
			fmt.Fprintf(w, `{"issuer":%[1]q,"authorization_endpoint":"%[1]s/authorize","token_endpoint":"%[1]s/token",`+
				`"registration_endpoint":"%[1]s/register","code_challenge_methods_supported":["S256"],`+
				`"client_id_metadata_document_supported":%t}`, s.URL, s.documents)
		case "/register":
			var request struct{ Scope string }
			if json.NewDecoder(r.Body).Decode(&request) != nil || s.refuses(request.Scope) {
				http.Error(w, `{"error":"invalid_client_metadata","error_description":"not allowed"}`, http.StatusBadRequest)
				return
			}
			id := fmt.Sprint("client-", len(s.scopes)+1)
			s.scopes[id] = request.Scope
			fmt.Fprintf(w, `{"client_id":%q,"client_secret":"secret-of-%[1]s"}`, id)
		case "/authorize":
			if scope, ok := s.scopes[r.FormValue("client_id")]; !ok {
				w.WriteHeader(s.documentStatus)
			} else if len(missing(strings.Fields(scope), strings.Fields(r.FormValue("scope")))) > 0 {
				http.Redirect(w, r, r.FormValue("redirect_uri")+"?error=invalid_scope", http.StatusFound)
			}
		case "/token":
			if id, secret, _ := r.BasicAuth(); secret != "secret-of-"+id {
				http.Error(w, `{"error":"invalid_client"}`, http.StatusUnauthorized)
				return
			}
			grant(w, "token-by-"+r.FormValue("grant_type"), `,"refresh_token":"refresh","expires_in":3600`)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// authorizationRequest starts the OAuth flow for ann's account, and returns the query that her browser would send to the consent page.
func (f *fixture) authorizationRequest(moreScopes ...string) url.Values {
	f.t.Helper()
	to, err := f.Connect(f.t.Context(), ConnectRequest{User: ann, Upstream: "crm", Question: Question{Scopes: moreScopes}})
	if err != nil {
		f.t.Fatal(err)
	}
	address, err := url.Parse(to)
	if err != nil {
		f.t.Fatal(err)
	}
	return address.Query()
}

func newStrictFixture(t *testing.T, registration string) (*fixture, *strictServer, *raftfsm.Upstream) {
	f, s := newFixture(t), newStrictServer(t)
	f.setUpAccounts(newAuthority(t))
	return f, s, f.putOAuthCRM(raftfsm.Upstream{URL: s.URL + "/mcp", Issuer: s.URL, Scopes: []string{"read"}, Registration: registration})
}

func TestGatewayRegistersAnAdditionalOAuthClientWhenItNeedsMoreScopes(t *testing.T) {
	f, s, u := newStrictFixture(t, "")
	f.connect()
	for _, scopes := range [][]string{{"write"}, nil, {"admin"}, {"write"}} {
		request := f.authorizationRequest(scopes...)
		if registered := s.scopes[request.Get("client_id")]; len(missing(strings.Fields(registered), strings.Fields(request.Get("scope")))) > 0 {
			t.Errorf("requested %q with a client that is registered for %q", request.Get("scope"), registered)
		}
	}
	if len(s.scopes) != 3 {
		t.Errorf("registered %v, want one client at first and one for each new scope", s.scopes)
	}
	if err := f.Obtain(t.Context(), f.annsAccount().ID, f.annsAccount().Generation); err != nil {
		t.Fatalf("refreshing the account of the first client: %v", err)
	}
	f.checkToken(u, "token-by-refresh_token")
}

func TestOAuthClientWithoutScopesIsReplacedOnceTheServerAllowsRegisteringScopes(t *testing.T) {
	f, s, _ := newStrictFixture(t, "")
	s.refuses = func(scope string) bool { return scope != "" }
	for range 2 {
		if got := f.authorizationRequest().Get("client_id"); got != "client-1" {
			t.Fatalf("while the server refuses registrations with scopes: got client %q, want client-1", got)
		}
	}
	s.refuses = func(string) bool { return false }
	if got := s.scopes[f.authorizationRequest().Get("client_id")]; got != "read" {
		t.Errorf("the client is registered for %q, want read", got)
	}
}

func TestScopesThatTheUpstreamAdvertisesAreRequestedEvenWithAConfiguredIssuer(t *testing.T) {
	elsewhere := newAuthority(t)
	for challenge, want := range map[string]string{
		`Bearer scope="narrow"`: "narrow",
		`Bearer`:                "published",
		`Bearer resource_metadata="` + elsewhere.URL + `/internal"`: "published",
	} {
		f, a := newFixture(t), newAuthority(t)
		mcp := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("WWW-Authenticate", challenge)
			w.Header().Set("Content-Type", "application/json")
			if r.Method == http.MethodPost {
				w.WriteHeader(http.StatusUnauthorized)
			}
			fmt.Fprintf(w, `{"resource":"http://%s/mcp","authorization_servers":[%q],"scopes_supported":["published"]}`, r.Host, a.URL)
		}))
		t.Cleanup(mcp.Close)
		f.setUpAccounts(a)
		f.putOAuthCRM(raftfsm.Upstream{URL: mcp.URL + "/mcp", Issuer: a.URL, ClientID: "me"})
		if got := f.authorizationRequest().Get("scope"); got != want {
			t.Errorf("with the challenge %s: requested %q, want %q", challenge, got, want)
		}
	}
	if elsewhere.strays != 0 {
		t.Errorf("the upstream made the gateway send %d requests to another origin, want none", elsewhere.strays)
	}
}

func TestConnectChoosesMetadataDocumentOrDynamicRegistration(t *testing.T) {
	const private, public = "https://127.0.0.1", "https://[2a00::1]" // These addresses only appear in URLs, and are never dialled.
	for name, test := range map[string]struct {
		publicURL, setting string
		documentStatus     int
		closed             bool // the server refuses registrations
		// want has one entry for each OAuth flow that the test starts: true if the gateway must use its metadata document's URL as client_id.
		want []bool
	}{
		"public gateway":               {public, "", 200, false, []bool{true, false, false}},
		"document is rejected":         {public, "", 400, false, []bool{false, false}},
		"private gateway":              {private, "", 200, false, []bool{false, false}},
		"private, registration closed": {private, "", 200, true, []bool{true, true}},
		"operator requires document":   {private, "document", 400, false, []bool{true, true}},
		"operator requires dynamic":    {public, "dynamic", 200, false, []bool{false, false}},
	} {
		t.Run(name, func(t *testing.T) {
			f, s, _ := newStrictFixture(t, test.setting)
			f.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: test.publicURL}})
			s.documents = true
			s.documentStatus = test.documentStatus
			s.refuses = func(string) bool { return test.closed }
			var got []bool
			for _, client := range f.beginFlows(len(test.want)) {
				got = append(got, strings.HasPrefix(client, test.publicURL))
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("attempts used the document: %v, want %v", got, test.want)
			}
		})
	}
}

func TestAuthorizationErrorIsRecordedWithAdvice(t *testing.T) {
	f, _, u := newStrictFixture(t, "")
	err := f.Finish(t.Context(), f.begin(), url.Values{"error": {"invalid_scope"}, "error_description": {"read is\nnot assigned"}})
	const want = `invalid_scope: "read is not assigned"; set spec.credential.scopes`
	if !errors.Is(err, ErrServer) || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want %s", err, want)
	}
	got := u
	for deadline := time.Now().Add(10 * time.Second); got.LastError == nil && time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		got, _ = f.store.Read().Upstream("crm")
	}
	if got.LastError == nil || got.LastError.Message != err.Error() || got.ModifyIndex != u.ModifyIndex {
		t.Errorf("stored %+v at index %d, want %q at index %d", got.LastError, got.ModifyIndex, err, u.ModifyIndex)
	}
}
