package credential

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const clientCleanupInterval = time.Minute

// RunClientCleanup deletes the registrations of replaced clients and deleted upstreams, with their secrets, once no account needs them.
// Only the leader runs it, until ctx ends.
func (m *Manager) RunClientCleanup(ctx context.Context) {
	health.ReportJob(ctx, nil)
	for range retry.Ticks(ctx, clientCleanupInterval) {
		health.ReportJob(ctx, m.deleteUnusedClients(ctx))
	}
}

func (m *Manager) deleteUnusedClients(ctx context.Context) error {
	for _, r := range unusedRegistrations(m.store.Read()) {
		_, err := m.store.Apply(ctx, &raftfsm.DeleteRegistration{Issuer: r.Issuer, ClientID: r.ClientID})
		if err != nil && !errors.Is(err, raftfsm.ErrNotFound) && !errors.Is(err, raftfsm.ErrConflict) {
			return fmt.Errorf("delete the unused registration at %s: %w", r.Issuer, err)
		}
	}
	return nil
}

// unusedRegistrations lists the registrations with which no upstream would connect an account, and to which nothing refers.
func unusedRegistrations(view raftfsm.View) (unused []*raftfsm.Registration) {
	current := map[string]bool{}
	for u := range view.Upstreams() {
		if u.Grant == raftfsm.GrantAuthorizationCode {
			current[clientFragment(view, u)] = true
		}
	}
	for r := range view.Registrations() {
		if !current[fragmentOf(r)] && !hasRefreshableAccount(view, r.ClientID) {
			unused = append(unused, r)
		}
	}
	if len(unused) == 0 {
		return nil // the usual case, which needs no scan of all credentials
	}
	referenced := referencedClients(view)
	return slices.DeleteFunc(unused, func(r *raftfsm.Registration) bool { return referenced[r.ClientID] })
}

func hasRefreshableAccount(view raftfsm.View, clientID string) bool {
	for range view.RefreshableBy(clientID) {
		return true
	}
	return false
}

// referencedClients returns the ids of the clients that credentials, connect flows and pending token revocations refer to.
func referencedClients(view raftfsm.View) map[string]bool {
	ids := map[string]bool{}
	for c := range view.Credentials() {
		ids[c.ClientID] = true
	}
	for f := range view.Flows() {
		ids[f.ClientID] = true
	}
	for d := range view.PendingTokenRevocations() {
		ids[d.ClientID] = true
	}
	return ids
}
