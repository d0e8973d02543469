package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Position is an offset in one node's log, between two records.
type Position struct {
	Segment string `json:"segment"` // the log file's name without its suffix; empty for the oldest file
	Offset  int64  `json:"offset"`  // in uncompressed bytes
}

// Before reports whether p is earlier in the log than other.
func (p Position) Before(other Position) bool {
	return p.Segment < other.Segment || (p.Segment == other.Segment && p.Offset < other.Offset)
}

// NextSegment returns the start of the log file that follows the file of p.
func (p Position) NextSegment() Position {
	return Position{Segment: p.Segment + "~"} // "~" makes the name sort after this file and before the next
}

// PositionBefore returns a position that precedes all records since a time. It is the start of the log if the files cannot be listed.
func (l *Log) PositionBefore(since time.Time) Position {
	segments, _ := segmentsIn(l.Dir)
	for i, s := range segments {
		if !l.folder.endsBefore(s, segments[i+1:], since) {
			return Position{Segment: s.name()}
		}
	}
	return Position{}
}

// End returns the position after the last written record.
func (l *Log) End() Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.endLocked()
}

func (l *Log) endLocked() Position { return Position{segment{path: l.file.Name()}.name(), l.size} }

// name returns the file name without its suffix, so that compression does not change it.
func (s segment) name() string {
	name, _, _ := strings.Cut(filepath.Base(s.path), segmentSuffix)
	return name
}

// Stream is like ReadLines, but then waits for more lines. It returns yield's error, or nil when ctx ends.
func (l *Log) Stream(ctx context.Context, from Position, yield func(line []byte, next Position) error) (err error) {
	for {
		grown := l.growth()
		if from, err = l.ReadLines(ctx, from, yield); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-grown:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// ReadLines yields each line after from, with the position that follows the line, and returns the position at which the log ends. It also
// yields lines that crashes truncated. It works on a closed log too. A line is valid only until yield returns.
func (l *Log) ReadLines(ctx context.Context, from Position, yield func(line []byte, next Position) error) (Position, error) {
	for {
		restores := l.restorer.count.Load()
		// checkRead is called at a sign that another program has disturbed the open file. The reader must not skip what a restore brings back.
		checkRead := func() error {
			if err := l.checkSegment(); err != nil || l.restorer.count.Load() == restores {
				return err
			}
			return errRestored
		}
		var yieldErr error
		current := l.End().Segment
		s, err := l.segmentAt(from.Segment, current)
		if err == nil {
			if s.name() != from.Segment {
				from = Position{Segment: s.name()} // the previous segment is finished or was deleted
			}
			_, err = s.lines(ctx, from, func(line []byte, next Position) error {
				if bytes.IndexByte(line, 0) >= 0 {
					if err := checkRead(); err != nil {
						return err
					}
				}
				from = next
				yieldErr = yield(line, next)
				return yieldErr
			})
		}
		if yieldErr != nil {
			return from, yieldErr
		}
		if errors.Is(err, fs.ErrNotExist) || IsCorrupt(err) {
			err = cmp.Or(checkRead(), err)
		}
		if errors.Is(err, errRestored) {
			continue
		}
		if err != nil || s.name() >= current {
			return from, err
		}
		from = from.NextSegment()
	}
}

var errRestored = errors.New("the audit file was restored while it was read")

// segmentAt returns the first segment whose name is not before name. If there is none, the log was recreated, and segmentAt returns the
// oldest segment so that no record is skipped. current names the open file, whose absence must not pass for that.
func (l *Log) segmentAt(name, current string) (segment, error) {
	segments, err := segmentsIn(l.Dir)
	if err != nil {
		return segment{}, err
	}
	if !slices.ContainsFunc(segments, func(s segment) bool { return s.name() == current }) {
		return segment{}, fmt.Errorf("read audit segment %s: %w", current+segmentSuffix, fs.ErrNotExist)
	}
	at := slices.IndexFunc(segments, func(s segment) bool { return s.name() >= name })
	return segments[max(0, at)], nil
}

// lines yields the complete lines after from, and returns the position after the last one.
func (s segment) lines(ctx context.Context, from Position, yield func([]byte, Position) error) (Position, error) {
	text, err := s.openAt(from.Offset)
	if err != nil {
		return from, err
	}
	defer text.Close()
	in := bufio.NewReaderSize(text, maxLine)
	for ctx.Err() == nil {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) { // only a corrupt line is this long
			var rest []byte
			line = bytes.Clone(line)
			rest, err = in.ReadBytes('\n')
			line = append(line, rest...)
		}
		if errors.Is(err, io.EOF) {
			return from, nil
		}
		if err != nil {
			return from, fmt.Errorf("read audit segment %s: %w", filepath.Base(s.path), err)
		}
		from.Offset += int64(len(line))
		if err := yield(bytes.TrimSuffix(line, []byte("\n")), from); err != nil {
			return from, err
		}
	}
	return from, ctx.Err()
}

// growth returns a channel that is closed after the next write.
func (l *Log) growth() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.grown == nil {
		l.grown = make(chan struct{})
	}
	return l.grown
}

var errStopFollowing = errors.New("the reader stopped following the audit log")

// Follow calls begun, and then yields the matching records written after that, until ctx ends or yield returns false.
func (l *Log) Follow(ctx context.Context, f Filter, begun func(), yield func(Record) bool) error {
	from := l.End()
	begun()
	err := l.Stream(ctx, from, func(line []byte, _ Position) error {
		var r Record
		if json.Unmarshal(line, &r) == nil && f.Match(r) && !yield(r) {
			return errStopFollowing
		}
		return nil
	})
	if errors.Is(err, errStopFollowing) {
		return nil
	}
	return err
}
