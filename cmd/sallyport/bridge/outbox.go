package bridge

import (
	"context"
	"time"
)

// notifyTimeout limits the POST of a notification or a response.
const notifyTimeout = 30 * time.Second

// queuedMessage is a notification or response that is queued for the node.
type queuedMessage struct {
	message
	after <-chan struct{}
	done  chan struct{}
}

// enqueue queues a notification or a response. Queued messages are sent in order.
func (r *relay) enqueue(m message) {
	p := queuedMessage{message: m, after: r.barrier, done: make(chan struct{})}
	select {
	case r.outbox <- p:
	default:
		r.log.Error("dropped a message: too many notifications and responses are queued for the node", "method", m.label())
		return
	}
	if m.Method == "notifications/initialized" {
		r.barrier = p.done
	}
}

func (r *relay) sendOutbox(ctx context.Context) {
	for p := range r.outbox {
		select {
		case <-p.after:
			r.sendQueued(ctx, p)
		case <-ctx.Done():
		}
		close(p.done)
	}
}

func (r *relay) sendQueued(ctx context.Context, p queuedMessage) {
	limited, cancel := context.WithTimeout(ctx, notifyTimeout)
	defer cancel()
	send := r.session.post
	if p.Meta.ProtocolVersion != "" {
		send = r.modernPost
	}
	if err := send(limited, p.message); err != nil && ctx.Err() == nil {
		r.log.Error("notification or response not delivered", "method", p.label(), "error", err)
	}
}
