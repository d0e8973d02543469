package credential

import (
	"maps"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// backoffMemory is how long the count of a credential's failures is kept after its backoff has ended.
const backoffMemory = time.Hour

// forgetStaleFailures drops the failures that only a success would clear, where none can come: the upstream has been changed or deleted,
// or the credential or client is no longer in use.
func (m *Manager) forgetStaleFailures() {
	now := m.now()
	m.failures.forgetOldVersions(m.store.Read())
	m.exchanges.forgetDeleted(m.store.Read())
	m.refusedClients.forgetPast(now)
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.failed, func(_ string, f cachedFailure) bool { return now.Sub(f.until) > backoffMemory })
}

// forgetOldVersions drops the rejections by upstreams that have been changed or deleted.
func (f *failureTracker) forgetOldVersions(view raftfsm.View) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.rejected, func(key failureKey, _ int) bool {
		u, ok := view.Upstream(key.upstream)
		return key.index <= view.Index() && (!ok || u.ModifyIndex != key.index) // a call may have read a newer view
	})
	f.active.Store(len(f.rejected)+len(f.inFlight) > 0)
}

// forgetPast drops the refusals that a further one would no longer continue.
func (s *refusedClients) forgetPast(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.refusals, func(_ clientKey, r refusals) bool { return now.Sub(r.last) > refusalGap })
}
