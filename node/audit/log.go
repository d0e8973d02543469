// Package audit keeps the record of every use of a credential. Each node has one log, which consists of append-only files of JSON lines,
// called segments.
//
// The record of a change counts as written once it is on disk. That of a call or a refusal counts when write(2) has returned, so it
// survives a crash of the process, but a power failure only with Config.Sync. Log.Note writes less important records asynchronously. A
// crash can truncate only the last line, which the next write terminates. Records are linked by hashes: see Chain.
package audit

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/durable"
)

const (
	segmentBytes = 64 << 20
	segmentAge   = 24 * time.Hour
	maxLine      = 64 << 10
)

// ErrUnwritable means that a record could not be written. The caller must not perform the action that the record describes.
var ErrUnwritable = errors.New("the audit log cannot be written")

// Config holds a log's location and durability settings.
type Config struct {
	Dir  string // created if needed
	Node string
	// Low reports whether free disk space is down to the reserve for Raft and revocations. Records of calls are then refused. It may be nil.
	Low func() bool
	// Sync makes Append wait for fsync for the records of calls too.
	Sync bool
	// Lost is called when records that were queued asynchronously (Log.Note) could not be written. It may be nil, and must not use the log.
	Lost func(error)
}

// Log is the audit log of one node. Concurrent appends are written together in batches.
type Log struct {
	Config
	clock

	recent indexCache
	held   held
	active activeSegment // the open log file; only the goroutine that set l.writing may use it

	syncFile    func(*os.File) error // fsync, unless a test replaces it
	running     *os.File             // see runningFile; nil if it could not be created
	uncleanEnd  Position             // where the log ended after an unclean stop or a loss, or zero
	resumedFrom Chain                // the hash from which this process continued the log
	loss        string               // describes the synced records that were gone at the start, or is empty

	committed     atomic.Int32                  // the calls of AppendCommitted whose records are not written yet
	lastCommitted atomic.Pointer[chan struct{}] // closed once the records of the latest such call are queued

	mu sync.Mutex // protects the following
	// file and size are copied from l.active after each write, so that other goroutines can read them under mu.
	file           *os.File
	size           int64
	writing        bool
	idle           sync.Cond // signalled when no goroutine is writing any more
	closed         bool
	flushScheduled bool          // a timer is set to write the records that were queued asynchronously
	contended      bool          // other goroutines waited for the previous batch
	current        *batch        // the batch being written, or nil
	next           *batch        // records added since that write began, or nil
	spare          []*batch      // at most two batches for reuse
	chain          Chain         // the hash of the last written record
	synced         syncPoint     // how far the log is known to be on disk
	syncing        *runningSync  // nil if no sync is running
	grown          chan struct{} // closed after the next write; nil if no stream is waiting
	jumps          clockJumps
	writeErr       error // the result of the last write
}

// activeSegment is the state of the log file that is open for appending.
type activeSegment struct {
	file  *os.File
	size  int64
	named time.Time // the time in the file name, which orders the segments
	began time.Time // the wall time of the first write
	torn  bool      // the segment may end in a partial line
	lost  bool      // synced records are missing at the end, and lostMark is not written yet
	chain Chain     // the hash of the last line written
	sum   hash.Hash
}

// isOld reports whether the segment's first record is more than a day from now. A future time counts too, or a clock that once ran ahead
// would keep the segment open until that time.
func (e *activeSegment) isOld(now time.Time) bool {
	return e.size > 0 && now.Sub(e.began).Abs() > segmentAge
}

// batch holds records that are written in one system call.
type batch struct {
	lines []byte        // encoded records, with hash placeholders until they are written
	noted bool          // the batch has records from Log.Note, for which no caller waits
	done  chan struct{} // closed once err is set; nil if no goroutine is waiting
	err   error
}

// ended sets the batch's result and wakes its waiters. The caller holds Log.mu.
func (b *batch) ended(err error) {
	b.err = err
	if b.done != nil {
		close(b.done)
	}
}

// Open opens or creates the log in c.Dir.
func Open(c Config) (*Log, error) { return openBy(systemClock(), c) }

func openBy(by clock, c Config) (*Log, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the audit directory: %w", err)
	}
	l := &Log{Config: c, clock: by, active: activeSegment{sum: sha256.New()}, syncFile: (*os.File).Sync}
	l.idle.L = &l.mu
	segments, err := segmentsIn(c.Dir)
	if err != nil {
		return nil, err
	}
	gap, err := l.continueChain(segments)
	if err != nil {
		return nil, err
	}
	l.resumedFrom = l.chain
	if err := l.loadHeld(); err != nil {
		return nil, err
	}
	_ = l.recordNodeID() // a full disk must not prevent startup; the next start retries
	if len(segments) > 0 {
		l.active.named = segments[len(segments)-1].named
	}
	if len(segments) == 0 || segments[len(segments)-1].compressed() {
		err = l.startSegment()
	} else {
		err = l.resume(segments[len(segments)-1])
	}
	if err != nil {
		return nil, err
	}
	l.file, l.size = l.active.file, l.active.size
	// A full disk must not prevent startup here either.
	if gap != nil {
		l.uncleanEnd = l.End()
		_ = l.holdIfFailed(*gap, l.appendUnsynced(*gap))
	}
	_ = l.markRunning()
	return l, nil
}

// startSegment starts a new log file, whose name sorts after all existing ones.
func (l *Log) startSegment() error {
	named, last := l.now(), l.active.file
	if last != nil { // sync the previous file first: no file may follow one that is not fully on disk
		if err := l.syncFile(last); err != nil {
			return fmt.Errorf("sync the previous audit segment: %w", err)
		}
	}
	if !named.After(l.active.named) {
		named = l.active.named.Add(time.Nanosecond) // the clock was set back, and segments are read in the order of their names
	}
	f, err := os.OpenFile(filepath.Join(l.Dir, segmentName(named)), os.O_RDWR|os.O_CREATE|os.O_EXCL|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("create an audit segment: %w", err)
	}
	if err := durable.SyncDir(l.Dir); err != nil { // otherwise a power failure could lose the whole file
		return errors.Join(fmt.Errorf("create an audit segment: %w", err), f.Close(), os.Remove(f.Name()))
	}
	l.active.file = f
	l.active.size = 0
	l.active.named = named
	l.active.torn = false
	if last != nil {
		_ = last.Close() // already synced
	}
	return nil
}

// rotateIfOld starts a new log file if the current one is a day old, without waiting for the next record, so that retention also applies on
// an idle node.
func (l *Log) rotateIfOld() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.writing {
		l.idle.Wait()
	}
	if l.closed || !l.active.isOld(l.now()) {
		return nil
	}
	l.writing = true
	l.mu.Unlock()
	err := l.startSegment()
	l.mu.Lock()
	l.file, l.size = l.active.file, l.active.size
	l.drain()
	return err
}

func (l *Log) resume(s segment) error {
	f, err := os.OpenFile(s.path, os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open the audit segment: %w", err)
	}
	st, err := f.Stat()
	if err != nil {
		return errors.Join(fmt.Errorf("open the audit segment: %w", err), f.Close())
	}
	l.active.file, l.active.size = f, st.Size()
	if l.active.size > 0 {
		l.active.began, err = s.startTime()
		if err != nil {
			return errors.Join(err, f.Close())
		}
		var last [1]byte
		if _, err := f.ReadAt(last[:], l.active.size-1); err != nil {
			return errors.Join(fmt.Errorf("open the audit segment: %w", err), f.Close())
		}
		l.active.torn = last[0] != '\n'
	}
	return nil
}

// Close writes pending records, syncs the log and closes it.
func (l *Log) Close() error {
	if queued := l.lastCommitted.Load(); queued != nil {
		<-*queued
	}
	l.mu.Lock()
	l.closed = true
	for l.writing {
		l.idle.Wait()
	}
	l.writing = true
	l.drain()
	l.mu.Unlock()
	return errors.Join(l.markStopped(), l.active.file.Close())
}

// lines pools the buffers into which records are encoded.
var lines = sync.Pool{New: func() any { return new([]byte) }}

// noteDelay is the longest that an asynchronously queued record waits to be written together with others.
const noteDelay = 10 * time.Millisecond

// appendUnsynced returns once a record is in the log file.
func (l *Log) appendUnsynced(r Record) error {
	b, err := l.add(&r)
	if err != nil {
		return err
	}
	if l.writing {
		l.wait(b)
		return b.err
	}
	defer l.mu.Unlock()
	l.writing = true
	l.yieldToWriters()
	err = l.writeNext()
	if l.next != nil {
		go l.writeRest() // write later records in the background, so that this caller need not wait for them
	} else {
		l.writing = false
		l.idle.Broadcast()
	}
	return err
}

// startAppend gives a record its place in the log without waiting for the disk. wait returns what appendUnsynced would.
func (l *Log) startAppend(r Record) (wait func() error) {
	b, err := l.add(&r)
	if err != nil {
		return func() error { return err }
	}
	defer l.mu.Unlock()
	if b.done == nil {
		b.done = make(chan struct{})
	}
	if !l.writing {
		l.writing = true
		go l.writeRest()
	}
	return func() error {
		<-b.done
		return b.err
	}
}

// Note queues a record, which is written with the next batch or within noteDelay. A crash may lose it.
func (l *Log) Note(r Record) {
	b, err := l.add(&r)
	if err != nil {
		l.lost(err)
		return
	}
	defer l.mu.Unlock()
	b.noted = true
	if !l.writing && !l.flushScheduled {
		l.flushScheduled = true
		time.AfterFunc(noteDelay, l.flush)
	}
}

func (l *Log) lost(err error) {
	if l.Lost != nil {
		l.Lost(err)
	}
}

// flush waits until the records queued so far are written. It does not wait for later ones.
func (l *Log) flush() {
	l.mu.Lock()
	l.flushScheduled = false
	last := l.next
	if last == nil {
		last = l.current
	}
	if last == nil {
		l.mu.Unlock()
		return
	}
	if !l.writing {
		l.writing = true
		go l.writeRest()
	}
	l.wait(last)
}

// wait blocks until a batch is written or has failed. The caller holds l.mu. wait releases it and does not lock again, because all waiters
// wake together and would contend for it.
func (l *Log) wait(b *batch) {
	if b.done == nil {
		b.done = make(chan struct{})
	}
	l.mu.Unlock()
	<-b.done
}

// add encodes a record into the next batch. On success it returns with l.mu held.
func (l *Log) add(r *Record) (*batch, error) {
	if r.Time.IsZero() {
		r.Time = l.now()
	}
	r.Time = r.Time.UTC()
	r.Node = l.Node
	text := lines.Get().(*[]byte)
	defer lines.Put(text)
	*text = append(r.appendTo((*text)[:0]), chainPlaceholder...)
	if len(*text) > maxLine {
		return nil, fmt.Errorf("%w: the record is too large (%d bytes)", ErrUnwritable, len(*text))
	}
	if l.Low != nil && l.Low() && r.Kind == KindUse {
		return nil, fmt.Errorf("%w: the disk is nearly full: free space or enlarge it", ErrUnwritable)
	}
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, fmt.Errorf("%w: the log is closed", ErrUnwritable)
	}
	if l.next == nil {
		if last := len(l.spare) - 1; last >= 0 {
			l.next, l.spare = l.spare[last], l.spare[:last]
		} else {
			l.next = new(batch)
		}
	}
	l.next.lines = append(l.next.lines, *text...)
	return l.next, nil
}

func (l *Log) writeRest() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drain()
}

// drain writes batches until none is left. The caller holds l.mu and has set l.writing.
func (l *Log) drain() {
	for l.next != nil {
		l.yieldToWriters()
		_ = l.writeNext() // waiters get the error from their batch
	}
	l.writing = false
	l.idle.Broadcast()
}

// yieldToWriters lets other goroutines run if several are appending at once, so that more records join the next batch and share one write.
// The caller holds l.mu, which is released meanwhile.
func (l *Log) yieldToWriters() {
	if !l.contended {
		return
	}
	l.mu.Unlock()
	runtime.Gosched()
	l.mu.Lock()
}

// writeNext writes the next batch. The caller holds l.mu, which is released during the write.
func (l *Log) writeNext() error {
	b := l.next
	l.current = b
	l.next = nil
	l.active.chain = l.chain
	l.mu.Unlock()
	l.active.chain.link(b.lines, l.active.sum)
	written, err := l.write(b.lines)
	if err == nil && l.Sync {
		if err = l.syncFile(l.active.file); err != nil {
			err = fmt.Errorf("%w: %w", ErrUnwritable, err)
		}
	}
	l.active.size += int64(written)
	l.mu.Lock()
	l.file, l.size = l.active.file, l.active.size
	if written == len(b.lines) {
		l.chain = l.active.chain
	} else { // a partial write may have stored some records, and the hash chain must continue from them
		l.active.torn = l.active.torn || written > 0 && b.lines[written-1] != '\n'
		if last, ok := lastOf(b.lines[:written]); ok {
			l.chain = last
		}
	}
	if l.grown != nil {
		close(l.grown)
		l.grown = nil
	}
	l.current = nil
	l.contended = b.done != nil
	l.writeErr = err
	b.ended(err)
	if err != nil {
		if b.noted {
			l.lost(err)
		}
		l.failNext(err)
	}
	if len(l.spare) < 2 && cap(b.lines) <= 1<<20 {
		again := b
		if b.done != nil { // do not reuse the batch: goroutines that waited for it may still read b.err
			again = new(batch)
		}
		*again = batch{lines: b.lines[:0]}
		l.spare = append(l.spare, again)
	}
	return err
}

// failNext fails the batch that was queued behind a failed write.
func (l *Log) failNext(err error) {
	if l.next != nil {
		if l.next.noted {
			l.lost(err)
		}
		l.next.ended(err)
		l.next = nil
	}
}

// write appends lines to the current segment, rotating it first if it is full or old. It returns the number of bytes written.
func (l *Log) write(lines []byte) (written int, err error) {
	now := l.now()
	if l.active.lost { // before the rotation, so that readers name the file that has lost the records
		if err := l.terminateLine(lostMark); err != nil {
			return 0, err
		}
	}
	if l.active.size >= segmentBytes || l.active.isOld(now) {
		if err := l.startSegment(); err != nil {
			return 0, fmt.Errorf("%w: %w", ErrUnwritable, err)
		}
	}
	if l.active.size == 0 {
		l.active.began = now
	}
	if l.active.torn {
		if err := l.terminateLine(tornMark); err != nil {
			return 0, err
		}
	}
	if written, err = l.active.file.Write(lines); err != nil {
		return written, fmt.Errorf("%w: %w", ErrUnwritable, err)
	}
	return written, nil
}

// terminateLine ends the last line with a mark, so that a partial line does not corrupt the next record.
func (l *Log) terminateLine(mark string) error {
	n, err := l.active.file.Write([]byte(mark + "\n"))
	l.active.size += int64(n)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnwritable, err)
	}
	l.active.torn, l.active.lost = false, false
	return nil
}

// lastOf returns the hash of the last complete record in lines.
func lastOf(lines []byte) (last Chain, ok bool) {
	for line := range bytes.Lines(lines) {
		if text, ended := bytes.CutSuffix(line, []byte("\n")); ended {
			if _, c, whole := unlink(text); whole {
				last, ok = c, true
			}
		}
	}
	return last, ok
}
