package upstream

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// These limit the notices that wait in one session, for a slow client or for a stream that has yet to attach.
	maxNotices, maxNoticeBytes = 1024, 256 << 10
	maxNoticeAge               = 20 * time.Second
	// While all sessions together hold more than maxTotalNoticeBytes, each may hold only minNoticeBytes.
	maxTotalNoticeBytes, minNoticeBytes = 32 << 20, 2 << 10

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
	// A notice whose outlet ends normally waits for the next one. It is dropped instead if it is large, or if several clients share the
	// session, because the next outlet could then be another client's.
	to, mayReroute := r.noticeOutletLocked(), r.session.hasOneClient() && len(body) <= r.notices.maxBytes()
	switch m.Method {
	case methodProgress: // the token is the id of an exchange, and only that call can restore the client's token
		token := mcp.ObjectOrEmpty(m.Params()).Get("progressToken")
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
	if r.noticeExpiry == nil {
		r.noticeExpiry = task.AfterFunc(maxNoticeAge, r.expireNotices)
	}
	if to != nil {
		signal(to.ready)
	}
}

func (r *router) expireNotices() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for q := &r.notices; len(q.waiting) > 0; q.remove(0) {
		if left := maxNoticeAge - time.Since(q.waiting[0].arrived); left > 0 {
			r.noticeExpiry.Reset(left)
			return
		}
	}
	r.noticeExpiry = nil
}

// noticeOutletLocked returns the outlet to wake for a notice: the newest call's, or else the stream's, or nil. Another outlet that is
// already awake may take the notice first.
func (r *router) noticeOutletLocked() *outlet {
	return cmp.Or(r.newestCallLocked(func(x *Exchange) bool { return x.outlet.takesNotices }), r.newestStreamLocked())
}

// takeNotices returns all the notices that a call can deliver now.
func (r *router) takeNotices(o *outlet) (taken []Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for body := r.notices.take(o); body != nil; body = r.notices.take(o) {
		taken = append(taken, outOfBandEvent(body))
	}
	return taken
}

// noticeQueue holds notices in their order of arrival.
type noticeQueue struct {
	waiting []notice
	bytes   int
	total   *atomic.Int64 // the bytes in all of the node's queues
}

func (q *noticeQueue) maxBytes() int {
	if q.total.Load() > maxTotalNoticeBytes {
		return minNoticeBytes
	}
	return maxNoticeBytes
}

// add queues a notice. At a limit it drops the oldest log messages, then progress, and only then other notices.
func (q *noticeQueue) add(n notice) {
	q.waiting = append(q.waiting, n)
	q.bytes += len(n.body)
	q.total.Add(int64(len(n.body)))
	for len(q.waiting) > maxNotices || (len(q.waiting) > 1 && q.bytes > q.maxBytes()) {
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
	i := slices.IndexFunc(q.waiting, func(n notice) bool {
		mayOvertakeRequest := n.method == methodCancelled && len(o.requests) > 0
		return !mayOvertakeRequest && (n.only == o || (n.only == nil && o.takesNotices))
	})
	if i < 0 {
		return nil
	}
	return q.remove(i)
}

func (q *noticeQueue) remove(i int) (body []byte) {
	body = q.waiting[i].body
	q.bytes -= len(body)
	q.total.Add(-int64(len(body)))
	q.waiting = slices.Delete(q.waiting, i, i+1)
	if len(q.waiting) == 0 {
		q.waiting = nil // an idle session must not keep the array of a burst
	}
	return body
}

// dropFor drops the notices that only the given outlet could have delivered.
func (q *noticeQueue) dropFor(ended *outlet) {
	for i, n := range slices.Backward(q.waiting) {
		if n.only == ended {
			q.remove(i)
		}
	}
}
