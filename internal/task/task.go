// Package task starts the goroutines that handle outside data, so that a panic costs one task and not the process. Every form ends in
// [Recover], which logs the stack and turns the panic into an error.
//
// Choose the form by who needs the result:
//   - The caller itself, or a goroutine that passes its result on: [Recover], [Run] or [Get].
//   - The goroutine that waits for several parts: [WaitGroup] or [ErrGroup]. Callers that share one fetch: [Flights].
//   - No goroutine: [Go], [AfterFunc], [AfterDone] or [Background]. A loop that must go on runs under [Keep].
//
// The process goes on after a panic, so a task releases its locks, slots and waiters with defer, or uses [Locked].
// Code that runs while such a lock is briefly released goes in [Run]. test/repo finds bare goroutines, timers and locks.
package task

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// Recover turns a panic into a *Panic in *err, and reports it to the process's default logger. It must be deferred directly.
// http.ErrAbortHandler is no fault, and continues to the server.
func Recover(err *error) {
	switch value := recover().(type) {
	case nil:
	case *Panic: // WaitGroup.Wait has passed it on, so it has been reported
		*err = value
	default:
		if value == http.ErrAbortHandler {
			panic(value)
		}
		p := newPanic(value)
		p.report()
		*err = p
	}
}

// Run calls f, and returns its error or its panic.
func Run(f func() error) (err error) {
	defer Recover(&err)
	return f()
}

// Get is like Run, for a function with a result. After a panic the result is zero.
func Get[T any](f func() (T, error)) (_ T, err error) {
	defer Recover(&err)
	return f()
}

// Try is like Run, for a function that cannot fail otherwise.
func Try(f func()) (err error) {
	defer Recover(&err)
	f()
	return nil
}

// runDetached calls a function whose error has no receiver. If the process has no Recorder either, as in most tests, the panic would go
// unnoticed, so it ends the process.
func runDetached(f func()) {
	if err := Try(f); err != nil && RecorderOf(slog.Default()) == nil {
		panic(err)
	}
}

// Go replaces the go statement.
func Go(f func()) { go runDetached(f) }

// AfterFunc replaces time.AfterFunc.
func AfterFunc(d time.Duration, f func()) *time.Timer {
	return time.AfterFunc(d, func() { runDetached(f) })
}

// AfterDone replaces context.AfterFunc.
func AfterDone(ctx context.Context, f func()) (stop func() bool) {
	return context.AfterFunc(ctx, func() { runDetached(f) })
}

// The delays before Keep starts a loop again.
const minRestartDelay, maxRestartDelay = 100 * time.Millisecond, 30 * time.Second

// Keep calls loop, and after each panic calls it again with backoff, until loop returns or ctx ends. The context of a run that has panicked
// is cancelled, which ends the goroutines that it has started.
func Keep(ctx context.Context, loop func(context.Context)) {
	backoff := retry.Backoff{Min: minRestartDelay, Max: maxRestartDelay}
	for {
		began := time.Now()
		if runOnce(ctx, loop) {
			return
		}
		if time.Since(began) > maxRestartDelay {
			backoff.Reset()
		}
		if backoff.Wait(ctx) != nil {
			return
		}
	}
}

func runOnce(ctx context.Context, loop func(context.Context)) (hasReturned bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		if !hasReturned {
			cancel()
		}
	}()
	runDetached(func() {
		loop(ctx)
		hasReturned = true
	})
	return hasReturned
}

// Locked calls f while it holds l, for a part of a function where a deferred Unlock would come too late.
func Locked(l sync.Locker, f func()) {
	l.Lock()
	defer l.Unlock()
	f()
}

// Handler reports the panics of next like those of any task. It then aborts the response, as net/http does, because a part of it may have
// been sent. The servers' own recovery would log the panic's value.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if Try(func() { next.ServeHTTP(w, r) }) != nil {
			panic(http.ErrAbortHandler)
		}
	})
}
