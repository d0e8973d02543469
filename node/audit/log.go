// Package audit keeps the record of every use of a credential. Each node has one log, which consists of append-only files of JSON lines,
// called segments.
//
// The record of a change counts as written once it is on disk. That of a call or a refusal counts when write(2) has returned, so it
// survives a crash of the process, but a power failure only with Config.Sync. Log.Note writes less important records asynchronously. A
// crash can truncate only the last line, which the next write terminates. Records are linked by hashes: see Chain.
//
// Each voter also keeps a Copy of every other node's log, which package copier fills.
package audit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/task"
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

	folder   folder
	held     held
	restorer restorer
	active   activeSegment // the open log file; only the goroutine that set l.writing may use it

	syncFile    func(*os.File) error // fsync, unless a test replaces it
	uncleanEnd  Position             // where the log ended after an unclean stop or a loss, or zero
	resumedFrom Chain                // the hash from which this process continued the log
	loss        string               // describes the synced records that were gone at the start, or is empty

	conditions atomic.Pointer[health.Registry] // nil before ReportLoss

	runningMu sync.Mutex // protects running
	running   *os.File   // see runningFile; nil if it could not be created

	committed     atomic.Int32                  // the calls of AppendCommitted whose records are not written yet
	lastCommitted atomic.Pointer[chan struct{}] // closed once the records of the latest such call are queued

	mu sync.Mutex // protects the following
	// file and size are copied from l.active after each write, so that other goroutines can read them under mu.
	file      *os.File
	size      int64
	writing   bool
	idle      sync.Cond // signalled when no goroutine is writing any more
	closed    bool
	lastNote  time.Time     // when Note was last called
	noteTimer *time.Timer   // has noted records written after noteDelay; nil until it is first needed
	contended bool          // other goroutines waited for the previous batch
	current   *batch        // the batch being written, or nil
	next      *batch        // records added since that write began, or nil
	spare     []*batch      // at most two batches for reuse
	chain     Chain         // the hash of the last written record
	synced    syncPoint     // how far the log is known to be on disk
	syncing   *runningSync  // nil if no sync is running
	grown     chan struct{} // closed after the next write; nil if no stream is waiting
	jumps     clockJumps
	writeErr  error // the result of the last write
}

// Open opens or creates the log in c.Dir.
func Open(c Config) (*Log, error) { return openBy(systemClock(), c) }

func openBy(by clock, c Config) (*Log, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the audit directory: %w", err)
	}
	l := &Log{Config: c, clock: by, active: activeSegment{sum: sha256.New()}, syncFile: (*os.File).Sync}
	l.idle.L = &l.mu
	l.folder.dir = c.Dir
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
	// The disk may have been restored to an earlier state. The copies would then lack all records at the positions that they have already.
	if l.isCopied() && !l.active.lost && l.startSegment() == nil {
		l.file, l.size = l.active.file, l.active.size
	}
	_ = l.markRunning()
	return l, nil
}

// Close writes pending records, syncs the log and closes it.
func (l *Log) Close() error {
	if queued := l.lastCommitted.Load(); queued != nil {
		<-*queued
	}
	checkErr := l.checkFiles()
	task.Locked(&l.mu, func() {
		l.closed = true
		for l.writing {
			l.idle.Wait()
		}
		l.writing = true
		l.drain()
	})
	return errors.Join(checkErr, l.markStopped(), l.active.file.Close())
}
