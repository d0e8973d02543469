package credential

import (
	"context"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ForceRefresh starts a refresh of a credential that has a refresh token, even if refreshes at its token endpoint are paused. It has an
// effect only on the leader.
func (m *Manager) ForceRefresh(c *raftfsm.Credential) { m.refresh.Force(c) }

// FetchAgain replaces a credential that needs no refresh token, even while it backs off after a failure. It works only on the leader.
func (m *Manager) FetchAgain(ctx context.Context, c *raftfsm.Credential) error {
	if !m.leader.Leads() {
		return cluster.ErrNotLeader
	}
	m.mu.Lock()
	delete(m.failed, c.ID)
	m.mu.Unlock()
	return m.Obtain(ctx, c.ID, c.Generation)
}
