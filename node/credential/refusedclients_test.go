package credential

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// registeringAuthority adds a registration endpoint that issues a new client id for each request.
func registeringAuthority(a *authority) {
	registered := 0
	own := a.Config.Handler
	a.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/register" {
			own.ServeHTTP(w, r)
			return
		}
		registered++
		respondWith(http.StatusCreated, fmt.Sprintf(`{"client_id":"c%d","token_endpoint_auth_method":"none"}`, registered))(w, r)
	})
	a.metadata = fmt.Sprintf(`,"registration_endpoint":%q,"token_endpoint_auth_methods_supported":["none"]`, a.URL+"/register")
}

// If an authorization server has forgotten the gateway's registered OAuth client, its users must connect again. One refusal of the client
// is not enough for the gateway to conclude that.
func TestOAuthClientRegistrationIsGivenUpOnlyAfterRepeatedRefusals(t *testing.T) {
	const after = forgottenAfter + time.Second
	for name, test := range map[string]struct {
		others  bool            // whether a second user has connected an account through the same OAuth client
		waits   []time.Duration // the time that passes before each refresh that the server refuses
		works   int             // the number of refusals after which a refresh succeeds, or 0 for never
		forgets bool            // whether the gateway must finally conclude that the server has forgotten its client
	}{
		"once":                            {waits: []time.Duration{0}},
		"twice, and no other is harmed":   {waits: []time.Duration{0, time.Second}, forgets: true},
		"twice, and others would be":      {others: true, waits: []time.Duration{0, time.Second, time.Second}},
		"for long, whoever is asked for":  {others: true, waits: []time.Duration{0, after}, forgets: true},
		"with a success in between":       {others: true, waits: []time.Duration{0, after, time.Second}, works: 1},
		"long ago, and once after it did": {waits: []time.Duration{0, after}, works: 1},
		"once, and once hours later":      {waits: []time.Duration{0, 3 * time.Hour}},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			registeringAuthority(a)
			f.setUpAccounts(a)
			u := f.putOAuthCRM(raftfsm.Upstream{URL: "https://crm.example/mcp", Issuer: a.URL, Scopes: []string{"read"}})
			c := f.connect()
			if test.others {
				f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#bob", IdP: "corp", Subject: "bob"}})
				if err := f.finish(f.beginAs("corp#bob")); err != nil {
					t.Fatal(err)
				}
			}
			at := endpoint{f.Manager}
			for i, wait := range test.waits {
				if test.works > 0 && i == test.works {
					a.setTokenHandler(nil)
					if _, failed := at.Refresh(t.Context(), c, crypto.SecretString("r")); failed != nil {
						t.Fatalf("Refresh failed: %v", failed.Reason)
					}
				}
				f.clock.Add(int64(wait))
				a.setTokenHandler(respondWith(401, unknownClient))
				_, failed := at.Refresh(t.Context(), c, crypto.SecretString("r"))
				want := provider.InvalidClient
				if test.forgets && i == len(test.waits)-1 {
					want = provider.InvalidToken
				}
				if failed == nil || failed.Verdict != want {
					t.Fatalf("refusal %d: %+v, want it %s", i+1, failed, want)
				}
			}
			if r, ok := f.store.Read().RegistrationOf(a.URL, c.ClientID); ok == test.forgets {
				t.Errorf("registration = %+v, want removed = %v", r, test.forgets)
			}
			if !test.forgets && test.works == 0 {
				f.waitForFailure(u.Name, raftfsm.FailureClient)
			}
		})
	}
}

// If an operator has configured the OAuth client, invalid_client may only mean a wrong secret. So users' accounts must stay connected.
func TestCorrectingTheClientSecretRestoresCredentialsAtOnce(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	u := f.setUpAccounts(a)
	c := f.connect()
	a.setTokenHandler(respondWith(401, unknownClient))
	if err := f.refresh.Renew(t.Context(), c.ID, c.Generation); err == nil || !strings.Contains(err.Error(), "invalid_client") {
		t.Fatalf("Renew with a wrong secret = %v, want invalid_client", err)
	}
	f.waitForFailure("crm", raftfsm.FailureClient)
	if c := f.annsAccount(); c.State != raftfsm.CredentialActive || !strings.Contains(c.Problem, "invalid_client") ||
		len(a.tokenRequests()) != 2 {
		t.Fatalf("credential is %s after %d requests with problem %q, want active, 2 and invalid_client",
			c.State, len(a.tokenRequests()), c.Problem)
	}
	a.setTokenHandler(nil)
	if err := f.refresh.Renew(t.Context(), c.ID, c.Generation); err == nil || len(a.tokenRequests()) != 0 {
		t.Errorf("Renew with an unchanged secret = %v, want an error without a token request", err)
	}
	f.apply(&raftfsm.PutUpstream{Upstream: *u})
	if err := f.refresh.Renew(t.Context(), c.ID, c.Generation); err != nil {
		t.Errorf("the refresh failed after the upstream was applied again: %v", err)
	}
}
