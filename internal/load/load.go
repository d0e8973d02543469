// Package load generates concurrent MCP requests, judges their answers and measures their latency, for `sallyport bench` and the
// benchmarks.
package load

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Conn is a connection to the target.
type Conn interface {
	// Do makes one request and reads the whole response.
	Do(ctx context.Context) error
	Close()
}

// Plan describes a load: its connections, concurrency, rate and duration.
type Plan struct {
	// Connect opens the i-th connection.
	Connect     func(ctx context.Context, i int) (Conn, error)
	Connections int
	// Kept, if not nil, supplies the connections once it has some, and keeps them open after the run.
	Kept *Kept
	// Workers is the number of goroutines. Each makes sequential requests on one connection.
	Workers int
	// Rate is the requests started per second, regardless of latency. If it is zero, each worker starts a request when its previous one ends.
	Rate float64
	// Length, if not zero, is the time after which no more requests are due. Those in flight are awaited.
	Length time.Duration
	// Timeout is how long a request may go unanswered before it counts as failed. The default is a minute.
	Timeout time.Duration
	// Total, if not zero, limits the requests of all workers together.
	Total int64
	// WarmUp makes one request on each new connection, which is not measured and must succeed.
	WarmUp bool
	// Calls, if not zero, ends each worker after that many requests. Unlike Total, it does not favour the fast connections.
	Calls int64
	// Began, if not nil, is called when all connections are open and the load begins.
	Began func()
	// Watch, if not nil, receives the progress every second.
	Watch func(Second)
}

// Kept holds connections between runs, so that what congestion control and flow control have learned about a link is not lost.
type Kept struct{ connections []Conn }

// Close closes the connections.
func (k *Kept) Close() {
	var closing sync.WaitGroup
	for _, c := range k.connections {
		if c != nil {
			closing.Go(c.Close) // ending a session takes a round trip
		}
	}
	closing.Wait()
	k.connections = nil
}

// Run runs a plan to its end. If ctx ends during the load, Run returns the outcome so far.
func Run(ctx context.Context, p Plan) (*Outcome, error) {
	kept := p.Kept
	if kept == nil {
		kept = new(Kept)
		defer kept.Close()
	}
	if kept.connections == nil {
		var err error
		kept.connections, err = p.openAll(ctx)
		if err != nil {
			kept.Close()
			return nil, err
		}
	}
	if p.Began != nil {
		p.Began()
	}
	return generate(ctx, p, kept.connections), nil
}

// openAll opens the connections with limited concurrency. On error it still returns the opened ones, for the caller to close.
func (p *Plan) openAll(ctx context.Context) ([]Conn, error) {
	const atOnce = 32
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	connections := make([]Conn, p.Connections)
	free := make(chan struct{}, atOnce)
	var opening sync.WaitGroup
	for i := range connections {
		free <- struct{}{}
		opening.Go(func() {
			defer func() { <-free }()
			if ctx.Err() != nil {
				return
			}
			var err error
			connections[i], err = p.open(ctx, i)
			if err != nil {
				cancel(err) // keeps only the first error
			}
		})
	}
	opening.Wait()
	return connections, context.Cause(ctx)
}

func (p *Plan) open(ctx context.Context, i int) (Conn, error) {
	const patience = 15 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := p.Connect(ctx, i)
	if err != nil {
		return nil, err
	}
	if !p.WarmUp {
		return c, nil
	}
	if err := c.Do(ctx); err != nil {
		c.Close()
		return nil, fmt.Errorf("%s: %w", Classify(err), err)
	}
	return c, nil
}
