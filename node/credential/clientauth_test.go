package credential

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	secretPost  = discovery.AuthClientSecretPost
	secretBasic = discovery.AuthClientSecretBasic
)

// newRegisteringFixture returns a fixture with the upstream "crm", and that upstream's authorization server. The server supports dynamic
// client registration with the given client authentication methods.
func newRegisteringFixture(t *testing.T, methods ...string) (*fixture, *oauthtest.Provider) {
	f, s := newFixture(t), oauthtest.NewServer(t)
	s.Methods = methods
	f.setUpAccounts(newAuthority(t))
	f.putOAuthCRM(raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: s.URL, Scopes: []string{"read"}})
	return f, s
}

// listBothMethods makes an authorization server advertise client_secret_basic and client_secret_post, even if it accepts only one of them.
func listBothMethods(s *oauthtest.Provider) {
	s.Behave(oauthtest.Behaviour{Metadata: func(m map[string]any) {
		m["token_endpoint_auth_methods_supported"] = []string{secretBasic, secretPost}
	}})
}

// connectAt runs the whole OAuth flow in which the user ann connects her account at the authorization server s.
func (f *fixture) connectAt(s *oauthtest.Provider) error {
	f.t.Helper()
	page := httptest.NewRecorder()
	s.ServeAuthorize(page, httptest.NewRequest(http.MethodGet, "/?"+f.authorizationRequest().Encode(), nil))
	callback, err := page.Result().Location()
	if err != nil {
		f.t.Fatalf("the authorization endpoint did not redirect: %s", page.Body)
	}
	return f.Finish(f.t.Context(), f.takeFlow(callback.String()), callback.Query())
}

// usesAccountAt connects, refreshes and revokes ann's account at the authorization server s, and returns the OAuth client that was used.
func (f *fixture) usesAccountAt(s *oauthtest.Provider) oauthtest.Client {
	f.t.Helper()
	if err := f.connectAt(s); err != nil {
		f.t.Fatalf("connect: %v", err)
	}
	c := f.annsAccount()
	if err := f.refresh.Renew(f.t.Context(), c.ID, c.Generation); err != nil {
		f.t.Fatalf("refresh: %v", err)
	}
	f.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeCredential, Subject: c.ID}})
	for d := range f.store.Read().PendingTokenRevocations() {
		if err := f.tryRevocation(f.t.Context(), d); err != nil {
			f.t.Fatalf("disconnect: %v", err)
		}
	}
	s.Lock()
	defer s.Unlock()
	if got := s.Families[0].RevokedReason; got != "revoked" || s.Renewals != 1 {
		f.t.Errorf("the server's grant ended as %q after %d refreshes, want revoked after 1", got, s.Renewals)
	}
	return s.Clients[c.ClientID]
}

func TestClientRegistersWithAnAuthMethodThatTheServerAccepts(t *testing.T) {
	for name, test := range map[string]struct {
		methods   []string
		pythonSDK bool
		want      string
	}{
		"no list":                   {nil, false, secretBasic},
		"only Basic":                {[]string{"none", secretBasic}, false, secretBasic},
		"Python SDK":                {[]string{secretBasic, secretPost}, true, secretPost},
		"Python SDK, public client": {[]string{"none"}, true, "none"},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := newRegisteringFixture(t, test.methods...)
			s.PythonSDK = test.pythonSDK
			if got := f.usesAccountAt(s).Method; got != test.want {
				t.Errorf("the client's method = %s, want %s", got, test.want)
			}
			if got := s.Requests(oauthtest.Token); got != 2 {
				t.Errorf("the server got %d token requests, want one with the code and one with the refresh token", got)
			}
		})
	}
}

func TestGatewayProbesForTheClientAuthMethodIfTheRegistrationResponseOmitsIt(t *testing.T) {
	for name, test := range map[string]struct {
		offered    []string
		accepted   string
		wantTrials int
	}{
		"the server has registered Basic": {[]string{secretBasic, secretPost}, secretBasic, 2},
		"the server has done as asked":    {[]string{secretBasic, secretPost}, secretPost, 1},
		"there is no other method":        {[]string{secretPost}, secretPost, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := newRegisteringFixture(t, test.offered...)
			s.OmitsMethod = true
			s.Behave(oauthtest.Behaviour{Method: test.accepted})
			f.usesAccountAt(s)
			if got := s.Requests(oauthtest.Token) - 2; got != test.wantTrials {
				t.Errorf("the server got %d token requests besides the code and the refresh token, want %d", got, test.wantTrials)
			}
		})
	}
}

func TestConnectingSucceedsOnRetryIfTheRegistrationResponseNamedTheWrongAuthMethod(t *testing.T) {
	f, s := newRegisteringFixture(t, secretBasic, secretPost)
	s.Behave(oauthtest.Behaviour{Method: secretBasic})
	if err := f.connectAt(s); err == nil || !strings.Contains(err.Error(), "connect again") {
		t.Fatalf("the first attempt returned %v, want the advice to connect again", err)
	}
	f.usesAccountAt(s)
}

func TestOAuthClientRegisteredWithBasicAuthIsReplacedOnlyIfTheServerRejectsIt(t *testing.T) {
	for name, test := range map[string]struct {
		pythonSDK bool
		want      string
	}{
		"Basic works": {false, secretBasic},
		"Basic fails": {true, secretPost},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := newRegisteringFixture(t, secretBasic)
			s.PythonSDK = test.pythonSDK
			listBothMethods(s)
			f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#bob", IdP: "corp", Subject: "bob"}})
			// Bob's OAuth flow makes the gateway register a client with client_secret_basic, the only method that the server accepts so far.
			f.beginAs("corp#bob")
			s.Lock()
			s.Methods = []string{secretBasic, secretPost}
			s.Unlock()
			if got := f.usesAccountAt(s).Method; got != test.want {
				t.Errorf("the client's method = %s, want %s", got, test.want)
			}
		})
	}
}

func TestErrorQuotesTheServersReasonForRefusingANewlyRegisteredClient(t *testing.T) {
	f, s := newRegisteringFixture(t, secretBasic)
	s.PythonSDK = true
	err := f.connectAt(s)
	if err == nil || !strings.Contains(err.Error(), `"Missing client_id": the server has forgotten or does not accept`) {
		t.Errorf("connecting returned %v, want the server's reason and the remedy", err)
	}
	if got := s.Requests(oauthtest.Token); got != 1 {
		t.Errorf("the code was sent %d times, want once", got)
	}
}

func TestGatewayRegistersAgainWhenAPythonSDKServerForgetsItsOAuthClient(t *testing.T) {
	f, s := newRegisteringFixture(t, secretPost, secretBasic)
	s.PythonSDK = true
	if err := f.connectAt(s); err != nil {
		t.Fatal(err)
	}
	s.Lock()
	clear(s.Clients)
	s.Unlock()
	c := f.annsAccount()
	if err := f.refresh.Renew(t.Context(), c.ID, c.Generation); err == nil {
		t.Fatal("the refresh succeeded without a client")
	}
	if got := f.annsAccount().Problem; !strings.Contains(got, "Invalid client_id") || !strings.Contains(got, "connect again") {
		t.Errorf("the account's problem = %q, want the server's reason and the remedy", got)
	}
	if err := f.connectAt(s); err != nil {
		t.Errorf("connecting again: %v", err)
	}
}

func TestTokenIsRevokedAtAServerThatWantsJSON(t *testing.T) {
	f, s := newRegisteringFixture(t, secretPost)
	s.JSONRevocation = true
	f.usesAccountAt(s)
}
