package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sallyport-gateway/sallyport/bench/editor"
	"github.com/sallyport-gateway/sallyport/bench/peer"
	"github.com/sallyport-gateway/sallyport/bench/staff"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// crowd signs people in and runs their editors.
type crowd struct {
	failureCounts
	options  populationOptions
	nodes    []*peer.Gateway
	origin   string
	balancer *editor.Balancer
	running  sync.WaitGroup
	// people and editors count those so far.
	people, editors int

	lists, partialLists, lostSessions atomic.Int64
	// expectsRetries is set once a node has been killed. Editors then retry until they are served.
	expectsRetries atomic.Bool
}

func (c *crowd) prepare(nodes []*peer.Gateway, o populationOptions) {
	var origins []string
	for _, n := range nodes {
		origins = append(origins, n.Origin)
	}
	c.options = o
	c.nodes = nodes
	c.origin = origins[0]
	c.balancer = editor.NewBalancer(nodes[0].Roots, origins...)
}

// signIn has more people register a client, sign in and connect their accounts. Generated people only renew their token.
func (c *crowd) signIn(ctx context.Context, count int) ([]*editor.SignIn, error) {
	// People share connections here, because a browser's would be closed again before the editors are measured.
	networks := make(chan *http.Transport, c.options.parallel)
	for range cap(networks) {
		network := c.balancer.Transport()
		defer network.CloseIdleConnections()
		networks <- network
	}
	signIns := make([]*editor.SignIn, count)
	people, signingIn := errgroup.WithContext(ctx)
	for i := 0; i < count && signingIn.Err() == nil; i++ {
		user, network := string(staff.Number(c.people)), <-networks
		c.people++
		people.Go(func() (err error) {
			defer func() { networks <- network }()
			signIns[i], err = c.signInOne(signingIn, user, network)
			if err != nil {
				return fmt.Errorf("sign %s in: %w", user, err)
			}
			return nil
		})
	}
	if err := cmp.Or(people.Wait(), context.Cause(ctx)); err != nil {
		return nil, err
	}
	return signIns, c.awaitReplication(ctx)
}

// awaitReplication waits until every node has applied all writes so far. A node lists from its own state, so a list would lack the tools of
// an account that was connected at another node milliseconds ago, until list_changed.
func (c *crowd) awaitReplication(ctx context.Context) error {
	const pollInterval = 20 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	var target float64
	for range retry.Poll(ctx, pollInterval) {
		var applied []float64
		for _, n := range c.nodes {
			metrics, err := readMetrics(ctx, n.Server)
			if err != nil {
				return fmt.Errorf("inspect %s: %w", n.Name, err)
			}
			applied = append(applied, metrics["sallyport_raft_applied_index"])
		}
		target = cmp.Or(target, slices.Max(applied))
		if slices.Min(applied) >= target {
			return nil
		}
	}
	return fmt.Errorf("wait for all nodes to apply the log up to index %.0f: %w", target, context.Cause(ctx))
}

func (c *crowd) signInOne(ctx context.Context, user string, network http.RoundTripper) (*editor.SignIn, error) {
	const patience = 2 * time.Minute
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if c.options.isGenerated {
		signIn := editor.ResumeSignIn(c.origin, staff.Person(user).ClientID(), staff.Person(user).EditorToken())
		_, err := signIn.Token(ctx, network)
		return signIn, err
	}
	browser := peer.NewBrowser(c.origin, user, network)
	signIn, err := editor.NewSignIn(ctx, c.origin, network, browser)
	for i := 0; i < c.options.accounts && err == nil; i++ {
		err = browser.Connect(ctx, peer.OfficeUpstream(i))
	}
	return signIn, err
}

// startEditors starts an editor for each sign-in, in alternating eras, and returns when each has made its first attempt. They run until
// ctx ends.
func (c *crowd) startEditors(ctx context.Context, signIns []*editor.SignIn) (editors []*editor.Editor) {
	var starting errgroup.Group
	starting.SetLimit(c.options.parallel)
	for _, signIn := range signIns {
		e := c.newEditor(signIn, c.editors%2 == 0)
		c.editors++
		editors = append(editors, e)
		starting.Go(func() error {
			c.start(ctx, e)
			return nil
		})
	}
	_ = starting.Wait() // failures go to noteFailure
	return editors
}

func (c *crowd) newEditor(signIn *editor.SignIn, isModern bool) *editor.Editor {
	return editor.New(editor.Config{
		Balancer: c.balancer, SignIn: signIn, IsModern: isModern, Tools: c.options.office().Tools(),
		IsCapable: c.options.isCapable, OnList: c.noteList, OnError: c.noteRetry, OnLoss: func() { c.lostSessions.Add(1) },
	})
}

// start runs an editor until ctx ends, and returns when it has made its first attempt.
func (c *crowd) start(ctx context.Context, e *editor.Editor) {
	started := make(chan struct{})
	c.running.Go(func() { e.Run(ctx, func() { close(started) }) })
	<-started
}

// awaitReady waits until all editors are ready. An editor for which isStale returns true has yet to notice that it is not.
func awaitReady(ctx context.Context, editors []*editor.Editor, isStale func(*editor.Editor) bool) error {
	const pollInterval = 100 * time.Millisecond
	fewest, deadline := len(editors), time.Now().Add(settleTimeout)
	for {
		waiting := 0
		for _, e := range editors {
			if (isStale != nil && isStale(e)) || !e.IsReady() {
				waiting++
			}
		}
		switch {
		case waiting == 0:
			return nil
		case waiting < fewest:
			fewest, deadline = waiting, time.Now().Add(settleTimeout)
		case time.Now().After(deadline):
			return fmt.Errorf("%d of %d editors have no stream or no complete list after %s without progress", waiting, len(editors), settleTimeout)
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// medianLatency has the editors take turns at calling the first few upstreams, which are of every kind.
func (c *crowd) medianLatency(ctx context.Context, working []*editor.Editor) (time.Duration, error) {
	const pause, upstreamsOfEachSort = 5 * time.Millisecond, 4
	upstreams := min(c.options.upstreams, c.options.accounts+upstreamsOfEachSort)
	call := func(i int) error {
		return working[i%len(working)].Call(ctx, peer.OfficeUpstream(i/len(working)%upstreams)+"__t0")
	}
	for i := range len(working) * upstreams { // the first call at an upstream may open a session
		if err := call(i); err != nil {
			return 0, err
		}
	}
	var latencies []time.Duration
	for i, end := 0, time.Now().Add(c.options.length); time.Now().Before(end); i++ {
		began := time.Now()
		if err := call(i); err != nil {
			c.noteFailure(err)
		}
		latencies = append(latencies, time.Since(began))
		if err := retry.Sleep(ctx, pause); err != nil {
			return 0, err
		}
	}
	slices.Sort(latencies)
	return latencies[len(latencies)/2], nil
}

func (c *crowd) noteList(shortfall error) {
	c.lists.Add(1)
	if shortfall != nil {
		c.partialLists.Add(1)
		c.noteFailure(shortfall)
	}
}

func (c *crowd) noteRetry(err error) {
	if !c.expectsRetries.Load() {
		c.noteFailure(err)
	}
}
