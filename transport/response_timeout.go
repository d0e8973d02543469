package transport

import (
	"os"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// Pauses tells when an upstream could not work on a call, because it was waiting for somebody else. ResponseHeaderTimeout begins again
// after such a wait.
type Pauses interface {
	// PausedUntil returns the last moment of such a wait, which is the present if the wait goes on, or the zero time if there was none.
	// It is called only when the timeout has run out, and may block briefly.
	PausedUntil() time.Time
}

// timeLeft returns how much longer a call may wait for its response once timeout has run out. The call has timed out unless that is
// positive.
func (call *Call) timeLeft(timeout time.Duration) time.Duration {
	if call.Pauses == nil {
		return 0
	}
	return time.Until(call.Pauses.PausedUntil().Add(timeout))
}

// responseTimer applies ResponseHeaderTimeout to a call that net/http sends, because net/http's own timer cannot be extended. net/http
// may report that the request is written after it has returned the response, so start and stop can come in either order.
type responseTimer struct {
	call    *Call
	timeout time.Duration
	cancel  func(error)

	mu        sync.Mutex // protects the following
	timer     *time.Timer
	isStopped bool
}

func (t *responseTimer) start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isStopped && t.timer == nil {
		t.timer = task.AfterFunc(t.timeout, t.extendOrCancel)
	}
}

func (t *responseTimer) extendOrCancel() {
	var left time.Duration
	_ = task.Try(func() { left = t.call.timeLeft(t.timeout) }) // after a panic, the call times out
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isStopped {
		return
	}
	if left > 0 {
		t.timer.Reset(left)
		return
	}
	t.cancel(os.ErrDeadlineExceeded)
}

func (t *responseTimer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isStopped = true
	if t.timer != nil {
		t.timer.Stop()
	}
}
