package host

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// The first restart after a crash is immediate. Further ones back off, until a process has run for the longest delay.
	minRestartDelay, maxRestartDelay = time.Second, time.Minute
	// stopMargin is how long before the expiry of its last assertion a process is stopped, so that it has exited by then.
	stopMargin = 5 * time.Second
	// renewalWindow is how long before the end of its lease the host asks for a fresh assertion.
	renewalWindow = 90 * time.Second
	// callGrace is the least lease after a call, which may have outlasted its assertion. The gateway ends the calls of a revoked caller.
	callGrace = 45 * time.Second
)

// stopReason is why the host has ended a process that was working.
type stopReason string

func (r stopReason) Error() string { return "was stopped because " + string(r) }

const (
	stopIdle       stopReason = "it was idle"
	stopLease      stopReason = "no fresh assertion arrived for it"
	stopCredential stopReason = "its credential changed"
	stopHost       stopReason = "the host is stopping"
	stopLimit      stopReason = "it had been idle the longest when the host reached its limit of processes"
	stopEntry      stopReason = "its entry in the host's file changed"
	stopListed     stopReason = "its lists were read"
)

// limitError means that a request was refused before it reached a server, and can be repeated later.
type limitError struct{ error }

// processKey selects a process. A caller has one current process for each server. A shared server has one for each credential.
type processKey struct {
	server     *hosted
	caller     caller
	credential [sha256.Size]byte
	isLister   bool // the process only reports the server's lists, and serves no caller
}

// crashKey includes the credential, so that a corrected secret is tried at once.
type crashKey struct {
	processKey
	credential [sha256.Size]byte
}

type crash struct {
	count     int
	cause     error
	restartAt time.Time
}

// usage is what decides when a process ends.
type usage struct {
	running   int
	lastUsed  time.Time
	leaseEnds time.Time
	nextPing  time.Time
	retired   stopReason // set if the process ends as soon as no call is running
}

// pool starts processes, and ends them.
type pool struct {
	log                    *slog.Logger
	version                string
	lease                  time.Duration
	maxTotal, maxPerCaller int
	launcher               *launcher
	installer              *installer
	crashes                lru.Cache[crashKey, crash]
	exits                  task.Background

	mu      sync.Mutex // protects the following
	current map[processKey]*process
	all     map[*process]*usage // also the processes that are retired or exiting
	streams map[processKey][]*stream
	closed  bool
}

// acquire returns the caller's process, and starts it if necessary. The process is kept until release.
func (pl *pool) acquire(key processKey, a assertion, c credential) (*process, error) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	p := pl.current[key]
	if p != nil && p.credential.digest != c.digest {
		pl.retireLocked(p, stopCredential)
		p = nil
	}
	if p == nil {
		if err := pl.checkStartLocked(key, c); err != nil {
			return nil, err
		}
		if err := pl.makeRoomLocked(key); err != nil {
			return nil, err
		}
		p = pl.startLocked(key, c)
		pl.current[key] = p
	}
	pl.all[p].running++
	pl.renewLocked(p, a)
	return p, nil
}

// acquireRunning is like acquire, but returns nil instead of starting a process.
func (pl *pool) acquireRunning(key processKey, a assertion, c credential) *process {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	p := pl.current[key]
	if p == nil || p.credential.digest != c.digest {
		return nil
	}
	pl.all[p].running++
	pl.renewLocked(p, a)
	return p
}

// running returns the caller's process, or nil.
func (pl *pool) running(key processKey) *process {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	return pl.current[key]
}

// startLister starts a process that its caller must cancel. It is outside the limits, so that a client that connects evicts nobody.
func (pl *pool) startLister(key processKey, c credential) (*process, error) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if err := pl.checkStartLocked(key, c); err != nil {
		return nil, err
	}
	return pl.startLocked(key, c), nil
}

// startLocked starts a process after those have exited whose place it takes, or whose files it uses.
func (pl *pool) startLocked(key processKey, c credential) *process {
	var exiting []*process
	for old := range pl.all {
		if old.ctx.Err() != nil && !key.isLister && (old.key.caller == key.caller || len(pl.all) >= pl.maxTotal) {
			exiting = append(exiting, old)
		}
	}
	p := newProcess(key, c, pl)
	pl.all[p] = &usage{lastUsed: time.Now()}
	pl.exits.Go(func() {
		defer close(p.exited)
		for _, old := range exiting {
			<-old.exited
		}
		p.failOnPanic(p.run)()
		pl.mu.Lock()
		defer pl.mu.Unlock()
		delete(pl.all, p)
	})
	return p
}

func (pl *pool) checkStartLocked(key processKey, c credential) error {
	last, _ := pl.crashes.Get(crashKey{key, c.digest})
	switch wait := time.Until(last.restartAt); {
	case pl.closed:
		return limitError{errors.New("was not started, because the host is stopping")}
	case key.server.ctx.Err() != nil:
		return limitError{errors.New("was not started, because its entry in the host's file has just changed")}
	case wait > 0:
		return fmt.Errorf("%w; it can be started again in %s", last.cause, wait.Truncate(time.Second)+time.Second)
	}
	return nil
}

func (pl *pool) makeRoomLocked(key processKey) error {
	if !key.server.Shared && !pl.evictLocked(pl.maxPerCaller, func(p *process) bool { return p.key.caller == key.caller }) {
		return limitError{fmt.Errorf("was not started, because the caller has reached maxProcessesPerCaller (%d)", pl.maxPerCaller)}
	}
	if !pl.evictLocked(pl.maxTotal, func(*process) bool { return true }) {
		return limitError{fmt.Errorf("was not started, because the host has reached maxProcesses (%d)", pl.maxTotal)}
	}
	return nil
}

// evictLocked stops the process that has been idle the longest, if the matching ones have reached the limit. It fails if all are busy.
func (pl *pool) evictLocked(limit int, matches func(*process) bool) (hasRoom bool) {
	var idlest *process
	for p, u := range pl.all {
		if p.key.isLister || p.ctx.Err() != nil || !matches(p) {
			continue
		}
		if limit--; u.running == 0 && (idlest == nil || u.lastUsed.Before(pl.all[idlest].lastUsed)) {
			idlest = p
		}
	}
	if limit <= 0 && idlest != nil {
		pl.retireLocked(idlest, stopLimit)
		idlest.key.server.history.update(func(h *history) { h.status.Evictions++ })
	}
	return limit > 0 || idlest != nil
}

// release ends a use that acquire began. isWork is false for lists, which do not keep a process from being idle.
func (pl *pool) release(p *process, isWork bool) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	u := pl.all[p]
	if u == nil {
		return
	}
	u.running--
	if isWork {
		u.lastUsed = time.Now()
		u.extendLease(min(pl.lease, callGrace))
	}
	if u.retired != "" {
		pl.retireLocked(p, u.retired)
	}
}

// renew extends the lease of the caller's process, for which a valid assertion has arrived. It returns how soon the next is needed, or 0
// if there is no process.
func (pl *pool) renew(key processKey, a assertion) time.Duration {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	p := pl.current[key]
	if p == nil {
		return 0
	}
	pl.renewLocked(p, a)
	left := time.Until(pl.all[p].leaseEnds)
	return max(left-renewalWindow, left/3, time.Second)
}

func (pl *pool) renewLocked(p *process, a assertion) {
	pl.all[p].extendLease(min(pl.lease, time.Until(a.expires)-stopMargin))
}

func (u *usage) extendLease(d time.Duration) {
	if ends := time.Now().Add(d); ends.After(u.leaseEnds) {
		u.leaseEnds = ends
	}
}

// retireServer ends the streams of a server, and its processes once their calls have finished.
func (pl *pool) retireServer(s *hosted, reason stopReason) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	s.cancel(reason)
	for p := range pl.all {
		if p.key.server == s {
			pl.retireLocked(p, reason)
		}
	}
}

// retireLocked gives a process no more calls, and stops it once its running calls have finished.
func (pl *pool) retireLocked(p *process, reason stopReason) {
	if pl.current[p.key] == p {
		delete(pl.current, p.key)
	}
	u := pl.all[p]
	u.retired = reason
	if u.running == 0 {
		p.cancel(reason)
	}
}

// recordReady gives a process that has started the streams of its caller, before its first call.
func (pl *pool) recordReady(p *process) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if pl.current[p.key] == p {
		for _, st := range pl.streams[p.key] {
			st.attachLocked(p)
		}
	}
	p.key.server.history.recordReady()
	close(p.ready)
}

// recordFailure removes a process that has failed, before its calls learn of the failure and are retried.
func (pl *pool) recordFailure(p *process, cause error) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if p.ctx.Err() != nil {
		return
	}
	defer p.cancel(cause)
	if pl.current[p.key] == p {
		delete(pl.current, p.key)
	}
	p.key.server.history.recordFailure(cause, p.isReady(), p.credential.user)
	key := crashKey{p.key, p.credential.digest}
	last, _ := pl.crashes.Get(key)
	if p.isReady() && time.Since(p.started) > maxRestartDelay {
		last = crash{}
	}
	next := crash{count: last.count + 1, cause: cause}
	if last.count > 0 {
		next.restartAt = time.Now().Add(retry.Delay(minRestartDelay, maxRestartDelay, last.count))
	}
	pl.crashes.PutSized(key, next, 0, 10*maxRestartDelay)
}

// sweep stops the processes that are idle or whose lease has ended. It spares those with a running call, because the gateway closes a
// call's connection when its caller is revoked.
func (pl *pool) sweep(now time.Time) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	for _, p := range pl.current {
		switch u, left := pl.all[p], pl.all[p].leaseEnds.Sub(now); {
		case u.running == 0 && left <= 0:
			pl.retireLocked(p, stopLease)
		case u.running == 0 && now.Sub(u.lastUsed) >= p.key.server.Idle.or(defaultIdle):
			pl.retireLocked(p, stopIdle)
		case left < min(renewalWindow, pl.lease*2/3) && !now.Before(u.nextPing):
			u.nextPing = now.Add(max(left, -left) / 3)
			p.router.pingClients()
		}
	}
}

// close stops all processes, and returns when they have exited. Running calls have until the timeout.
func (pl *pool) close(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	task.Locked(&pl.mu, func() {
		pl.closed = true
		for p := range pl.all {
			pl.retireLocked(p, stopHost)
			task.AfterDone(ctx, func() { p.cancel(stopHost) })
		}
	})
	pl.exits.Wait()
	pl.installer.close()
}
