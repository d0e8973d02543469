package session

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// InputTimeout is how long a client may take to answer an upstream's request.
	InputTimeout = 10 * time.Minute

	maxWaiting          = 10_000
	maxWaitingPerCaller = 100
)

// Suspended is a call that waits at an upstream for input from its client.
type Suspended interface {
	Caller() string
	// End abandons the call.
	End()
}

// Waiting holds suspended calls for up to InputTimeout. It refuses new calls when it is full, instead of evicting others.
type Waiting[C Suspended] struct {
	mu        sync.Mutex // protects the following
	calls     map[string]waiter[C]
	perCaller map[string]int
	limit     limit
}

type waiter[C Suspended] struct {
	call  C
	timer *time.Timer
}

// NewWaiting returns an empty set.
func NewWaiting[C Suspended]() *Waiting[C] {
	return &Waiting[C]{calls: map[string]waiter[C]{}, perCaller: map[string]int{}}
}

// Add stores a call under a key. It returns false if too many calls are waiting.
func (w *Waiting[C]) Add(key string, call C) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	caller := call.Caller()
	if w.perCaller[caller] >= maxWaitingPerCaller {
		return false
	}
	if len(w.calls) >= maxWaiting {
		w.limit.noteRefusal()
		return false
	}
	w.calls[key] = waiter[C]{call, task.AfterFunc(InputTimeout, func() { w.Drop(key) })}
	w.perCaller[caller]++
	return true
}

// Take removes a call and returns it. Only the first of several concurrent callers gets it.
func (w *Waiting[C]) Take(key string) (call C, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	one, ok := w.calls[key]
	if !ok {
		return call, false
	}
	delete(w.calls, key)
	one.timer.Stop()
	caller := one.call.Caller()
	w.perCaller[caller]--
	if w.perCaller[caller] == 0 {
		delete(w.perCaller, caller)
	}
	return one.call, true
}

// Drop abandons the call under a key, if it is still waiting.
func (w *Waiting[C]) Drop(key string) {
	if call, ok := w.Take(key); ok {
		call.End()
	}
}

// Close abandons all calls, and returns when they have ended.
func (w *Waiting[C]) Close() {
	w.mu.Lock()
	keys := slices.Collect(maps.Keys(w.calls))
	w.mu.Unlock()
	var dropping task.Background
	for _, key := range keys {
		dropping.Go(func() { w.Drop(key) })
	}
	dropping.Wait()
}
