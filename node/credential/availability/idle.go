package availability

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// idleAfter is how long an upstream goes without evidence before it is probed.
	idleAfter = 15 * time.Minute
	// An idle upstream fails after idleTries probes in a row have missed it. The pause after a miss doubles from minPause to maxPause.
	idleTries          = 3
	minPause, maxPause = 10 * time.Second, 5 * time.Minute
	// maxIdleProbes limits one round, and so keeps the TLS handshakes for any number of upstreams under a hundredth of a core. With a round
	// every ten seconds, probes fall behind only beyond 1,800 upstreams, or 600 that are down.
	maxIdleProbes = 20
)

// ErrSlow is the error of a probe that has connected, and then timed out. An idle server may take that long to wake.
var ErrSlow = errors.New("the server accepts connections, but has not responded in time")

// idleProbes is the schedule of the probes of an upstream without calls.
type idleProbes struct {
	due    time.Time // zero before the first call or round
	misses int       // in a row
}

func (p *idleProbes) restart(now time.Time) { *p = idleProbes{due: now.Add(idleAfter)} }

func (p *idleProbes) addMiss(now time.Time) {
	const maxDoublings = 10 // against an overflow
	p.due = now.Add(min(minPause<<min(p.misses, maxDoublings), maxPause))
	p.misses++
}

func (p *idleProbes) isFailing() bool { return p.misses >= idleTries }

// whyNotProbed returns the reason for which an upstream gets no probes while it is idle, or "".
func whyNotProbed(u *raftfsm.Upstream) string {
	switch {
	case u.NoIdleProbes:
		return "spec.probe is never"
	case len(u.ClientCert) > 0:
		return "each use of its client certificate is audited"
	}
	return ""
}

// ProbeIdle probes the upstreams for which this node has had no evidence for a while. isProber reports whether that is this node's job.
func (t *Tracker) ProbeIdle(ctx context.Context, view raftfsm.View, isProber func(*raftfsm.Upstream) bool, probe Probe, now time.Time) {
	if !view.Has(raftfsm.FeatureProbeSetting) { // operators could not exempt a server yet
		return
	}
	due := t.dueProbes(view, isProber, now)
	var probes task.WaitGroup
	for _, p := range due[:min(len(due), maxIdleProbes)] {
		probes.Go(func() {
			status, err := probe(ctx, p.upstream)
			if ctx.Err() == nil {
				t.update(p.upstream, func(r *record) { r.recordIdleProbe(status, err, now) })
			}
		})
	}
	probes.Wait()
}

type dueProbe struct {
	upstream *raftfsm.Upstream
	since    time.Time
}

// dueProbes returns the probes that are due, beginning with the one that has waited longest.
func (t *Tracker) dueProbes(view raftfsm.View, isProber func(*raftfsm.Upstream) bool, now time.Time) (due []dueProbe) {
	for u := range view.Upstreams() {
		if _, stopped := view.Stopped(u.Name); stopped || whyNotProbed(u) != "" {
			continue
		}
		t.update(u, func(r *record) {
			switch {
			case r.idle.due.IsZero():
				r.idle.restart(now)
			case now.Before(r.idle.due), r.hasFailingCalls():
			case r.idle.misses > 0, isProber(u): // a node that has lost the job must still clear its own condition
				due = append(due, dueProbe{u, r.idle.due})
			}
		})
	}
	slices.SortStableFunc(due, func(a, b dueProbe) int { return a.since.Compare(b.since) })
	return due
}

// isMiss reports whether the result of a probe shows that the upstream is down. Other errors may be its way to refuse a stranger.
func isMiss(status int, err error) bool {
	if err != nil {
		return !errors.Is(err, ErrSlow)
	}
	return IsDownStatus(status)
}

// IsDownStatus reports whether a status is one with which a proxy or a server says that the server is down.
func IsDownStatus(status int) bool {
	return status == http.StatusBadGateway || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

func (r *record) recordIdleProbe(status int, err error, began time.Time) {
	if r.idle.due.After(began) { // a call has brought newer evidence meanwhile
		return
	}
	problem := ""
	switch {
	case err != nil:
		problem = health.Printable(err.Error())
	case !r.isWorkingStatus(status):
		problem = fmt.Sprintf("the server responds with status %d", status)
	}
	if isMiss(status, err) {
		r.idle.addMiss(began)
		if !r.idle.isFailing() {
			return
		}
		r.probeFailed = true
	} else {
		r.idle.restart(began)
	}
	r.seen.Probed, r.seen.ProbeProblem = began, problem
	if problem == "" && r.probeFailed && r.lastFailure.Before(began) {
		r.endOutage(began)
	}
}
