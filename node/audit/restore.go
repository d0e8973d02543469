package audit

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/durable"
)

const (
	// changeFileRestored is the Record.Change with which a node records that it has put its open file back without losing a record.
	changeFileRestored = "file restored"
	// maxCopyInReserve is the largest file that may be copied into the disk space that is reserved for Raft and revocations.
	maxCopyInReserve = 1 << 20
)

// restorer holds the state for undoing what rm, mv or logrotate do to the open log file. Writes to such a file still succeed, but no reader
// finds them.
//
// The file is checked every second, before a search, when a reader misses it, and before it is closed. A check that finds a disturbance
// only sets isNeeded. The goroutine that writes the next batch then copies the records from the open descriptor into a new file of the same
// name. Every record keeps its Position, so exports, totals and the chain go on as if nothing had happened. Until the copy has succeeded,
// all writes fail, and the descriptor stays open.
type restorer struct {
	isNeeded atomic.Bool
	count    atomic.Uint64 // the number of restores, by which a reader learns that it has read the old file
	// resumedWithHole is the file, if any, that a power failure has left with zeros at its start. It is set only by Open.
	resumedWithHole *os.File

	// Only the goroutine that set Log.writing may use the following.
	failure error
	retryAt time.Time
}

// disturbance says what another program has done to the open log file.
type disturbance string

const (
	undisturbed   disturbance = ""
	fileRemoved   disturbance = "deleted or moved"
	fileReplaced  disturbance = "replaced"
	fileTruncated disturbance = "truncated"
)

// findDisturbance examines an open log file to which at least size bytes were written.
func (l *Log) findDisturbance(file *os.File, size int64) (disturbance, error) {
	opened, err := file.Stat()
	if err != nil {
		return undisturbed, err
	}
	if opened.Size() < size || (file != l.restorer.resumedWithHole && startsWithHole(file)) {
		return fileTruncated, nil
	}
	named, err := os.Stat(file.Name())
	if errors.Is(err, fs.ErrNotExist) {
		return fileRemoved, nil
	}
	if err == nil && !os.SameFile(opened, named) {
		return fileReplaced, nil
	}
	return undisturbed, err
}

// checkFiles restores the open log file, and the files beside it that the next start needs.
func (l *Log) checkFiles() error {
	if err := l.checkSegment(); err != nil {
		return err
	}
	return l.restoreRunningFile()
}

// checkSegment returns once the open log file is whole and has its name. It delays writers only if the file has to be restored.
func (l *Log) checkSegment() error {
	l.mu.Lock()
	file, size := l.file, l.size
	l.mu.Unlock()
	found, err := l.findDisturbance(file, size)
	if err != nil && !errors.Is(err, os.ErrClosed) { // a file is closed only after a check of its own
		return fmt.Errorf("check the open audit file: %w", err)
	}
	if found == undisturbed {
		return nil
	}
	l.restorer.isNeeded.Store(true)
	return l.awaitNextBatch()
}

// restoreIfDisturbed runs in the goroutine that set l.writing.
func (l *Log) restoreIfDisturbed() error {
	r := &l.restorer
	if time.Now().Before(r.retryAt) { // refused calls must not cause one copy each
		return r.failure
	}
	r.isNeeded.Store(false)
	found, err := l.findDisturbance(l.active.file, l.active.size)
	if found != undisturbed {
		err = l.restore(found)
	}
	if err == nil {
		return nil
	}
	r.isNeeded.Store(true)
	r.failure = fmt.Errorf("restore the open audit file after another program removed or changed it: %w", err)
	r.retryAt = time.Now().Add(syncInterval)
	return r.failure
}

func (l *Log) restore(found disturbance) error {
	old := l.active.file
	s := segment{path: old.Name()}
	if l.active.size > maxCopyInReserve && l.Low != nil && l.Low() {
		return errors.New("the disk is nearly full")
	}
	if err := l.restoreDirectory(); err != nil {
		return err
	}
	var lostBytes int64
	err := durable.Create(s.path, func(temporary string) error {
		out, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		if found == fileTruncated {
			lostBytes, err = l.active.rebuild(out)
		} else {
			err = copyRange(out, old, 0, l.active.size)
		}
		return errors.Join(err, l.syncFile(out), out.Close())
	})
	if err != nil {
		return err
	}
	restored, err := os.OpenFile(s.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if _, err := restored.Seek(l.active.size, io.SeekStart); err != nil {
		return errors.Join(err, restored.Close())
	}
	l.active.file = restored
	l.hideMovedFile(old)
	l.folder.recent.evict(s)
	l.restorer.count.Add(1)
	_ = old.Close() // its records are synced in the new file
	l.reportRestore(s, found, lostBytes)
	return nil
}

// copyRange copies the bytes between two offsets to the same offsets of out.
func copyRange(out, in *os.File, from, to int64) error {
	_, err := io.CopyN(io.NewOffsetWriter(out, from), io.NewSectionReader(in, from, to-from), to-from)
	return err
}

func (l *Log) restoreDirectory() error {
	err := os.Mkdir(l.Dir, 0o700)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(l.Dir))
}

// hideMovedFile renames the old file if it was moved to a name that passes for a segment's, because its records would count twice.
func (l *Log) hideMovedFile(old *os.File) {
	moved, err := old.Stat()
	if err != nil {
		return
	}
	segments, _ := segmentsIn(l.Dir)
	for _, s := range segments {
		if info, err := os.Stat(s.path); err == nil && os.SameFile(info, moved) {
			_ = durable.Rename(s.path, s.path+".moved") // after a failure, Verify reports the duplicates
		}
	}
}

// reportRestore records a restore in the log, and raises a condition.
func (l *Log) reportRestore(s segment, found disturbance, lostBytes int64) {
	r := Record{ID: rand.Text(), Kind: auditrecord.KindNode, Subject: "node/" + l.Node, Change: changeRecordsLost}
	r.Reason = fmt.Sprintf("another program %s the open audit file %s", found, filepath.Base(s.path))
	subject := "lost"
	switch {
	case lostBytes > 0:
		r.Reason += fmt.Sprintf(": %d bytes of its records are missing", lostBytes)
	case l.lacksFilesBefore(s):
		r.Reason += ": the node has restored it, but the earlier files are missing"
	default:
		r.Reason += ": the node has restored it with all its records"
		r.Change = changeFileRestored
		subject = "restored"
	}
	l.Note(r)
	l.warn(subject, r.Reason, "Keep logrotate and cleanup jobs away from the audit directory, and limit its size with --audit-retention. "+
		"Run `sallyport audit verify` to check the other files.")
}

// lacksFilesBefore reports whether s is the oldest file, although its first record is not the first of the log.
func (l *Log) lacksFilesBefore(s segment) bool {
	segments, _ := segmentsIn(l.Dir)
	start, err := startOf(l.Dir, l.Node)
	if err != nil || len(segments) == 0 || segments[0].path != s.path {
		return false
	}
	if l.active.size == 0 {
		return l.chain != start // only this goroutine changes l.chain
	}
	line, _ := bufio.NewReader(io.NewSectionReader(l.active.file, 0, maxLine)).ReadBytes('\n')
	record, chain, ok := unlink(bytes.TrimSuffix(line, []byte("\n")))
	return ok && start.next(record) != chain
}
