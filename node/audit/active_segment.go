package audit

import (
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// activeSegment is the state of the log file that is open for appending.
type activeSegment struct {
	file  *os.File
	size  int64
	limit int64     // the size at which the next file begins
	named time.Time // the time in the file name, which orders the segments
	began time.Time // the wall time of the first write
	torn  bool      // the segment may end in a partial line
	lost  bool      // synced records are missing at the end, and lostMark is not written yet
	chain Chain     // the hash of the last line written
	sum   hash.Hash
	tail  writtenTail
}

// append writes at the offset e.size. The file is not opened with O_APPEND, so that holds even after another program has truncated it.
func (e *activeSegment) append(text []byte) (written int, err error) {
	written, err = e.file.Write(text)
	e.size += int64(written)
	e.tail.add(text[:written])
	return written, err
}

// isOld reports whether the segment's first record is more than a day from now. A future time counts too, or a clock that once ran ahead
// would keep the segment open until that time.
func (e *activeSegment) isOld(now time.Time) bool {
	return e.size > 0 && now.Sub(e.began).Abs() > segmentAge
}

// startSegment starts a new log file, whose name sorts after all existing ones.
func (l *Log) startSegment() error {
	if l.active.file != nil {
		if err := l.restoreIfDisturbed(); err != nil {
			return err
		}
	}
	named, last := l.now(), l.active.file
	if last != nil { // sync the previous file first: no file may follow one that is not fully on disk
		if err := l.syncFile(last); err != nil {
			return fmt.Errorf("sync the previous audit segment: %w", err)
		}
	}
	if !named.After(l.active.named) {
		named = l.active.named.Add(time.Nanosecond) // the clock was set back, and segments are read in the order of their names
	}
	f, err := os.OpenFile(filepath.Join(l.Dir, segmentName(named)), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("create an audit segment: %w", err)
	}
	if err := durable.SyncDir(l.Dir); err != nil { // otherwise a power failure could lose the whole file
		return errors.Join(fmt.Errorf("create an audit segment: %w", err), f.Close(), os.Remove(f.Name()))
	}
	l.active.file = f
	l.active.size = 0
	l.active.limit = segmentBytes
	l.active.named = named
	l.active.torn = false
	l.active.tail = writtenTail{}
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
	err := task.Run(l.startSegment)
	l.mu.Lock()
	l.file, l.size = l.active.file, l.active.size
	l.drain()
	return err
}

func (l *Log) resume(s segment) error {
	f, err := os.OpenFile(s.path, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("open the audit segment: %w", err)
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return errors.Join(fmt.Errorf("open the audit segment: %w", err), f.Close())
	}
	l.active.file, l.active.size = f, size
	l.active.limit = segmentBytes
	if startsWithHole(f) {
		l.restorer.resumedWithHole = f
	}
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

// write appends lines to the current segment, rotating it first if it is full or old. It returns the number of bytes written.
func (l *Log) write(lines []byte) (written int, err error) {
	if l.restorer.isNeeded.Load() {
		if err := l.restoreIfDisturbed(); err != nil {
			return 0, fmt.Errorf("%w: %w", ErrUnwritable, err)
		}
	}
	now := l.now()
	if l.active.lost { // before the rotation, so that readers name the file that has lost the records
		if err := l.terminateLine(lostMark); err != nil {
			return 0, err
		}
	}
	if l.active.size >= l.active.limit || l.active.isOld(now) {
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
	if written, err = l.active.append(lines); err != nil {
		return written, fmt.Errorf("%w: %w", ErrUnwritable, err)
	}
	return written, nil
}

// terminateLine ends the last line with a mark, so that a partial line does not corrupt the next record.
func (l *Log) terminateLine(mark string) error {
	if _, err := l.active.append([]byte(mark + "\n")); err != nil {
		return fmt.Errorf("%w: %w", ErrUnwritable, err)
	}
	l.active.torn, l.active.lost = false, false
	return nil
}
