package credential

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	issuedToken = `{"access_token":"issued","token_type":"Bearer"}`
	annRefused  = `{"error":"invalid_grant","error_description":"ann@corp.example is disabled"}`
)

// exchanging is a fixture for a node that exchanges users' sign-in tokens for access tokens of the upstream "crm".
type exchanging struct {
	*fixture
	servers  *bothServers
	upstream *raftfsm.Upstream
	health   *Health
}

func newExchanging(t *testing.T, grant raftfsm.Grant) exchanging {
	f, s := newFixture(t), newBothServers(t)
	u := f.putOnBehalfUpstream(s, grant, func(u *raftfsm.Upstream) { u.Audience = "crm" })
	later := time.Now().Add(time.Hour)
	f.signIn(s, "first", IdentityTokens{Access: crypto.SecretString("ann's"), ID: idToken(later)}, "refresh", later)
	return exchanging{f, s, u, NewHealth(f.Manager)}
}

func (x exchanging) answer(status int, body string) {
	x.servers.setTokenHandler(func(url.Values) (int, string) { return status, body })
}

func (x exchanging) present(times, users int) {
	for i := range times {
		user := &raftfsm.User{ID: fmt.Sprint("corp#", i%users), IdP: "corp"}
		_, _ = x.ExchangePresented(x.t.Context(), x.upstream, user, crypto.SecretString("presented"))
	}
}

// wantStreak checks the state of the health warning about consecutive failed token exchanges. If want is empty, there must be no warning.
func (x exchanging) wantStreak(when string, want health.State) {
	x.t.Helper()
	var got health.Condition
	for _, c := range x.health.Conditions() {
		if c.Kind == health.TokenEndpoint && strings.Contains(c.Message, "the last with") {
			got = c
		}
	}
	if got.State != want || strings.Contains(got.Message, "ann@") {
		x.t.Errorf("%s, the condition is %+v, want the state %q and no user's name", when, got, want)
	}
}

func TestTokenExchangesThatFailForAllUsersRaiseAHealthCondition(t *testing.T) {
	for name, c := range map[string]struct {
		status int
		body   string
		users  int
		want   health.State
	}{
		"an outage":                 {http.StatusServiceUnavailable, "", 5, health.Failing},
		"an outage with one user":   {http.StatusBadGateway, "", 1, health.Failing},
		"a rate limit":              {http.StatusTooManyRequests, "", 1, health.Failing},
		"a crash for everybody":     {http.StatusInternalServerError, "", 5, health.Failing},
		"a crash for one user":      {http.StatusInternalServerError, `{"error":"server_error"}`, 1, ""},
		"a refusal for everybody":   {http.StatusBadRequest, annRefused, 5, health.Warning},
		"a refusal for a few users": {http.StatusBadRequest, annRefused, 4, ""},
	} {
		for _, grant := range []raftfsm.Grant{raftfsm.GrantTokenExchange, raftfsm.GrantJWTBearerOBO} {
			t.Run(name+"/"+string(grant), func(t *testing.T) {
				x := newExchanging(t, grant)
				x.answer(c.status, c.body)
				x.present(exchangeStreak-1, c.users)
				x.wantStreak("after a few failures", "")
				x.present(2*exchangeStreak, c.users)
				x.wantStreak("after many failures", c.want)
				x.answer(http.StatusOK, issuedToken)
				x.present(1, 1)
				x.wantStreak("after a success", "")
			})
		}
	}
}

func TestFailedExchangesOfStoredSignInTokensCountTowardsAHealthWarning(t *testing.T) {
	for _, grant := range []raftfsm.Grant{raftfsm.GrantTokenExchange, raftfsm.GrantJWTBearerOBO, raftfsm.GrantIDJAG} {
		t.Run(string(grant), func(t *testing.T) {
			x := newExchanging(t, grant)
			x.answer(http.StatusBadRequest, annRefused)
			for i := range exchangeStreak - 1 {
				x.recordExchange(x.upstream, fmt.Sprint("corp#", i), fmt.Errorf("%w: %w", errSignIn, &tokenclient.Error{
					Outcome: tokenclient.Refused, Status: http.StatusBadRequest, Code: "invalid_grant",
				}))
			}
			x.wantStreak("before the last user", "")
			_ = x.fetch(t.Context(), x.upstream, raftfsm.CredentialID("crm", raftfsm.UserSubject(ann)), 0)
			x.wantStreak("after the last user", health.Warning)
		})
	}
}

func TestTokenExchangeFailureForOneUserDoesNotMarkAWorkingUpstreamAsFailing(t *testing.T) {
	const denied, crashed = `{"error":"access_denied"}`, `{"error":"server_error"}`
	worksHere := func(x exchanging) { x.present(1, 1) }
	workedAtAnotherLeader := func(x exchanging) {
		if err := x.fetch(x.t.Context(), x.upstream, raftfsm.CredentialID("crm", raftfsm.UserSubject(ann)), 0); err != nil {
			x.t.Fatal(err)
		}
		clear(x.exchanges.byUpstream)
	}
	brokeForAnother := func(x exchanging) {
		worksHere(x)
		x.answer(http.StatusInternalServerError, crashed)
		x.present(1, 1)
	}
	for name, c := range map[string]struct {
		before     func(exchanging)
		status     int
		body       string
		isReported bool
	}{
		"a refusal":                   {worksHere, http.StatusForbidden, denied, false},
		"a crash":                     {worksHere, http.StatusInternalServerError, crashed, false},
		"a crash without a code":      {worksHere, http.StatusInternalServerError, "oops", false},
		"a refusal after an election": {workedAtAnotherLeader, http.StatusForbidden, denied, false},
		"a crash after an election":   {workedAtAnotherLeader, http.StatusInternalServerError, crashed, false},
		"a crash for two users":       {brokeForAnother, http.StatusInternalServerError, crashed, true},
		"a proxy's page":              {worksHere, http.StatusOK, "<html>", true},
		"an outage":                   {worksHere, http.StatusBadGateway, "", true},
		"a refused client":            {worksHere, http.StatusUnauthorized, `{"error":"invalid_client"}`, true},
		"no success so far":           {func(exchanging) {}, http.StatusForbidden, denied, true},
	} {
		t.Run(name, func(t *testing.T) {
			x := newExchanging(t, raftfsm.GrantJWTBearerOBO)
			x.answer(http.StatusOK, issuedToken)
			c.before(x)
			x.answer(c.status, c.body)
			err := x.fetch(t.Context(), x.upstream, raftfsm.CredentialID("crm", raftfsm.UserSubject(ann)), 1)
			if failed, ok := errors.AsType[*tokenclient.Error](err); !ok || failed.Status != c.status {
				t.Fatalf("the exchange returned %v, want the server's status %d", err, c.status)
			}
			x.failures.mu.Lock()
			defer x.failures.mu.Unlock()
			if got := len(x.failures.pending) > 0; got != c.isReported {
				t.Errorf("the failure is reported for the whole upstream: %v, want %v", got, c.isReported)
			}
		})
	}
}

func TestHealthWarningAboutFailedTokenExchangesClearsAfterAProbeOrATimeout(t *testing.T) {
	x := newExchanging(t, raftfsm.GrantTokenExchange)
	recheckAfter := func(d time.Duration) {
		x.clock.Add(int64(d))
		x.health.RecheckCredentials(t.Context(), nil)
	}
	x.answer(http.StatusServiceUnavailable, "")
	x.present(exchangeStreak, exchangeStreak)
	recheckAfter(recheckInterval)
	x.wantStreak("while probes fail", health.Failing)

	x.servers.setTokenHandler(func(form url.Values) (int, string) {
		if form.Has("subject_token") {
			return http.StatusServiceUnavailable, ""
		}
		return http.StatusBadRequest, `{"error":"unsupported_grant_type"}`
	})
	recheckAfter(recheckInterval)
	x.wantStreak("after a probe has passed", health.Unknown)

	x.present(1, 1)
	recheckAfter(recheckInterval)
	x.wantStreak("after an exchange has contradicted the probe", health.Failing)
	recheckAfter(exchangeFailureLifetime)
	x.wantStreak("long after the last failure", health.Unknown)

	x.upstream = x.putOnBehalfUpstream(x.servers, raftfsm.GrantTokenExchange, nil)
	x.wantStreak("after an edit", "")
}
