// Package load generates concurrent requests and measures their latency.
package load

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/sallyport-gateway/sallyport/internal/retry"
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
	Rate   float64
	Length time.Duration
	// Calls, if not zero, ends each worker after that many requests. Slow requests are then not cut off, which would favour the fast ones.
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
	for _, c := range k.connections {
		if c != nil {
			c.Close()
		}
	}
	k.connections = nil
}

// Second holds the counts for one second of a run.
type Second struct {
	At       time.Duration `json:"at"`
	Requests int64         `json:"requests"`
	Failures int64         `json:"failures"`
	// Slowest is the highest latency among the requests that ended in this second.
	Slowest time.Duration `json:"slowest"`
}

// Outcome is the result of running a Plan.
type Outcome struct {
	Requests int64
	Took     time.Duration
	// Latency holds request latencies in microseconds. With a Rate, they count from each request's scheduled start, which includes queueing
	// and so avoids coordinated omission.
	Latency *hdrhistogram.Histogram
	// Failures counts failed requests by class, and Examples holds one message per class. Latency excludes them.
	Failures map[string]int64
	Examples map[string]string
	// Late counts the requests that started more than a millisecond behind schedule.
	Late    int64
	Seconds []Second
}

// Failed returns the total number of failed requests.
func (o *Outcome) Failed() (n int64) {
	for _, some := range o.Failures {
		n += some
	}
	return n
}

const slowestRecorded = int64(10 * time.Minute / time.Microsecond)

// NewHistogram returns an empty histogram for latencies in microseconds.
func NewHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, slowestRecorded, 3) }

// run is the shared state of a running Plan.
type run struct {
	Plan
	began   time.Time
	next    atomic.Int64 // the sequence number of the next scheduled request
	seconds struct {
		requests, failures atomic.Int64
		slowest            atomic.Int64
	}
}

// worker holds one worker's measurements.
type worker struct {
	latency  *hdrhistogram.Histogram
	failures map[string]int64
	examples map[string]string
	requests int64
	late     int64
}

// Run runs a plan for its Length or its Calls, or until ctx ends.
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
	ctx, cancel := context.WithTimeout(ctx, p.Length)
	defer cancel()
	r := &run{Plan: p, began: time.Now()}
	workers := make([]worker, p.Workers)
	var working sync.WaitGroup
	for i := range workers {
		workers[i] = worker{latency: NewHistogram(), failures: map[string]int64{}, examples: map[string]string{}}
		working.Go(func() { r.work(ctx, &workers[i], kept.connections[i%len(kept.connections)]) })
	}
	seconds := r.watch(ctx)
	working.Wait()
	cancel()
	out := &Outcome{
		Took: time.Since(r.began), Latency: NewHistogram(), Failures: map[string]int64{}, Examples: map[string]string{}, Seconds: <-seconds,
	}
	for _, w := range workers {
		out.Latency.Merge(w.latency)
		out.Requests, out.Late = out.Requests+w.requests, out.Late+w.late
		for class, n := range w.failures {
			out.Failures[class] += n
			out.Examples[class] = w.examples[class]
		}
	}
	return out, nil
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

// open opens a connection and makes one request, so that handshakes are not measured and misconfiguration fails early.
func (p *Plan) open(ctx context.Context, i int) (Conn, error) {
	const patience = 15 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := p.Connect(ctx, i)
	if err != nil {
		return nil, err
	}
	if err := c.Do(ctx); err != nil {
		c.Close()
		return nil, fmt.Errorf("%s: %w", Classify(err), err)
	}
	return c, nil
}

func (r *run) work(ctx context.Context, w *worker, c Conn) {
	for ctx.Err() == nil && (r.Calls == 0 || w.requests < r.Calls) {
		began, late := time.Now(), int64(0)
		if r.Rate > 0 {
			due := r.began.Add(time.Duration(float64(r.next.Add(1)-1) / r.Rate * float64(time.Second)))
			if wait := due.Sub(began); wait > 0 {
				if retry.Sleep(ctx, wait) != nil {
					return
				}
			} else if wait < -time.Millisecond {
				late = 1
			}
			began = due
		}
		err := c.Do(ctx)
		if ctx.Err() != nil {
			return // interrupted by the end of the run
		}
		took := time.Since(began)
		w.requests, w.late = w.requests+1, w.late+late
		r.seconds.requests.Add(1)
		if err != nil {
			class := Classify(err)
			w.failures[class]++
			w.examples[class] = err.Error()
			r.seconds.failures.Add(1)
			const breath = 10 * time.Millisecond // avoids a busy loop against a target that fails at once
			_ = retry.Sleep(ctx, breath)         // the error only means that ctx has ended, which the loop checks
			continue
		}
		_ = w.latency.RecordValue(min(max(took.Microseconds(), 1), slowestRecorded)) // cannot fail, since the value is clamped
		for slowest := r.seconds.slowest.Load(); int64(took) > slowest && !r.seconds.slowest.CompareAndSwap(slowest, int64(took)); {
			slowest = r.seconds.slowest.Load()
		}
	}
}

// watch samples the counters every second, and sends all samples when ctx ends.
func (r *run) watch(ctx context.Context) <-chan []Second {
	out := make(chan []Second, 1)
	go func() {
		var all []Second
		for range retry.Ticks(ctx, time.Second) {
			s := Second{
				time.Since(r.began).Round(time.Second), r.seconds.requests.Swap(0), r.seconds.failures.Swap(0),
				time.Duration(r.seconds.slowest.Swap(0)),
			}
			all = append(all, s)
			if r.Watch != nil {
				r.Watch(s)
			}
		}
		out <- all
	}()
	return out
}
