package credential

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestCredentialRejectionsAreForgottenWhenTheUpstreamIsChangedOrDeleted(t *testing.T) {
	f := newFixture(t)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	t.Cleanup(s.Close)
	upstreams := map[string]*raftfsm.Upstream{}
	for _, name := range []string{"staying", "changed", "deleted"} {
		upstreams[name] = f.putNamed(name, raftfsm.Upstream{TokenURL: s.URL, URL: s.URL}, "x")
		resp, err := f.Do(t.Context(), upstreams[name], &transport.Call{Method: http.MethodPost, URL: s.URL, Header: http.Header{}})
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
	}
	f.putNamed("changed", raftfsm.Upstream{TokenURL: s.URL, URL: s.URL + "/v2"}, "y")
	f.apply(&raftfsm.DeleteUpstream{Name: "deleted"})
	f.forgetStaleFailures()
	for name, u := range upstreams {
		if got, want := f.failures.hasRejections(u), name == "staying"; got != want {
			t.Errorf("the rejection by %s is kept: %t, want %t", name, got, want)
		}
	}
}

func TestOldTokenRequestFailuresAreRemovedFromMemory(t *testing.T) {
	f := newFixture(t)
	now := time.Now()
	f.Manager.now = func() time.Time { return now }
	for _, name := range []string{"old", "recent"} {
		now = now.Add(2 * backoffMemory)
		f.updateBackoff(&raftfsm.Upstream{Name: "crm"}, name, 0, errors.New("refused"))
		f.refusedClients.refused(clientKey{id: name}, now)
	}
	f.forgetStaleFailures()
	if _, ok := f.failed["recent"]; !ok || len(f.failed) != 1 {
		t.Errorf("the backoffs are %v, want only the recent one", f.failed)
	}
	if _, ok := f.refusedClients.refusals[clientKey{id: "recent"}]; !ok || len(f.refusedClients.refusals) != 1 {
		t.Errorf("the refusals are %v, want only the recent one", f.refusedClients.refusals)
	}
}
