package audit

import (
	"bytes"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

var errClosed = fmt.Errorf("%w: the log is closed", ErrUnwritable)

// batch holds records that are written in one system call.
type batch struct {
	lines   []byte        // encoded records, with hash placeholders until they are written
	noted   bool          // the batch has records from Log.Note, for which no caller waits
	isTimed bool          // Log.noteTimer is running for this batch
	done    chan struct{} // closed once err is set; nil if no goroutine is waiting
	err     error
}

// ended sets the batch's result and wakes its waiters. The caller holds Log.mu.
func (b *batch) ended(err error) {
	b.err = err
	if b.done != nil {
		close(b.done)
	}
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
		task.Go(l.writeRest) // write later records in the background, so that this caller need not wait for them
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
		task.Go(l.writeRest)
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
	now := time.Now()
	isQuiet := now.Sub(l.lastNote) > noteDelay
	l.lastNote = now
	switch {
	case l.writing:
		return
	case isQuiet: // the record would probably wait in vain for another, and the timer would wake the node once more
		l.writing = true
		task.Go(l.writeRest)
	case b.isTimed:
		return
	case l.noteTimer == nil:
		b.isTimed = true
		l.noteTimer = task.AfterFunc(noteDelay, l.writeNoted)
	default:
		b.isTimed = true
		l.noteTimer.Reset(noteDelay)
	}
}

// writeNoted writes the records that no other write has taken along within noteDelay.
func (l *Log) writeNoted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.writing {
		l.writing = true
		l.drain()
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
		task.Go(l.writeRest)
	}
	l.wait(last)
}

// awaitNextBatch has a batch written, even an empty one, and returns its result.
func (l *Log) awaitNextBatch() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return errClosed
	}
	if l.next == nil {
		l.next = new(batch)
	}
	b := l.next
	if !l.writing {
		l.writing = true
		task.Go(l.writeRest)
	}
	l.wait(b)
	return b.err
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
	*text = append(r.AppendJSON((*text)[:0]), chainPlaceholder...)
	if len(*text) > maxLine {
		return nil, fmt.Errorf("%w: the record is too large (%d bytes)", ErrUnwritable, len(*text))
	}
	if l.Low != nil && l.Low() && r.Kind == auditrecord.KindUse {
		return nil, fmt.Errorf("%w: the disk is nearly full: free space or enlarge it", ErrUnwritable)
	}
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, errClosed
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
	if b.isTimed {
		b.isTimed = false
		l.noteTimer.Stop()
	}
	l.current = b
	l.next = nil
	l.active.chain = l.chain
	l.mu.Unlock()
	written, err := l.store(b.lines)
	l.mu.Lock()
	l.file, l.size = l.active.file, l.active.size
	if written == len(b.lines) {
		l.chain = l.active.chain
	} else { // a partial write may have stored some records, and the hash chain must continue from them
		l.active.torn = l.active.torn || (written > 0 && b.lines[written-1] != '\n')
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

// store links and writes records. It runs while l.mu is released, so a panic must not reach the caller's deferred Unlock.
func (l *Log) store(records []byte) (written int, err error) {
	panicked := task.Try(func() {
		l.active.chain.link(records, l.active.sum)
		written, err = l.write(records)
		if err == nil && l.Sync {
			if err = l.syncFile(l.active.file); err != nil {
				err = fmt.Errorf("%w: %w", ErrUnwritable, err)
			}
		}
	})
	if panicked != nil {
		return written, fmt.Errorf("%w: %w", ErrUnwritable, panicked)
	}
	return written, err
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
