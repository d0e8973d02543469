package upstream

import (
	"context"
)

// turn is a mutex whose wait can be cancelled with a context. It is needed where the lock is held during a request to an upstream.
type turn chan struct{}

func newTurn() turn { return make(turn, 1) }

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (t turn) release() { <-t }
