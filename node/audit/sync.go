package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// syncInterval is how long the records of calls may stay in the page cache.
	syncInterval = time.Second
	// changePatience is how long a change waits for the disk. repairPatience applies instead to a repair: a change that must work on a
	// failing disk, such as a revocation.
	changePatience = 20 * time.Second
	repairPatience = 2 * time.Second
	// maxCommitted limits the calls of AppendCommitted whose records wait in memory while writes hang.
	maxCommitted = 10_000
	// maxQueued is how many records of one change may share a write. Calls wait for that write too.
	maxQueued = 256
)

var errDiskHangs = fmt.Errorf("%w: the disk does not respond", ErrUnwritable)

// isChange reports whether the record must be on disk before its action is acknowledged. Calls are too many for that. Refusals change
// nothing, and anonymous callers can cause them.
func isChange(r *Record) bool {
	return r.Kind != auditrecord.KindUse && r.Kind != auditrecord.KindOutcome && r.Decision != auditrecord.Denied
}

// Append writes a record, and returns once it counts as written. Any error wraps ErrUnwritable, and the caller must then not perform the
// recorded action.
func (l *Log) Append(_ context.Context, r Record) error {
	if !isChange(&r) {
		return l.appendUnsynced(r)
	}
	awaitWrite := l.startAppend(r)
	err := l.await(changePatience, func() error {
		if err := awaitWrite(); err != nil {
			return err
		}
		return l.sync()
	})
	// Unless its write has failed, the first record stays in the log, where it would read as a change that was made.
	if errors.Is(err, errDiskHangs) || (err != nil && awaitWrite() == nil) {
		r.Time, r.Status, r.Error = time.Time{}, "error", "the change may not have been made: "+err.Error()
		l.Note(r)
	}
	return err
}

// AppendOrHold is Append for repairs. If the disk fails or hangs, the record is written later, and the error wraps ErrHeld.
func (l *Log) AppendOrHold(_ context.Context, r Record) error {
	err := l.await(repairPatience, func() error {
		err := l.appendUnsynced(r)
		if err == nil && isChange(&r) {
			err = l.sync()
		}
		return l.holdIfFailed(r, err)
	})
	if errors.Is(err, errDiskHangs) {
		return fmt.Errorf("%w: %w", ErrHeld, err)
	}
	return err
}

// AppendCommitted writes the records of a change that has taken effect, after those of earlier calls, and waits until they are on disk.
// One change can have a record for every user, so all share one sync. If the wait ends with an error, the writing goes on.
func (l *Log) AppendCommitted(records iter.Seq[Record], isRepair bool) error {
	if l.committed.Add(1) > maxCommitted {
		l.committed.Add(-1)
		return fmt.Errorf("%w: too many records wait for the disk", ErrUnwritable)
	}
	queued := make(chan struct{})
	previous := l.lastCommitted.Swap(&queued)
	patience := changePatience
	if isRepair {
		patience = repairPatience
	}
	return l.await(patience, func() error {
		if previous != nil {
			<-*previous
		}
		change := committedChange{log: l}
		for r := range records {
			change.queue(r)
		}
		close(queued) // before the wait, so that concurrent changes share a write
		change.awaitWrites()
		l.committed.Add(-1)
		if !change.needsSync {
			return change.err
		}
		return errors.Join(change.err, l.sync())
	})
}

// committedChange writes the records of one call of AppendCommitted. They share writes, because all later changes wait for them.
type committedChange struct {
	log       *Log
	queued    []queuedRecord
	needsSync bool
	err       error // the first failure
}

type queuedRecord struct {
	Record
	awaitWrite func() error
}

func (c *committedChange) queue(r Record) {
	if len(c.queued) == maxQueued {
		c.awaitWrites()
	}
	c.queued = append(c.queued, queuedRecord{r, c.log.startAppend(r)})
}

func (c *committedChange) awaitWrites() {
	for _, r := range c.queued {
		err := r.awaitWrite()
		c.needsSync = c.needsSync || (err == nil && isChange(&r.Record))
		if len(r.Groups) == 0 { // changes of groups come by the thousand, and must not use up the room in which revocations are held
			err = c.log.holdIfFailed(r.Record, err)
		}
		c.err = cmp.Or(c.err, err)
	}
	c.queued = c.queued[:0]
}

// Head syncs the log to disk and returns the Chain of the last record. That record and all earlier ones then survive a power failure.
func (l *Log) Head() (Chain, error) {
	l.mu.Lock()
	head, synced := l.chain, l.synced
	l.mu.Unlock()
	if head == synced.Chain {
		return head, nil
	}
	return head, l.await(changePatience, l.sync)
}

// KeepSynced checks the log's open files and syncs the records of calls every syncInterval, until ctx ends.
func (l *Log) KeepSynced(ctx context.Context) {
	for range retry.Poll(ctx, syncInterval) {
		checkErr := l.await(changePatience, l.checkFiles)
		_, err := l.Head()
		health.ReportJob(ctx, cmp.Or(checkErr, err))
	}
}

// await returns the result of work, or errDiskHangs after patience, and then leaves work running. The time counts from the start of the
// running sync, so that a series of revocations waits only once for a disk that hangs.
func (l *Log) await(patience time.Duration, work func() error) error {
	l.mu.Lock()
	if l.syncing != nil {
		patience -= time.Since(l.syncing.began)
	}
	l.mu.Unlock()
	result := make(chan error, 1)
	task.Go(func() { result <- task.Run(work) })
	select {
	case err := <-result:
		return err
	case <-time.After(patience):
		return errDiskHangs
	}
}

// syncPoint is a position in the log, with the hash of the last record before it.
type syncPoint struct {
	Position
	Chain Chain
}

// runningSync is one call of fsync.
type runningSync struct {
	began time.Time
	done  chan struct{} // closed once err is set
	err   error
}

// sync returns once the records written so far are on disk. Concurrent callers share one fsync, during which other records are written.
func (l *Log) sync() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for wanted := l.endLocked(); l.synced.Before(wanted); {
		running := l.syncing
		if running == nil {
			return l.syncLocked()
		}
		l.mu.Unlock()
		<-running.done
		l.mu.Lock()
		if running.err != nil { // Linux reports a lost page only once, so the success of another fsync would prove nothing
			return running.err
		}
	}
	return nil
}

// syncLocked syncs the open log file. The caller holds l.mu, which is released meanwhile.
func (l *Log) syncLocked() error {
	running := &runningSync{began: time.Now(), done: make(chan struct{})}
	defer close(running.done)
	l.syncing = running
	file, point := l.file, syncPoint{l.endLocked(), l.chain}
	l.mu.Unlock()
	err := task.Run(func() error {
		// ErrClosed is harmless: the log has concurrently moved on to a new file, and synced this one before closing it.
		if err := l.syncFile(file); err != nil && !errors.Is(err, os.ErrClosed) {
			return err
		}
		l.noteSynced(point)
		return nil
	})
	if err != nil {
		running.err = fmt.Errorf("%w: %w", ErrUnwritable, err)
	}
	l.mu.Lock()
	l.syncing = nil
	if running.err == nil {
		l.synced = point
	}
	return running.err
}
