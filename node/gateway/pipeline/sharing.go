package pipeline

import (
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// This file describes the subrequests of /mcp whose streams and lists serve more than one client.

// Watch marks the subrequest of a watcher, which listens for changes of an upstream's lists on behalf of all callers that the upstream
// cannot tell apart. A nil Watch marks none.
type Watch struct{ isOpen atomic.Bool }

// NoteOpen records that the watcher's stream has begun. From then on it no longer depends on the caller who opened it. Only the node that
// knows the watcher's members calls it, so another node's watcher always ends with its caller's access.
func (w *Watch) NoteOpen() {
	if w != nil {
		w.isOpen.Store(true)
	}
}

// IsOpen reports whether NoteOpen was called.
func (w *Watch) IsOpen() bool { return w != nil && w.isOpen.Load() }

// IsForAggregate reports whether the request is a subrequest, from this node or from another.
func (r *Request) IsForAggregate() bool {
	return r.Subrequest || (r.Client.IsForwarded && r.Header.Get(HeaderEra) != "")
}

// IsBackgroundList reports whether /mcp makes the request only to compare a list, without a client that waits for it.
func (r *Request) IsBackgroundList() bool {
	_, isList := mcp.IsList(r.Method())
	return isList && r.IsForAggregate() && r.SessionAfter.IsZero()
}

// AcceptsListFrom reports whether a list that was requested at the given time may answer the request, whatever its ttlMs.
func (r *Request) AcceptsListFrom(requested time.Time) bool {
	return !r.ListedAfter.IsZero() && requested.After(r.ListedAfter)
}

// setSharingHeaders describes Watch and the times of a list to another node. It sends ages, because the nodes' clocks may differ.
func (r *Request) setSharingHeaders(h http.Header) {
	if r.Watch != nil {
		h.Set(HeaderWatcher, "1")
	}
	times := map[string]time.Time{HeaderMaxListAge: r.ListedAfter, HeaderChangeAge: r.ChangedAt, HeaderMaxSessionAge: r.SessionAfter}
	for name, t := range times {
		if !t.IsZero() {
			h.Set(name, strconv.FormatInt(time.Since(t).Milliseconds(), 10))
		}
	}
}

// ReadSharingHeaders sets Watch and the times of a list in a request that another node has forwarded.
func (r *Request) ReadSharingHeaders() {
	if r.Header.Get(HeaderWatcher) != "" {
		r.Watch = new(Watch)
	}
	r.ListedAfter = r.timeIn(HeaderMaxListAge)
	r.ChangedAt = r.timeIn(HeaderChangeAge)
	r.SessionAfter = r.timeIn(HeaderMaxSessionAge)
}

// timeIn returns the time whose age a header gives, or the zero time.
func (r *Request) timeIn(header string) time.Time {
	millis, err := strconv.ParseUint(r.Header.Get(header), 10, 31)
	if err != nil {
		return time.Time{}
	}
	return r.Began.Add(-time.Duration(millis) * time.Millisecond)
}
