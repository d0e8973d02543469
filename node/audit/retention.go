package audit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// MinRetention is the shortest retention that a node accepts.
const MinRetention = 24 * time.Hour

// reportSlack covers the delay of a node's report to the leader, and the difference between their clocks.
const reportSlack = 5 * time.Minute

// maxUsualGap is how far apart the segments of a running node may begin. A segment ends only some time after it has reached segmentAge.
const maxUsualGap = segmentAge + 2*time.Hour

// CheckRetention returns an error that wraps ErrTampered if the node has deleted records younger than retention.
func (v Verified) CheckRetention(retention time.Duration) error {
	if problem := deletionProblem(v.YoungestDeletion, v.Node, retention); problem != "" {
		return fmt.Errorf("%w: %s", ErrTampered, problem)
	}
	return nil
}

func deletionProblem(d auditrecord.Deletion, node string, retention time.Duration) string {
	if d.Time.IsZero() || d.Time.Sub(d.Before) >= retention-reportSlack {
		return ""
	}
	return fmt.Sprintf("records were deleted before their time: at %s, node %s had deleted those up to %s, which were not %g hours old",
		d.Time.UTC().Format(time.DateTime), node, d.Before.UTC().Format(time.DateTime), retention.Hours())
}

// Start describes where a log begins after retention has deleted its oldest records.
type Start struct {
	// Chain is the hash of the last deleted record.
	Chain Chain
	// Time is the time from which records remain. It never decreases.
	Time time.Time

	oldest string // the name of the oldest remaining segment
}

// Deletes reports whether the record that ends at p lies before the start.
func (s Start) Deletes(p Position) bool { return p.Segment < s.oldest }

// Outdated returns where the log would start if all files older than keep were deleted. ok is false if there is nothing to delete, or if
// the wall clock has jumped recently.
func (l *Log) Outdated(keep time.Duration) (start Start, ok bool, err error) {
	now := l.now()
	if !l.checkClockStable(now) {
		return start, false, nil
	}
	segments, err := segmentsIn(l.Dir)
	if err != nil {
		return start, false, err
	}
	oldest, since, err := oldestToKeep(segments, now, keep)
	if err != nil || oldest == 0 {
		return start, false, err
	}
	noted, err := readStart(l.Dir)
	if err != nil && !IsCorrupt(err) { // Drop replaces a damaged start file
		return start, false, err
	}
	if since.Before(noted.Time) {
		since = noted.Time
	}
	last, err := l.lastRecord(segments[:oldest])
	if IsCorrupt(err) { // the hash of the last record is unknown, so the damaged file is deleted together with the next one
		return start, false, nil
	}
	return Start{last.Chain, since, segments[oldest].name()}, err == nil, err
}

// oldestToKeep returns the last segment that began more than keep ago, so that all earlier segments have expired. It ignores segments dated
// by a wrong clock: those in the future, and those older than a preceding segment.
func oldestToKeep(segments []segment, now time.Time, keep time.Duration) (oldest int, since time.Time, err error) {
	for i, s := range segments {
		began, err := s.startTime()
		switch {
		case err != nil:
			return 0, since, err
		case began.After(now) || began.Before(since):
		case now.Sub(began) > keep:
			oldest, since = i, began
		case began.Sub(since) > max(keep, maxUsualGap):
			return 0, since, nil // ambiguous: either the node was down for long, or its clock was far behind
		default:
			return oldest, since, nil
		}
	}
	return oldest, since, nil
}

// Drop deletes the log files before start. The caller must first commit start to the cluster, or verification reports the deletion as
// tampering.
func (l *Log) Drop(start Start) error {
	if err := writeStart(l.Dir, startText{Chain: start.Chain.String(), Time: start.Time, Node: l.Node}); err != nil {
		return err
	}
	segments, err := segmentsIn(l.Dir)
	if err != nil {
		return err
	}
	for _, s := range segments {
		if s.name() < start.oldest {
			_ = os.Remove(s.indexPath()) // the index may not exist
			cuts, _ := fs.Glob(os.DirFS(l.Dir), s.name()+".*"+cutSuffix)
			for _, name := range cuts {
				if err := os.Remove(filepath.Join(l.Dir, name)); err != nil {
					return fmt.Errorf("delete an audit segment: %w", err)
				}
			}
			if err := os.Remove(s.path); err != nil {
				return fmt.Errorf("delete an audit segment: %w", err)
			}
		}
	}
	return nil
}

// Compress gzips the finished log files, and ensures that each has a search index in the current format.
func (l *Log) Compress() error {
	if err := l.rotateIfOld(); err != nil {
		return err
	}
	segments, err := segmentsIn(l.Dir)
	if err != nil {
		return err
	}
	var written string
	task.Locked(&l.mu, func() { written = l.file.Name() })
	for _, s := range segments[:max(0, len(segments)-1)] {
		if s.path == written {
			continue
		}
		if err := l.folder.compressAndIndex(s); err != nil {
			return err
		}
	}
	return nil
}

func (d *folder) compressAndIndex(s segment) error {
	if !s.compressed() {
		if err := s.compress(); err != nil {
			return fmt.Errorf("compress audit segment %s: %w", filepath.Base(s.path), err)
		}
		d.recent.evict(s)
		s.path += strings.TrimPrefix(compressedSuffix, segmentSuffix)
	}
	if !s.hasCurrentIndex() {
		if _, err := s.makeIndex(); err != nil && !IsCorrupt(err) { // damage must not stop retention
			return fmt.Errorf("index audit segment %s: %w", filepath.Base(s.path), err)
		}
	}
	return nil
}

func (s segment) compress() error {
	text, err := s.open()
	if err != nil {
		return err
	}
	defer text.Close()
	err = durable.Write(s.path+".gz", func(w io.Writer) error { return compressInBlocks(w, text) })
	if err != nil {
		return err
	}
	return os.Remove(s.path)
}

// compressInBlocks writes one gzip member per block, so that a block can be decompressed alone. Ordinary gzip tools read the members as one
// stream (RFC 1952, section 2.2).
func compressInBlocks(w io.Writer, text io.Reader) error {
	in := bufio.NewReaderSize(text, maxLine)
	packed := gzip.NewWriter(w)
	size := 0
	for {
		line, err := in.ReadSlice('\n')
		if _, err := packed.Write(line); err != nil {
			return err
		}
		size += len(line)
		switch {
		case errors.Is(err, io.EOF):
			return packed.Close()
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return err
		case err == nil && size >= blockBytes:
			if err := packed.Close(); err != nil {
				return err
			}
			packed.Reset(w)
			size = 0
		}
	}
}
