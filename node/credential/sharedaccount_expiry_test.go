package credential

import (
	"crypto/rand"
	"crypto/sha256"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// agingAccounts is a cluster in virtual time, which begins on 1 January 2000. It writes the commands itself and sends no request.
type agingAccounts struct {
	*statetest.State
	t *testing.T
}

func (a agingAccounts) newToken() (sealed, hash []byte) {
	token := rand.Text()
	sealed, err := a.Control.Seal(crypto.SecretString(token), crypto.Binding{Kind: "test", ID: "token", Generation: 1})
	if err != nil {
		a.t.Fatal(err)
	}
	sum := sha256.Sum256([]byte(token))
	return sealed, sum[:]
}

func (a agingAccounts) connect(name string) {
	u, _ := a.Read().Upstream(name)
	now, flow, id := time.Now().UnixMilli(), rand.Text(), u.CredentialFor(ann)
	sealed, hash := a.newToken()
	a.Must(
		&raftfsm.PutFlow{Time: now, Sealed: sealed, Flow: raftfsm.Flow{
			ID: flow, Kind: raftfsm.FlowConnect, User: ann, Upstream: name, UpstreamIndex: u.BindingIndex, Issuer: u.Issuer, ClientID: "me",
			Shared: true, ExpireTime: now + 1,
		}},
		&raftfsm.TakeFlow{Time: now, ID: flow, Attempt: raftfsm.Attempt{ID: flow, Node: "n1"}},
		&raftfsm.ConnectCredential{Time: now, Flow: flow, Attempt: flow, RefreshToken: sealed, Credential: raftfsm.Credential{
			ID: id, Upstream: name, Subject: raftfsm.SubjectAccount, Grant: u.Grant, State: raftfsm.CredentialActive,
			Generation: a.Read().NextGeneration(id), Sealed: map[string][]byte{"eu": []byte("access")}, RefreshHash: hash,
		}},
	)
}

func (a agingAccounts) refresh(name string, outcome raftfsm.RefreshOutcome) {
	c, _ := a.Read().SharedAccount(name)
	now, attempt := time.Now().UnixMilli(), rand.Text()
	done := &raftfsm.CompleteRefresh{Time: now, Credential: c.ID, Attempt: attempt, Outcome: outcome}
	if outcome == raftfsm.RefreshRenewed {
		sealed, hash := a.newToken()
		done.Renewed = &raftfsm.Renewed{Generation: c.Generation + 1, Sealed: c.Sealed, RefreshToken: sealed, RefreshHash: hash}
	}
	a.Must(&raftfsm.BeginRefresh{Time: now, Credential: c.ID, Generation: c.Generation, Attempt: attempt, Node: "n1", Deadline: now + 1}, done)
}

// condition returns what doctor would show for an upstream's credential.
func (a agingAccounts) condition(name string) health.Condition {
	u, _ := a.Read().Upstream(name)
	return credentialConditions(a.Read(), u, userCounts{usable: 1}, time.Now())[0]
}

func TestSharedAccountWarnsAWeekBeforeItsProvidersAgeLimit(t *testing.T) {
	const sentry, ok, warning = "https://mcp.sentry.dev", health.OK, health.Warning
	reconnect := func(a agingAccounts) { a.connect("bot") }
	refuse := func(a agingAccounts) { a.refresh("bot", raftfsm.RefreshEnded) }
	upgrade := func(a agingAccounts) { a.RaiseLevel() }
	type step struct {
		day  int // the accounts are refreshed daily until then
		do   func(agingAccounts)
		want health.State
		says string
	}
	for name, c := range map[string]struct {
		issuer string
		isHeld bool // below the level of FeatureAccountExpiry
		steps  []step
	}{
		"connected again in time": {issuer: sentry, steps: []step{
			{22, nil, ok, ""},
			{23, nil, warning, "the shared account of bot expires at 2000-01-31T00:00:00Z, because its provider ends a grant 30 days after"},
			{25, reconnect, ok, ""},
			{47, nil, ok, ""},
			{48, nil, warning, "expires at 2000-02-25"},
		}},
		"left to expire": {issuer: sentry, steps: []step{
			{30, nil, warning, "expires at 2000-01-31"},
			{30, refuse, health.Failing, "must reconnect"},
			{30, reconnect, ok, ""},
			{40, nil, ok, ""},
		}},
		"refreshed beyond the limit": {issuer: sentry, steps: []step{{31, nil, ok, ""}}},
		"at Atlassian": {issuer: "https://auth.atlassian.com", steps: []step{
			{357, nil, ok, ""},
			{358, nil, warning, "expires at 2000-12-31"},
		}},
		"connected by the previous release": {issuer: sentry, isHeld: true, steps: []step{
			{10, reconnect, ok, ""},
			{15, upgrade, ok, ""},
			{23, nil, warning, "may expire at any time after 2000-01-31"},
			{35, nil, warning, "did not record"},
			{36, reconnect, ok, ""},
		}},
		"during an upgrade": {issuer: sentry, isHeld: true, steps: []step{{29, nil, ok, ""}, {29, upgrade, warning, "may expire"}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				level := raftfsm.Level
				if c.isHeld {
					level = raftfsm.FeatureAccountExpiry.Level() - 1
				}
				a := agingAccounts{statetest.NewAt(t, level, publicBase), t}
				a.Must(
					&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", ClientID: "me"}},
					&raftfsm.PutUser{User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann"}},
				)
				for name, issuer := range map[string]string{"bot": c.issuer, "other": "https://login.example"} {
					a.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
						Name: name, URL: "https://mcp.example", Grant: raftfsm.GrantAuthorizationCode, Issuer: issuer, ClientID: "me", SharedAccount: true,
					}})
					a.connect(name)
				}
				day := 0
				for _, s := range c.steps {
					for ; day < s.day; day++ {
						time.Sleep(24 * time.Hour)
						a.refresh("bot", raftfsm.RefreshRenewed)
						a.refresh("other", raftfsm.RefreshRenewed)
					}
					if s.do != nil {
						s.do(a)
					}
					got := a.condition("bot")
					hasRemedy := strings.HasSuffix(got.Remedy, publicBase+"/connect/bot")
					if got.State != s.want || !strings.Contains(got.Message, s.says) || hasRemedy != got.NeedsAttention() {
						t.Errorf("on day %d the condition is %+v, want %s with %q", day, got, s.want, s.says)
					}
					if got := a.condition("other"); got.State != ok {
						t.Errorf("on day %d the other server's condition is %+v, want ok", day, got)
					}
				}
			})
		})
	}
}
