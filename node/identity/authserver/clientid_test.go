package authserver

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const publicClient = `{"client_name": "An App", "redirect_uris": ["` + callback + `"], "token_endpoint_auth_method": "none"}`

func withRegistration(t *testing.T) *fixture {
	f := newFixture(t)
	f.settings(func(s *raftfsm.Settings) { s.Registration = true })
	return f
}

// registered registers an OAuth client with the given metadata. It returns the form fields client_id and, if there is one, client_secret.
func (f *fixture) registered(metadata string) map[string]string {
	f.t.Helper()
	got := f.register(metadata)
	var n registration
	if err := json.Unmarshal(got.Body.Bytes(), &n); err != nil || got.ResponseRecorder.Code != http.StatusCreated {
		f.t.Errorf("registration = %d %s, want 201", got.ResponseRecorder.Code, got.Body)
	}
	client := map[string]string{"client_id": n.ID}
	if n.Secret != "" {
		client["client_secret"] = n.Secret
	}
	return client
}

func (f *fixture) isKnown(client map[string]string) bool {
	_, err := f.Authorize(f.t.Context(), authorizeQuery(client))
	return err == nil
}

func (f *fixture) storedClients() int { return len(slices.Collect(f.state.Read().Clients())) }

func TestClientRegistrationIsStoredOnlyAfterAUserAuthorizesTheClient(t *testing.T) {
	f := withRegistration(t)
	client := f.registered(publicClient)
	before, ids := f.state.Applied(), map[string]bool{}
	const crowd = 3 * registrationBurst
	for range crowd {
		other := f.registered(publicClient)
		ids[other["client_id"]] = f.isKnown(other)
	}
	if wrote := f.state.Applied() - before; wrote != 0 || len(ids) != crowd {
		t.Errorf("%d registrations made %d writes and %d different ids, want no writes and an id for each", crowd, wrote, len(ids))
	}
	for range 2 {
		f.redeem(f.approve(client), client).wants(t, "")
	}
	if stored, ok := f.state.Read().Client(client["client_id"]); !ok || stored.Name != "An App" || f.storedClients() != 1 {
		t.Errorf("%d clients are stored, and the authorized one is %+v; want only that one", f.storedClients(), stored)
	}
}

func TestConcurrentFirstRegistrationsShareOneKeyForSigningClientIDs(t *testing.T) {
	f := withRegistration(t)
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			if client := f.registered(publicClient); !f.isKnown(client) {
				t.Errorf("the new client %v is unknown", client)
			}
		})
	}
	all.Wait()
}

func TestClientIDStaysValidAfterItsRegistrationIsPurged(t *testing.T) {
	f := withRegistration(t)
	client := f.registered(publicClient)
	refresh := f.redeem(f.approve(client), client).wants(t, "").RefreshToken
	f.wait(2 * authorizationIdleTimeout)
	for _, purgeBefore := range []int64{0, f.millis()} {
		f.state.Must(&raftfsm.Purge{ExpiredBefore: purgeBefore})
		// The expired refresh token must get invalid_grant and not invalid_client, because few clients offer a new sign-in after invalid_client.
		f.renew(refresh, client).wants(t, invalidGrant)
		f.approveFrom("", client)
	}
	f.redeem(f.approveFrom("", client), client).wants(t, "")
}

func TestOnlyClientIDsIssuedByThisGatewayAreAccepted(t *testing.T) {
	f := withRegistration(t)
	id := f.registered(publicClient)["client_id"]
	content, _, _ := strings.Cut(id, ".")
	_, otherMAC, _ := strings.Cut(f.registered(publicClient)["client_id"], ".")
	for name, wrong := range map[string]string{
		"of another gateway": withRegistration(t).registered(publicClient)["client_id"],
		"without a MAC":      content,
		"with another MAC":   content + "." + otherMAC,
		"with a line break":  id + "\n",
	} {
		if f.isKnown(map[string]string{"client_id": wrong}) {
			t.Errorf("a client id %s is accepted", name)
		}
	}
}

func TestDisablingRegistrationKeepsOnlyAuthorizedClients(t *testing.T) {
	f := withRegistration(t)
	used, unused := f.registered(publicClient), f.registered(publicClient)
	refresh := f.redeem(f.approve(used), used).wants(t, "").RefreshToken
	f.settings(func(s *raftfsm.Settings) { s.Registration = false })
	f.wait(2 * unusedRegistrationTTL)
	f.renew(refresh, used).wants(t, "")
	if f.isKnown(unused) {
		t.Error("a client that no user authorized is accepted although registration is disabled")
	}
}

func TestLargeClientRegistrationsAreRateLimitedAndExpireIfUnused(t *testing.T) {
	large := strings.Replace(publicClient, `["`, `["`+callback+strings.Repeat("x", 900)+`", "`, 1)
	f := withRegistration(t)
	used, unused := f.registered(large), f.registered(large)
	for range registrationBurst - 2 {
		f.registered(large)
	}
	got := f.register(large)
	if got.ResponseRecorder.Code != http.StatusTooManyRequests || got.Header().Get("Retry-After") == "" {
		t.Errorf("status = %d, want 429 with Retry-After", got.ResponseRecorder.Code)
	}
	// The rate limit applies only to registrations with large metadata, so an ordinary client must still be able to register.
	f.registered(publicClient)
	refresh := f.redeem(f.approve(used), used).wants(t, "").RefreshToken
	f.wait(unusedRegistrationTTL + time.Second)
	f.renew(refresh, used).wants(t, "")
	if f.isKnown(unused) {
		t.Error("a stored client that no user authorized is still registered after a day")
	}
}
