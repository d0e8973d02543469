package session

import "time"

// Retire puts a successor in the place of a session that the caller is using. The old one ends at its upstream when its last user has
// released it. Retire returns false if the session has already been retired or has ended.
func (p *Pool[S]) Retire(s, successor S) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.retireLocked(s)
	if e == nil {
		return false
	}
	next := &entry[S]{key: e.key, ready: e.ready, session: successor, users: 1, lastUsed: time.Now()}
	p.add(next)
	p.charge(next)
	p.releaseLocked(next)
	return true
}

// Withdraw retires a session without a successor. Its running calls and tasks finish, and the next request opens a new session.
func (p *Pool[S]) Withdraw(s S) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.retireLocked(s)
	if e == nil {
		return
	}
	s.Withdraw()
	if e.isSpent() {
		p.remove(e, Ended)
	}
}

// isSpent reports whether a session is retired, and has nothing left to finish.
func (e *entry[S]) isSpent() bool { return e.isRetired && e.users == 0 && !e.session.HasTasks() }

// allLocked yields all entries, including the retired ones.
func (p *Pool[S]) allLocked(yield func(*entry[S]) bool) {
	for _, e := range p.entries {
		if !yield(e) {
			return
		}
	}
	for _, e := range p.retired {
		if !yield(e) {
			return
		}
	}
}

// Continue is Retain for a client's request, so it also restarts the session's idle timeout.
func (p *Pool[S]) Continue(s S) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.entryOf(s)
	if e != nil {
		e.lastUsed = time.Now()
		e.users++
		p.leaveIdle(e)
	}
	return e != nil
}

// retireLocked frees a session's key. The session still belongs to its client, and counts against the limits.
// It returns nil if the session has already been retired or has ended.
func (p *Pool[S]) retireLocked(s S) *entry[S] {
	e := p.entryOf(s)
	if e == nil || e.isRetired {
		return nil
	}
	delete(p.entries, e.key)
	e.isRetired = true
	p.retired[s] = e
	return e
}

// Replace records that an upstream has lost the session that a client opened there, so that the client's requests use a pooled session
// instead.
func (p *Pool[S]) Replace(clientSession string) { p.replaced.Put(clientSession, struct{}{}) }

// IsReplaced reports whether Replace was called for a client's session.
func (p *Pool[S]) IsReplaced(clientSession string) bool {
	_, ok := p.replaced.Get(clientSession)
	return ok
}
