// Package timing divides the duration of a tool call between a node and its upstream, for clients that ask for it.
package timing

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// A client that sends HeaderWant with a tool call gets a Split in Trailer. A header would not do, because a streamed response begins
// before the tool has finished.
const (
	HeaderWant = "Sallyport-Want-Timing"
	Trailer    = "Server-Timing"
)

// Split is the duration of a call as its node has measured it.
type Split struct {
	// Server is how long the node waited for the upstream, and Gateway is the rest.
	Gateway, Server time.Duration
}

// String returns the value of Trailer. W3C Server Timing defines its syntax, with durations in milliseconds.
func (s Split) String() string {
	return fmt.Sprintf("gateway;dur=%.3f, server;dur=%.3f", s.Gateway.Seconds()*1e3, s.Server.Seconds()*1e3)
}

// Parse reads the value of Trailer. It skips the metrics that proxies have added.
func Parse(value string) (s Split, ok bool) {
	gateway, hasGateway := findMetric(value, "gateway;dur=")
	server, hasServer := findMetric(value, "server;dur=")
	return Split{Gateway: gateway, Server: server}, hasGateway && hasServer
}

func findMetric(value, prefix string) (time.Duration, bool) {
	for metric := range strings.SplitSeq(value, ",") {
		if millis, ok := strings.CutPrefix(strings.TrimSpace(metric), prefix); ok {
			d, err := time.ParseDuration(millis + "ms")
			return d, err == nil && d >= 0
		}
	}
	return 0, false
}

// Stopwatch measures how long a call waits for upstreams. Waits that overlap count once. It is safe for concurrent use, and the methods
// that record do nothing on a nil *Stopwatch, so calls that are not measured pay nothing.
type Stopwatch struct {
	mu          sync.Mutex
	waiters     int
	changed     time.Time     // when waiters last changed
	waited      time.Duration // until changed
	isDiscarded bool
}

// BeginWait records that the call begins to wait for an upstream.
func (w *Stopwatch) BeginWait() {
	if w != nil {
		w.addWaiters(1)
	}
}

// EndWait records the end of a wait.
func (w *Stopwatch) EndWait() {
	if w != nil {
		w.addWaiters(-1)
	}
}

func (w *Stopwatch) addWaiters(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advanceLocked()
	w.waiters += n
}

func (w *Stopwatch) advanceLocked() {
	now := time.Now()
	if w.waiters > 0 {
		w.waited += now.Sub(w.changed)
	}
	w.changed = now
}

// Discard records that the call has waits which the stopwatch cannot see.
func (w *Stopwatch) Discard() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isDiscarded = true
}

// Split divides the time since the call began. ok is false after Discard.
func (w *Stopwatch) Split(began time.Time) (s Split, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.advanceLocked()
	return Split{Gateway: w.changed.Sub(began) - w.waited, Server: w.waited}, !w.isDiscarded
}
