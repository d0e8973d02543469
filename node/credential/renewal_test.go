package credential

import (
	"net/http"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestHangingServerDoesNotDelayRenewalsAtOtherServers_Long(t *testing.T) {
	f := newFixture(t)
	hangs := make(chan struct{})
	first := true
	slow := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
		if !first {
			select {
			case <-hangs:
			case <-r.Context().Done():
			}
		}
		first = false
		grant(w, "slow", `,"expires_in":2`)
	})
	defer close(hangs)
	good := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) { grant(w, "good", `,"expires_in":2`) })
	for name, at := range map[string]string{"slow": slow.URL, "good": good.URL} {
		u := f.putNamed(name, raftfsm.Upstream{TokenURL: at}, "x")
		if _, err := f.Credential(t.Context(), u, ""); err != nil {
			t.Fatal(err)
		}
	}
	go f.RunRefresh(t.Context())
	generation := func(upstream string) uint64 {
		c, _ := f.store.Read().Credential(raftfsm.CredentialID(upstream, raftfsm.SubjectGateway))
		return c.Generation
	}
	for end := time.Now().Add(15 * time.Second); generation("good") < 4; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the healthy authorization server's credential was refreshed only %d times before the deadline", generation("good")-1)
		}
	}
	if got := generation("slow"); got != 1 {
		t.Errorf("the hanging authorization server's credential was refreshed %d times, want 0", got-1)
	}
}

func TestFailedTokenRenewalPutsTheCredentialInBackoff(t *testing.T) {
	f := newFixture(t)
	refuses := false
	s := tokenServer(t, func(w http.ResponseWriter, _ *http.Request) {
		if refuses {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		grant(w, "t", `,"expires_in":3600`)
	})
	if _, err := f.Credential(t.Context(), f.put(raftfsm.Upstream{TokenURL: s.URL}, "x"), ""); err != nil {
		t.Fatal(err)
	}
	c, _ := f.store.Read().Credential("crm:gateway")
	at := endpoint{f.Manager}
	refuses = true
	if at.InBackoff(c) {
		t.Error("the credential is in backoff before any failure")
	}
	at.Fetch(t.Context(), c)
	if !at.InBackoff(c) {
		t.Error("the credential is not in backoff after a failure")
	}
	f.clock.Store(int64(time.Minute))
	if at.InBackoff(c) {
		t.Error("the credential is still in backoff after its delay")
	}
}
