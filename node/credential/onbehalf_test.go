package credential

import (
	"crypto/sha256"
	"encoding/base64"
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

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// bothServers is one test server that plays both the identity provider and an upstream's authorization server, and records the requests.
type bothServers struct {
	*httptest.Server
	t *testing.T
	// signInPath is the path of the identity provider's token endpoint.
	signInPath string

	mu      sync.Mutex // protects the fields below
	asked   []url.Values
	clients []string
	answer  func(form url.Values) (status int, body string)
}

func newBothServers(t *testing.T) *bothServers {
	t.Helper()
	s := &bothServers{t: t, signInPath: "/idp"}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A GET request asks for OAuth metadata, which this fake server does not publish.
		if r.Method == http.MethodGet {
			http.NotFound(w, r)
			return
		}
		if err := r.ParseForm(); err != nil {
			t.Error(err)
		}
		client, _, _ := r.BasicAuth()
		s.mu.Lock()
		s.asked, s.clients = append(s.asked, r.PostForm), append(s.clients, r.URL.Path+" "+client)
		answer := s.answer
		s.mu.Unlock()
		status, body := answer(r.PostForm)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *bothServers) setTokenHandler(f func(form url.Values) (int, string)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answer = f
	s.asked = nil
	s.clients = nil
}

func (s *bothServers) requests() ([]url.Values, []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.asked), slices.Clone(s.clients)
}

const ann = "corp#ann"

// idToken returns an unsigned ID token, because these tests do not verify it.
func idToken(expires time.Time) crypto.Secret {
	return crypto.SecretString("eyJhbGciOiJFUzI1NiJ9." + base64JSON(map[string]any{"sub": "ann", "exp": expires.Unix()}) + ".c2ln")
}

// signIn stores a sign-in of the user ann at the identity provider "corp", with the given tokens.
func (f *fixture) signIn(s *bothServers, name string, tokens IdentityTokens, refresh string, expires time.Time) {
	f.t.Helper()
	secret, err := f.sealing.seal(raftfsm.IdentityProviderSecret("corp"), 1, crypto.SecretString("corp secret"))
	if err != nil {
		f.t.Fatal(err)
	}
	p := raftfsm.IdentityProvider{Name: "corp", Issuer: s.URL, ClientID: "at corp", SecretGeneration: 1}
	if _, ok := f.store.Read().IdentityProvider("corp"); !ok {
		f.must(&raftfsm.PutIdentityProvider{Provider: p, Secret: secret})
	}
	record, _ := f.store.Read().IdentityProvider("corp")
	kept, err := f.Identity(SignIn{
		User: ann, Provider: record, TokenURL: s.URL + s.signInPath, RevocationURL: s.URL + "/revoke", Tokens: tokens,
		Refresh: crypto.SecretString(refresh), Expires: expires,
	})
	if err != nil {
		f.t.Fatal(err)
	}
	flow, err := f.sealing.seal(raftfsm.FlowSecret(name), 1, crypto.SecretString("v"))
	if err != nil {
		f.t.Fatal(err)
	}
	now := time.Now().UnixMilli()
	session := &raftfsm.PutSession{
		Time: now, Flow: name, Attempt: name, User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann", LoginTime: f.loginTime},
		Session: raftfsm.Session{ID: name, Hash: sha256.Sum256([]byte(name)), User: ann, IdleTime: now + 1e6, ExpireTime: now + 1e6},
	}
	if kept != nil {
		session.Identity = &kept.Credential
		session.IdentityTokens = kept.Tokens
		session.RefreshToken = kept.RefreshToken
	}
	f.must(
		&raftfsm.PutFlow{
			Time: now, Flow: raftfsm.Flow{ID: name, Kind: raftfsm.FlowLogin, IdP: "corp", Issuer: s.URL, ExpireTime: now + 1e6}, Sealed: flow,
		},
		&raftfsm.TakeFlow{Time: now, ID: name, Attempt: raftfsm.Attempt{ID: name, Node: "n1"}}, session,
	)
}

func (f *fixture) must(commands ...raftfsm.Command) {
	f.t.Helper()
	for _, c := range commands {
		if _, err := f.store.Apply(f.t.Context(), c); err != nil {
			f.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

// putOnBehalfUpstream stores the upstream "crm" with an OAuth grant that obtains tokens on behalf of users.
func (f *fixture) putOnBehalfUpstream(s *bothServers, grant raftfsm.Grant, change func(*raftfsm.Upstream)) *raftfsm.Upstream {
	f.t.Helper()
	u := raftfsm.Upstream{
		Name: "crm", URL: "https://crm.example/mcp", Grant: grant, TokenURL: s.URL + "/as", ClientID: "at as",
		ClientAuth: raftfsm.ClientSecretBasic, Scopes: []string{"read", "write"},
		SecretGeneration: 1, UserData: true,
	}
	if change != nil {
		change(&u)
	}
	var err error
	u.ClientSecret, err = f.held.Named(raftfsm.KeyringControl).Seal(
		crypto.SecretString("as secret"), crypto.Binding{Kind: "upstream", ID: "crm", Generation: 1},
	)
	if err != nil {
		f.t.Fatal(err)
	}
	f.must(&raftfsm.PutUpstream{Upstream: u})
	got, _ := f.store.Read().Upstream("crm")
	return got
}

func given(form url.Values, want map[string]string) error {
	for name, value := range want {
		if form.Get(name) != value || len(form[name]) > 1 {
			return fmt.Errorf("%s is %q, want %q, in %v", name, form[name], value, form)
		}
	}
	if len(form) != len(want) {
		return fmt.Errorf("%d parameters, want %d: %v", len(form), len(want), form)
	}
	return nil
}

func TestOnBehalfGrantsExchangeTheUsersSignInTokens(t *testing.T) {
	id := idToken(time.Now().Add(time.Hour))
	const exchange, bearer = "urn:ietf:params:oauth:grant-type:token-exchange", "urn:ietf:params:oauth:grant-type:jwt-bearer"
	const urn = "urn:ietf:params:oauth:token-type:"
	const access, idType, idJAG = urn + "access_token", urn + "id_token", urn + "id-jag"
	for name, test := range map[string]struct {
		grant   raftfsm.Grant
		change  func(*raftfsm.Upstream)
		clients []string
		want    []map[string]string
	}{
		"token exchange": {
			raftfsm.GrantTokenExchange, nil,
			[]string{"/as at+as"},
			[]map[string]string{{
				"grant_type": exchange, "subject_token": "ann's", "subject_token_type": access, "requested_token_type": access, "scope": "read write",
				"resource": "https://crm.example/mcp",
			}},
		},
		"token exchange by the ID token, for an audience, with an actor": {
			raftfsm.GrantTokenExchange, func(u *raftfsm.Upstream) {
				u.SubjectToken = "id_token"
				u.Audience = "crm"
				u.Actor = true
				u.OmitResource = true
				u.Scopes = nil
			},
			[]string{"/as at+as", "/as at+as"},
			[]map[string]string{
				{"grant_type": "client_credentials"},
				{
					"grant_type": exchange, "subject_token": id.ExposeString(), "subject_token_type": idType, "requested_token_type": access,
					"audience":    "crm",
					"actor_token": "issued", "actor_token_type": access,
				},
			},
		},
		"Databricks, without a client": {
			raftfsm.GrantTokenExchange, func(u *raftfsm.Upstream) {
				u.ClientID = ""
				u.ClientAuth = raftfsm.ClientAuthNone
				u.SubjectTokenType = "jwt"
				u.OmitResource = true
				u.Scopes = []string{"all-apis"}
				u.TokenParams = map[string]string{"requested_token_type": ""}
			},
			[]string{"/as "},
			[]map[string]string{{"grant_type": exchange, "subject_token": "ann's", "subject_token_type": urn + "jwt", "scope": "all-apis"}},
		},
		"Dex, with a public client": {
			raftfsm.GrantTokenExchange, func(u *raftfsm.Upstream) {
				u.ClientAuth = raftfsm.ClientAuthNone
				u.SubjectToken = "id_token"
				u.SubjectTokenType = idType
				u.OmitResource = true
				u.TokenParams = map[string]string{"connector_id": "corp", "requested_token_type": idType}
			},
			[]string{"/as "},
			[]map[string]string{{
				"grant_type": exchange, "subject_token": id.ExposeString(), "subject_token_type": idType, "requested_token_type": idType,
				"scope": "read write", "connector_id": "corp", "client_id": "at as",
			}},
		},
		"Entra": {
			raftfsm.GrantJWTBearerOBO, nil,
			[]string{"/as at+as"},
			[]map[string]string{{"grant_type": bearer, "assertion": "ann's", "requested_token_use": "on_behalf_of", "scope": "read write"}},
		},
		"identity assertion": {
			raftfsm.GrantIDJAG, func(u *raftfsm.Upstream) { u.Audience = "https://as.example" },
			[]string{"/idp at+corp", "/as at+as"},
			[]map[string]string{
				{
					"grant_type": exchange, "requested_token_type": idJAG, "audience": "https://as.example", "resource": "https://crm.example/mcp",
					"subject_token":      id.ExposeString(),
					"subject_token_type": idType, "scope": "read write",
				},
				{"grant_type": bearer, "assertion": "asserted"},
			},
		},
		"identity assertion without a resource": {
			raftfsm.GrantIDJAG, func(u *raftfsm.Upstream) { u.Audience, u.OmitResource = "https://as.example", true },
			[]string{"/idp at+corp", "/as at+as"},
			[]map[string]string{{
				"grant_type": exchange, "requested_token_type": idJAG, "audience": "https://as.example", "subject_token": id.ExposeString(),
				"subject_token_type": idType, "scope": "read write",
			}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, s := newFixture(t), newBothServers(t)
			u := f.putOnBehalfUpstream(s, test.grant, test.change)
			s.setTokenHandler(func(form url.Values) (int, string) {
				if form.Get("requested_token_type") == idJAG {
					return 200, `{"access_token":"asserted","issued_token_type":"` + idJAG + `","token_type":"N_A","expires_in":300}`
				}
				return 200, `{"access_token":"issued","token_type":"Bearer","expires_in":600,"issued_token_type":"` + access + `"}`
			})
			if _, err := f.Credential(t.Context(), u, ann); !errors.Is(err, ErrConnect) || !strings.Contains(err.Error(), "has to sign in") {
				t.Fatalf("Credential before the sign-in = %v, want ErrConnect that asks for a sign-in", err)
			}
			if _, err := f.Credential(t.Context(), u, ""); !errors.Is(err, ErrNoCredential) || errors.Is(err, ErrConnect) {
				t.Fatalf("Credential without a user = %v, want ErrNoCredential and not ErrConnect", err)
			}
			f.signIn(s, "s1", IdentityTokens{crypto.SecretString("ann's"), id}, "", time.Now().Add(time.Hour))
			for range 2 {
				c, err := f.Credential(t.Context(), u, ann)
				if err != nil || sent(c) != "Bearer issued" || c.ID != "crm:user/corp#ann" {
					t.Fatalf("Credential = %+v, %v, want the issued token as crm:user/corp#ann", c, err)
				}
			}
			asked, clients := s.requests()
			if !slices.Equal(clients, test.clients) {
				t.Fatalf("token requests came from the clients %q, want %q", clients, test.clients)
			}
			for i, want := range test.want {
				if err := given(asked[i], want); err != nil {
					t.Errorf("request %d: %v", i, err)
				}
			}
			if _, err := f.Credential(t.Context(), u, "corp#bob"); !errors.Is(err, ErrConnect) {
				t.Errorf("Credential for another user = %v, want ErrConnect", err)
			}
			stored, _ := f.store.Read().Credential("crm:user/corp#ann")
			if stored.RefreshTime != 0 || stored.ExpireTime == 0 || (stored.Scope == "" && len(u.Scopes) > 0) {
				t.Errorf("stored credential = %+v, want an expiry, the scopes and no background refresh", stored)
			}
		})
	}
}

// If a user's tokens from the identity provider have expired, the gateway must refresh them before it exchanges them for an upstream's
// token.
func TestExpiredSignInTokensAreRefreshedBeforeATokenExchange(t *testing.T) {
	f, s := newFixture(t), newBothServers(t)
	u := f.putOnBehalfUpstream(s, raftfsm.GrantTokenExchange, nil)
	f.signIn(
		s, "s1", IdentityTokens{crypto.SecretString("old"), idToken(time.Now().Add(-time.Minute))}, "refresh 1", time.Now().Add(time.Hour),
	)
	s.setTokenHandler(func(form url.Values) (int, string) {
		if form.Get("grant_type") == "refresh_token" {
			return 200, `{"access_token":"new","token_type":"Bearer","expires_in":600,"refresh_token":"refresh 2"}`
		}
		return 200, `{"access_token":"for-` + form.Get("subject_token") + `","token_type":"Bearer","expires_in":600}`
	})
	if c, err := f.Credential(t.Context(), u, ann); err != nil || sent(c) != "Bearer for-new" {
		t.Fatalf("Credential = %+v, %v, want the token \"for-new\"", c, err)
	}
	asked, clients := s.requests()
	if len(asked) != 2 || asked[0].Get("refresh_token") != "refresh 1" || clients[0] != "/idp at+corp" {
		t.Fatalf("token requests = %v by the clients %q, want 2, the first a refresh at the identity provider", asked, clients)
	}
	identity, _ := f.store.Read().Credential("@corp:user/corp#ann")
	if identity.Generation != 2 || identity.State != raftfsm.CredentialActive {
		t.Errorf("sign-in credential = %+v, want it active in generation 2", identity)
	}

	// The ID-JAG grant needs a valid ID token. The identity provider returned none at the refresh, so the user must sign in again.
	jag := f.putOnBehalfUpstream(s, raftfsm.GrantIDJAG, func(u *raftfsm.Upstream) { u.Audience = "https://as.example" })
	if _, err := f.Credential(t.Context(), jag, ann); !errors.Is(err, ErrConnect) {
		t.Errorf("Credential without an ID token = %v, want ErrConnect", err)
	}
}

// Without offline_access, a refresh token expires with the session at the provider, for example at a logout. The user must then sign in
// again, but is not revoked.
func TestExpiredIdentityProviderSessionRequiresANewSignInWithoutRevokingTheUser(t *testing.T) {
	f, s := newFixture(t), newBothServers(t)
	u := f.putOnBehalfUpstream(s, raftfsm.GrantTokenExchange, nil)
	f.signIn(
		s, "s1", IdentityTokens{crypto.SecretString("old"), idToken(time.Now().Add(-time.Minute))}, "refresh 1", time.Now().Add(time.Hour),
	)
	s.setTokenHandler(func(url.Values) (int, string) { return 400, `{"error":"invalid_grant"}` })
	if _, err := f.Credential(t.Context(), u, ann); !errors.Is(err, ErrConnect) {
		t.Errorf("Credential after the provider's session ended = %v, want ErrConnect", err)
	}
	if user, _ := f.store.Read().User(ann); user.RevokedIndex != 0 {
		t.Errorf("the user was revoked, want only a new sign-in to be required: %+v", user)
	}
}

func TestUserMustSignInAgainAfterAnOnBehalfTokenIsRefusedOrRevoked(t *testing.T) {
	f, s := newFixture(t), newBothServers(t)
	u := f.putOnBehalfUpstream(s, raftfsm.GrantTokenExchange, nil)
	tokens := IdentityTokens{crypto.SecretString("ann's"), idToken(time.Now().Add(time.Hour))}
	f.signIn(s, "s1", tokens, "", time.Now().Add(time.Hour))
	refuses := ""
	s.setTokenHandler(func(url.Values) (int, string) {
		if refuses != "" {
			return 400, `{"error":"` + refuses + `"}`
		}
		return 200, `{"access_token":"issued","token_type":"Bearer","expires_in":600}`
	})
	for _, refuses = range []string{"invalid_grant", "interaction_required"} {
		if _, err := f.Credential(t.Context(), u, ann); !errors.Is(err, ErrConnect) {
			t.Errorf("Credential after the refusal %s = %v, want ErrConnect", refuses, err)
		}
		// Advance the clock until the cached refusal has expired, so that the next call reaches the token endpoint.
		f.clock.Add(int64(time.Minute))
	}
	refuses = "invalid_target"
	if _, err := f.Credential(t.Context(), u, ann); err == nil || errors.Is(err, ErrConnect) {
		t.Errorf("Credential with a configuration error = %v, want an error other than ErrConnect", err)
	}
	f.clock.Add(int64(time.Minute))
	refuses = ""
	c, err := f.Credential(t.Context(), u, ann)
	if err != nil {
		t.Fatal(err)
	}
	f.must(&raftfsm.Revoke{Time: time.Now().UnixMilli(), Revocation: raftfsm.Revocation{
		ID: "r1", Kind: raftfsm.RevokeCredential, Subject: c.ID,
	}})
	if _, err := f.Credential(t.Context(), u, ann); !errors.Is(err, ErrConnect) {
		t.Errorf("Credential after the revocation = %v, want ErrConnect", err)
	}
	f.signIn(s, "s2", tokens, "", time.Now().Add(time.Hour))
	if _, err := f.Credential(t.Context(), u, ann); err != nil {
		t.Errorf("Credential failed after a new sign-in: %v", err)
	}
}

func TestSignInTokensAreNotStoredIfNoUpstreamNeedsThem(t *testing.T) {
	f, s := newFixture(t), newBothServers(t)
	f.signIn(s, "s1", IdentityTokens{crypto.SecretString("ann's"), idToken(time.Now().Add(time.Hour))}, "r", time.Now().Add(time.Hour))
	for c := range f.store.Read().Credentials() {
		t.Errorf("the sign-in stored the credential %+v, want none", c)
	}
}

func base64JSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return base64.RawURLEncoding.EncodeToString(text)
}

// An identity provider may refuse a refresh with interaction_required and a parameter "claims". The gateway must then ask the user to sign
// in at once, and pass that parameter on.
func TestClaimsThatTheProviderDemandsAtARefreshAreRequestedAtTheNextSignIn(t *testing.T) {
	f, s := newFixture(t), newBothServers(t)
	u := f.putOnBehalfUpstream(s, raftfsm.GrantTokenExchange, nil)
	f.signIn(
		s, "s1", IdentityTokens{crypto.SecretString("old"), idToken(time.Now().Add(-time.Minute))}, "refresh 1", time.Now().Add(time.Hour),
	)
	s.setTokenHandler(func(url.Values) (int, string) {
		return 400, `{"error":"interaction_required","claims":"{\"access_token\":null}"}`
	})
	if _, err := f.Credential(t.Context(), u, ann); !errors.Is(err, ErrConnect) {
		t.Errorf("Credential = %v, want ErrConnect", err)
	}
	if c, _ := identityOf(f.store.Read(), ann); c.Claims != `{"access_token":null}` {
		t.Errorf("the sign-in credential still demands the claims %q", c.Claims)
	}
	s.setTokenHandler(func(url.Values) (int, string) {
		return 200, `{"access_token":"t","token_type":"Bearer","expires_in":600}`
	})
	f.signIn(s, "s2", IdentityTokens{crypto.SecretString("new"), idToken(time.Now().Add(time.Hour))}, "refresh 2", time.Now().Add(time.Hour))
	if c, err := f.Credential(t.Context(), u, ann); err != nil || sent(c) != "Bearer t" {
		t.Errorf("Credential after the sign-in = %+v, %v, want the token \"t\"", c, err)
	}
}

func TestProvidersRefusalDeterminesThePromptAndClaimsOfTheNextSignIn(t *testing.T) {
	for body, want := range map[string]Question{
		`{"error":"invalid_grant"}`:                                  {Prompt: "login"},
		`{"error":"consent_required"}`:                               {Prompt: "consent"},
		`{"error":"invalid_grant","suberror":"consent_required"}`:    {Prompt: "consent"},
		`{"error":"interaction_required","claims":"{\"userinfo\":"}`: {Claims: `{"userinfo":`},
	} {
		f, s := newFixture(t), newBothServers(t)
		u := f.putOnBehalfUpstream(s, raftfsm.GrantJWTBearerOBO, nil)
		f.signIn(s, "s1", IdentityTokens{crypto.SecretString("mine"), idToken(time.Now().Add(time.Hour))}, "", time.Now().Add(time.Hour))
		s.setTokenHandler(func(url.Values) (int, string) { return 400, body })
		_, err := f.Credential(t.Context(), u, ann)
		if got := QuestionOf(err); !errors.Is(err, ErrConnect) || got.Prompt != want.Prompt || got.Claims != want.Claims {
			t.Errorf("%s: demanded at the next sign-in = %+v, want %+v (err %v)", body, got, want, err)
		}
	}
}

func TestUserMustSignInAgainIfATokenExchangeRefusesTheirToken(t *testing.T) {
	for _, test := range []struct {
		code, description string
		want              bool
	}{
		{"invalid_request", "", true},
		{"invalid_request", "The subject_token has expired", true},
		{"", "invalid_token: Invalid token", true},
		{"access_denied", "", true},
		{"invalid_request", "Invalid subject_token_type and requested_token_type combination.", false},
		{"access_denied", "Client is not within the token audience", false},
		{"invalid_target", "", false},
	} {
		refusal := &tokenclient.Error{
			Outcome: tokenclient.Refused, Status: http.StatusBadRequest, Code: test.code, Description: test.description,
		}
		if got := needsSignIn(refusal, true); got != test.want || needsSignIn(refusal, false) {
			t.Errorf("%v: needs a sign-in: %t, want %t, and only in a token exchange", refusal, got, test.want)
		}
	}
}
