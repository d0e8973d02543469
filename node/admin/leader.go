package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/operations"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/telemetry/chat/events"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// CountRisks exports the counts of what `sallyport doctor` would report, until ctx ends. Only the leader runs it.
func CountRisks(ctx context.Context, cfg Config, metrics operations.RiskMetrics) {
	cfg.operations(cfg.resources().Server).CountRisks(ctx, metrics)
}

// Surveyor returns the function that collects every member's conditions for the webhook for events.
func Surveyor(cfg Config) func(context.Context) events.Survey {
	return cfg.operations(cfg.resources().Server).Survey
}

// StatesForUsers returns the function that collects the upstreams' states for the users' pages.
func StatesForUsers(cfg Config) func(context.Context) map[string]health.State {
	return cfg.operations(cfg.resources().Server).StatesForUsers
}

// RenewSecrets keeps the stored copies of Vault secrets current, until ctx ends. Only the leader runs it.
func RenewSecrets(ctx context.Context, cfg Config, conditions *health.Registry) {
	cfg.resources().KeepSecrets(ctx, conditions)
}

// UsesVault reports whether any upstream refers to a secret in Vault.
func UsesVault(v raftfsm.View) bool {
	for u := range v.Upstreams() {
		if len(u.SecretRefs) > 0 {
			return true
		}
	}
	return false
}

// MaintainPins runs on the leader. It closes the pins whose time has come, and stores copies of approved tool definitions, so that changes
// can be compared with them. It copies only for upstreams with spec.pin: copying all schemas would double their size in snapshots.
func MaintainPins(ctx context.Context, store route.Store) {
	const again = 5 * time.Second // poll interval, to notice newly pinned upstreams and to retry failures
	for ctx.Err() == nil {
		v := store.Read()
		health.ReportJob(ctx, maintainPins(ctx, store, v, time.Now()))
		until, cancel := context.WithTimeout(ctx, again)
		_ = v.WatchTools().Wait(until) // recheck after a change or the timeout
		cancel()
	}
}

func maintainPins(ctx context.Context, store route.Store, v raftfsm.View, now time.Time) error {
	var failures []error
	for u := range v.Upstreams() {
		if closes := resources.PinStatus(v, u).Closes; !closes.IsZero() && !now.Before(closes) {
			if _, err := store.Apply(ctx, &raftfsm.ApproveTools{Time: now.UnixMilli(), Upstream: u.Name}); err != nil {
				failures = append(failures, fmt.Errorf("close the pin of server %s: %w", u.Name, err))
			}
		}
		if u.Pin && slices.ContainsFunc(slices.Collect(v.Tools(u.Name)), (*raftfsm.Tool).NeedsCopy) {
			if _, err := store.Apply(ctx, &raftfsm.KeepApprovedTools{Upstream: u.Name}); err != nil {
				failures = append(failures, fmt.Errorf("copy the approved tools of server %s: %w", u.Name, err))
			}
		}
	}
	return errors.Join(failures...)
}
