package upstream

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// settleTime is how long a new session is observed, and the longest that a request waits for it.
	settleTime = 2 * time.Second
	// rootsHeadStart is how long a call waits after the upstream has accepted the client's roots, because servers apply
	// them only afterwards.
	rootsHeadStart = 50 * time.Millisecond
)

// settling delays the first requests in a session until the upstream has finished setting the session up.
//
// Right after the handshake, some servers ask for the client's roots, or add tools and announce the change. With a direct connection, that
// is over long before the first call. But the gateway opens the session only when that call arrives, so the call would overtake the setup.
// Requests wait only for what the upstream is known to do (see habits), and at most for settleTime.
type settling struct {
	session *Session
	// change ends when the upstream has announced a changed list, and roots when it has the client's roots. Both also end when the wait is
	// given up. Each is nil if the upstream lacks the habit.
	change, roots       context.Context
	endChange, endRoots context.CancelFunc

	mu            sync.Mutex       // protects the following
	rootsRequests []jsontext.Value // the ids of the upstream's requests for roots
	rootsTimeout  *time.Timer      // nil until a call waits
}

func (t *settling) begin(s *Session) {
	t.session = s
	if s.IsStateless() {
		return
	}
	known := s.client.habits.get(s.key)
	if known.announcesChange {
		t.change, t.endChange = context.WithTimeout(s.ctx, settleTime)
	}
	if known.asksForRoots && !s.isShared() {
		t.roots, t.endRoots = context.WithCancel(s.ctx)
	}
}

func (t *settling) awaitsChange() bool { return t.change != nil && t.change.Err() == nil }

func (t *settling) awaitsRoots() bool { return t.roots != nil && t.roots.Err() == nil }

// revealsHabits reports whether a message that arrives now shows what the upstream does by itself in a new session. That holds only early
// in a list session. In a client's own session, a call may have caused the message.
func (t *settling) revealsHabits() bool {
	return time.Since(t.session.openedAt) < settleTime && t.session.isForLists()
}

func (t *settling) updateHabits(change func(*habits)) {
	t.session.client.habits.update(t.session.key, change)
}

// probe finds out, once in each probeInterval, whether the upstream asks for roots. A request that it sent before the GET stream opened is
// lost, so probe announces that the roots have changed, which makes such an upstream ask again.
func (t *settling) probe(reader *listener, hasStream bool) {
	if !t.revealsHabits() {
		return
	}
	t.updateHabits(func(h *habits) {
		if !h.asksForRoots && time.Since(h.probedAt) >= probeInterval {
			h.probedAt = time.Now()
			if hasStream && t.session.declaresRoots() {
				task.Go(func() { t.sendProbe(reader) })
			}
		}
	})
}

func (t *settling) sendProbe(reader *listener) {
	if t.session.sendRootsChanged(reader.ctx, reader.permit) != nil {
		t.updateHabits(func(h *habits) { h.probedAt = time.Time{} })
	}
}

// observe is called for each message on the GET stream.
func (t *settling) observe(m *mcp.Message) {
	if m.Kind == mcp.Request && t.session.isForLists() {
		t.updateHabits(func(h *habits) { h.sendsRequests = true })
	}
	switch {
	case m.Kind == mcp.Request && m.Method == methodListRoots:
		if t.revealsHabits() && t.session.declaresRoots() {
			t.updateHabits(func(h *habits) { h.asksForRoots = true })
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.awaitsRoots() && len(t.rootsRequests) < MaxInputRequests && len(m.ID) <= maxQuestionID {
			t.rootsRequests = append(t.rootsRequests, m.ID.Clone())
		}
	case isListChange(m):
		if t.revealsHabits() {
			t.updateHabits(func(h *habits) { h.announcesChange = true })
		}
		if t.awaitsChange() {
			t.endChange()
		}
	}
}

// noteResponse is called when the upstream has received the response to one of its requests.
func (t *settling) noteResponse(body []byte) {
	if !t.awaitsRoots() {
		return
	}
	m, err := mcp.ParseLenient(body)
	if err != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// An error response ends the wait only if a call is already waiting. Otherwise the first call will make the upstream ask again.
	isFinal := m.Error == nil || t.rootsTimeout != nil
	if isFinal && slices.ContainsFunc(t.rootsRequests, func(id jsontext.Value) bool { return mcp.SameID(id, m.ID) }) {
		task.AfterFunc(rootsHeadStart, t.endRoots)
	}
}

// wait returns when the exchange's request may be sent. The router must know the exchange, which may be the only way to the client.
func (t *settling) wait(x *Exchange) {
	awaitsChange := t.awaitsChange()
	if t.awaitsRoots() && x.canAsk() && x.permit.Request().IsAboutItem() {
		task.Locked(&t.mu, func() {
			if t.rootsTimeout == nil {
				t.rootsTimeout = task.AfterFunc(settleTime, t.giveUpRoots)
			}
		})
		awaitEither(x.ctx, t.roots)
	}
	if awaitsChange {
		awaitEither(x.ctx, t.change)
		if errors.Is(t.change.Err(), context.DeadlineExceeded) {
			t.updateHabits(func(h *habits) { h.announcesChange = false })
		}
	}
}

// giveUpRoots ends the wait for the roots after settleTime. If the upstream never asked for them, later sessions do not wait. If it asked
// and this client did not answer, the habit stays, because other clients' first calls still need the wait.
func (t *settling) giveUpRoots() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.awaitsRoots() && len(t.rootsRequests) == 0 {
		t.updateHabits(func(h *habits) { h.asksForRoots, h.probedAt = false, time.Time{} })
	}
	t.endRoots()
}

func awaitEither(a, b context.Context) {
	select {
	case <-a.Done():
	case <-b.Done():
	}
}
