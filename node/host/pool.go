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
)

const (
	// The first restart after a crash is immediate. Further ones back off, until a process has run for the longest delay.
	minRestartDelay, maxRestartDelay = time.Second, time.Minute
	// stopMargin is how long before the expiry of its last assertion a process is stopped, so that it has exited by then.
	stopMargin = 5 * time.Second
	// renewalWindow is how long before the end of its lease the host asks for a fresh assertion.
	renewalWindow = 90 * time.Second
)

// stopReason is why the host has ended a process that was working.
type stopReason string

func (r stopReason) Error() string { return "was stopped because " + string(r) }

const (
	stopIdle       stopReason = "it was idle"
	stopLease      stopReason = "no fresh assertion arrived for it"
	stopCredential stopReason = "its credential changed"
	stopHost       stopReason = "the host is stopping"
)

// limitError means that a request was refused before it reached a server, and can be repeated later.
type limitError struct{ error }

// processKey selects a process. A caller has one current process for each server. A shared server has one for each credential.
type processKey struct {
	server     *hosted
	caller     caller
	credential [sha256.Size]byte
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
	crashes                *lru.Cache[crashKey, crash]
	exits                  sync.WaitGroup

	mu      sync.Mutex // protects the following
	current map[processKey]*process
	all     map[*process]*usage // also the processes that are retired or exiting
	closed  bool
}

// acquire returns the caller's process, and starts it if necessary. The process is kept until release.
func (pl *pool) acquire(s *hosted, a assertion, c credential) (*process, error) {
	key := processKey{server: s, caller: a.caller}
	if s.Shared {
		key = processKey{server: s, credential: c.digest}
	}
	pl.mu.Lock()
	defer pl.mu.Unlock()
	p := pl.current[key]
	if p != nil && p.credential.digest != c.digest {
		pl.retireLocked(p, stopCredential)
		p = nil
	}
	if p == nil {
		if err := pl.admitLocked(key, c); err != nil {
			return nil, err
		}
		p = newProcess(key, c, pl.log, pl.recordEnd)
		pl.current[key], pl.all[p] = p, &usage{lastUsed: time.Now()}
		pl.exits.Go(func() {
			p.run(pl.version)
			pl.mu.Lock()
			defer pl.mu.Unlock()
			delete(pl.all, p)
		})
	}
	pl.all[p].running++
	pl.renewLocked(p, a)
	return p, nil
}

// acquireExisting is like acquire, for the process of a session. It returns false if that process takes no more calls.
func (pl *pool) acquireExisting(p *process, a assertion, c credential) bool {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if pl.current[p.key] != p || p.credential.digest != c.digest {
		return false
	}
	pl.all[p].running++
	pl.renewLocked(p, a)
	return true
}

func (pl *pool) admitLocked(key processKey, c credential) error {
	own := 0
	for p := range pl.all {
		if p.key.caller == key.caller && p.ctx.Err() == nil {
			own++
		}
	}
	last, _ := pl.crashes.Get(crashKey{key, c.digest})
	switch wait := time.Until(last.restartAt); {
	case pl.closed:
		return limitError{errors.New("was not started, because the host is stopping")}
	case wait > 0:
		return fmt.Errorf("%w; it can be started again in %s", last.cause, wait.Truncate(time.Second)+time.Second)
	case len(pl.all) >= pl.maxTotal:
		return limitError{fmt.Errorf("was not started, because the host has reached maxProcesses (%d)", pl.maxTotal)}
	case own >= pl.maxPerCaller && !key.server.Shared:
		return limitError{fmt.Errorf("was not started, because the caller has reached maxProcessesPerCaller (%d)", pl.maxPerCaller)}
	}
	return nil
}

// release ends a use that acquire began. isWork is false for pings and streams, which do not keep a process from being idle.
func (pl *pool) release(p *process, isWork bool) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	u := pl.all[p]
	if u == nil {
		return
	}
	if u.running--; isWork {
		u.lastUsed = time.Now()
	}
	if u.retired != "" {
		pl.retireLocked(p, u.retired)
	}
}

// renew extends the lease of a process, for which a valid assertion has arrived.
func (pl *pool) renew(p *process, a assertion) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	pl.renewLocked(p, a)
}

func (pl *pool) renewLocked(p *process, a assertion) {
	now := time.Now()
	if u, ends := pl.all[p], now.Add(min(pl.lease, a.expires.Sub(now)-stopMargin)); u != nil && ends.After(u.leaseEnds) {
		u.leaseEnds = ends
	}
}

// retireLocked gives a process no more calls, and stops it once its running calls have finished.
func (pl *pool) retireLocked(p *process, reason stopReason) {
	if pl.current[p.key] == p {
		delete(pl.current, p.key)
	}
	u := pl.all[p]
	if u.retired = reason; u.running == 0 {
		p.cancel(reason)
	}
}

// recordEnd removes a process that has failed, before its calls learn of the failure and are retried.
func (pl *pool) recordEnd(p *process, cause error) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	if pl.current[p.key] != p {
		return
	}
	delete(pl.current, p.key)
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
	pl.mu.Lock()
	pl.closed = true
	for p := range pl.all {
		pl.retireLocked(p, stopHost)
		context.AfterFunc(ctx, func() { p.cancel(stopHost) })
	}
	pl.mu.Unlock()
	pl.exits.Wait()
}
