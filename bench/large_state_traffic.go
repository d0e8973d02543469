package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
)

// traffic sends the requests of generated people's editors to the nodes that are ready, as a load balancer would. Everybody who stays
// renews their access token once in its lifetime, and some call tools. No request is repeated after a failure.
type traffic struct {
	failureCounts
	origin          string
	signIns         []*editor.SignIn // by person
	leavers         int
	calls, renewals <-chan time.Time
	routes          map[*peer.Gateway]*route
	lastRenewed     atomic.Int64

	tallyMu sync.Mutex // protects the following
	tally   trafficTally
}

// trafficTally describes the requests that ended in one phase.
type trafficTally struct {
	calls           []time.Duration
	renewals, fails int
}

// route is the connection to one node.
type route struct {
	editor   *editor.Editor
	draining chan struct{}
	workers  sync.WaitGroup
}

const (
	callsPerSecond = 20
	callingPeople  = 100
)

func newTraffic(origin string, o sizeOptions) *traffic {
	t := &traffic{
		origin: origin, leavers: o.leavers, routes: map[*peer.Gateway]*route{},
		calls: time.Tick(time.Second / callsPerSecond), renewals: time.Tick(o.lifetime / time.Duration(o.people)),
	}
	for i := range o.people {
		p := staff.Number(i)
		t.signIns = append(t.signIns, editor.ResumeSignIn(origin, p.ClientID(), p.EditorToken()))
	}
	return t
}

// sendTo gives a node its share of the requests, until drain is called.
func (t *traffic) sendTo(ctx context.Context, n *peer.Gateway) {
	const workers = 16
	to := &route{
		editor:   editor.New(editor.Config{Balancer: editor.NewBalancer(n.Roots, t.origin).To(n.Origin), IsModern: true}),
		draining: make(chan struct{}),
	}
	t.routes[n] = to
	for range workers {
		to.workers.Go(func() { t.work(ctx, to, n.Name) })
	}
}

// drain stops sending requests to a node, and waits for those in flight.
func (t *traffic) drain(n *peer.Gateway) {
	if to, ok := t.routes[n]; ok {
		close(to.draining)
		to.workers.Wait()
		delete(t.routes, n)
	}
}

func (t *traffic) work(ctx context.Context, to *route, node string) {
	staying := len(t.signIns) - t.leavers
	for ctx.Err() == nil {
		var err error
		select {
		case <-to.draining:
			return
		case <-t.calls:
			// The last people's accounts are refreshed first, so the calls use refreshed tokens.
			began := time.Now()
			err = t.call(ctx, to, len(t.signIns)-1-rand.N(min(callingPeople, staying)))
			t.count(func(c *trafficTally) { c.calls = append(c.calls, time.Since(began)) })
		case <-t.renewals:
			err = to.editor.As(t.signIns[t.leavers+int(t.lastRenewed.Add(1))%staying]).Renew(ctx)
			t.count(func(c *trafficTally) { c.renewals++ })
		}
		if err != nil {
			t.noteFailure(fmt.Errorf("%s: %w", node, err))
			t.count(func(c *trafficTally) { c.fails++ })
		}
	}
}

// call calls a tool with one of the person's own accounts.
func (t *traffic) call(ctx context.Context, to *route, person int) error {
	return to.editor.As(t.signIns[person]).Call(ctx, peer.OfficeUpstream(person%staff.Accounts)+"__t0")
}

// checkRefused fails unless every node refuses a person's access token and refresh token.
func (t *traffic) checkRefused(ctx context.Context, person int) error {
	for n, to := range t.routes {
		if err := t.call(ctx, to, person); !errors.Is(err, editor.StatusError(http.StatusUnauthorized)) {
			return errors.Join(fmt.Errorf("%s has not answered the call of leaver %d with status 401", n.Name, person), err)
		}
		if err := to.editor.As(t.signIns[person]).Renew(ctx); !errors.Is(err, editor.StatusError(http.StatusBadRequest)) {
			return errors.Join(fmt.Errorf("%s has not answered the refresh token of leaver %d with status 400", n.Name, person), err)
		}
	}
	return nil
}

func (t *traffic) count(change func(*trafficTally)) {
	t.tallyMu.Lock()
	defer t.tallyMu.Unlock()
	change(&t.tally)
}

// takeTally returns the tally, and begins a new one.
func (t *traffic) takeTally() (taken trafficTally) {
	t.count(func(c *trafficTally) { taken, *c = *c, trafficTally{} })
	return taken
}
