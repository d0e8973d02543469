package vault

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// tokenServer fakes Vault's token API in memory, so that tests can use virtual time. Its token has a TTL of one hour.
type tokenServer struct {
	expires, maxExpires time.Time
	renewable           bool
	sealed              atomic.Bool
}

func (s *tokenServer) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch {
	case s.sealed.Load():
		http.Error(w, `{"errors":["Vault is sealed"]}`, http.StatusServiceUnavailable)
	case !time.Now().Before(s.expires):
		http.Error(w, `{"errors":["permission denied","invalid token"]}`, http.StatusForbidden)
	case r.URL.Path == "/v1/auth/token/lookup-self":
		fmt.Fprintf(w, `{"data":{"ttl":%d,"creation_ttl":3600,"renewable":%t}}`, int(time.Until(s.expires).Seconds()), s.renewable)
	case r.URL.Path == "/v1/auth/token/renew-self" && r.Method == http.MethodPost && s.renewable:
		s.expires = time.Now().Add(min(time.Hour, time.Until(s.maxExpires)))
		fmt.Fprintf(w, `{"auth":{"client_token":"t","lease_duration":%d}}`, int(time.Until(s.expires).Seconds()))
	}
	return w.Result(), nil
}

func TestKeepTokenRenewsTheVaultTokenAndReportsItsHealth(t *testing.T) {
	type step struct {
		after   time.Duration
		sealed  bool
		want    health.State
		message string
	}
	for name, c := range map[string]struct {
		renewable bool
		steps     []step
	}{
		"renewed up to its maximum of 10 hours": {true, []step{
			{after: 5 * time.Hour, want: health.OK},
			{after: time.Minute, sealed: true, want: health.Failing, message: "Vault is sealed"},
			{after: time.Minute, want: health.OK},
			{after: 4*time.Hour + 45*time.Minute, want: health.Warning, message: "cannot be renewed"},
			{after: time.Hour, want: health.Failing, message: "invalid token"},
		}},
		"not renewable": {false, []step{
			{after: 30 * time.Minute, want: health.OK},
			{after: 20 * time.Minute, want: health.Warning, message: "VAULT_TOKEN expires in"},
			{after: 20 * time.Minute, want: health.Failing, message: "has expired"},
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &tokenServer{expires: time.Now().Add(time.Hour), maxExpires: time.Now().Add(10 * time.Hour), renewable: c.renewable}
			client, conditions := New(env{"VAULT_ADDR": "https://vault.example", "VAULT_TOKEN": "t"}.get), health.New(slog.New(slog.DiscardHandler))
			client.http.Transport = server
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go client.KeepToken(ctx, conditions, nil)
			for i, s := range c.steps {
				server.sealed.Store(s.sealed)
				time.Sleep(s.after)
				synctest.Wait()
				if got := conditions.Conditions()[0]; got.State != s.want || !strings.Contains(got.Message, s.message) {
					t.Errorf("%s, step %d: got %+v, want %s with %q", name, i, got, s.want, s.message)
				}
			}
		})
	}
}

func TestMissingVaultAddressIsAHealthProblemOnlyIfVaultIsNeeded(t *testing.T) {
	conditions, needed := health.New(slog.New(slog.DiscardHandler)), false
	New(env{}.get).KeepToken(t.Context(), conditions, func() bool { return needed })
	if got := conditions.Conditions(); len(got) != 0 {
		t.Errorf("got %v, want no condition", got)
	}
	needed = true
	if got := conditions.Conditions(); len(got) != 1 || !strings.Contains(got[0].Message, "VAULT_ADDR is not set") {
		t.Errorf("got %v, want a condition about VAULT_ADDR", got)
	}
}
