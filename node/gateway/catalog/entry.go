package catalog

import (
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

const (
	// standInTime is how long after the first failure the last good list is still served.
	standInTime = 10 * time.Minute
	// maxJoinTime is the age up to which clients join a running fetch. An older fetch may be stuck although its upstream has recovered, so
	// they start a new one.
	maxJoinTime = 10 * time.Second

	// The pause between background fetches grows from minPause while they find no change, and from minRetry while they fail. The former
	// starts over if no fetch is needed for calmTime after a pause.
	minPause, minRetry, maxPause = 250 * time.Millisecond, 2 * time.Second, time.Minute
	calmTime                     = 15 * time.Second

	maxErrorBytes = 512
)

// State is the state of an entry, as one Query finds it.
type State int

// The states of an entry.
const (
	// Due means that the entry has no list that is new enough. A change during a fetch leaves the entry due.
	Due State = iota
	// Fetching means that such a list is on its way.
	Fetching
	// Failed means that the last fetch has failed.
	Failed
	// Current means that the entry has such a list.
	Current
)

// Cause says why a list is wanted.
type Cause int

// The causes. Only the first has a client waiting for it.
const (
	ForClient Cause = iota
	AfterAnnouncement
	AfterGap // or any other doubt
)

// Query asks for a list, and says how new it must be.
type Query struct {
	Key    Key
	Source Source
	Cause  Cause
	// Changed is the last change that concerns the reader. The list must have been requested after it. Unless Cause is
	// ForClient, that is the only condition.
	Changed Moment
	// Once its ttlMs has ended, a client's list must also have been requested after After, and have arrived within MaxAge.
	After  Moment
	MaxAge time.Duration
	// RenewedAfter is a further condition for a list beyond its ttlMs: a client's request must have caused a fetch since then. Background
	// fetches do not count, because they reuse the old upstream session, in which some servers never change their tools.
	//
	// Known is the list that the client already has. If the entry has a different one, the change has been found, and
	// RenewedAfter is ignored.
	RenewedAfter Moment
	Known        content.Digest
	// Wake, if set, gets a signal when the fetch ends for which the reader has to wait.
	Wake chan<- struct{}
}

// Times says when a list was requested, when it arrived, and when its ttlMs ends.
type Times struct{ AsOf, Arrived, Expires Moment }

// Status describes an entry.
type Status struct {
	State State
	// List is the last good list, in any state. It is nil if there is none, or if it was evicted.
	List *content.List
	Times
	// MayStandIn is false if a failure forbids serving an earlier list.
	MayStandIn bool
	// Err is the upstream's last failure, unless a fetch has succeeded since.
	Err      error
	FailedAt Moment
	// IsRetry is set if the last fetch has brought no list, even if only for a reason of its caller's.
	IsRetry bool
	// NotBefore is the earliest moment for a background fetch.
	NotBefore Moment
}

// entry follows one list for all callers who share it. Entries.mu protects it.
type entry struct {
	source  uint64
	list    content.Digest // the last good one
	times   Times
	running *Fetch   // the newest
	failure *failure // nil after a success
	isRetry bool

	// pauses has one backoff for each Cause: a stream that keeps reconnecting must not delay the fetch after list_changed.
	pauses    [AfterGap + 1]pause
	renewed   Moment // when a client last caused a fetch
	keepUntil Moment
	listeners map[chan<- struct{}]struct{}
}

type failure struct {
	err              error
	at, standInUntil Moment
	refusedAsOf      Moment // the start of the last fetch that failed for another reason than an outage
	pause            pause
}

type pause struct {
	until Moment
	count int
}

func (p *pause) lengthen(now Moment, shortest time.Duration) {
	p.count++
	p.until = now.Add(retry.Delay(shortest, maxPause, p.count))
}

func (e *entry) status(q Query, now Moment, store *content.Store) Status {
	s := Status{Times: e.times, MayStandIn: true, IsRetry: e.isRetry, NotBefore: e.pauses[q.Cause].until}
	s.List, _ = store.List(e.list)
	if f := e.failure; f != nil {
		s.Err, s.FailedAt, s.NotBefore = f.err, f.at, f.pause.until
		s.MayStandIn = now < f.standInUntil
	}
	switch {
	case s.List != nil && s.MayStandIn && e.isNewEnough(q, now):
		s.State = Current
	case e.isFetching(q, now):
		s.State = Fetching
	case e.failure != nil:
		s.State = Failed
	}
	return s
}

func (e *entry) isNewEnough(q Query, now Moment) bool {
	switch {
	case e.times.AsOf <= q.Changed:
		return false
	case q.Cause != ForClient, now < e.times.Expires:
		return true
	}
	isRenewed := e.renewed >= q.RenewedAfter || (q.Known != content.Digest{} && q.Known != e.list)
	return isRenewed && e.times.AsOf > q.After && now.Sub(e.times.Arrived) < q.MaxAge
}

// isFetching reports whether the reader should wait for the running fetch instead of starting another. A client waits only if the fetch is
// recent and began late enough for its query. A background reader is in no hurry, so either is enough for it.
func (e *entry) isFetching(q Query, now Moment) bool {
	if e.running == nil {
		return false
	}
	isNewEnough, isRecent := e.running.AsOf > max(q.Changed, q.After), now.Sub(e.running.AsOf) < maxJoinTime
	if q.Cause == ForClient {
		return isNewEnough && isRecent
	}
	return isNewEnough || isRecent
}

func (e *entry) addListener(wake chan<- struct{}) {
	if wake == nil {
		return
	}
	if e.listeners == nil {
		e.listeners = map[chan<- struct{}]struct{}{}
	}
	e.listeners[wake] = struct{}{}
}

// finish records the result of a fetch, and wakes the streams that wait for one.
func (e *entry) finish(f *Fetch, cause Cause) {
	if e.running == f {
		e.running = nil
	}
	switch {
	case f.AsOf < e.times.AsOf, e.failure != nil && f.AsOf < e.failure.refusedAsOf: // a later fetch has finished first
	case f.Err == nil:
		e.succeed(f, cause)
	case pipeline.IsCallersFailure(f.Err):
		e.isRetry = true
	default:
		e.fail(f)
	}
	for wake := range e.listeners {
		signal(wake)
	}
	e.listeners = nil
}

func (e *entry) succeed(f *Fetch, cause Cause) {
	p := &e.pauses[cause]
	if f.AsOf.Sub(p.until) > calmTime || (cause == AfterAnnouncement && f.List.Digest != e.list) {
		p.count = 0
	}
	p.lengthen(f.Arrived, minPause)
	if cause == ForClient {
		e.renewed = f.AsOf
	}
	e.list, e.times = f.List.Digest, f.Times
	e.failure, e.isRetry = nil, false
}

func (e *entry) fail(f *Fetch) {
	if e.failure == nil {
		e.failure = &failure{standInUntil: f.Arrived.Add(standInTime)}
	}
	if !pipeline.IsOutage(f.Err) {
		e.failure.standInUntil, e.failure.refusedAsOf = 0, f.AsOf
	}
	// Lengthen the backoff only once for each pause, however many clients meet the failure during it.
	if f.Arrived >= e.failure.pause.until {
		e.failure.pause.lengthen(f.Arrived, minRetry)
	}
	e.failure.err = errors.New(pipeline.Truncate(f.Err.Error(), maxErrorBytes)) // an upstream chooses the text
	if errors.As(f.Err, new(*pipeline.ReplyError)) {
		e.failure.err = &pipeline.ReplyError{Message: e.failure.err.Error()}
	}
	e.failure.at, e.isRetry = f.Arrived, true
}

func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
