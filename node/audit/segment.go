package audit

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	segmentSuffix    = ".jsonl"
	compressedSuffix = ".jsonl.gz"
	segmentTime      = "20060102T150405.000000000"
)

// segment is one file of the log.
type segment struct {
	path string
	// named is the time in the file name, or zero. Use it only for ordering: after the clock has run ahead once, later segments are named
	// after that future time.
	named time.Time
}

func segmentName(at time.Time) string { return at.UTC().Format(segmentTime) + segmentSuffix }

func (s segment) compressed() bool { return strings.HasSuffix(s.path, compressedSuffix) }

// segmentsIn lists a log's segments, oldest first. If a crash during compression left both forms of a segment, it lists the uncompressed
// one.
func segmentsIn(dir string) ([]segment, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read the audit directory: %w", err)
	}
	byName := map[string]segment{}
	for _, e := range entries {
		name, compressed := strings.CutSuffix(e.Name(), compressedSuffix)
		if !compressed {
			var plain bool
			if name, plain = strings.CutSuffix(e.Name(), segmentSuffix); !plain {
				continue
			}
		}
		if _, twice := byName[name]; twice && compressed {
			continue
		}
		named, _ := time.Parse(segmentTime, name) // files in a copied log may have other names
		byName[name] = segment{filepath.Join(dir, e.Name()), named}
	}
	byFileName := func(a, b segment) int { return strings.Compare(filepath.Base(a.path), filepath.Base(b.path)) }
	list := slices.SortedFunc(maps.Values(byName), byFileName)
	return list, nil
}

// open returns a reader of the segment's uncompressed lines.
func (s segment) open() (io.ReadCloser, error) {
	f, err := os.Open(s.path)
	if errors.Is(err, fs.ErrNotExist) && !s.compressed() {
		s.path += strings.TrimPrefix(compressedSuffix, segmentSuffix) // the file was compressed after it was listed
		f, err = os.Open(s.path)
	}
	if err != nil {
		return nil, fmt.Errorf("read the audit log: %w", err)
	}
	if !s.compressed() {
		return f, nil
	}
	text, err := gzip.NewReader(bufio.NewReader(f))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read audit segment %s: %w", filepath.Base(s.path), markCorrupt(err)), f.Close())
	}
	return &unzipped{text, f}, nil
}

// startTime returns the time of the segment's first record, or the file's modification time if it has no record. If damage hides the first
// record, it returns the time in the file's name, so that the file stops neither retention nor searches of other days.
func (s segment) startTime() (time.Time, error) {
	at, err := s.readStartTime()
	if IsCorrupt(err) {
		return s.named, nil
	}
	return at, err
}

func (s segment) readStartTime() (at time.Time, err error) {
	text, err := s.open()
	if err != nil {
		return at, err
	}
	defer text.Close()
	none, _, err := scanLines(context.Background(), text, Filter{}, func(r Record) bool {
		at = r.Time
		return false
	})
	if err != nil {
		return at, fmt.Errorf("read audit segment %s: %w", filepath.Base(s.path), err)
	}
	if !none {
		return at, nil
	}
	st, err := os.Stat(s.path)
	if err != nil {
		return at, fmt.Errorf("read the audit log: %w", err)
	}
	return st.ModTime(), nil
}

// endTime returns an upper bound for the segment's record times. A segment is written for a day or until the next one begins. The extra
// hour allows for records that are out of order by the duration of a call.
func (s segment) endTime(next segment) (time.Time, error) {
	began, err := s.startTime()
	if err != nil {
		return began, err
	}
	followed, err := next.startTime()
	if day := began.Add(segmentAge); followed.Before(day) {
		followed = day
	}
	return followed.Add(time.Hour), err
}

type unzipped struct {
	*gzip.Reader
	file *os.File
}

// Read implements io.Reader.
func (u *unzipped) Read(p []byte) (int, error) {
	n, err := u.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = markCorrupt(err)
	}
	return n, err
}

// Close implements io.Closer.
func (u *unzipped) Close() error { return errors.Join(u.Reader.Close(), u.file.Close()) }

// scanLines yields the matching records among the complete lines of r. more is false if yield stopped it. isDamaged is true if a
// line that might have matched is no record.
func scanLines(ctx context.Context, r io.Reader, f Filter, yield func(Record) bool) (more, isDamaged bool, err error) {
	in := bufio.NewReaderSize(r, maxLine)
	needed := f.literals()
	for {
		if err := ctx.Err(); err != nil {
			return false, isDamaged, err
		}
		line, err := in.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			return true, isDamaged, nil
		}
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		if err != nil {
			return false, isDamaged, err
		}
		isExcluded := slices.ContainsFunc(needed, func(text []byte) bool { return !bytes.Contains(line, text) }) || f.skips(line)
		if isExcluded && looksWhole(line) {
			continue
		}
		var rec Record
		if json.Unmarshal(bytes.TrimSpace(line), &rec) != nil {
			isDamaged = isDamaged || mustBeRecord(line)
			continue
		}
		rec.ContentOmitted = rec.ContentOmitted || lacksContent(line)
		if f.Match(rec) && !yield(rec) {
			return false, isDamaged, nil
		}
	}
}
