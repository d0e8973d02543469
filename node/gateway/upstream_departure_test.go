package gateway

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (*rig) ReportDeparture(_, _ string) {}

// departureRelay implements Peers for a node that notifies another node when a client disconnects.
type departureRelay struct {
	*rig
	far *Gateway
}

func (d departureRelay) ReportDeparture(_, clientSession string) {
	go d.far.StopListening(clientSession)
}

// moveToRegionWithDepartures moves upstream u to a gateway in another region, which is notified when a client disconnects.
func (r *rig) moveToRegionWithDepartures() {
	r.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
	cfg := r.config
	cfg.Node, cfg.Peers = "far", inRegion{r}
	far := New(cfg)
	r.t.Cleanup(far.Close)
	r.gateway.cfg.Peers = departureRelay{r, far}
	r.peer = func(request *http.Request) (*http.Response, error) {
		request.SetPathValue("upstream", strings.TrimPrefix(request.URL.Path, "/mcp/"))
		return roundTrip(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { far.ServeForwarded(w, r, "") }), request), nil
	}
}

func (c caller) listenUntilHangUp() (hangUp func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	c.prepare = func(r *http.Request) { *r = *r.WithContext(ctx) }
	c.listen()
	return func() {
		cancel()
		synctest.Wait()
	}
}

func wantStreamAfter(t *testing.T, delay time.Duration, s *server, session string, want bool) {
	t.Helper()
	time.Sleep(delay)
	s.mu.Lock()
	defer s.mu.Unlock()
	got := slices.ContainsFunc(s.streams, func(open *serverStream) bool { return open.about == session && open.ctx.Err() == nil })
	if got != want {
		t.Errorf("after %v, session %s has a stream: %t, want %t", delay, session, got, want)
	}
}

func TestDisconnectedClientKeepsItsUpstreamSessionButNotItsStream(t *testing.T) {
	for _, region := range []string{"this region", "another region"} {
		t.Run(region, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.upstream("u", &server{})
				if region == "another region" {
					r.moveToRegionWithDepartures()
				}
				c := r.lastingAgent("A").initialize()
				hangUp, own := c.listenUntilHangUp(), c.ownSession()
				hangUp()
				wantStreamAfter(t, 19*time.Second, s, own, true)
				wantStreamAfter(t, 2*time.Second, s, own, false)

				c.call("waiting")
				wantStreamAfter(t, time.Minute, s, own, true)
				s.send("running", "done")
				wantStreamAfter(t, 19*time.Second, s, own, true)
				wantStreamAfter(t, 2*time.Second, s, own, false)

				c.listen()
				c.listenUntilHangUp()()
				wantStreamAfter(t, time.Minute, s, own, true)
			})
		})
	}
}
