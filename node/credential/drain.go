package credential

import "context"

// PauseRefreshes keeps this node from beginning refreshes until resume is called.
func (m *Manager) PauseRefreshes() (resume func()) { return m.refresh.Pause() }

// DrainOutbox waits until the cluster has stored the result of every refresh and every authorization code that this node has sent.
func (m *Manager) DrainOutbox(ctx context.Context) error { return m.refresh.Drain(ctx) }
