package credential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// exchangeStreak is how many exchanges must fail in a row. A failure that may be due to its user counts once for that user.
	exchangeStreak = 5
	// exchangeFailureLifetime is how long such a streak needs attention if no further exchange confirms or ends it.
	exchangeFailureLifetime = 15 * time.Minute
)

// exchangeFailures notices that the exchanges of users' tokens fail for everybody, although each failure could be one user's own. It covers
// all on-behalf-of grants, with stored sign-ins and with presented tokens, on the node that makes the exchanges.
type exchangeFailures struct {
	mu         sync.Mutex // protects byUpstream and its records
	byUpstream map[string]*exchangeRecord
}

// exchangeRecord holds the failed exchanges of an upstream since its last successful one.
type exchangeRecord struct {
	configuration uint64 // the upstream's ConfigurationIndex
	hasSucceeded  bool

	users       map[string]bool // those with a failure that may be their own, at most exchangeStreak
	outages     int             // the other failures
	lastFailure time.Time
	// answer is the status and code of the last failure. The server's description is left out, because it may name the user.
	answer    string
	isRefusal bool
	probe     probeEvidence
}

// probeEvidence is what probes of the token endpoint say about a streak of failures.
type probeEvidence int

const (
	probeNotPassed    probeEvidence = iota
	probePassed                     // after the last failure, so the outage has probably ended
	probeContradicted               // an exchange failed after a probe had passed, so probes do not show this outage
)

// recordExchange records the result of exchanging a user's stored sign-in. A failure that may be the user's own is blamed on the upstream
// only if its configuration has worked for nobody, or if the server has broken down for two users in a row.
func (m *Manager) recordExchange(u *raftfsm.Upstream, user string, err error) {
	hasWorked := m.exchanges.note(m.store.Read(), u, user, err, m.now())
	failed, ok := errors.AsType[*tokenclient.Error](err)
	isOneUsersCrash := ok && failed.Status == http.StatusInternalServerError && !isOutage(failed) && m.exchanges.countFailedUsers(u) == 1
	isRefusalOrCrash := ok && (isRefusal(failed) || isOneUsersCrash)
	mayBeUsersOwn := isRefusalOrCrash && !errors.Is(err, errSetup) && reasonOf(err) != raftfsm.FailureClient
	if !hasWorked || !mayBeUsersOwn {
		m.recordTokenResult(u, err)
	}
}

// countFailedUsers returns how many users' exchanges have failed since an upstream's last successful one, up to exchangeStreak.
func (x *exchangeFailures) countFailedUsers(u *raftfsm.Upstream) int {
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.byUpstream[u.Name]; r != nil {
		return len(r.users)
	}
	return 0
}

// hasStoredExchange reports whether the upstream's configuration has yielded a stored token, perhaps at an earlier leader.
func hasStoredExchange(view raftfsm.View, u *raftfsm.Upstream) bool {
	for c := range view.CredentialsAt(u.Name) {
		if c.State == raftfsm.CredentialActive && c.Subject != raftfsm.SubjectGateway && c.UpstreamIndex >= u.ConfigurationIndex() {
			return true
		}
	}
	return false
}

// isRefusal reports whether a working server has judged the request.
func isRefusal(e *tokenclient.Error) bool {
	return e.Outcome == tokenclient.Refused && e.Status < http.StatusInternalServerError && !isOutage(e)
}

// isOutage reports whether a failure cannot be due to one user's token. Status 500 can: some servers send it for a deleted user.
func isOutage(e *tokenclient.Error) bool {
	isUnavailable := e.Status == 0 || e.Status == http.StatusTooManyRequests || e.Status > http.StatusInternalServerError
	return isUnavailable || (e.Temporary() && e.Code != "server_error")
}

// note records the result of an exchange, and reports whether any has succeeded with this configuration.
func (x *exchangeFailures) note(view raftfsm.View, u *raftfsm.Upstream, user string, err error, now time.Time) (hasSucceeded bool) {
	failed, wasAttempted := errors.AsType[*tokenclient.Error](err)
	if err != nil && (!wasAttempted || failed.Outcome == tokenclient.NotSent || errors.Is(err, context.Canceled)) {
		return false // recordTokenResult reports a request that cannot be sent
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.byUpstream[u.Name]
	configuration := u.ConfigurationIndex()
	if r != nil && r.configuration > configuration {
		return false
	}
	if r == nil || r.configuration < configuration || err == nil {
		r = &exchangeRecord{configuration: configuration, hasSucceeded: err == nil || hasStoredExchange(view, u), users: map[string]bool{}}
		x.byUpstream[u.Name] = r
	}
	if err != nil {
		r.add(user, failed, now)
	}
	return r.hasSucceeded
}

func (r *exchangeRecord) add(user string, failed *tokenclient.Error, now time.Time) {
	if isOutage(failed) {
		r.outages++
	} else if len(r.users) < exchangeStreak {
		r.users[user] = true
	}
	r.lastFailure = now
	r.isRefusal = isRefusal(failed)
	r.answer = "no response"
	if failed.Status != 0 {
		r.answer = fmt.Sprintf("status %d, %s", failed.Status, cmp.Or(failed.Code, "without a known error code"))
	}
	if r.probe == probePassed {
		r.probe = probeContradicted
	}
}

// streakOf returns a copy of an upstream's record if enough of its exchanges have failed in a row.
func (x *exchangeFailures) streakOf(u *raftfsm.Upstream) (exchangeRecord, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.byUpstream[u.Name]
	if r == nil || r.configuration != u.ConfigurationIndex() || len(r.users)+r.outages < exchangeStreak {
		return exchangeRecord{}, false
	}
	return *r, true
}

// conditions describes an upstream's streak of failed exchanges, if it has one.
func (x *exchangeFailures) conditions(u *raftfsm.Upstream, now time.Time) []health.Condition {
	r, ok := x.streakOf(u)
	if !ok {
		return nil
	}
	c := health.Condition{
		Kind: health.TokenEndpoint, Subject: u.Name, State: health.Failing,
		Message: fmt.Sprintf("at least %d exchanges of users' tokens for server %s have failed in a row, the last with %s",
			exchangeStreak, u.Name, r.answer),
		Remedy: "Check the authorization server, and spec.credential. `sallyport audit search --server " + u.Name +
			"` shows each failure.",
	}
	switch {
	case r.probe == probePassed, now.Sub(r.lastFailure) > exchangeFailureLifetime:
		c.State = health.Unknown
		c.Message = "no user's token has been exchanged here since several failures, the last with " + r.answer
		c.Remedy = "Make a call to " + u.Name + " for a user."
	case r.isRefusal: // these users may all lack access
		c.State = health.Warning
	}
	return []health.Condition{c}
}

// recheck ends an outage without a user's call, if no exchange has failed lately and a probe passes. No probe can test a refusal.
func (x *exchangeFailures) recheck(u *raftfsm.Upstream, now time.Time, passesProbe func() bool) {
	before, ok := x.streakOf(u)
	idle := now.Sub(before.lastFailure)
	awaitsProbe := ok && !before.isRefusal && before.probe == probeNotPassed
	if !awaitsProbe || idle < probeInterval || idle > exchangeFailureLifetime || !passesProbe() {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if r := x.byUpstream[u.Name]; r != nil && r.lastFailure.Equal(before.lastFailure) {
		r.probe = probePassed
	}
}

// forgetDeleted drops the records of upstreams that no longer exist.
func (x *exchangeFailures) forgetDeleted(view raftfsm.View) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.byUpstream, func(name string, r *exchangeRecord) bool {
		_, exists := view.Upstream(name)
		return !exists && r.configuration <= view.Index() // an exchange may have read a newer view
	})
}
