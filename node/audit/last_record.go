package audit

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// recordEnd describes a record by the position that follows it, its hash and its time.
type recordEnd struct {
	syncPoint
	time   time.Time
	isStop bool // the record is of ChangeStop
}

// take replaces e if the line, which ends at next, is a complete record.
func (e *recordEnd) take(line []byte, next Position) {
	if _, chain, ok := unlink(line); ok {
		isStop := firstText(line, `"kind":"`) == string(auditrecord.KindNode) && firstText(line, `"change":"`) == ChangeStop
		*e = recordEnd{syncPoint{next, chain}, timeOf(line), isStop}
	}
}

// timeOf returns the time of a record, or zero if its line is damaged.
func timeOf(line []byte) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, firstText(line, `{"time":"`))
	return at
}

// lastRecord returns the last record in the given log files, or only the log's starting hash if they have no records. With an error for
// which IsCorrupt is true, it returns the last readable record.
func (l *Log) lastRecord(segments []segment) (last recordEnd, damage error) {
	for _, s := range slices.Backward(segments) {
		last, err := s.last()
		if err != nil && !IsCorrupt(err) {
			return last, err
		}
		damage = cmp.Or(damage, err)
		if last.Offset > 0 {
			return last, damage
		}
	}
	start, err := startOf(l.Dir, l.Node)
	last.Chain = start
	return last, cmp.Or(err, damage)
}

// last returns the last complete record in this log file, or zero.
func (s segment) last() (last recordEnd, err error) {
	if s.compressed() {
		_, err := s.lines(context.Background(), Position{Segment: s.name()}, func(line []byte, next Position) error {
			last.take(line, next)
			return nil
		})
		return last, err
	}
	f, err := os.Open(s.path)
	if err != nil {
		return last, fmt.Errorf("read the audit log: %w", err)
	}
	defer f.Close()
	end, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return last, fmt.Errorf("read the audit log: %w", err)
	}
	// A power failure can leave any amount of zeros. The windows overlap by more than a line, so that each record lies wholly in one.
	const window, step = 4 * maxLine, 2 * maxLine
	for buffer := make([]byte, window); end > 0 && last.Offset == 0; end -= step {
		start := max(0, end-window)
		text, next := buffer[:end-start], Position{s.name(), start}
		if _, err := f.ReadAt(text, start); err != nil {
			return last, fmt.Errorf("read the audit log: %w", err)
		}
		for line := range bytes.Lines(text) {
			mayLackStart := start > 0 && next.Offset == start
			next.Offset += int64(len(line))
			if line, isEnded := bytes.CutSuffix(line, []byte("\n")); isEnded && !mayLackStart {
				last.take(line, next)
			}
		}
	}
	return last, nil
}
