package revocation

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxPending limits how many revocations a node stores while they wait to be committed. Each takes one or two kilobytes on disk and in
// memory. At the limit new revocations are refused, because evicting a pending one would restore the access that it ended.
const maxPending = 1000

var (
	// ErrFull means that too many revocations are pending to accept another.
	ErrFull = fmt.Errorf(
		"%d revocations are waiting to be committed, and no more are accepted: restore a quorum of voters, or stop the nodes that must not serve",
		maxPending,
	)
	// ErrNotDurable means that a revocation is enforced from memory but could not be written to disk.
	ErrNotDurable = errors.New("the revocation is enforced on this node, but only until the node restarts")
	// ErrConflict means that a different revocation has the same id.
	ErrConflict = errors.New("another revocation has this id")
)

// Pending holds the revocations that this node has received but has not yet seen applied or rejected. They are enforced from memory, and
// each is also stored in a file so that it survives a restart.
type Pending struct {
	dir      string
	log      *slog.Logger
	subjects atomic.Pointer[raftfsm.PendingSubjects]

	mu       sync.Mutex // protects the following
	entries  map[string]*entry
	changed  chan struct{}
	watchers map[*func(raftfsm.Revocation)]struct{}
}

type entry struct {
	event Event
	gone  bool // true once Drop has begun to remove the entry; protected by Pending.mu

	durable atomic.Bool // the file is written and synced
	file    sync.Mutex  // held while the file is written or removed; protects the following
	done    bool        // set by Drop, so that the file is not written again
}

// Open loads the pending revocations from dir, which it creates if necessary. A corrupt file is renamed and logged. A file from a later
// version is an error, because this version could not enforce it.
func Open(dir string, log *slog.Logger) (*Pending, error) {
	events, err := load(dir, log)
	if err != nil {
		return nil, fmt.Errorf("open pending revocations: %w", err)
	}
	p := &Pending{
		dir: dir, log: log,
		entries: map[string]*entry{}, changed: make(chan struct{}), watchers: map[*func(raftfsm.Revocation)]struct{}{},
	}
	for _, e := range events {
		n := &entry{event: e}
		n.durable.Store(true)
		p.entries[e.Revocation.ID] = n
	}
	p.publish()
	return p, nil
}

// Add starts enforcing a verified event immediately, and returns once the event is safely on disk. If the event is already pending, added
// is false, but Add still makes sure that its file is written.
//
// An error that wraps ErrNotDurable means that the event is enforced but would not survive a restart. After any other error it is not
// enforced.
func (p *Pending) Add(e Event) (added bool, err error) {
	data, err := e.Encode()
	if err != nil {
		return false, fmt.Errorf("accept a revocation: %w", err)
	}
	n, added, watchers, err := p.insert(e)
	if err != nil {
		return false, fmt.Errorf("accept revocation %s: %w", e.Revocation.ID, err)
	}
	for _, w := range watchers {
		w(e.Revocation)
	}
	if _, err := p.persist(n, data); err != nil {
		return added, fmt.Errorf(
			"accept revocation %s: %w: free space on the disk that holds %s, or repair it: %w", e.Revocation.ID, ErrNotDurable, p.dir, err,
		)
	}
	return added, nil
}

func (p *Pending) insert(e Event) (n *entry, added bool, watchers []func(raftfsm.Revocation), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n, ok := p.entries[e.Revocation.ID]; ok {
		if !reflect.DeepEqual(n.event.Revocation, e.Revocation) {
			return nil, false, nil, ErrConflict
		}
		return n, false, nil, nil
	}
	if len(p.entries) >= maxPending {
		return nil, false, nil, ErrFull
	}
	n = &entry{event: e}
	p.entries[e.Revocation.ID] = n
	p.publish()
	for w := range p.watchers {
		watchers = append(watchers, *w)
	}
	return n, true, watchers, nil
}

// persist writes an entry's file unless it is already written or the entry was dropped, and reports whether it wrote.
func (p *Pending) persist(n *entry, data []byte) (bool, error) {
	n.file.Lock()
	defer n.file.Unlock()
	if n.durable.Load() || n.done {
		return false, nil
	}
	if err := write(p.dir, n.event.Revocation.ID, data); err != nil {
		return false, err
	}
	n.durable.Store(true)
	return true, nil
}

// retryWrites retries the files that could not be written.
func (p *Pending) retryWrites() {
	for _, n := range p.unwritten() {
		data, err := n.event.Encode()
		if err != nil {
			continue // unreachable: Add has already encoded the event
		}
		wrote, err := p.persist(n, data)
		if err != nil {
			return // the remaining writes would fail too
		}
		if wrote {
			p.log.Info("a revocation that could not be written earlier is now on disk", "revocation", n.event.Revocation.ID)
		}
	}
}

// hasUnwritten reports whether any pending event is not on disk yet.
func (p *Pending) hasUnwritten() bool { return len(p.unwritten()) > 0 }

// unwritten returns the entries that have no file yet.
func (p *Pending) unwritten() []*entry {
	p.mu.Lock()
	defer p.mu.Unlock()
	var entries []*entry
	for _, n := range p.entries {
		if !n.gone && !n.durable.Load() {
			entries = append(entries, n)
		}
	}
	return entries
}

// Drop stops enforcing an event whose outcome is in the replicated state, and removes its file. If the file cannot be removed, the node
// loads the event at its next start and drops it again.
func (p *Pending) Drop(id string) error {
	n := p.markGone(id)
	if n == nil {
		return nil
	}

	var err error
	task.Locked(&n.file, func() {
		n.done = true
		err = remove(p.dir, id)
	})

	p.mu.Lock()
	delete(p.entries, id)
	p.mu.Unlock()
	if err != nil {
		return fmt.Errorf("drop revocation %s: %w", id, err)
	}
	return nil
}

// markGone stops enforcing an event, and returns nil if that has happened before. The entry stays until the file is removed. Otherwise the
// event could be added again meanwhile, and its new file deleted.
func (p *Pending) markGone(id string) *entry {
	p.mu.Lock()
	defer p.mu.Unlock()
	n, ok := p.entries[id]
	if !ok || n.gone {
		return nil
	}
	n.gone = true
	p.publish()
	return n
}

// publish updates the lock-free set of revoked subjects and wakes watchers. The caller must hold p.mu, unless p is not shared yet.
func (p *Pending) publish() {
	s := raftfsm.PendingSubjects{}
	for _, n := range p.entries {
		if !n.gone {
			s[raftfsm.Subject{Kind: n.event.Revocation.Kind, ID: n.event.Revocation.Subject}] = struct{}{}
		}
	}
	p.subjects.Store(&s)
	close(p.changed)
	p.changed = make(chan struct{})
}

// PendingSubjects returns the set of tokens, agents, users and other subjects that have a pending revocation.
func (p *Pending) PendingSubjects() *raftfsm.PendingSubjects { return p.subjects.Load() }

// List returns the pending events, oldest first.
func (p *Pending) List() []Event {
	p.mu.Lock()
	defer p.mu.Unlock()
	events := make([]Event, 0, len(p.entries))
	for _, n := range p.entries {
		if !n.gone {
			events = append(events, n.event)
		}
	}
	slices.SortFunc(events, func(a, b Event) int {
		return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Revocation.ID, b.Revocation.ID))
	})
	return events
}

// isDurable reports whether the event with that id is on disk.
func (p *Pending) isDurable(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	n, ok := p.entries[id]
	return ok && n.durable.Load()
}

// Changed returns a channel that is closed when the set of pending events next changes.
func (p *Pending) Changed() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changed
}

// Added registers f to be called for every revocation that is added from now on, so that f can end the revoked subject's open calls. f runs
// after the revocation takes effect and before it is on disk, and must return quickly. stop unregisters f, but does not wait for a running
// call.
func (p *Pending) Added(f func(raftfsm.Revocation)) (stop func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watchers[&f] = struct{}{}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.watchers, &f)
	}
}
