package upstream

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// replyTimer limits the wait for an upstream's reply. It starts when the request has its connection, so that a slow network is not taken
// for a silent server. The transport has its own limits for connecting. A nil *replyTimer does nothing.
type replyTimer struct {
	timer *time.Timer
	limit time.Duration
}

// withReplyTimeout returns a context for sending out, which is cancelled once out has waited for limit on a connection.
func withReplyTimeout(ctx context.Context, out *Request, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	t := &replyTimer{timer: task.AfterFunc(limit, cancel), limit: limit}
	t.stop()
	out.replyTimer = t
	return ctx, func() {
		t.stop()
		cancel()
	}
}

func (t *replyTimer) start() {
	if t != nil {
		t.timer.Reset(t.limit)
	}
}

func (t *replyTimer) stop() {
	if t != nil {
		t.timer.Stop()
	}
}
