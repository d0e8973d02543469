package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
)

const (
	heldHead = "sallyport-held-1\n"
	// heldFileBytes is the room in the file for held records, enough for some hundred records.
	heldFileBytes = 128 << 10
	// maxHeld limits the records that wait in memory.
	maxHeld = 10_000
)

// ErrHeld means that a record could not be written yet, and will be written once the log works again.
var ErrHeld = errors.New("the audit record is held back until the log can be written")

// held keeps the records of actions that could not wait for a full disk. The operator may have to stop the node to enlarge the disk, so
// they are also stored in a file. That file is allocated in advance and overwritten in place: heldHead, JSON lines, then zeros.
type held struct {
	mu      sync.Mutex // protects the following
	records []Record
	used    int64 // the bytes of the lines in the file
}

// heldFile lies beside the log's directory, whose files other programs may collect.
func (l *Log) heldFile() string { return filepath.Clean(l.Dir) + ".held" }

// holdIfFailed keeps a record whose write has failed, for WatchWrites to write later. If it has room for that, the error wraps ErrHeld.
func (l *Log) holdIfFailed(r Record, failed error) error {
	if failed == nil {
		return nil
	}
	// The record will get the time at which it is written, because searches rely on the order of the log.
	when := "made at " + l.now().UTC().Format(time.RFC3339) + ", while the audit log could not be written"
	r.Time, r.Reason = time.Time{}, strings.TrimPrefix(r.Reason+"; "+when, "; ")
	line, err := json.Marshal(r)
	h := &l.held
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil || len(line) > maxLine/2 || len(h.records) >= maxHeld {
		return failed
	}
	h.records = append(h.records, r)
	line = append(line, '\n')
	if h.used+int64(len(line)) <= heldFileBytes && writeInPlace(l.heldFile(), line, int64(len(heldHead))+h.used) == nil {
		h.used += int64(len(line))
	}
	return fmt.Errorf("%w: %w", ErrHeld, failed)
}

// loadHeld reads the records that an earlier run has held back.
func (l *Log) loadHeld() error {
	content, err := os.ReadFile(l.heldFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the audit records that were held back: %w", err)
	}
	if err := format.CheckHead(l.heldFile(), content, heldHead); errors.Is(err, format.ErrVersion) {
		return err
	}
	content = bytes.TrimPrefix(content, []byte(heldHead))
	content = content[:bytes.LastIndexByte(content, '\n')+1] // a crash may have left part of a line
	for line := range bytes.Lines(content) {
		var r Record
		if json.Unmarshal(line, &r) == nil {
			l.held.records = append(l.held.records, r)
		}
	}
	l.held.used = int64(len(content))
	return nil
}

// writeHeld moves the held records to the log, and leaves an empty file for the next ones. After a crash in between, records are written
// twice, with the same id.
func (l *Log) writeHeld() error {
	h := &l.held
	h.mu.Lock()
	defer h.mu.Unlock()
	for ; len(h.records) > 0; h.records = h.records[1:] {
		if err := l.appendUnsynced(h.records[0]); err != nil {
			return err
		}
	}
	if st, err := os.Stat(l.heldFile()); err == nil && st.Size() == int64(len(heldHead))+heldFileBytes && h.used == 0 {
		return nil
	}
	if h.used > 0 {
		if _, err := l.Head(); err != nil {
			return err
		}
	}
	// The log works, so a failure here must not count as its failure. The next call tries again.
	if durable.WriteFile(l.heldFile(), append([]byte(heldHead), make([]byte, heldFileBytes)...)) == nil {
		h.used = 0
	}
	return nil
}

func writeInPlace(path string, data []byte, offset int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, offset)
	return errors.Join(err, f.Sync(), f.Close())
}
