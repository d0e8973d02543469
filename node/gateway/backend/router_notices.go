package backend

import (
	"cmp"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const (
	// These limit the notices that wait in one session, for a slow client or for a stream that has yet to attach.
	maxNotices, maxNoticeBytes = 1024, 256 << 10
	maxNoticeAge               = 20 * time.Second

	methodLog, methodProgress                  = "notifications/message", "notifications/progress"
	methodCancelled, methodElicitationComplete = "notifications/cancelled", "notifications/elicitation/complete"
)

// notice is a notification that needs no subscription: a log message, progress, or the end of one of the upstream's requests.
type notice struct {
	method  string
	body    []byte
	arrived time.Time
	only    *outlet // nil if any outlet may deliver the notice
}

// routeNotice queues a notification from the GET stream for the client, if it is a notice.
func (r *router) routeNotice(m *mcp.Message, body []byte) {
	if r.session.isShared() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// A notice does not outlast its outlet if it is large, or if a later call could be another client's.
	to, mayReroute := r.noticeOutletLocked(), r.session.hasOneClient() && len(body) <= maxNoticeBytes
	switch m.Method {
	case methodProgress: // the token is the id of an exchange, and only that call can restore the client's token
		token := mcp.ObjectOrEmpty(m.Params).Get("progressToken")
		to = r.newestCallLocked(func(x *Exchange) bool { return mcp.SameID(x.ID, token) })
		mayReroute = false
	case methodCancelled:
		r.withdrawHeldLocked(m.CancelID)
	case methodLog, methodElicitationComplete:
	default:
		return
	}
	if to == nil && !mayReroute {
		return
	}
	n := notice{method: m.Method, body: body, arrived: time.Now()}
	if !mayReroute {
		n.only = to
	}
	r.notices.add(n)
	if to != nil {
		signal(to.ready)
	}
}

// noticeOutletLocked returns the outlet of the newest call, or else that of the client's stream, or nil.
func (r *router) noticeOutletLocked() *outlet {
	return cmp.Or(r.newestCallLocked(func(x *Exchange) bool { return x.outlet.takesNotices }), r.newestStreamLocked())
}

// takeNotices returns all the notices that a call can deliver now.
func (r *router) takeNotices(o *outlet) (taken []result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for body := r.notices.take(o); body != nil; body = r.notices.take(o) {
		taken = append(taken, result{event: outOfBandEvent(body)})
	}
	return taken
}

// noticeQueue holds notices in their order of arrival.
type noticeQueue struct {
	waiting []notice
	bytes   int
}

// add queues a notice. At a limit it drops the oldest log messages, then progress, and only then other notices.
func (q *noticeQueue) add(n notice) {
	q.dropExpired()
	q.waiting = append(q.waiting, n)
	q.bytes += len(n.body)
	for len(q.waiting) > maxNotices || len(q.waiting) > 1 && q.bytes > maxNoticeBytes {
		i := q.oldest(methodLog)
		if i < 0 {
			i = max(q.oldest(methodProgress), 0)
		}
		q.remove(i)
	}
}

func (q *noticeQueue) oldest(method string) int {
	return slices.IndexFunc(q.waiting, func(n notice) bool { return n.method == method })
}

// take returns the oldest notice that an outlet may deliver, or nil.
func (q *noticeQueue) take(o *outlet) []byte {
	q.dropExpired()
	i := slices.IndexFunc(q.waiting, func(n notice) bool { return n.only == o || n.only == nil && o.takesNotices })
	if i < 0 {
		return nil
	}
	return q.remove(i)
}

func (q *noticeQueue) remove(i int) (body []byte) {
	body = q.waiting[i].body
	q.bytes -= len(body)
	q.waiting = slices.Delete(q.waiting, i, i+1)
	if len(q.waiting) == 0 {
		q.waiting = nil // an idle session must not keep the array of a burst
	}
	return body
}

func (q *noticeQueue) dropExpired() {
	for len(q.waiting) > 0 && time.Since(q.waiting[0].arrived) > maxNoticeAge {
		q.remove(0)
	}
}

// dropFor drops the notices that only the given outlet could have delivered.
func (q *noticeQueue) dropFor(ended *outlet) {
	for i, n := range slices.Backward(q.waiting) {
		if n.only == ended {
			q.remove(i)
		}
	}
}
