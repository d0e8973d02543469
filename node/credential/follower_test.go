package credential

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// leads wraps a Leader so that the Manager which uses it always regards its own node as the cluster's leader.
type leads struct{ Leader }

func (leads) Leads() bool { return true }

// follow turns the fixture's node into a follower, and returns the Manager of the new leader.
func (f *fixture) follow() *Manager {
	leader := f.manager(leads{relation{f}})
	f.elsewhere.Store(leader)
	return leader
}

func TestFollowerAsksTheLeaderToFetchTheToken(t *testing.T) {
	f := newFixture(t)
	var fetches atomic.Int64
	release := make(chan struct{})
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		<-release
		grant(w, "t", `,"expires_in":3600`)
	})
	u := f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
	leader := f.follow()
	var calls sync.WaitGroup
	for _, m := range []*Manager{f.Manager, f.manager(relation{f}), leader} {
		const each = 20
		for range each {
			calls.Go(func() {
				if c, err := m.Credential(t.Context(), u, ""); err != nil || sent(c) != "Bearer t" {
					t.Errorf("Credential = %+v, %v, want the token \"t\"", c, err)
				}
			})
		}
	}
	close(release)
	calls.Wait()
	if fetches.Load() != 1 || f.asked.Load() == 0 {
		t.Errorf("%d token fetches and %d requests to the leader, want 1 and at least 1", fetches.Load(), f.asked.Load())
	}
}

// Only the leader backs off after a failed token request. If followers cached the failure too, they would keep failing calls after a new
// leader took over.
func TestOnlyTheLeaderCachesFailedTokenRequests(t *testing.T) {
	f := newFixture(t)
	var fetches atomic.Int64
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		w.WriteHeader(http.StatusInternalServerError)
	})
	u := f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
	f.follow()
	for range 3 {
		if _, err := f.Credential(t.Context(), u, ""); err == nil || !strings.Contains(err.Error(), "500") {
			t.Fatalf("Credential = %v, want the leader's error with status 500", err)
		}
	}
	if fetches.Load() != 1 || f.asked.Load() != 3 {
		t.Errorf("%d token fetches for %d requests to the leader, want 1 for 3", fetches.Load(), f.asked.Load())
	}
}

func TestLeaderFetchesNoTokenForInvalidOrRepeatedRequests(t *testing.T) {
	f := newFixture(t)
	var fetches atomic.Int64
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		grant(w, "t", `,"expires_in":3600`)
	})
	f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
	if _, err := f.store.Apply(t.Context(), &raftfsm.PutUpstream{
		Upstream: raftfsm.Upstream{Name: "open", URL: "https://open.example", Grant: raftfsm.GrantNone},
	}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"nowhere:gateway", "open:gateway", "crm:user/idp#x", "crm"} {
		if err := f.Obtain(t.Context(), name, 0); !errors.Is(err, ErrNoCredential) {
			t.Errorf("Obtain(%s) = %v, want ErrNoCredential", name, err)
		}
	}
	// Ask the leader for the same token twice, as a lagging follower would. Only the first request may reach the token endpoint.
	for range 2 {
		if err := f.Obtain(t.Context(), "crm:gateway", 0); err != nil {
			t.Fatal(err)
		}
	}
	if fetches.Load() != 1 {
		t.Errorf("%d fetches of one generation, want 1", fetches.Load())
	}
}

// A follower whose clock is ahead regards every new token as expired. It must not make the leader fetch tokens endlessly.
func TestFollowerWithAFastClockDoesNotFloodTheTokenEndpoint(t *testing.T) {
	f := newFixture(t)
	var fetches atomic.Int64
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		grant(w, "t", `,"expires_in":60`)
	})
	u := f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
	f.follow().now = time.Now
	f.clock.Store(int64(2 * time.Minute))
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := f.Credential(ctx, u, "")
	if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "clock") {
		t.Errorf("Credential with an already expired token = %v, want a prompt error that mentions the clock", err)
	}
	if fetches.Load() > 3 {
		t.Errorf("%d fetches for one call, want at most 3", fetches.Load())
	}
}

func TestCredentialWithAPendingRevocationIsRefused(t *testing.T) {
	f := newFixture(t)
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) { grant(w, "t", `,"expires_in":3600`) })
	u := f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
	if _, err := f.Credential(t.Context(), u, ""); err != nil {
		t.Fatal(err)
	}
	f.store.ending = raftfsm.PendingSubjects{{Kind: raftfsm.RevokeCredential, ID: "crm:gateway"}: {}}
	if _, err := f.Credential(t.Context(), u, ""); !errors.Is(err, ErrNoCredential) {
		t.Errorf("Credential with a pending revocation = %v, want ErrNoCredential", err)
	}
}

// A follower may be elected just before it asks the leader for a token, so that it sends the request to itself.
func TestFollowerElectedDuringItsRequestStillGetsAToken(t *testing.T) {
	f := newFixture(t)
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) { grant(w, "t", `,"expires_in":3600`) })
	u := f.put(raftfsm.Upstream{TokenURL: s.URL}, "x")
	f.elsewhere.Store(f.Manager)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if c, err := f.Credential(ctx, u, ""); err != nil || sent(c) != "Bearer t" {
		t.Errorf("Credential = %+v, %v, want the token \"t\"", c, err)
	}
}

// A user may have just connected an account through another node. A node whose state lags behind must not ask them to connect it again.
func TestLaggingNodeCatchesUpBeforeAskingAUserToConnectAnAccount(t *testing.T) {
	f := newFixture(t)
	u := f.setUpAccounts(newAuthority(t))
	f.catchUp = func() error { return errors.New("no leader") }
	if _, err := f.Credential(t.Context(), u, ann); !errors.Is(err, cluster.ErrStale) || errors.Is(err, ErrConnect) {
		t.Errorf("Credential without a leader = %v, want ErrStale and not ErrConnect", err)
	}
	f.catchUp = func() error {
		f.connect()
		return nil
	}
	f.checkToken(u, "access-1")
}
