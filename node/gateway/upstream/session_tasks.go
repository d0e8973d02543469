package upstream

import (
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
)

// A task is a running call, and most servers know it only in the session in which it began. So a session whose key was replaced stays in
// the pool until its tasks have finished or it is idle, and gets the requests about those tasks.

const (
	// maxOpenTasks limits the tasks that a session remembers. One that has had more at once stays until it is idle.
	maxOpenTasks = 64
	// taskLinger lets a client ask again about a task that has just finished, for example because the response was lost.
	taskLinger = time.Minute
)

// openTasks holds the tasks of a session whose outcome the client has not fetched. The zero value is ready to use.
type openTasks struct {
	mu            sync.Mutex // protects the following
	key           string     // names the session in the ids of its tasks, because the upstream's own ids may repeat in another session
	ids           [][sha256.Size]byte
	hasOverflowed bool
	lastFinished  time.Time
}

// BeginTask implements filter.TaskSession.
func (s *Session) BeginTask(id string) (key string) {
	if !s.hasOneClient() {
		return ""
	}
	t := &s.tasks
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.ids) < maxOpenTasks {
		t.ids = append(t.ids, sha256.Sum256([]byte(id)))
	} else {
		t.hasOverflowed = true
	}
	if t.key == "" {
		t.key = rand.Text()
	}
	return t.key
}

// FinishTask implements filter.TaskSession.
func (s *Session) FinishTask(id string) {
	t := &s.tasks
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.Index(t.ids, sha256.Sum256([]byte(id))); i >= 0 {
		t.ids = slices.Delete(t.ids, i, i+1)
		t.lastFinished = time.Now()
	}
}

// HasTasks implements session.Held. The tasks of a session that another node has continued are that node's.
func (s *Session) HasTasks() bool {
	if s.recording.isHandedOver.Load() {
		return false
	}
	t := &s.tasks
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.ids) > 0 || t.hasOverflowed || time.Since(t.lastFinished) < taskLinger
}

// outdatedSessionOfTask returns the session in which the task of the permit's request began, if new calls no longer use it, or else nil.
// The caller must release it.
func (c *Client) outdatedSessionOfTask(p *permit.Permit) *Session {
	req := p.Request()
	if len(req.Tasks) == 0 || !req.IsTaskRequest() || req.Tasks[0].Session.Key == "" {
		return nil
	}
	return c.outdatedSession(p, func(s *Session) bool {
		s.tasks.mu.Lock()
		defer s.tasks.mu.Unlock()
		return s.tasks.key == req.Tasks[0].Session.Key
	})
}
