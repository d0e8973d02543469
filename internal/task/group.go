package task

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
)

// WaitGroup replaces a sync.WaitGroup whose goroutines do parts of the waiting task's work.
type WaitGroup struct {
	running sync.WaitGroup
	first   atomic.Pointer[error]
}

// Go starts a part.
func (g *WaitGroup) Go(f func()) {
	g.running.Go(func() {
		if err := Try(f); err != nil {
			g.first.CompareAndSwap(nil, &err)
		}
	})
}

// Wait waits for all parts. If one has panicked, Wait continues that panic in the waiting task, which thus cannot mistake a missing result
// for an empty one.
func (g *WaitGroup) Wait() {
	g.running.Wait()
	if err := g.first.Load(); err != nil {
		panic(*err)
	}
}

// ErrGroup replaces errgroup.Group. A panic is the error of its part.
type ErrGroup struct{ group errgroup.Group }

// SetLimit makes Go wait while n parts are running.
func (g *ErrGroup) SetLimit(n int) { g.group.SetLimit(n) }

// Go starts a part.
func (g *ErrGroup) Go(f func() error) { g.group.Go(func() error { return Run(f) }) }

// Wait waits for all parts, and returns the first error.
func (g *ErrGroup) Wait() error { return g.group.Wait() }

// Background replaces a sync.WaitGroup whose owner waits only for the end of the goroutines, and not for their results.
type Background struct{ sync.WaitGroup }

// Go is like the function Go.
func (b *Background) Go(f func()) { b.WaitGroup.Go(func() { runDetached(f) }) }

// Keep runs the function Keep in a new goroutine.
func (b *Background) Keep(ctx context.Context, loop func(context.Context)) {
	b.WaitGroup.Go(func() { Keep(ctx, loop) })
}

// Flights replaces singleflight.Group, whose DoChan ends the process after a panic.
type Flights[T any] struct{ group singleflight.Group }

// DoChan starts f unless a call with the same key is running. Every caller gets its result or its panic. Val is always a T.
func (g *Flights[T]) DoChan(key string, f func() (T, error)) <-chan singleflight.Result {
	return g.group.DoChan(key, func() (any, error) { return Get(f) })
}
