package credential

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (f *fixture) setUpSharedAccount(a *authority) *raftfsm.Upstream {
	u := *f.setUpAccounts(a)
	u.SharedAccount = true
	return f.putOAuthCRM(u)
}

// share runs the flow in which ann connects the shared account, and returns the account that is stored afterwards, or nil.
func (f *fixture) share() (*raftfsm.Credential, error) {
	f.t.Helper()
	to, err := f.Connect(f.t.Context(), ConnectRequest{User: ann, Upstream: "crm", Shared: true})
	if err != nil {
		f.t.Fatal(err)
	}
	err = f.finish(f.takeFlow(to))
	c, _ := f.store.Read().SharedAccount("crm")
	return c, err
}

func TestSharedAccountIsNotConnectedWithoutItsAuditRecord(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	f.setUpSharedAccount(a)
	full := errors.New("the disk is full")
	f.recordSharing = func(context.Context, string, string) error { return full }
	if c, err := f.share(); c != nil || !errors.Is(err, full) {
		t.Errorf("got the account %+v (err %v), want none and the audit log's error", c, err)
	}
	if left, revoked := f.outbox.Entries(), a.revokedTokens(); len(left) > 0 || !slices.Equal(revoked, []string{"refresh-1"}) {
		t.Errorf("the outbox holds %v and %v are revoked, want an empty outbox and the new token revoked", left, revoked)
	}
}

func TestReconnectingWithoutARefreshTokenNeitherLosesNorMixesASharedAccount(t *testing.T) {
	answer := func(access, subject, more string) http.HandlerFunc {
		if subject != "" {
			more += `,"id_token":"` + idTokenOf(subject) + `"`
		}
		return func(w http.ResponseWriter, _ *http.Request) { grant(w, access, `,"expires_in":3600`+more) }
	}
	for name, c := range map[string]struct {
		first, second string // the subjects of the ID tokens
		meanwhile     func(*fixture, *raftfsm.Credential)
		wantAccess    string
		isRefreshable bool
	}{
		"no account is named":    {wantAccess: "old", isRefreshable: true},
		"only one is named":      {first: "robot", wantAccess: "old", isRefreshable: true},
		"the same account":       {first: "robot", second: "robot", wantAccess: "new", isRefreshable: true},
		"another account":        {first: "ann", second: "robot", wantAccess: "new"},
		"a refresh is in flight": {first: "robot", second: "robot", meanwhile: underWay, wantAccess: "old", isRefreshable: true},
		"the token may be spent": {meanwhile: recovered, wantAccess: "new"},
	} {
		t.Run(name, func(t *testing.T) {
			f, a := newFixture(t), newAuthority(t)
			u := f.setUpSharedAccount(a)
			a.setTokenHandler(answer("old", c.first, `,"refresh_token":"first"`))
			before, err := f.share()
			if err != nil {
				t.Fatal(err)
			}
			if c.meanwhile != nil {
				c.meanwhile(f, before)
			}
			a.setTokenHandler(answer("new", c.second, ""))
			after, err := f.share()
			if want := c.wantAccess == "old"; errors.Is(err, ErrAccountKept) != want {
				t.Errorf("reconnecting returned %v, want ErrAccountKept: %v", err, want)
			}
			f.checkToken(u, c.wantAccess)
			if got := len(after.RefreshHash) > 0; got != c.isRefreshable || len(a.revokedTokens()) > 0 {
				t.Errorf("the account has a refresh token: %v, and %v are revoked; want %v and none", got, a.revokedTokens(), c.isRefreshable)
			}
		})
	}
}

func TestSharedAccountThatExpiresInAnOutageIsReportedAndItsTokenNotSent(t *testing.T) {
	f, a := newFixture(t), newAuthority(t)
	u := f.setUpSharedAccount(a)
	c, err := f.share()
	if err != nil {
		t.Fatal(err)
	}
	for _, status := range []int{http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout} {
		a.setTokenHandler(respondWith(status, ""))
		if failure := (endpoint{f.Manager}).Probe(t.Context(), c); failure == nil || !failure.Unavailable {
			t.Errorf("a probe with status %d gave %+v, want an unavailable server", status, failure)
		}
	}
	f.apply(&raftfsm.RequestRefresh{Time: 1, Credential: c.ID, Generation: c.Generation})
	f.clock.Store(int64(2 * time.Hour))
	if _, err := f.Credential(t.Context(), u, ""); err == nil || !strings.Contains(err.Error(), "the account stays connected") {
		t.Errorf("a call got %v, want to hear that the account stays connected", err)
	}
	if got := SharedAccountCondition(f.store.Read(), u, f.now()); got.State != health.Failing || !strings.Contains(got.Message, "waits") {
		t.Errorf("the condition is %+v, want a refresh that waits", got)
	}
}
