package audit

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
)

// The record of an unclean stop only informs: Verify excuses nothing because of it. Instead, the next start leaves a log whose chain is
// whole if only unsynced records were lost, and broken otherwise.

const (
	// ChangeUncleanStop is the Record.Change with which a node records that it had stopped without closing its log.
	ChangeUncleanStop = "unclean stop"
	// changeRecordsLost is the Record.Change with which a node records that the end of its closed log was gone at the next start.
	changeRecordsLost = "records lost"

	// A record that is more than maxSyncLag newer than the running file is taken to be from 0.4.0, and so does not date the unclean stop. A
	// mistake only makes the time in doubt longer.
	maxSyncLag = 10 * syncInterval

	// runningFile exists while the log is open. It holds runningHead and a point up to which the log is on disk. It is overwritten in place
	// and not synced, so the point may be an earlier one after a power failure.
	runningFile = "running"
	runningHead = "sallyport-running-1\n"
	// stoppedFile is the name of the running file after a clean stop.
	stoppedFile = "stopped"
	// cutSuffix ends the name of a file with the unsynced lines that followed a hole in a segment.
	cutSuffix = ".cut"
)

func (p syncPoint) encode() []byte {
	return fmt.Appendf(nil, "%s%q %d %s\n", runningHead, p.Segment, p.Offset, p.Chain)
}

// parseSyncPoint ignores what follows the point, which is the rest of a longer one.
func parseSyncPoint(content []byte) (p syncPoint, ok bool) {
	var chain string
	_, err := fmt.Sscanf(string(content), runningHead+"%q %d %s\n", &p.Segment, &p.Offset, &chain)
	if err == nil {
		p.Chain, err = ParseChain(chain)
	}
	return p, err == nil && p.Offset >= 0
}

func (l *Log) runningPath() string { return filepath.Join(l.Dir, runningFile) }
func (l *Log) stoppedPath() string { return filepath.Join(l.Dir, stoppedFile) }

// noteSynced updates the running file.
func (l *Log) noteSynced(p syncPoint) {
	l.runningMu.Lock()
	defer l.runningMu.Unlock()
	if l.running != nil {
		_, _ = l.running.WriteAt(p.encode(), 0) // the earlier point stays true
	}
}

// markRunning creates the running file, and syncs what an earlier process may have left in the page cache.
func (l *Log) markRunning() (err error) {
	l.running, err = os.OpenFile(l.runningPath(), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_ = os.Remove(l.stoppedPath()) // the running file takes precedence anyway
	return errors.Join(l.sync(), l.running.Sync(), durable.SyncDir(l.Dir))
}

// restoreRunningFile creates the running file again if another program has deleted it, and the start file if that is gone too.
func (l *Log) restoreRunningFile() error {
	if _, err := os.Stat(l.runningPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l.runningMu.Lock()
	defer l.runningMu.Unlock()
	l.mu.Lock()
	synced, isClosed := l.synced, l.closed
	l.mu.Unlock()
	if isClosed || l.running == nil {
		return nil
	}
	_ = l.recordNodeID() // the next start retries
	file, err := os.OpenFile(l.runningPath(), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_ = l.running.Close() // the file is deleted
	l.running = file
	_, err = file.Write(synced.encode())
	return errors.Join(err, file.Sync(), durable.SyncDir(l.Dir))
}

// markStopped syncs the log, and renames the running file if that has worked.
func (l *Log) markStopped() error {
	_, err := l.Head()
	l.runningMu.Lock()
	defer l.runningMu.Unlock()
	if l.running == nil {
		return err
	}
	if err := errors.Join(err, l.running.Close()); err != nil {
		return err
	}
	if os.Rename(l.runningPath(), l.stoppedPath()) == nil { // a failure only costs a needless record at the next start
		_ = durable.SyncDir(l.Dir)
	}
	return nil
}

// lastRun is what the running file or the stopped file says. Version 0.4.0 ignores both, and may have continued the log since.
type lastRun struct {
	wasClean bool
	synced   syncPoint // zero if unknown
	syncTime time.Time // zero if unknown
}

func (l *Log) readLastRun() (run lastRun, err error) {
	path := l.runningPath()
	if info, err := os.Stat(path); err == nil {
		run.syncTime = info.ModTime().UTC()
	} else if errors.Is(err, fs.ErrNotExist) {
		run.wasClean, path = true, l.stoppedPath()
	}
	content, _ := os.ReadFile(path) // without the file, the point is unknown
	if err := format.CheckHead(path, content, runningHead); errors.Is(err, format.ErrVersion) {
		return run, err
	}
	if synced, ok := parseSyncPoint(content); ok {
		run.synced = synced
	}
	return run, nil
}

// continueChain sets the hash from which the log continues. It returns the record of an unclean stop or a loss, or nil.
func (l *Log) continueChain(segments []segment) (*Record, error) {
	run, err := l.readLastRun()
	if err != nil {
		return nil, err
	}
	isKnown := run.synced != syncPoint{}
	var detail string
	if isKnown && !run.wasClean {
		if file, err := l.cutAtHole(segments, run.synced); err != nil { // a full disk must not prevent startup
			detail = "; the end of the log could not be repaired: " + err.Error()
		} else if file != "" {
			detail = "; parts of them are in " + file
		}
	}
	last, err := l.lastRecord(segments)
	if err != nil && !IsCorrupt(err) {
		return nil, err
	}
	l.chain = last.Chain
	// If retention has deleted the point's file, an intact start file knows better where the chain ended.
	isExpired := isKnown && err == nil && len(segments) > 0 && run.synced.Segment < segments[0].name()
	if isKnown && !isExpired && last.Chain != run.synced.Chain && !run.synced.Before(last.Position) {
		l.chain = run.synced.Chain // so that Verify finds the gap, even if the cluster never learnt of these records
		l.active.lost = err == nil // a file that cannot be read needs no mark, and an intact copy may yet replace it
	}
	if l.active.lost {
		l.loss = "audit records that were on disk are missing, from " + describeSince(last.time) + " until the node stopped"
	}

	r := &Record{ID: rand.Text(), Kind: auditrecord.KindNode, Subject: "node/" + l.Node}
	if run.wasClean {
		if !l.active.lost {
			return nil, nil
		}
		r.Change, r.Reason = changeRecordsLost, l.loss
		return r, nil
	}
	if l.active.lost {
		detail += "; records that were already on disk are gone too, which a power failure does not explain"
	}
	r.Change, r.MissingSince = ChangeUncleanStop, last.time
	if isExpired || last.time.Sub(run.syncTime) > maxSyncLag {
		r.MissingSince = run.syncTime
	}
	r.Reason = "the node was killed or lost power: records since " + describeSince(r.MissingSince) + " may be missing" + detail
	return r, nil
}

func describeSince(since time.Time) string {
	if since.IsZero() {
		return "the start of the log"
	}
	return since.UTC().Format(time.RFC3339)
}

// cutAtHole handles a power failure after which later pages of the newest segment are on disk and earlier ones are zeros. The records
// behind such a hole follow from no record, so they move to a file of their own, whose name it returns. It returns "" if there is no hole.
func (l *Log) cutAtHole(segments []segment, synced syncPoint) (string, error) {
	if len(segments) == 0 {
		return "", nil
	}
	s := segments[len(segments)-1]
	if s.compressed() || s.name() < synced.Segment {
		return "", nil
	}
	if s.name() != synced.Segment {
		previous, err := l.lastRecord(segments[:len(segments)-1])
		if err != nil {
			return "", err
		}
		synced = syncPoint{Chain: previous.Chain}
	}
	f, err := os.OpenFile(s.path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	tail, err := io.ReadAll(io.NewSectionReader(f, synced.Offset, 2*segmentBytes))
	if err != nil {
		return "", err
	}
	intact, found := findHole(tail, synced.Chain)
	if !found {
		return "", nil
	}
	size := synced.Offset + int64(intact)
	name := fmt.Sprintf("%s.%d%s", s.name(), size, cutSuffix)
	if err := durable.WriteFile(filepath.Join(l.Dir, name), tail[intact:]); err != nil {
		return "", err
	}
	return name, errors.Join(f.Truncate(size), f.Sync())
}

// findHole returns the length of the part of text whose records follow from chain. found is true if zeros break the chain there.
func findHole(text []byte, chain Chain) (intact int, found bool) {
	end := 0
	for line := range bytes.Lines(text) {
		end += len(line)
		line, isEnded := bytes.CutSuffix(line, []byte("\n"))
		if !isEnded || IsTorn(line) {
			continue
		}
		record, next, ok := unlink(line)
		if !ok || chain.next(record) != next {
			return intact, bytes.IndexByte(text[intact:end], 0) >= 0
		}
		intact, chain = end, next
	}
	return intact, false
}

// Surviving returns p, which an earlier process has stored, or the end of what is left of its log file if a power failure has shortened it.
func (l *Log) Surviving(p Position) Position {
	for _, end := range []Position{l.uncleanEnd, l.End()} {
		if p.Segment == end.Segment && p.Offset > end.Offset {
			return end
		}
	}
	return p
}
