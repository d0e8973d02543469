package assertion

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCallerWithAnExpiredTokenGetsIdentityAssertionsOnlyForExternalChecks(t *testing.T) {
	f := newFixture(t)
	f.state.Must(&raftfsm.PutCheck{Check: raftfsm.Check{Name: "scan"}})
	f.issuer.CallGrace = time.Hour
	f.issuer.Authenticate = func(_ context.Context, _ http.Header, _ string, grace time.Duration) (identity.Caller, error) {
		if grace < time.Hour {
			return identity.Caller{}, identity.ErrExpired
		}
		return f.caller, nil
	}
	for to, want := range map[string]error{"sallyport:check:scan": nil, audience: identity.ErrExpired} {
		_, err := f.issuer.Issue(t.Context(), cluster.Peer{ID: "n1", Role: "edge"}, Request{Call: validCall(), Audience: to})
		if !errors.Is(err, want) {
			t.Errorf("the assertion for %s: got %v, want %v", to, err, want)
		}
	}
}

func TestCallWhoseTokenHasExpiredRenewsItsIdentityAssertionWithTheCallersNewerToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		if _, err := f.get(); err != nil {
			t.Fatal(err)
		}
		expired := f.caller
		expired.Expires = time.Now()
		time.Sleep(lifetime)
		u, _ := f.state.Read().Upstream("crm")
		call := identity.ForwardedCall{Upstream: "crm", Header: http.Header{"Authorization": {"Bearer expired"}}}
		if _, err := f.cache.Get(t.Context(), RecipientOf(u), expired, call); err != nil {
			t.Errorf("got %v, want an assertion", err)
		}
	})
}
