package issuer

import (
	"errors"
	"log/slog"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// fixture is a token verifier with one fake identity provider, and a clock that tests advance.
type fixture struct {
	*Issuers
	t        *testing.T
	provider *oauthtest.Provider
	record   *raftfsm.IdentityProvider
	// clock is the fake current time, in Unix seconds.
	clock atomic.Int64
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{t: t, provider: oauthtest.NewProvider(t, "")}
	f.record = &raftfsm.IdentityProvider{Name: "corp", Issuer: f.provider.Issuer(), ClientID: oauthtest.ClientID, CACert: f.provider.CA()}
	f.clock.Store(time.Date(2026, 12, 1, 8, 0, 0, 0, time.UTC).Unix())
	f.Issuers = New(Config{Logger: slog.New(slog.DiscardHandler), Now: f.time})
	return f
}

func (f *fixture) time() time.Time { return time.Unix(f.clock.Load(), 0) }

func (f *fixture) pass(d time.Duration) { f.clock.Add(int64(d / time.Second)) }

// claims returns the claims of a valid access token, overridden by the map changes. A nil value in that map removes the claim.
func (f *fixture) claims(changes map[string]any) map[string]any {
	claims := map[string]any{
		"iss": f.provider.Issuer(), "sub": "alice", "aud": "https://gateway.example", "jti": "j1", "iat": f.clock.Load(),
		"exp": f.clock.Load() + 48*3600,
	}
	maps.Copy(claims, changes)
	maps.DeleteFunc(claims, func(_ string, v any) bool { return v == nil })
	return claims
}

func (f *fixture) verify(raw string) error {
	f.t.Helper()
	_, err := f.Verify(f.t.Context(), f.record, raw)
	return err
}

// want verifies a token with valid claims that is signed with key, and expects the given error.
func (f *fixture) want(key oauthtest.Key, want error) {
	f.t.Helper()
	if err := f.verify(key.Sign(nil, f.claims(nil))); !errors.Is(err, want) {
		f.t.Fatalf("verify a token of key %s: %v, want %v", key.ID, err, want)
	}
}

func (f *fixture) wantFetches(want int) {
	f.t.Helper()
	if got := f.provider.Requests(oauthtest.Keys); got != want {
		f.t.Fatalf("the keys were fetched %d times, want %d", got, want)
	}
}

// settle waits until any running fetch of the provider's keys has finished.
func (f *fixture) settle() {
	f.t.Helper()
	s, err := f.source(f.record, f.record.Issuer)
	if err != nil {
		f.t.Fatal(err)
	}
	s.mu.Lock()
	flight := s.fetchDone
	s.mu.Unlock()
	if flight != nil {
		<-flight
	}
}
