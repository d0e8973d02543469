package issuer

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// prefetchInterval is how often a node fetches keys that no token has asked for, so that they are recent when an outage begins.
const prefetchInterval = time.Hour

// KeepKeys fetches the keys of every identity provider ahead of its tokens, until ctx ends. Every node runs it.
func (i *Issuers) KeepKeys(ctx context.Context, state func() raftfsm.View) {
	for ctx.Err() == nil {
		view := state()
		changed := view.WatchIdentityProviders()
		var failed error
		for p := range view.IdentityProviders() {
			failed = errors.Join(failed, i.prefetch(ctx, p))
		}
		health.ReportJob(ctx, failed)
		pause, cancel := context.WithTimeout(ctx, refreshAge)
		_ = changed.Wait(pause)
		cancel()
	}
}

// prefetch starts the fetches that are due for a provider. Their results go to the provider's health conditions.
func (i *Issuers) prefetch(ctx context.Context, p *raftfsm.IdentityProvider) error {
	for _, issuer := range []string{p.Issuer, p.EventIssuer} {
		if issuer == "" {
			continue
		}
		s, err := i.source(p, issuer)
		if err != nil {
			return err
		}
		task.Locked(&s.mu, func() {
			if now := i.now(); s.fetchDone == nil && now.Sub(s.attemptTime) >= prefetchInterval {
				s.startFetch(ctx, now, false)
			}
		})
	}
	return nil
}
