package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp/move"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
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

// startLeaving runs `node leave`, and returns a channel for its result.
func (f *fixture) startLeaving(ctx context.Context) <-chan error {
	left := make(chan error, 1)
	go func() { left <- f.clusterAPI.Leave(ctx) }()
	f.waitFor("the node to refuse calls", f.calls.isClosed)
	return left
}

func TestLeavingNodeRefusesNewCallsAndFinishesRunningOnesAsAMember_Long(t *testing.T) {
	t.Parallel()
	a := launch(t)
	u := newStreamingUpstream(t, onlyModernEra)
	a.upstream("u", u.URL)
	e := a.join("e", raftfsm.RoleEdge, "eu")
	e.catchUpWith(a)
	client := e.protocols()["HTTP/2.0"]
	running := e.stream(client, e.modern("u", "1", "slow", "{}"))
	assertThat(t, "the stream's first event", running.next() == note)

	left := e.startLeaving(t.Context())
	refusal, body := e.do(client, e.modern("u", "2", "t", "{}"))
	assertThat(t, "a refusal that lets the client call another node", refusal.Header.Get(move.HeaderNotServed) != "", body)
	assertThat(t, "the node not to be ready", len(e.cluster.Problems()) > 0)
	assertThat(t, "the node to be a member", !a.hasRemoved("e"))

	close(u.finish)
	body = strings.Join(running.rest(), "")
	assertThat(t, "the call to succeed", strings.Contains(body, `"done"`), body)
	if err := <-left; err != nil {
		t.Fatal(err)
	}
	assertThat(t, "the node to be removed", a.hasRemoved("e"))
}

func TestNodeStopsOnlyWhenOtherNodesHaveReadItsResponses(t *testing.T) {
	leader, edge := launchWithEdge(t)
	leader.upstream("u", newStreamingUpstream(t, onlyModernEra).URL)
	edge.catchUpWith(leader)
	resp, err := leader.peers.RoundTrip(edge.ID(), leader.modern("u", "1", "t", "{}"))
	assertSucceeds(t, err)
	defer resp.Body.Close()

	stopped := make(chan error, 1)
	go func() { stopped <- edge.Shutdown(t.Context()) }()
	leader.waitFor("the leader to let go of its connection to the edge", func() bool {
		refusal, err := leader.peers.RoundTrip(edge.ID(), leader.modern("u", "2", "t", "{}"))
		if err == nil {
			_ = refusal.Body.Close()
			return false
		}
		_, isUnsent := errors.AsType[*transport.PeerDialError](err)
		assertThat(t, "a call that fails to be known as unsent", isUnsent, err)
		return true
	})
	body, err := io.ReadAll(resp.Body)
	assertThat(t, "the whole response", err == nil && strings.Contains(string(body), `"done"`), err, string(body))
	assertSucceeds(t, <-stopped)
}

func (f *fixture) hasRemoved(id string) bool {
	m, ok := f.cluster.Read().Node(id)
	return ok && m.Removed()
}

// heldRefresh is a cluster whose leader, the node a, has sent a refresh token, and waits for the response until release is called.
type heldRefresh struct {
	group
	people     *people
	generation uint64 // of the account before the refresh
	release    func()
}

func newHeldRefresh(t *testing.T) heldRefresh {
	g := newGroup(t)
	p := newPeople(t, onlyModernEra, g.all()...)
	g.a.lead()
	hold, held := make(chan struct{}), make(chan struct{}, 8)
	release := sync.OnceFunc(func() { close(hold) })
	t.Cleanup(release)
	p.at.configure(func(i *issuer) { i.Lifetime, i.hold, i.held = 2, hold, held })
	newBrowser(t, p.idp, g.e).connect("/connect/crm")
	select {
	case <-held:
	case <-time.After(waitTimeout):
		t.Fatal("timed out waiting for a refresh")
	}
	p.at.configure(func(i *issuer) { i.Lifetime, i.hold = 3600, nil })
	p.waitForReplication()
	return heldRefresh{group: g, people: p, generation: p.credential("corp#alice").Generation, release: release}
}

func (h heldRefresh) assertRefreshed() {
	h.b.waitFor("the new tokens to be stored", func() bool {
		c, _ := h.b.cluster.Read().Credential("crm:user/corp#alice")
		return c.Generation > h.generation && c.State == raftfsm.CredentialActive
	})
	h.people.at.assertNoTokenReused()
}

// remove sends the request of `node remove` to the node b.
func (h heldRefresh) remove(target string) error {
	got, err := h.b.tryAdmin(http.MethodDelete, "/v1/members/"+target, "")
	if err == nil && got.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d: %s", got.StatusCode, got.body)
	}
	return err
}

func TestLeaderThatGoesCommitsItsRunningRefreshFirst_Long(t *testing.T) {
	t.Parallel()
	for name, depart := range map[string]func(context.Context, heldRefresh) error{
		"it leaves":     func(ctx context.Context, h heldRefresh) error { return h.a.clusterAPI.Leave(ctx) },
		"it is removed": func(_ context.Context, h heldRefresh) error { return h.remove("a") },
		"it stops":      func(ctx context.Context, h heldRefresh) error { return h.a.Shutdown(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHeldRefresh(t)
			gone := make(chan error, 1)
			go func() { gone <- depart(t.Context(), h) }()
			h.b.waitFor("another leader", func() bool { return h.b.cluster.Leads() || h.c.cluster.Leads() })
			select {
			case err := <-gone:
				t.Fatalf("the node went during its refresh (error %v), want it to wait", err)
			case <-time.After(2 * time.Second): // a node that does not wait has gone by then
			}
			h.release()
			if err := <-gone; err != nil {
				t.Fatal(err)
			}
			h.assertRefreshed()
		})
	}
}

func TestRefreshIsCommittedAlthoughCallsHaveUsedUpTheShutdownsTime_Long(t *testing.T) {
	t.Parallel()
	h := newHeldRefresh(t)
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	gone := make(chan error, 1)
	go func() { gone <- h.a.Shutdown(expired) }()
	h.b.waitFor("another leader", func() bool { return h.b.cluster.Leads() || h.c.cluster.Leads() })
	time.Sleep(time.Second) // a node that does not wait has stopped committing by then
	h.release()
	<-gone // the error only counts the calls that were cut off
	h.assertRefreshed()
}

func TestNodeThatCannotFinishItsRefreshStaysAndServesAgain_Long(t *testing.T) {
	t.Parallel()
	h := newHeldRefresh(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err := h.a.clusterAPI.Leave(ctx)
	if !errors.Is(err, cluster.ErrRefused) || !strings.Contains(err.Error(), "has not stored yet (1)") {
		t.Fatalf("Leave returned %v, want a refusal that names the unfinished refresh", err)
	}
	h.release()
	h.assertRefreshed()
	assertThat(t, "the node to be a member", !h.b.hasRemoved("a"))
	h.people.assertServed(h.people.token("corp#alice").Token)
	assertThat(t, "the node to be ready", len(h.a.cluster.Problems()) == 0, h.a.cluster.Problems())
}

func TestForcedRemovalDoesNotWaitForARefresh_Long(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"force", "compromised"} {
		t.Run(option, func(t *testing.T) {
			h := newHeldRefresh(t)
			if err := h.remove("a?" + option + "=true"); err != nil {
				t.Fatal(err)
			}
			entries := h.a.outbox.Entries()
			assertThat(t, "the refresh to be still running", len(entries) == 1 && !entries[0].Answered, entries)
			h.a.waitFor("the node to learn of its removal", func() bool { return h.a.Err() != nil })
		})
	}
}
