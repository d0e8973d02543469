package refresh

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file checks the schedule of refreshes, where model_test.go checks a single one. The real Refresher keeps accounts for a virtual
// month at a server that ends idle grants, while calls, outages, restarts and an allowance for partitions come at random.

const (
	day = 24 * time.Hour
	// monthStep replaces the leader's polling, which would take millions of rounds.
	monthStep = time.Minute
)

// idleServer ends a grant whose refresh token has not been used for idleLimit. Its access tokens last for accessLife.
type idleServer struct {
	*server
	idleLimit, accessLife time.Duration
	statesLimit           bool
	issuedAt              map[string]time.Time // by refresh token; server.mu protects it
}

func (s idleServer) Refresh(ctx context.Context, c *raftfsm.Credential, token crypto.Secret) (Tokens, *Failure) {
	s.mu.Lock()
	if issued, ok := s.issuedAt[token.ExposeString()]; ok && time.Since(issued) > s.idleLimit {
		delete(s.valid, token.ExposeString())
	}
	s.mu.Unlock()
	got, failure := s.server.Refresh(ctx, c, token)
	got.Expires = time.Now().Add(s.accessLife)
	if s.statesLimit {
		got.RefreshExpires = time.Now().Add(s.idleLimit)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.issuedAt[got.Refresh.ExposeString()] = time.Now()
	return got, failure
}

// monthCase is an authorization server, and what the gateway is told about it.
type monthCase struct {
	idleLimit, accessLife time.Duration
	isStated, isInProfile bool
	keepAlive             time.Duration
	// longestOutage is how long the cluster may be without a leader.
	longestOutage time.Duration
	// mostPerDay bounds the refreshes of an account that nobody uses, in the weeks without an allowance.
	mostPerDay int
}

func TestNoAccountIsLostInAMonth(t *testing.T) {
	for name, c := range map[string]monthCase{
		"a stated limit":        {idleLimit: 8 * time.Hour, isStated: true, longestOutage: 3 * time.Hour, mostPerDay: 8},
		"a long stated limit":   {idleLimit: 90 * day, isStated: true, longestOutage: day, mostPerDay: 2},
		"the profile's limit":   {idleLimit: day, isInProfile: true, longestOutage: 11 * time.Hour, mostPerDay: 3},
		"the operator's choice": {idleLimit: 7 * day, keepAlive: 3 * day, longestOutage: day, mostPerDay: 1},
		"a choice above the stated limit": {
			idleLimit: 8 * time.Hour, isStated: true, keepAlive: day, longestOutage: 3 * time.Hour, mostPerDay: 8,
		},
		"a limit that nobody names": {idleLimit: 4 * time.Hour, accessLife: 4 * time.Hour, longestOutage: 40 * time.Minute, mostPerDay: 9},
		"a limit below the access token's life": {
			idleLimit: 5 * time.Hour, accessLife: day, keepAlive: 4 * time.Hour, longestOutage: 50 * time.Minute, mostPerDay: 8,
		},
	} {
		if c.accessLife == 0 {
			c.accessLife = time.Hour
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { newMonthRun(t, c, uint64(len(name))).run() })
		})
	}
}

// monthRun is one month with two accounts. Calls use that of credentialID, and never the other.
type monthRun struct {
	*world
	monthCase
	random    *rand.Rand
	endpoint  idleServer
	refresher *Refresher
}

func newMonthRun(t *testing.T, c monthCase, seed uint64) *monthRun {
	m := &monthRun{world: newWorld(t), monthCase: c, random: rand.New(rand.NewPCG(seed, 0))}
	m.addAccounts(2)
	if c.isInProfile {
		m.server.profile.IdleLimit = c.idleLimit
	}
	m.endpoint = idleServer{m.server, c.idleLimit, c.accessLife, c.isStated, map[string]time.Time{}}
	m.start()
	m.setAllowance(0)
	// The accounts of the fixture were obtained in 1970, so their first response does not show whether the grant has a fixed end.
	for range 2 {
		m.wake(credentialID)
		m.wake(accountID(1))
	}
	return m
}

func (m *monthRun) start() {
	m.refresher = m.process(fmt.Sprint("process ", time.Now().Unix()), nil)
	m.refresher.Endpoint = m.endpoint
}

func (m *monthRun) run() {
	m.live(day + time.Duration(m.random.Int64N(int64(day))))
	m.setAllowance(time.Hour)
	m.live(monthStep)
	m.checkDayWithAllowance()
	m.setAllowance(0)
	m.live(day)

	const days = 26
	before := m.idleAccount().Generation
	m.live(days * day)
	if got := int(m.idleAccount().Generation - before); got > days*m.mostPerDay {
		m.t.Errorf("the idle account was refreshed %d times in %d days, want at most %d a day", got, days, m.mostPerDay)
	}
	m.wake(credentialID)
	m.wake(accountID(1))
	m.counts()
}

// checkDayWithAllowance checks that a node could serve the idle account if it were cut off, unless the operator has chosen otherwise.
func (m *monthRun) checkDayWithAllowance() {
	hasRested := false
	for end := time.Now().Add(day); time.Now().Before(end); {
		m.step()
		hasRested = hasRested || !m.idleAccount().IsUnexpired(time.Now())
	}
	if want := m.keepAlive > m.accessLife; hasRested != want {
		m.t.Errorf("the access token expired under an allowance: %t, want %t", hasRested, want)
	}
}

// live lets time pass with random events.
func (m *monthRun) live(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		m.step()
		switch n := m.random.IntN(int(2 * day / monthStep)); {
		case time.Until(end) < m.longestOutage:
		case n == 0:
			time.Sleep(time.Duration(m.random.Int64N(int64(m.longestOutage))))
			m.refresher.Close()
			_ = m.box.Close()
			m.start()
		case n < 10 && !m.credential().IsUnexpired(time.Now()):
			m.wake(credentialID)
		}
	}
}

// step does the leader's work of one monthStep.
func (m *monthRun) step() {
	view := m.Read()
	m.refresher.enforceKeepAlive(view)
	for c := range view.CredentialsDue(time.Now().UnixMilli()) {
		m.refresher.enqueue(c)
	}
	time.Sleep(monthStep)
}

func (m *monthRun) wake(id string) {
	c, _ := m.Read().Credential(id)
	if err := m.refresher.Renew(m.t.Context(), id, c.Generation); err != nil {
		m.t.Fatalf("account %s is lost: %v", id, err)
	}
}

func (m *monthRun) idleAccount() *raftfsm.Credential {
	c, _ := m.Read().Credential(accountID(1))
	return c
}

func (m *monthRun) setAllowance(allowance time.Duration) {
	put := upstreamIn()
	put.Upstream.KeepAliveMillis = m.keepAlive.Milliseconds()
	put.Upstream.StaleMillis = allowance.Milliseconds()
	m.must(put)
}
