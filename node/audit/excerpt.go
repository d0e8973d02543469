package audit

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/durable"
)

const (
	// maxExcerpt limits the bytes that are sent, written and synced at once.
	maxExcerpt = 1 << 20
	// copiedFile exists, and is empty, once a voter has begun to copy the log.
	copiedFile = "copied"
)

// Excerpt is a run of whole lines from one segment, on its way into a Copy.
type Excerpt struct {
	Lines []byte `cbor:"lines,omitempty"`
	// HasMore is set if further lines are ready.
	HasMore bool `cbor:"hasMore,omitempty"`
	// IsFinal is set if the segment ends here, and will never grow.
	IsFinal bool `cbor:"isFinal,omitempty"`
}

// LastTime returns the time of the last line's record, or zero.
func (e Excerpt) LastTime() time.Time {
	lines := bytes.TrimSuffix(e.Lines, []byte("\n"))
	return timeOf(lines[bytes.LastIndexByte(lines, '\n')+1:])
}

// Source is a log from which a Copy can be filled: the original, or another Copy.
type Source interface {
	// Segments returns the names of the log's segments, oldest first.
	Segments() ([]string, error)
	// Excerpt returns the lines that follow a position in its segment. It returns only synced lines, because a crash can replace the others.
	Excerpt(from Position) (Excerpt, error)
}

// Segments implements Source.
func (l *Log) Segments() (names []string, err error) {
	if err := errors.Join(l.checkSegment(), l.markCopied()); err != nil {
		return nil, err
	}
	current := l.End().Segment
	segments, err := segmentsIn(l.Dir)
	for _, s := range segments {
		if isSegmentName(s.name()) && s.name() <= current {
			names = append(names, s.name())
		}
	}
	return names, err
}

// Excerpt implements Source. A segment that retention has deleted is final and empty.
func (l *Log) Excerpt(from Position) (Excerpt, error) {
	if err := l.checkSegment(); err != nil {
		return Excerpt{}, err
	}
	current := l.End().Segment
	l.mu.Lock()
	synced := l.synced
	l.mu.Unlock()
	switch {
	case from.Segment < current: // a segment is synced before the next begins
		return readFinishedExcerpt(l.Dir, from)
	case from.Segment == synced.Segment:
		return readExcerpt(l.Dir, from, synced.Offset)
	}
	return Excerpt{}, nil
}

// OldestTime returns the time of the first record that the log still has, or zero.
func (l *Log) OldestTime() (time.Time, error) {
	segments, err := segmentsIn(l.Dir)
	for _, s := range segments {
		if line, err := s.firstRecord(); line != nil || err != nil {
			return timeOf(line), err
		}
	}
	return time.Time{}, err
}

// markCopied creates copiedFile.
func (l *Log) markCopied() error {
	if l.isCopied() {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(l.Dir, copiedFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("mark the audit log as copied: %w", err)
	}
	return errors.Join(f.Close(), durable.SyncDir(l.Dir))
}

func (l *Log) isCopied() bool {
	_, err := os.Stat(filepath.Join(l.Dir, copiedFile))
	return err == nil
}

// isSegmentName reports whether a node could have given this name to a segment. Such a name is safe in a path.
func isSegmentName(name string) bool {
	named, err := time.Parse(segmentTime, name)
	return err == nil && segmentName(named) == name+segmentSuffix
}

// readFinishedExcerpt reads from a segment that will not grow. The segment ends where it is missing or damaged, because waiting would
// bring no more lines.
func readFinishedExcerpt(dir string, from Position) (Excerpt, error) {
	e, err := readExcerpt(dir, from, math.MaxInt64)
	if errors.Is(err, fs.ErrNotExist) || IsCorrupt(err) {
		err = nil
	}
	e.IsFinal = !e.HasMore
	return e, err
}

// readExcerpt reads the lines between from and the offset end. With an error, it returns the lines before it.
func readExcerpt(dir string, from Position, end int64) (Excerpt, error) {
	if !isSegmentName(from.Segment) || from.Offset < 0 {
		return Excerpt{}, fmt.Errorf("%q at %d is not a position in an audit log", from.Segment, from.Offset)
	}
	if end <= from.Offset {
		return Excerpt{}, nil
	}
	text, err := segmentIn(dir, from.Segment).openAt(from.Offset)
	if err != nil {
		return Excerpt{}, err
	}
	defer text.Close()
	buffer := make([]byte, min(end-from.Offset, maxExcerpt))
	size, err := io.ReadFull(text, buffer)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	e := Excerpt{Lines: buffer[:bytes.LastIndexByte(buffer[:size], '\n')+1], HasMore: size == maxExcerpt}
	if e.HasMore && len(e.Lines) == 0 { // only damage makes a line this long, and it must not hold up the lines behind it
		e.Lines = buffer
		blankLine(e.Lines, lostMark)
	}
	return e, err
}

// segmentIn returns the segment of a name. Its open method also finds the compressed file.
func segmentIn(dir, name string) segment {
	named, _ := time.Parse(segmentTime, name) // zero for other names
	return segment{filepath.Join(dir, name+segmentSuffix), named}
}

// openAt is like open, but starts at an offset in the uncompressed lines.
func (s segment) openAt(offset int64) (io.ReadCloser, error) {
	text, err := s.open()
	if err != nil {
		return nil, err
	}
	switch text := text.(type) {
	case *unzipped:
		err = text.skip(s, offset)
	case io.Seeker:
		_, err = text.Seek(offset, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read audit segment %s: %w", filepath.Base(s.path), err), text.Close())
	}
	return text, nil
}

// skip discards the first bytes of a file that was just opened. It jumps over whole blocks, or reading a file in excerpts would take
// quadratic time.
func (u *unzipped) skip(s segment, count int64) error {
	if at, skipped := s.findBlock(u.file, count); skipped > 0 {
		part, err := gzip.NewReader(bufio.NewReader(io.NewSectionReader(u.file, at, math.MaxInt64-at)))
		if err != nil {
			return markCorrupt(err)
		}
		u.Reader = part
		count -= skipped
	}
	_, err := io.CopyN(io.Discard, u, count)
	return markCorrupt(err)
}

// findBlock returns where the block with an uncompressed offset begins, in the compressed file and in its lines. Without an index, it
// returns the start of the file.
func (s segment) findBlock(file *os.File, offset int64) (at, skipped int64) {
	if offset < blockBytes {
		return 0, 0
	}
	x, ok := s.storedIndex()
	if info, err := file.Stat(); !ok || err != nil || info.Size() != x.Size {
		return 0, 0
	}
	for i := 1; i < len(x.Blocks); i++ {
		var trailer [4]byte // a gzip member ends with its uncompressed size (RFC 1952, section 2.3.1)
		next := x.Blocks[i].At
		if _, err := file.ReadAt(trailer[:], next-int64(len(trailer))); err != nil {
			break
		}
		size := int64(binary.LittleEndian.Uint32(trailer[:]))
		if skipped+size > offset {
			break
		}
		at = next
		skipped += size
	}
	return at, skipped
}
