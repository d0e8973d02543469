// Package outbox is a node's on-disk journal of token requests that must not be sent twice, such as a refresh or the redemption of a code.
// One such request is called an attempt. The journal holds a mark, which records that the request is about to be sent, and then the sealed
// response until the cluster has committed it.
//
// Each attempt has one file that is named after it, so that even a corrupt file shows which attempt may have been sent. A mark is written
// and synced under a temporary name, renamed, and counts once the directory is synced. Concurrent marks and drops share that sync. The
// response is appended to the mark, which costs one fsync. Replacing the file would cost several times as much on common file systems.
package outbox

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
)

// Size limits of the journal. They are checked only before a token request is sent: a response that has arrived is always stored.
const (
	MaxEntries = 20_000
	MaxBytes   = 512 << 20
)

var (
	// ErrMarked means that the journal already has an entry for this token request, so the request may have been sent.
	ErrMarked = errors.New("the attempt is in the outbox already")
	// ErrUnknown means that the journal has no entry for this token request.
	ErrUnknown = errors.New("the token request is not in the outbox")
	// ErrAnswered means that a response is already stored for this token request. A stored response is never replaced.
	ErrAnswered = errors.New("a response to the token request is already stored")
	// ErrDamaged means that the file that records this token request is corrupt.
	ErrDamaged = errors.New("the outbox file of the token request is corrupt")
	// ErrFull means that the journal has reached MaxEntries or MaxBytes, so no further token request may be sent.
	ErrFull = errors.New("the outbox is full")
)

// Entry describes one token request that is recorded in the journal: Mark has added it, and Drop has not yet removed it.
type Entry struct {
	Mark
	// Answered is set if a response is stored. KeyID is the key that seals it, and Bytes its size.
	Answered bool
	KeyID    uint32
	Bytes    int
	// Damaged is set if the file is corrupt and only Mark.Attempt is known. The request may have been sent, and any response is lost.
	Damaged bool
}

// Box is one node's on-disk journal of token requests. Only one process may use it at a time, which the lock on the data directory ensures.
type Box struct {
	files *files // used for reads
	disk  disk   // used for writes; the same as files, except in tests
	group *syncGroup

	maxEntries int
	maxBytes   int64

	mu      sync.Mutex // protects the following
	records map[string]*record
	bytes   int64
}

// record is the in-memory state of one token request in the journal.
type record struct {
	work sync.Mutex // held while this record's files change; lock it before Box.mu

	// Box.mu protects the following.
	entry Entry
	names []string // names of this record's files
	size  int64    // total size of those files in bytes
	// active is true from when the record's file is durable until Drop removes it.
	active bool
}

// Open opens or creates the journal of token requests in dir, and refuses a directory that holds something else. It renames and logs
// corrupt and unknown files. If a file has another format version, Open changes nothing and returns an error that wraps format.ErrVersion.
func Open(dir string, log *slog.Logger) (*Box, error) {
	f, err := openFiles(dir)
	if err != nil {
		return nil, fmt.Errorf("open outbox %s: %w", dir, err)
	}
	b := &Box{
		files:      f,
		disk:       f,
		maxEntries: MaxEntries,
		maxBytes:   MaxBytes,
		records:    map[string]*record{},
	}
	b.group = &syncGroup{sync: func() error { return b.disk.sync() }}
	if err := b.load(log.With("outbox", dir)); err != nil {
		return nil, fmt.Errorf("open outbox %s: %w", dir, errors.Join(err, f.close()))
	}
	return b, nil
}

// Close closes the directory. Operations in flight may fail.
func (b *Box) Close() error { return b.files.close() }

// Mark durably records that a token request is about to be sent. After an error the caller must not send the request. It may call Mark
// again, and the failed call may still show up as an entry after a restart. Mark returns ErrMarked if the request is already recorded, even
// in a corrupt file, and ErrFull at the limits.
func (b *Box) Mark(m Mark) error {
	if err := m.check(); err != nil {
		return fmt.Errorf("mark an attempt: %w", err)
	}
	m.Time = m.Time.UTC().Round(0)
	data, err := encodeMark(m)
	if err != nil {
		return fmt.Errorf("mark attempt %s: %w", m.Attempt, err)
	}
	r, err := b.reserve(m, int64(len(data)))
	if err != nil {
		return fmt.Errorf("mark attempt %s: %w", m.Attempt, err)
	}
	defer r.work.Unlock()
	if err := b.create(fileName(m.Attempt), data); err != nil {
		b.removeRecord(r)
		return fmt.Errorf("mark attempt %s: %w", m.Attempt, err)
	}
	b.change(func() { r.active = true })
	return nil
}

// reserve adds an in-memory record for a token request, if it is new and within the limits. The record is returned with r.work locked.
func (b *Box) reserve(m Mark, size int64) (*record, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.records[m.Attempt] != nil {
		return nil, ErrMarked
	}
	if len(b.records) >= b.maxEntries {
		return nil, fmt.Errorf("%w: it holds the maximum of %d attempts whose results are not committed yet", ErrFull, len(b.records))
	}
	if b.bytes+size > b.maxBytes {
		return nil, fmt.Errorf("%w: it holds %d bytes, and the limit is %d", ErrFull, b.bytes, b.maxBytes)
	}
	r := &record{entry: Entry{Mark: m}, names: []string{fileName(m.Attempt)}, size: size}
	r.work.Lock()
	b.records[m.Attempt] = r
	b.bytes += size
	return r, nil
}

// Answer durably stores the response to a token request that Mark has recorded. The caller has encrypted it under the key keyID, and it has
// at most MaxAnswer bytes. The call may be repeated after an error. It returns ErrUnknown, ErrAnswered or ErrDamaged if the entry cannot
// take a response.
func (b *Box) Answer(attempt string, keyID uint32, sealed []byte) error {
	if len(sealed) == 0 || len(sealed) > MaxAnswer {
		return fmt.Errorf("store the response to token request %s: it has %d bytes, not 1 to %d", attempt, len(sealed), MaxAnswer)
	}
	r, entry, err := b.lockRecord(attempt)
	if err != nil {
		return fmt.Errorf("store the response to token request %s: %w", attempt, err)
	}
	defer r.work.Unlock()
	switch {
	case entry.Damaged:
		err = ErrDamaged
	case entry.Answered:
		err = ErrAnswered
	default:
		err = b.answer(r, entry.Mark, answer{keyID: keyID, sealed: sealed})
	}
	if err != nil {
		return fmt.Errorf("store the response to token request %s: %w", attempt, err)
	}
	return nil
}

func (b *Box) answer(r *record, m Mark, a answer) error {
	mark, err := encodeMark(m)
	if err != nil {
		return err
	}
	tail, err := encodeAnswer(mark, a)
	if err != nil {
		return err
	}
	if err := b.disk.extend(fileName(m.Attempt), int64(len(mark)), tail); err != nil {
		return err
	}
	b.change(func() {
		size := int64(len(mark) + len(tail))
		r.entry.Answered = true
		r.entry.KeyID = a.keyID
		r.entry.Bytes = len(a.sealed)
		b.bytes += size - r.size
		r.size = size
	})
	return nil
}

// create writes a file atomically, so that it is never visible under its name while incomplete. After an error it tries to remove the file.
func (b *Box) create(name string, data []byte) error {
	fresh := name + newSuffix
	if err := b.disk.write(fresh, data); err != nil {
		return errors.Join(err, b.disk.remove(fresh))
	}
	began := b.group.begin()
	if err := b.disk.rename(fresh, name); err != nil {
		return errors.Join(err, b.disk.remove(fresh))
	}
	if err := b.group.commit(began); err != nil {
		return errors.Join(err, b.disk.remove(name))
	}
	return nil
}

// Drop durably removes a token request from the journal. A missing entry is not an error. After an error the entry remains.
func (b *Box) Drop(attempt string) error {
	r, _, err := b.lockRecord(attempt)
	if errors.Is(err, ErrUnknown) {
		return nil
	}
	defer r.work.Unlock()
	if err := b.erase(r.names); err != nil {
		return fmt.Errorf("drop attempt %s: %w", attempt, err)
	}
	b.removeRecord(r)
	return nil
}

func (b *Box) erase(names []string) error {
	began := b.group.begin()
	for _, name := range names {
		if err := b.disk.remove(name); err != nil {
			return err
		}
	}
	return b.group.commit(began)
}

// lockRecord returns the record of a token request with its work mutex locked, and a copy of its entry. The only error is ErrUnknown.
func (b *Box) lockRecord(attempt string) (*record, Entry, error) {
	b.mu.Lock()
	r := b.records[attempt]
	b.mu.Unlock()
	if r == nil {
		return nil, Entry{}, ErrUnknown
	}
	r.work.Lock()
	b.mu.Lock()
	defer b.mu.Unlock()
	if !r.active { // the record could not be written, or was dropped while this call waited for the lock
		r.work.Unlock()
		return nil, Entry{}, ErrUnknown
	}
	return r, r.entry, nil
}

func (b *Box) removeRecord(r *record) {
	b.change(func() {
		r.active = false
		delete(b.records, r.entry.Attempt)
		b.bytes -= r.size
	})
}

// change updates the in-memory state under the lock.
func (b *Box) change(how func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	how()
}

// Entries returns all recorded token requests, oldest first. Entries with corrupt files come before all others.
func (b *Box) Entries() []Entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	entries := make([]Entry, 0, len(b.records))
	for _, r := range b.records {
		if r.active {
			entries = append(entries, r.entry)
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int {
		return cmp.Or(a.Time.Compare(b.Time), strings.Compare(a.Attempt, b.Attempt))
	})
	return entries
}

// Get returns the entry of the token request with this attempt id, if there is one.
func (b *Box) Get(attempt string) (Entry, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.records[attempt]
	if r == nil || !r.active {
		return Entry{}, false
	}
	return r.entry, true
}

// Sealed returns the encrypted response that is stored for a token request. It returns ErrUnknown if the request or its response is
// missing, and ErrDamaged if the file is corrupt.
func (b *Box) Sealed(attempt string) ([]byte, error) {
	r, entry, err := b.lockRecord(attempt)
	if err != nil {
		return nil, fmt.Errorf("read the response to token request %s: %w", attempt, err)
	}
	defer r.work.Unlock()
	switch {
	case entry.Damaged:
		return nil, fmt.Errorf("read the response to token request %s: %w", attempt, ErrDamaged)
	case !entry.Answered:
		return nil, fmt.Errorf("read the response to token request %s: %w: no response is stored", attempt, ErrUnknown)
	}
	c, err := b.files.read(attempt)
	if err == nil && (c.mark != entry.Mark || !c.answered) {
		err = fmt.Errorf("%w: the stored response is missing", ErrDamaged)
	}
	if err != nil {
		return nil, fmt.Errorf("read the response to token request %s: %w", attempt, err)
	}
	return c.answer.sealed, nil
}
