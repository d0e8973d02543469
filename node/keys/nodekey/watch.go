package nodekey

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	probeInterval       = 5 * time.Minute
	failedProbeInterval = 30 * time.Second
)

// serviceStatus is the result of the last request to the key management service.
type serviceStatus struct {
	url        string // the URL with which the next start has to open the key
	err        error
	aliasMoved bool
}

// Watch reports as the condition kms/key whether the node could open its key again, until ctx ends. A running node does not need the
// service, so a disabled key or a withdrawn permission would otherwise show only at the next start.
func (k *Key) Watch(ctx context.Context, conditions *health.Registry) {
	conditions.Watch(k.conditions)
	for {
		health.ReportJob(ctx, nil)
		wait := probeInterval
		if s := k.status.Load(); s != nil && (s.err != nil || s.aliasMoved) {
			wait = failedProbeInterval
		}
		if retry.Sleep(ctx, wait) != nil {
			return
		}
		k.Probe(ctx)
	}
}

// Probe unwraps the key once, and keeps the result for the condition.
func (k *Key) Probe(ctx context.Context) {
	k.mu.Lock()
	last, w := k.status.Load(), k.wrapped.Load()
	k.mu.Unlock()
	if last == nil {
		return
	}
	if u, err := w.unwrapOwn(ctx, last.url); ctx.Err() == nil {
		k.status.CompareAndSwap(last, &serviceStatus{last.url, err, u.aliasMoved}) // a rewrap in the meantime has a newer result
	}
}

func (k *Key) conditions() []health.Condition {
	c := health.Condition{Kind: health.KMS, Subject: "key", State: health.Warning}
	switch s := k.status.Load(); {
	case s == nil:
		return nil
	case s.err != nil:
		c.Message = "the node could not start again, because it cannot unwrap its key: " + s.err.Error()
		c.Remedy = "Do not restart the node. Restore its access to the KMS key, or move its key with `sallyport keys rewrap`."
	case s.aliasMoved:
		c.Message = "the alias in " + s.url + " no longer names the KMS key that wraps this node's key"
		c.Remedy = "Run `sallyport keys rewrap` with the same URL on this node before you disable the old KMS key."
	default:
		c.State = health.OK
	}
	return []health.Condition{c}
}
