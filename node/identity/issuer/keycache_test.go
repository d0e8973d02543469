package issuer

import (
	"context"
	"crypto/elliptic"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func down(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }

func TestTokenWithAnUnknownKeyIDTriggersAJWKSFetch(t *testing.T) {
	f := newFixture(t)
	f.want(f.provider.Key, nil)
	f.wantFetches(1)
	unknown, next := newECKey(t, "unknown", elliptic.P256(), jose.ES256), newECKey(t, "next", elliptic.P256(), jose.ES256)

	f.provider.Publish(f.provider.Key, next)
	// A token signed with a newly published key must trigger a fetch of the provider's keys, even right after the first fetch.
	f.want(next, nil)
	f.wantFetches(2)
	f.want(unknown, ErrToken)
	f.want(unknown, ErrToken)
	f.wantFetches(3)
	f.provider.Publish(f.provider.Key, next, unknown)
	f.pass(missingTTL)
	// The rate limit prevents another fetch of the provider's keys. The unknown key may have been published in the meantime, so the error must
	// be "unavailable" and not "invalid token".
	f.want(unknown, ErrUnavailable)
	f.wantFetches(3)
	f.pass(fetchInterval)
	f.want(unknown, nil)
	f.wantFetches(4)
	// Send a forged token that has the id of the provider's key but another algorithm. Genuine tokens with that key id
	// must still work afterwards.
	f.pass(fetchInterval)
	f.want(newRSAKey(t, f.provider.Key.ID, 2048), ErrToken)
	f.want(f.provider.Key, nil)
}

// An attacker can send tokens with invented key ids. If each one caused a fetch of the keys, the gateway would flood the identity provider.
func TestJWKSFetchesAreRateLimited(t *testing.T) {
	f := newFixture(t)
	f.want(f.provider.Key, nil)
	key := f.provider.Key
	for second := range 60 {
		key.ID = fmt.Sprint("invented", second)
		if err := f.verify(key.Sign(nil, f.claims(nil))); err == nil {
			t.Fatal("a token with an unpublished key was accepted")
		}
		f.pass(time.Second)
	}
	if got := f.provider.Requests(oauthtest.Keys); got < 4 || got > 6 {
		t.Errorf("the keys were fetched %d times in a minute, want 4 to 6", got)
	}
}

func TestConcurrentTokenVerificationsShareOneJWKSFetch(t *testing.T) {
	f := newFixture(t)
	began, release := make(chan struct{}), make(chan struct{})
	f.provider.Put(oauthtest.Keys, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		close(began)
		<-release
		_, _ = w.Write([]byte(`{"keys":[]}`))
	}))
	raw := f.provider.Sign("", f.claims(nil))
	errs := make(chan error, 20)
	var callers sync.WaitGroup
	for range cap(errs) {
		callers.Go(func() { errs <- f.verify(raw) })
	}
	<-began
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Verify(gone, f.record, raw); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled request got %v, want its context's error", err)
	}
	close(release)
	callers.Wait()
	for range cap(errs) {
		if err := <-errs; !errors.Is(err, ErrToken) {
			t.Errorf("error %v, want %v", err, ErrToken)
		}
	}
	f.wantFetches(1)
}

func TestCachedKeysOutlastAnOutage(t *testing.T) {
	f := newFixture(t)
	f.want(f.provider.Key, nil)
	f.provider.Put(oauthtest.Keys, http.HandlerFunc(down))

	f.pass(waitAge)
	f.want(f.provider.Key, nil)
	f.wantFetches(2)
	f.want(f.provider.Key, nil)
	f.want(newECKey(t, "new", elliptic.P256(), jose.ES256), ErrUnavailable)
	f.wantFetches(2)

	f.pass(minRetryDelay)
	f.want(f.provider.Key, nil)
	f.settle()
	// The second failed fetch of the keys has doubled the retry delay, so waiting only minRetryDelay must not lead to another fetch.
	f.pass(minRetryDelay)
	f.want(f.provider.Key, nil)
	f.settle()
	f.wantFetches(3)

	f.pass(maxAge - waitAge - 2*minRetryDelay)
	f.want(f.provider.Key, ErrUnavailable)
	f.provider.Publish(f.provider.Key)
	f.pass(maxRetryDelay)
	f.want(f.provider.Key, nil)
}

func TestTokensAreRefusedOnceTheProviderWithdrawsTheirSigningKey(t *testing.T) {
	f := newFixture(t)
	f.want(f.provider.Key, nil)
	release := make(chan struct{})
	f.provider.Put(oauthtest.Keys, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		<-release
		_, _ = w.Write([]byte(`{"keys":[]}`))
	}))
	f.pass(refreshAge)
	// The fetch of the provider's keys is blocked until release is closed. The token must be accepted with the cached key in the meantime.
	f.want(f.provider.Key, nil)
	close(release)
	f.settle()
	f.wantFetches(2)
	f.pass(fetchInterval)
	// The provider no longer publishes its signing key, so a token signed with that key must now be refused.
	f.want(f.provider.Key, ErrToken)

	// Publish the key so that it is cached again, and then withdraw it while no tokens arrive. After a long idle time, even the first token
	// must be checked against freshly fetched keys.
	f.provider.Publish(f.provider.Key)
	f.pass(missingTTL)
	f.want(f.provider.Key, nil)
	f.provider.Publish()
	f.pass(waitAge)
	f.want(f.provider.Key, ErrToken)
}

func TestEditingAProviderDuringAnOutageKeepsItsCachedSigningKeys(t *testing.T) {
	f := newFixture(t)
	f.want(f.provider.Key, nil)
	f.provider.Put(oauthtest.Keys, http.HandlerFunc(down))
	f.pass(maxAge - time.Minute)
	f.record.ModifyIndex++
	f.want(f.provider.Key, nil)
	f.pass(time.Minute)
	// The cached keys must expire maxAge after they were fetched, although the provider's configuration was edited in between.
	f.want(f.provider.Key, ErrUnavailable)
}

func TestChangingAProvidersCADuringAnOutageDiscardsItsCachedSigningKeys(t *testing.T) {
	f := newFixture(t)
	f.want(f.provider.Key, nil)
	f.provider.Put(oauthtest.Keys, http.HandlerFunc(down))
	f.record.ModifyIndex++
	f.record.CACert = append(f.record.CACert, '\n')
	f.want(f.provider.Key, ErrUnavailable)
}

func TestProviderSigningKeysAreFetchedBeforeTheFirstTokenArrives(t *testing.T) {
	f := newFixture(t)
	prefetchAfter := func(d time.Duration, fetches int) {
		t.Helper()
		f.pass(d)
		if err := f.prefetch(t.Context(), f.record); err != nil {
			t.Fatal(err)
		}
		f.settle()
		f.wantFetches(fetches)
	}
	prefetchAfter(0, 1)
	prefetchAfter(prefetchInterval-time.Second, 1)
	prefetchAfter(time.Second, 2)
	f.provider.Put(oauthtest.Keys, http.HandlerFunc(down))
	prefetchAfter(prefetchInterval, 3)
	f.want(f.provider.Key, nil)
	f.settle()

	prefetchAfter(maxAge, 5)
	f.provider.Publish(f.provider.Key)
	// The provider is reachable again. The token must be accepted at once, without a backoff from the background fetch that just failed.
	f.want(f.provider.Key, nil)
}

func TestSigningKeysAreFetchedAgainAfterTheProvidersConfigurationChanges(t *testing.T) {
	f := newFixture(t)
	f.want(f.provider.Key, nil)
	f.record.ModifyIndex++
	f.provider.Publish()
	f.settle()
	f.want(f.provider.Key, ErrToken)
	f.record.ModifyIndex++
	f.record.CACert = nil
	// With the CA certificate removed from the configuration, the provider's TLS certificate is untrusted and its keys cannot be fetched.
	f.want(f.provider.Key, ErrUnavailable)
	f.record.ModifyIndex++
	f.record.CACert = []byte("none")
	f.want(f.provider.Key, ErrUnavailable)
}

func TestUnusableOpenIDProviderMetadataIsRefused(t *testing.T) {
	for name, change := range map[string]func(f *fixture, metadata map[string]any){
		"another issuer": func(f *fixture, m map[string]any) { m["issuer"] = f.provider.Issuer() + "/" },
		"keys over http": func(f *fixture, m map[string]any) {
			m["jwks_uri"] = strings.Replace(f.provider.Issuer(), "https", "http", 1) + oauthtest.Keys
		},
		"no keys address": func(_ *fixture, m map[string]any) { delete(m, "jwks_uri") },
		"no set of keys":  func(f *fixture, _ map[string]any) { f.provider.Put(oauthtest.Keys, map[string]any{}) },
		"too long": func(f *fixture, _ map[string]any) {
			f.provider.Put(oauthtest.Keys, map[string]any{"keys": []any{}, "more": strings.Repeat("x", oauthmeta.MaxBytes)})
		},
		"redirect": func(f *fixture, _ map[string]any) {
			f.provider.Put("/other", jose.JSONWebKeySet{Keys: []jose.JSONWebKey{f.provider.Key.Public()}})
			f.provider.Put(oauthtest.Keys, http.RedirectHandler("/other", http.StatusFound))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			metadata := map[string]any{"issuer": f.provider.Issuer(), "jwks_uri": f.provider.Issuer() + oauthtest.Keys}
			change(f, metadata)
			f.provider.Put(oauthtest.OpenID, metadata)
			f.want(f.provider.Key, ErrUnavailable)
		})
	}
}

func TestConfiguredSigningKeysAreUsedInsteadOfOpenIDDiscovery(t *testing.T) {
	f := newFixture(t)
	other := newECKey(t, "other", elliptic.P256(), jose.ES256)
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{other.Public()}})
	if err != nil {
		t.Fatal(err)
	}
	f.record.Keys = keys
	f.want(f.provider.Key, ErrToken)
	f.want(other, nil)
	f.wantFetches(0)
}

func TestIssuerWithoutASignInEndpointIsTreatedAsWorkloadOnly(t *testing.T) {
	for endpoint, want := range map[any]bool{
		nil: true, "": true, "urn:kubernetes:programmatic_authorization": true, "https://login.example/authorize": false,
	} {
		f := newFixture(t)
		f.provider.Put(oauthtest.OpenID, map[string]any{
			"issuer": f.provider.Issuer(), "jwks_uri": f.provider.Issuer() + oauthtest.Keys, "authorization_endpoint": endpoint,
		})
		token, err := f.Verify(t.Context(), f.record, f.provider.Key.Sign(nil, f.claims(nil)))
		if err != nil || token.WorkloadsOnly != want {
			t.Errorf("endpoint %v: WorkloadsOnly = %t (err %v), want %t", endpoint, token.WorkloadsOnly, err, want)
		}
	}
}

func TestIssuerOfSecurityEventsMayHaveItsOwnSigningKeys(t *testing.T) {
	const signals = "/.well-known/ssf-configuration"
	f := newFixture(t)
	issuer := f.provider.Issuer() + "/tenant"
	other := newECKey(t, "events", elliptic.P256(), jose.ES256)
	f.record.EventIssuer = issuer
	verify := func(key oauthtest.Key, want error) {
		t.Helper()
		// Use a new verifier for each check, so that no signing keys are cached from the previous check.
		f.Issuers = New(Config{Logger: f.log, Now: f.time})
		raw := key.Sign(map[string]any{"typ": "secevent+jwt"}, f.claims(map[string]any{"iss": issuer, "exp": nil}))
		token, err := f.VerifyEvent(t.Context(), f.record, raw)
		if !errors.Is(err, want) {
			t.Fatalf("event signed by %s: %v, want %v", key.ID, err, want)
		}
		if key.ID == other.ID && !slices.Equal(token.CriticalMembers, []string{"tenant"}) {
			t.Errorf("critical members %q, want [tenant]", token.CriticalMembers)
		}
	}
	// The issuer of security events publishes no metadata yet, so events must be verified with the identity provider's own keys.
	verify(f.provider.Key, nil)
	f.provider.Put(signals+"/tenant", http.HandlerFunc(down))
	// The event issuer's metadata cannot be fetched and might name other keys, so the verifier must not fall back to the provider's keys.
	verify(f.provider.Key, ErrUnavailable)
	f.provider.Put("/event-keys", jose.JSONWebKeySet{Keys: []jose.JSONWebKey{other.Public()}})
	f.provider.Put(signals+"/tenant", map[string]any{
		"issuer": issuer, "jwks_uri": f.provider.Issuer() + "/event-keys", "critical_subject_members": []string{"tenant"},
	})
	verify(other, nil)
	verify(f.provider.Key, ErrToken)
	// The key that signs security events must not be accepted for access tokens.
	f.want(other, ErrToken)
}
