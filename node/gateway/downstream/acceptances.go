package downstream

import (
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// maxAcceptanceWait limits how long a result is held back, since an upstream may send the 202 only after the result has been read.
const maxAcceptanceWait = 250 * time.Millisecond

// Acceptances gives a 202 its responseHeadStart in a session that belongs to the upstream. The upstream sends the 202 for a client's answer
// and the result of the call on two connections, and the gateway could otherwise reverse their order. The zero value is ready to use.
type Acceptances struct {
	mu      sync.Mutex
	pending map[string]chan struct{} // for the latest answer in each client session
}

// Begin records that a client's answer is being forwarded. The caller must call end once it has written the status.
func (a *Acceptances) Begin(session string) (end func()) {
	done := make(chan struct{})
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending == nil {
		a.pending = map[string]chan struct{}{}
	}
	a.pending[session] = done
	release := func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if close(done); a.pending[session] == done {
			delete(a.pending, session)
		}
	}
	return func() { task.AfterFunc(responseHeadStart, release) }
}

// Wait blocks while the client of a session may not have read the status of its latest answer. session is empty if there is none.
func (a *Acceptances) Wait(session string) {
	if session == "" {
		return
	}
	a.mu.Lock()
	done := a.pending[session]
	a.mu.Unlock()
	if done != nil {
		select {
		case <-done:
		case <-time.After(maxAcceptanceWait):
		}
	}
}
