package audit

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"slices"
	"time"
)

// ChangeStop is the Record.Change with which a node says that it has served its last call, before it stops or leaves.
const ChangeStop = "stop"

// Extent says which part of a log a Copy has. It is zero for a copy without records.
type Extent struct {
	// Since is the time from which the copy has all records. It is zero if the copy begins with the node's first record.
	Since time.Time
	// Until and Last are the time and the hash of the last record.
	Until time.Time
	Last  Chain
	// IsStopped is set if the last record is of ChangeStop.
	IsStopped bool
}

// Extent describes the copy.
func (c *Copy) Extent() (Extent, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.extent == nil {
		e, err := c.findExtentLocked()
		if err != nil {
			return Extent{}, err
		}
		c.extent = &e
	}
	return *c.extent, nil
}

func (c *Copy) findExtentLocked() (e Extent, err error) {
	names, err := c.namesLocked()
	if err != nil {
		return e, err
	}
	var whole []segment // the newest segment with records, and those before it as far as none is unfinished
	for _, name := range slices.Backward(names) {
		size, isUnfinished := c.unfinished[name]
		if isUnfinished && len(whole) > 0 {
			break
		}
		s := segmentIn(c.folder.dir, name)
		if len(whole) == 0 && (!isUnfinished || size > 0) {
			if err := e.takeLastRecord(s); err != nil {
				return e, err
			}
		}
		if !e.Until.IsZero() {
			whole = append(whole, s)
		}
	}
	for _, s := range slices.Backward(whole) {
		line, err := s.firstRecord()
		if err != nil {
			return e, err
		}
		if line != nil {
			if !isFirstRecord(line, c.node) {
				e.Since = timeOf(line)
			}
			return e, nil
		}
	}
	e.Since = e.Until
	return e, nil
}

func (e *Extent) takeLastRecord(s segment) error {
	last, err := s.last()
	if errors.Is(err, fs.ErrNotExist) { // the segment is compressed
		s.path += ".gz"
		last, err = s.last()
	}
	if err != nil && !IsCorrupt(err) {
		return err
	}
	e.Until = last.time
	e.Last = last.Chain
	e.IsStopped = last.isStop
	return nil
}

// firstRecord returns the first line that is a complete record, or nil.
func (s segment) firstRecord() ([]byte, error) {
	text, err := s.open()
	if err == nil {
		defer text.Close()
	}
	for in := bufio.NewReader(text); err == nil; {
		var line []byte
		line, err = in.ReadBytes('\n')
		line = bytes.TrimSuffix(line, []byte("\n"))
		if _, _, ok := unlink(line); ok {
			return line, nil
		}
	}
	if errors.Is(err, io.EOF) || IsCorrupt(err) {
		return nil, nil
	}
	return nil, err
}
