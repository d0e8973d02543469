package identity

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	ann       = "corp#ann"
	annSignIn = "@corp:user/" + ann
)

// hour returns the time n hours after the start of a test, in Unix milliseconds.
func hour(n int64) int64 { return 1_800_000_000_000 + n*time.Hour.Milliseconds() }

// signIn records that the user ann signed in at the given time. If withRefreshToken is set, it also stores a refresh token for her.
func (s *store) signIn(now int64, withRefreshToken bool) {
	s.signInWithScope(now, withRefreshToken, raftfsm.ScopeOffline)
}

func (s *store) signInWithScope(now int64, withRefreshToken bool, scope string) {
	flow, hash := rand.Text(), sha256.Sum256([]byte("refresh token"))
	s.do(&raftfsm.PutFlow{
		Time: now, Flow: raftfsm.Flow{ID: flow, Kind: raftfsm.FlowLogin, IdP: "corp", Issuer: "https://corp", ExpireTime: now + 1},
		Sealed: []byte("verifier"),
	})
	s.do(&raftfsm.TakeFlow{Time: now, ID: flow, Attempt: raftfsm.Attempt{ID: flow, Node: "n"}})
	session := &raftfsm.PutSession{
		Time: now, Flow: flow, Attempt: flow, User: raftfsm.User{ID: ann, IdP: "corp", Subject: "ann", LoginTime: now},
		Session: raftfsm.Session{ID: flow, Hash: sha256.Sum256([]byte(flow)), User: ann, IdleTime: now + 1e9, ExpireTime: now + 1e9},
	}
	if withRefreshToken {
		session.IdentityTokens, session.RefreshToken = []byte("tokens"), []byte("refresh token")
		session.Identity = &raftfsm.Credential{
			ID: annSignIn, Upstream: "@corp", Subject: raftfsm.UserSubject(ann), State: raftfsm.CredentialActive,
			Generation: s.Read().NextGeneration(annSignIn), Scope: scope, RefreshHash: hash[:], RefreshTime: now,
		}
	}
	s.do(session)
}

// refreshSignIn records an attempt to refresh the user ann's tokens at the identity provider, with the given outcome.
func (s *store) refreshSignIn(now int64, outcome raftfsm.RefreshOutcome) {
	c, _ := s.Read().Credential(annSignIn)
	done := &raftfsm.CompleteRefresh{Time: now, Credential: c.ID, Attempt: rand.Text(), Outcome: outcome, NextTime: now + 1}
	if outcome == raftfsm.RefreshRenewed {
		done.Renewed = &raftfsm.Renewed{
			Generation: c.Generation + 1, Identity: []byte("tokens"), RefreshToken: []byte("refresh token"), RefreshHash: c.RefreshHash,
			Scope: c.Scope,
		}
	}
	s.do(&raftfsm.BeginRefresh{Time: now, Credential: c.ID, Generation: c.Generation, Attempt: done.Attempt, Node: "n", Deadline: now + 1})
	s.do(done)
}

// rollBack simulates the recovery of a cluster that was started from an old disk snapshot.
func (s *store) rollBack(now int64) {
	merged, err := raftfsm.MergeRolledBack(s.State, true, now)
	if err != nil {
		s.t.Fatal(err)
	}
	var snapshot bytes.Buffer
	if err := cmp.Or(merged.Write(&snapshot), s.Restore(&snapshot)); err != nil {
		s.t.Fatal(err)
	}
	s.next = s.Applied()
}

func TestAgentsPauseADayAfterTheLastConfirmation(t *testing.T) {
	type step func(*store)
	signIn := func(at int64, withRefreshToken bool) step {
		return func(s *store) { s.signIn(hour(at), withRefreshToken) }
	}
	refresh := func(at int64, outcome raftfsm.RefreshOutcome) step {
		return func(s *store) { s.refreshSignIn(hour(at), outcome) }
	}
	upgrade := func(at int64) step {
		return func(s *store) { s.do(&raftfsm.StartSignInChecks{Time: hour(at), Provider: "corp"}) }
	}
	restore := func(at int64) step {
		return func(s *store) { s.rollBack(hour(at)) }
	}
	// oldGoogleSignIn stores a Google sign-in without its OAuth scope, as older versions of the gateway did (before feature level 9).
	oldGoogleSignIn := func(s *store) { s.signInWithScope(hour(0), true, "") }
	google := raftfsm.IdentityProvider{AuthorizeParams: map[string]string{"access_type": "offline"}}
	scim := raftfsm.IdentityProvider{ProvisioningHash: make([]byte, 32)}
	withAudience := raftfsm.IdentityProvider{EventAudiences: []string{gateway}}
	withIssuer := raftfsm.IdentityProvider{EventIssuer: "https://events"}
	provision := func(s *store) {
		s.do(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "ann", User: ann, Active: true}})
	}
	const rejected, unknown, failed, renewed = raftfsm.RefreshExpired, raftfsm.RefreshUncertain, raftfsm.RefreshKept, raftfsm.RefreshRenewed
	for name, c := range map[string]struct {
		provider raftfsm.IdentityProvider
		// steps are the events to simulate. Before them, the user always signs in at hour 0 and gets a refresh token.
		steps []step
		// pausedAt is the hour from which agents may no longer call on the user's behalf, or 0 if that never happens.
		pausedAt int64
	}{
		"the sign-in expires":    {steps: []step{upgrade(0), refresh(1, renewed), refresh(2, rejected)}, pausedAt: 25},
		"HTTP 500":               {steps: []step{upgrade(0), refresh(1, renewed), refresh(2, unknown)}, pausedAt: 25},
		"repeated failures":      {steps: []step{upgrade(0), refresh(1, failed), refresh(22, failed)}, pausedAt: 24},
		"no check was attempted": {steps: []step{upgrade(0)}, pausedAt: 24},
		"a later check succeeds": {steps: []step{upgrade(0), refresh(1, failed), refresh(30, renewed)}, pausedAt: 54},
		"a new sign-in":          {steps: []step{upgrade(0), refresh(1, rejected), signIn(30, true)}, pausedAt: 54},

		"a new sign-in without a refresh token": {steps: []step{upgrade(0), refresh(1, rejected), signIn(30, false)}},
		"the earlier refresh token is kept":     {steps: []step{upgrade(0), signIn(2, false), refresh(3, rejected)}, pausedAt: 26},

		"before the upgrade":         {steps: []step{refresh(1, unknown)}},
		"the day starts at upgrade":  {steps: []step{refresh(1, unknown), upgrade(100)}, pausedAt: 124},
		"the upgrade lifts no pause": {steps: []step{refresh(1, rejected), upgrade(100)}, pausedAt: 25},

		"SCIM manages the user":       {steps: []step{upgrade(0), provision}, provider: scim},
		"SCIM manages only others":    {steps: []step{upgrade(0)}, provider: scim, pausedAt: 24},
		"SCIM has been turned off":    {steps: []step{upgrade(0), provision}, pausedAt: 24},
		"events with an own audience": {steps: []step{upgrade(0)}, provider: withAudience, pausedAt: 24},
		"events with an own issuer":   {steps: []step{upgrade(0)}, provider: withIssuer, pausedAt: 24},

		"the day starts at a restore": {steps: []step{upgrade(0), restore(50)}, pausedAt: 74},
		"a restore lifts no pause":    {steps: []step{upgrade(0), refresh(1, rejected), restore(50)}, pausedAt: 24},
		"nor one after failures":      {steps: []step{upgrade(0), refresh(1, failed), restore(50)}, pausedAt: 24},
		"SCIM's user is restored":     {steps: []step{upgrade(0), provision, restore(50)}, provider: scim, pausedAt: 74},
		"restored twice":              {steps: []step{upgrade(0), provision, restore(50), restore(60)}, provider: scim, pausedAt: 74},
		"restored, then provisioned":  {steps: []step{upgrade(0), provision, restore(50), provision}, provider: scim},
		"restored, then refreshed":    {steps: []step{upgrade(0), provision, restore(50), refresh(51, renewed)}, provider: scim},
		"restored, then signed in":    {steps: []step{upgrade(0), provision, restore(50), signIn(51, true)}, provider: scim},

		"Google, before the upgrade": {steps: []step{oldGoogleSignIn, refresh(1, rejected)}, provider: google},
		"Google, after the upgrade":  {steps: []step{oldGoogleSignIn, refresh(1, rejected), upgrade(100)}, provider: google, pausedAt: 124},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			c.provider.Name, c.provider.Issuer = "corp", "https://corp"
			s.do(&raftfsm.PutIdentityProvider{Provider: c.provider})
			s.signIn(hour(0), true)
			for _, step := range c.steps {
				step(s)
			}
			// A user's agents are paused 24 hours after the provider last confirmed the user. Saving the provider again
			// must not restart that period.
			s.do(&raftfsm.PutIdentityProvider{Provider: c.provider})
			header, a := s.issueFor("t", ann), New(Config{State: s})
			limit := cmp.Or(c.pausedAt, 1000)
			for at, want := range map[int64]bool{limit - 1: false, limit: c.pausedAt != 0} {
				a.now = func() time.Time { return time.UnixMilli(hour(at)) }
				if got, err := a.Authenticate(t.Context(), header, "/mcp/x"); err != nil || got.Paused != want {
					t.Errorf("at hour %d, paused is %t (error %v), want %t", at, got.Paused, err, want)
				}
			}
		})
	}
}

func TestOperatorsAreWarnedIfDepartedUsersCannotBeDetected(t *testing.T) {
	offline, google := []string{raftfsm.ScopeOffline}, map[string]string{"access_type": "offline"}
	for name, c := range map[string]struct {
		provider     raftfsm.IdentityProvider
		refreshToken bool
		want         string
	}{
		"no signal":        {provider: raftfsm.IdentityProvider{Scopes: []string{"profile"}}, want: "sign in daily: add offline_access"},
		"by default":       {refreshToken: true},
		"refused":          {want: "no refresh token for 1 of 1 users"},
		"offline_access":   {provider: raftfsm.IdentityProvider{Scopes: offline}, refreshToken: true},
		"Google":           {provider: raftfsm.IdentityProvider{AuthorizeParams: google}, refreshToken: true},
		"no refresh token": {provider: raftfsm.IdentityProvider{Scopes: offline}, want: "no refresh token for 1 of 1 users"},
		"SCIM, no account": {provider: raftfsm.IdentityProvider{ProvisioningHash: make([]byte, 32)}, want: "neither a SCIM account"},
		"SCIM and refresh": {provider: raftfsm.IdentityProvider{ProvisioningHash: make([]byte, 32), Scopes: offline}, refreshToken: true},
		"events":           {provider: raftfsm.IdentityProvider{EventIssuer: "https://events"}, want: "sign in daily"},
		"logouts":          {provider: raftfsm.IdentityProvider{LogoutEndsUser: true}, want: "sign in daily"},
		"workloads only":   {provider: raftfsm.IdentityProvider{Keys: []byte("{}")}},
	} {
		s := newStore(t)
		c.provider.Name = "corp"
		c.provider.Issuer = "https://corp"
		c.provider.ClientID = "sallyport"
		s.do(&raftfsm.PutIdentityProvider{Provider: c.provider})
		s.signIn(hour(0), c.refreshToken)
		got := strings.Join(LeaverWarnings(s.Read(), &c.provider), "\n")
		if !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: got the warning %q, want %q", name, got, c.want)
		}
	}
}

func TestSignInCountsAsLostWhileItsUserHasAccessWithoutChecks(t *testing.T) {
	for _, c := range []struct {
		outcome raftfsm.RefreshOutcome
		at      int64
		want    int
	}{
		{raftfsm.RefreshRenewed, 4, 0},
		{raftfsm.RefreshKept, 1, 0},
		{raftfsm.RefreshKept, 3, 1},
		{raftfsm.RefreshExpired, 1, 1},
		{raftfsm.RefreshUncertain, 1, 1},
		{raftfsm.RefreshUncertain, 24, 0},
	} {
		s := newStore(t)
		p := raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp"}
		s.do(&raftfsm.PutIdentityProvider{Provider: p})
		s.do(&raftfsm.StartSignInChecks{Time: hour(0), Provider: "corp"})
		s.signIn(hour(0), true)
		s.refreshSignIn(hour(1), c.outcome)
		if got := CountLostSignIns(s.Read(), &p, time.UnixMilli(hour(c.at))); got != c.want {
			t.Errorf("at hour %d after the outcome %s, %d sign-ins are lost, want %d", c.at, c.outcome, got, c.want)
		}
	}
}
