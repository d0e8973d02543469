package host

import "sync"

// queue passes messages to one reader, and never blocks the writer.
type queue struct {
	maxBytes int
	wake     chan struct{} // has a value if there may be messages

	mu       sync.Mutex // protects the following
	messages [][]byte
	bytes    int
}

func newQueue(maxBytes int) *queue { return &queue{maxBytes: maxBytes, wake: make(chan struct{}, 1)} }

// add appends a message, unless the reader is too far behind.
func (q *queue) add(message []byte) (added bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes >= q.maxBytes {
		return false
	}
	q.messages, q.bytes = append(q.messages, message), q.bytes+len(message)
	select {
	case q.wake <- struct{}{}:
	default:
	}
	return true
}

func (q *queue) take() [][]byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	messages := q.messages
	q.messages, q.bytes = nil, 0
	return messages
}
