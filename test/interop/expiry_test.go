//go:build interop

package interop

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// Each access token expires during a call, and the call must still reach the upstream only once. An access token normally lasts at least a
// minute, but never outlives its client secret. So the test uses secrets that expire after 7 seconds.
func TestTypeScriptCallsRunOnceAcrossExpiries(t *testing.T) {
	t.Parallel()
	const clients, rounds, lifetime = 2, 3, 7 * time.Second
	n := startNode(t, startEcho(t))
	idp := oauthtest.NewProvider(t, n.url+"/callback")
	n.apply(t, fmt.Sprintf(withIdentityProvider, n.url, idp.Issuer(), oauthtest.ClientID, oauthtest.ClientSecret, idp.CA()))
	b := startBank(t, n, func() { time.Sleep(lifetime + time.Second) })
	secrets := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		secret, err := n.try(t, "token", "issue", "--agent", "ConformanceAgent", "--ttl", lifetime.String())
		if err != nil {
			t.Error(err)
		}
		_, _ = io.WriteString(w, strings.TrimSpace(secret))
	}))
	defer secrets.Close()

	printed, err := run(t, n.trusting(), "node", "expiry.mjs", n.url+"/mcp/bank", secrets.URL, fmt.Sprint(rounds))
	if want := strings.Repeat("paid\n", clients*rounds); err != nil || printed != want {
		t.Errorf("the clients got %q (err %v), want %q", printed, err, want)
	}
	b.wantEachOnce(t, clients*rounds)
}
