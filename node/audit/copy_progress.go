package audit

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"time"
)

// Progress holds how many bytes of each segment of a Copy a reader has read. One Position would not do, because segments arrive in any
// order.
type Progress map[string]int64

// readWholly takes the place of the size of a finished segment that has been read.
const readWholly = -1

// Version returns a number that changes whenever the copy does, until the process ends.
func (c *Copy) Version() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.version
}

// ReadNew yields the lines that p does not cover, and advances p. It skips the segments that ended before since. It goes on after a
// damaged segment, and then returns an error for which IsCorrupt is true. A line is valid only until yield returns.
func (c *Copy) ReadNew(ctx context.Context, p Progress, since time.Time, yield func(line []byte)) (damage error) {
	segments, err := c.files()
	if err != nil {
		return err
	}
	c.mu.Lock()
	unfinished, loadErr := maps.Clone(c.unfinished), c.loadErr
	c.mu.Unlock()
	if loadErr != nil {
		return loadErr
	}
	for _, s := range segments {
		name := s.name()
		if p[name] == readWholly {
			continue
		}
		if ended, err := s.lastWriteTime(); err == nil && ended.Before(since) {
			continue
		}
		_, err := s.lines(ctx, Position{name, p[name]}, func(line []byte, next Position) error {
			yield(line)
			p[name] = next.Offset
			return nil
		})
		if IsCorrupt(err) {
			damage = err
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) { // retention may just have deleted the segment
			return err
		}
		if _, mayGrow := unfinished[name]; !mayGrow {
			p[name] = readWholly
		}
	}
	return damage
}
