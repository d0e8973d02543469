package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNodeStillServesStreamsAfterItsRequestToLeaveTheClusterIsRefused(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.upstream("u", newStreamingUpstream(t, onlyModernEra).URL)
	f.assertAdmin(f.admin(http.MethodPost, wire.PathLeave, ""), http.StatusConflict, "last voter")
	const filter = `"notifications":{"resourceSubscriptions":["test://r"]}`
	s := f.stream(f.protocols()["HTTP/2.0"], f.message("u", "1", "subscriptions/listen", filter))
	assertThat(t, "the stream's first event", s.next() == note)
	f.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "all", Cedar: `forbid (principal, action, resource);`}})
	last := strings.Join(s.rest(), "")
	assertThat(t, "the stream to end with \"no policy permits\"", strings.Contains(last, "no policy permits"), last)
}

func TestNodeFinishesItsRunningCallsAfterLeavingTheCluster_Long(t *testing.T) {
	t.Parallel()
	a := launch(t)
	u := newStreamingUpstream(t, onlyModernEra)
	a.upstream("u", u.URL)
	e := a.join("e", raftfsm.RoleEdge, "eu")
	e.catchUpWith(a)
	running := e.stream(e.protocols()["HTTP/2.0"], e.modern("u", "1", "slow", "{}"))
	assertThat(t, "the stream's first event", running.next() == note)
	if err := e.clusterAPI.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	e.waitFor("the edge to become stale", func() bool { return e.cluster.Freshness().Check() != nil })
	close(u.finish)
	body := strings.Join(running.rest(), "")
	assertThat(t, "the call to succeed", strings.Contains(body, `"done"`), body)
}
