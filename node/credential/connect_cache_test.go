package credential

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestConnectingAccountsReusesRecentlyDiscoveredOAuthMetadata(t *testing.T) {
	const bob = "corp#bob"
	for name, c := range map[string]struct {
		wasDown bool // the authorization server was down while the user ann connected her account
		edit    func(*fixture, raftfsm.Upstream)
		after   time.Duration
		user    string
		want    string
	}{
		"a colleague":      {user: bob, want: "old"},
		"a second attempt": {user: ann, want: "new"},
		"later":            {user: bob, after: targetLifetime, want: "new"},
		"after an outage":  {user: bob, wasDown: true, want: "new"},
		"after an edit": {user: bob, want: "new", edit: func(f *fixture, u raftfsm.Upstream) {
			u.ClientID = "other"
			f.putOAuthCRM(u)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var isRedeployed atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				scope := "old"
				if isRedeployed.Load() {
					scope = "new"
				} else if c.wasDown {
					w.WriteHeader(http.StatusServiceUnavailable)
					return
				}
				w.Header().Set("WWW-Authenticate", fmt.Sprintf("Bearer scope=%q", scope))
				w.WriteHeader(http.StatusUnauthorized)
			}))
			defer server.Close()
			f, a, began := newFixture(t), newAuthority(t), time.Now()
			f.now = func() time.Time { return began.Add(time.Duration(f.clock.Load())) }
			f.setUpAccounts(a)
			u := raftfsm.Upstream{URL: server.URL + "/mcp", Issuer: a.URL, ClientID: "me"}
			f.putOAuthCRM(u)
			must(f.Connect(t.Context(), ConnectRequest{User: ann, Upstream: "crm", Question: Question{Scopes: []string{"only-for-ann"}}}))

			isRedeployed.Store(true)
			f.clock.Add(int64(c.after))
			if c.edit != nil {
				c.edit(f, u)
			}
			if got := must(f.Describe(t.Context(), c.user, "crm")).Scopes; !slices.Equal(got, []string{c.want}) {
				t.Errorf("the next connection asks for the scopes %q, want %q", got, c.want)
			}
		})
	}
}
