package credential

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/credential/availability"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func member(id, region, liveness string) cluster.Member {
	return cluster.Member{Record: &raftfsm.Node{ID: id, Region: region, Role: raftfsm.RoleVoter}, Health: liveness}
}

func TestEdgeProbesOnlyUpstreamsWhoseRegionsNameIt(t *testing.T) {
	members := []cluster.Member{member("a", "hq", "alive"), member("b", "hq", "alive"), member("c", "site", "alive")}
	members[0].Record.Role = raftfsm.RoleEdge
	members[2].Record.Role = raftfsm.RoleEdge
	for regions, want := range map[string]string{"": "b", "site": "c", "hq": "a", "hq site": "ac"} {
		got := ""
		for _, m := range members {
			if isProber(m.Record.ID, members, &raftfsm.Upstream{Regions: strings.Fields(regions)}) {
				got += m.Record.ID
			}
		}
		if got != want {
			t.Errorf("an upstream with the regions %q is probed by the nodes %q, want %q", regions, got, want)
		}
	}
}

// probeAfterIdling runs a round of idle probes on the node n1, an hour after its first.
func (f *fixture) probeAfterIdling(others ...cluster.Member) *Health {
	h := NewHealth(f.Manager)
	members := append(others, member("n1", "eu", "alive"))
	h.probeIdleUpstreams(f.t.Context(), members)
	f.clock.Add(int64(time.Hour))
	h.probeIdleUpstreams(f.t.Context(), members)
	return h
}

func TestFirstLiveNodeOfEachRegionProbesWithoutACredential(t *testing.T) {
	for name, test := range map[string]struct {
		other   cluster.Member
		regions []string
		want    int32
	}{
		"the lowest id":             {member("n2", "eu", "alive"), nil, 1},
		"a lower id":                {member("n0", "eu", "alive"), nil, 0},
		"a lower id that is dead":   {member("n0", "eu", "dead"), nil, 1},
		"a lower id elsewhere":      {member("n0", "us", "alive"), []string{"eu", "us"}, 1},
		"not the upstream's region": {member("n2", "us", "alive"), []string{"us"}, 0},
	} {
		var requests atomic.Int32
		server := tokenServer(t, func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			if r.URL.Path != "/mcp" || r.Header.Get("Authorization") != "" {
				t.Errorf("%s: got a request for %s with %v, want only a probe without a credential", name, r.URL, r.Header)
			}
			w.WriteHeader(http.StatusUnauthorized)
		})
		f := newFixture(t)
		f.put(raftfsm.Upstream{URL: server.URL + "/mcp", TokenURL: server.URL + "/token", ClientID: "c", Regions: test.regions}, "secret")
		f.probeAfterIdling(test.other)
		if got := requests.Load(); got != test.want {
			t.Errorf("%s: the server got %d requests, want %d", name, got, test.want)
		}
	}
}

func TestUpstreamWithAClientCertificateIsNotProbedWhileIdle(t *testing.T) {
	f := newFixture(t)
	u := f.putGuarded(newGate(t).upstream("crm", raftfsm.GrantNone), "crm")
	if got := f.probeAfterIdling().calls.Condition(u, f.now()).Message; !strings.Contains(got, "client certificate") {
		t.Errorf("the condition says %q, want the reason why no probe is sent", got)
	}
}

func TestProbeTellsASlowServerFromAClosedPort(t *testing.T) {
	server := tokenServer(t, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	})
	h := NewHealth(newFixture(t).Manager)
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if _, err := h.probe(ctx, &raftfsm.Upstream{URL: server.URL}); !errors.Is(err, availability.ErrSlow) {
		t.Errorf("at the probe's deadline, got %v, want ErrSlow", err)
	}
	impatient := &raftfsm.Upstream{URL: server.URL, TimeoutMillis: 10}
	if _, err := h.probe(t.Context(), impatient); !errors.Is(err, availability.ErrSlow) {
		t.Errorf("at the upstream's timeout, got %v, want ErrSlow", err)
	}
	server.Close()
	if _, err := h.probe(t.Context(), impatient); err == nil || errors.Is(err, availability.ErrSlow) {
		t.Errorf("at a closed port, got %v, want a connection error", err)
	}
}
