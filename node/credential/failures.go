package credential

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

const (
	// reportInterval is the minimum interval between two reports of the same problem. reportRetryDelay is the delay after a report that
	// failed.
	reportInterval, reportRetryDelay = 5 * time.Minute, 10 * time.Second
	reportTimeout                    = 10 * time.Second
	// rejectionThreshold is how many consecutive 401 responses an upstream must send before its credential is reported as rejected. A single
	// 401 may be due to an expiring token or to one tool.
	rejectionThreshold = 3
	rejectedMessage    = "the server answers with status 401 repeatedly"
)

// failureTracker tracks the failures that this node has seen at upstreams and their token endpoints, and reports them to the leader.
type failureTracker struct {
	active atomic.Bool // set while rejected or inFlight has entries; lets successful calls skip the lock

	mu       sync.Mutex         // protects the following
	rejected map[failureKey]int // consecutive 401 responses
	pending  map[failureKey]*pendingFailures
	inFlight map[string]*failureReport // reports that are being sent to the leader, by upstream
}

// failureReport is a report of an upstream's failures (raftfsm.NoteFailures) that is being sent to the leader.
type failureReport struct {
	reason   raftfsm.FailureReason // empty if the command clears the problem
	resolved bool                  // a success has occurred since the command was sent
}

func newFailureTracker() failureTracker {
	return failureTracker{rejected: map[failureKey]int{}, pending: map[failureKey]*pendingFailures{}, inFlight: map[string]*failureReport{}}
}

// hasRejections reports whether the upstream responded with 401 to this node's last call.
func (f *failureTracker) hasRejections(u *raftfsm.Upstream) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.rejected[failureKey{u.Name, u.ModifyIndex, raftfsm.FailureRejected}] > 0
}

type failureKey struct {
	upstream string
	index    uint64 // the version of the upstream's configuration (its ModifyIndex)
	reason   raftfsm.FailureReason
}

type pendingFailures struct {
	failures uint32 // number of failures not yet reported to the leader
	due      time.Time
}

// withheldError wraps this node's own refusal to release a secret, which must not count as a failure of the upstream.
type withheldError struct{ error }

// Unwrap returns the cause.
func (w withheldError) Unwrap() error { return w.error }

// reasonOf classifies a failure to obtain a token. It returns "" if the failure concerns one user, or if this node is the cause.
func reasonOf(err error) raftfsm.FailureReason {
	var own withheldError
	var failed *tokenclient.Error
	switch {
	case errors.Is(err, ErrConnect), errors.Is(err, errFreshSignInRefused), errors.As(err, &own), errors.Is(err, context.Canceled):
		return ""
	case errors.Is(err, errSetup):
		return raftfsm.FailureScope
	case !errors.As(err, &failed):
		return raftfsm.FailureConfiguration
	case failed.Code == "invalid_grant" && failed.Status == http.StatusUnauthorized: // FastMCP sends this although it accepts the client
		return raftfsm.FailureRefused
	case failed.Verdict == provider.InvalidClient, failed.Status == http.StatusUnauthorized, failed.Code == "unauthorized_client":
		return raftfsm.FailureClient
	case failed.Status == 0:
		return raftfsm.FailureUnreachable
	case failed.Outcome != tokenclient.Refused && failed.Status != http.StatusTooManyRequests:
		return raftfsm.FailureAnswer
	case failed.Code == "invalid_scope", failed.Code == "invalid_target":
		return raftfsm.FailureScope
	default:
		return raftfsm.FailureRefused
	}
}

// recordTokenResult records whether a token request for an upstream succeeded, and reports a new failure or a recovery to the leader.
func (m *Manager) recordTokenResult(u *raftfsm.Upstream, err error) {
	if err == nil {
		m.reportRecovery(u, false)
	} else if reason := reasonOf(err); reason != "" {
		m.reportFailure(u, reason, describeTokenFailure(err), 1)
	}
}

// Do sends a call to an upstream. For a shared credential, it also tracks whether the upstream rejects it.
func (m *Manager) Do(ctx context.Context, u *raftfsm.Upstream, call *transport.Call) (*http.Response, error) {
	resp, err := m.pool.Do(ctx, u, call)
	if err != nil || u.PerUser() {
		return resp, err
	}
	key := failureKey{u.Name, u.ModifyIndex, raftfsm.FailureRejected}
	switch {
	case resp.StatusCode == http.StatusUnauthorized:
		m.failures.mu.Lock()
		m.failures.active.Store(true)
		m.failures.rejected[key]++
		inARow := m.failures.rejected[key]
		m.failures.mu.Unlock()
		if inARow == rejectionThreshold {
			m.reportFailure(u, raftfsm.FailureRejected, rejectedMessage, rejectionThreshold)
		} else if inARow > rejectionThreshold {
			m.reportFailure(u, raftfsm.FailureRejected, rejectedMessage, 1)
		}
	case resp.StatusCode/100 == 2:
		if known := m.sharedCredential(u); !m.failures.active.Load() && (known == nil || known.FailureReason == "") {
			break // the common case, which must not take a shared lock
		}
		m.failures.mu.Lock()
		delete(m.failures.rejected, key)
		m.failures.active.Store(len(m.failures.rejected)+len(m.failures.inFlight) > 0)
		m.failures.mu.Unlock()
		m.reportRecovery(u, true)
	}
	return resp, nil
}

// sharedCredential returns the credential that all callers of an upstream share, or nil.
func (m *Manager) sharedCredential(u *raftfsm.Upstream) *raftfsm.Credential {
	c, _ := m.recent.Find(m.store.Read(), raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway), raftfsm.View.Credential)
	return c
}

// reportFailure counts failures, and reports them unless the same reason was reported recently.
func (m *Manager) reportFailure(u *raftfsm.Upstream, reason raftfsm.FailureReason, why string, times uint32) {
	now := m.now()
	key := failureKey{u.Name, u.ModifyIndex, reason}
	known := m.sharedCredential(u)
	m.failures.mu.Lock()
	defer m.failures.mu.Unlock()
	n, ok := m.failures.pending[key]
	if !ok {
		maps.DeleteFunc(m.failures.pending, func(_ failureKey, old *pendingFailures) bool { return now.Sub(old.due) > reportInterval })
		n = &pendingFailures{}
		m.failures.pending[key] = n
	}
	n.failures += times
	isKnown := known != nil && known.FailureReason == reason && now.Sub(time.UnixMilli(known.ModifyTime)) < reportInterval
	if isKnown || now.Before(n.due) || m.failures.inFlight[u.Name] != nil {
		return
	}
	command := &raftfsm.NoteFailures{
		Time: now.UnixMilli(), Upstream: u.Name, UpstreamIndex: u.ModifyIndex, Failures: n.failures, Reason: reason, Problem: why,
	}
	n.failures = 0
	n.due = now.Add(reportInterval)
	m.sendReport(command, func() { n.failures, n.due = n.failures+command.Failures, now.Add(reportRetryDelay) })
}

// reportRecovery clears a recorded problem after a success. If taken is set, the upstream accepted the credential, which clears only
// FailureRejected. Otherwise a token was obtained, which clears every other reason.
func (m *Manager) reportRecovery(u *raftfsm.Upstream, taken bool) {
	ends := func(reason raftfsm.FailureReason) bool {
		return reason != "" && taken == (reason == raftfsm.FailureRejected)
	}
	known := m.sharedCredential(u)
	m.failures.mu.Lock()
	defer m.failures.mu.Unlock()
	if known != nil && ends(known.FailureReason) { // a relapse must not stay unreported for the rest of reportInterval
		if n, ok := m.failures.pending[failureKey{u.Name, u.ModifyIndex, known.FailureReason}]; ok {
			n.due = m.now().Add(reportRetryDelay)
		}
	}
	if t := m.failures.inFlight[u.Name]; t != nil {
		t.resolved = t.resolved || ends(t.reason)
	} else if known != nil && ends(known.FailureReason) {
		m.sendReport(&raftfsm.NoteFailures{Time: m.now().UnixMilli(), Upstream: u.Name, UpstreamIndex: u.ModifyIndex}, func() {})
	}
}

// sendReport sends a command to the leader in the background, and calls failed if it is not committed. m.failures.mu must be held, and is
// also held while failed runs.
func (m *Manager) sendReport(c *raftfsm.NoteFailures, failed func()) {
	t := &failureReport{reason: c.Reason}
	m.failures.inFlight[c.Upstream] = t
	m.failures.active.Store(true)
	task.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
		defer cancel()
		err := task.Run(func() error { return m.leader.Deliver(ctx, c) })
		m.failures.mu.Lock()
		defer m.failures.mu.Unlock()
		delete(m.failures.inFlight, c.Upstream)
		switch {
		case err != nil:
			m.log.Debug("cannot report the status of a server's credential to the leader", "upstream", c.Upstream, "error", err)
			failed()
		case t.resolved:
			m.sendReport(&raftfsm.NoteFailures{Time: c.Time, Upstream: c.Upstream, UpstreamIndex: c.UpstreamIndex}, func() {})
		}
	})
}

// edgeMayReport reports whether the leader accepts a failure report from an edge (a non-voting node). An edge sees only the 401 responses
// of upstreams in its region, and never calls token endpoints.
func edgeMayReport(view raftfsm.View, edge string, c *raftfsm.NoteFailures) bool {
	id := raftfsm.CredentialID(c.Upstream, raftfsm.SubjectGateway)
	known, ok := view.Credential(id)
	over := c.Failures == 0 && (c.User != "" || (ok && known.FailureReason == raftfsm.FailureRejected))
	return mayUse(view, edge, id) && (over || c.Reason == raftfsm.FailureRejected)
}
