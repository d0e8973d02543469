package audit

import (
	"bufio"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A truncation, as by logrotate's copytruncate, takes the records from the open descriptor too. The descriptor keeps its offset, so
// later records keep their positions behind a hole. The hole is filled from the copy that logrotate has made. That copy lacks the records
// between the copying and the truncation, so the newest records are also kept in memory.

// minTailBytes is room for about a thousand records.
const minTailBytes = 512 << 10

// writtenTail holds the last bytes that this process has written to the open log file: between minTailBytes and about twice as many.
type writtenTail struct{ older, newer []byte }

func (t *writtenTail) add(written []byte) {
	if len(t.newer) >= minTailBytes {
		t.older, t.newer = t.newer, t.older[:0]
	}
	t.newer = append(t.newer, written...)
}

func startsWithHole(file *os.File) bool {
	var first [1]byte
	_, err := file.ReadAt(first[:], 0)
	return err == nil && first[0] == 0
}

// rebuild writes the content that the truncated file should have to out, and returns the number of bytes that it has found nowhere.
func (e *activeSegment) rebuild(out *os.File) (lostBytes int64, err error) {
	from, to, err := e.findMissingRange()
	if err != nil {
		return 0, err
	}
	tail := slices.Concat(e.tail.older, e.tail.newer)
	tailStart := e.size - int64(len(tail))
	to = min(to, tailStart)
	if err := errors.Join(copyRange(out, e.file, 0, from), copyRange(out, e.file, to, tailStart)); err != nil {
		return 0, err
	}
	if _, err := out.WriteAt(tail, tailStart); err != nil {
		return 0, err
	}
	for _, path := range rotatedCopiesOf(e.file.Name()) {
		if from < to {
			from += fillFromCopy(out, path, from, to)
		}
	}
	if from >= to {
		return 0, nil
	}
	return to - from, markLost(out, from, to)
}

// findMissingRange returns the offsets between which the truncation has removed the file's content.
func (e *activeSegment) findMissingRange() (from, to int64, err error) {
	if !startsWithHole(e.file) {
		info, err := e.file.Stat()
		if err != nil {
			return 0, 0, err
		}
		return info.Size(), e.size, nil
	}
	for in := bufio.NewReaderSize(io.NewSectionReader(e.file, 0, e.size), maxLine); ; to++ {
		b, err := in.ReadByte()
		if errors.Is(err, io.EOF) {
			return 0, e.size, nil
		}
		if err != nil || b != 0 {
			return 0, to, err
		}
	}
}

// rotatedCopiesOf lists the files whose names are that of a log file with a suffix, such as ".1" or "-20270103.gz". A log file only grows
// and its name is never reused, so each copy is a prefix of it. A forged copy gains nothing, because Verify checks the result.
func rotatedCopiesOf(path string) (copies []string) {
	dir, name := filepath.Split(path)
	entries, _ := os.ReadDir(dir) // without a copy, the records are reported as missing
	for _, e := range entries {
		suffix, ok := strings.CutPrefix(e.Name(), name)
		if ok && strings.ContainsAny(suffix, "0123456789") && e.Type().IsRegular() {
			copies = append(copies, path+suffix)
		}
	}
	return copies
}

// fillFromCopy copies as much of a range as a rotated copy has to out, and returns the number of bytes.
func fillFromCopy(out *os.File, path string, from, to int64) int64 {
	file, err := os.Open(path)
	if err != nil {
		file, err = os.Open(path + ".gz") // logrotate may just have compressed the copy
	}
	if err != nil {
		return 0
	}
	defer file.Close()
	in := bufio.NewReader(file)
	if strings.HasSuffix(file.Name(), ".gz") {
		text, err := gzip.NewReader(in)
		if err != nil {
			return 0
		}
		in = bufio.NewReader(text)
	}
	if first, _ := in.Peek(1); string(first) != "{" { // the copy has another compression, or a hole of its own
		return 0
	}
	if _, err := in.Discard(int(from)); err != nil {
		return 0
	}
	filled, _ := io.CopyN(io.NewOffsetWriter(out, from), in, to-from)
	return filled
}

// markLost turns a hole into lines that end with lostMark, so that readers report damage there. The hole takes almost no disk space.
func markLost(out *os.File, from, to int64) error {
	mark := []byte(lostMark + "\n")
	last := max(0, to-int64(len(mark)))
	for at := from; at < last; at += blockBytes { // readers hold a whole line in memory
		if _, err := out.WriteAt(mark, at); err != nil {
			return err
		}
	}
	_, err := out.WriteAt(mark, last)
	return err
}
