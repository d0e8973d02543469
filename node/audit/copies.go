package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

const (
	// minFileBytes is the least that a file counts for, so that empty segments cannot use up the inodes.
	minFileBytes = 32 << 10
	// keptDespiteShortage is the age below which no copied record is deleted to make room.
	keptDespiteShortage = 7 * 24 * time.Hour
)

// ErrNoRoom means that a Copy has used up its share of the disk.
var ErrNoRoom = errors.New("the disk has no room for more copies of audit logs")

// Copies holds a voter's copies of the other nodes' logs, each in a folder named after its node.
//
// The copies may take half of the disk's room, which is their own size plus the usable free space. The rest is for the voter's own log,
// without which it would refuse calls. One copy grows only while it is smaller than what remains of that half, so a node that floods its
// log cannot stop the copying of the others.
type Copies struct {
	dir    string
	usable func() (uint64, error)

	mu     sync.Mutex // protects byNode
	byNode map[string]*Copy
}

// OpenCopies opens the copies in dir, which is created when the first record arrives. usable returns how many bytes can be written before
// the node refuses calls. Only a later format is an error: a copy that cannot be read reports that when it is used.
func OpenCopies(dir string, usable func() (uint64, error)) (*Copies, error) {
	cs := &Copies{dir: dir, usable: usable, byNode: map[string]*Copy{}}
	entries, _ := os.ReadDir(dir) // Copy.Expect loads what is missed here
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if err := cs.Of(e.Name()).loadLocked(); errors.Is(err, format.ErrVersion) { // nothing else has the copy yet
			return nil, err
		}
	}
	return cs, nil
}

// Dir returns the folder that holds the copies.
func (cs *Copies) Dir() string { return cs.dir }

// Of returns the copy of a node's log, which may be empty. node must be the id of a present or former member.
func (cs *Copies) Of(node string) *Copy {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.byNode[node]
	if c == nil {
		c = &Copy{node: node, set: cs}
		c.folder.dir = filepath.Join(cs.dir, node)
		c.folder.isCopy = true
		cs.byNode[node] = c
	}
	return c
}

// stored returns the copies that have files, the largest first.
func (cs *Copies) stored() []*Copy {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	list := slices.DeleteFunc(slices.Collect(maps.Values(cs.byNode)), func(c *Copy) bool { return c.bytes.Load() == 0 })
	slices.SortFunc(list, func(a, b *Copy) int { return cmp.Compare(b.bytes.Load(), a.bytes.Load()) })
	return list
}

// room returns the size up to which one copy may grow. It is zero if the free space is unknown.
func (cs *Copies) room() int64 {
	free, err := cs.usable()
	if err != nil {
		return 0
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	var total int64
	for _, c := range cs.byNode {
		total += c.bytes.Load()
	}
	half := (int64(free) + total) / 2
	return half - total
}

// HasRoom reports whether the copies together take less than their half.
func (cs *Copies) HasRoom() bool { return cs.room() > 0 }

// HasRoom reports whether the copy may grow.
func (c *Copy) HasRoom() bool { return c.bytes.Load() < c.set.room() }

func (c *Copy) measureLocked() {
	entries, _ := os.ReadDir(c.folder.dir) // the folder may not exist
	var size int64
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			size += max(info.Size(), minFileBytes)
		}
	}
	c.bytes.Store(size)
}

// Compress gzips and indexes the finished segments of all copies. Compress, MakeRoom and Expire must not run concurrently.
func (cs *Copies) Compress(ctx context.Context) (err error) {
	for _, c := range cs.stored() {
		err = cmp.Or(err, c.compress(ctx))
	}
	return err
}

func (c *Copy) compress(ctx context.Context) error {
	segments, err := c.files() // before Unfinished, so that a segment that begins meanwhile does not pass for finished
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
		if _, mayGrow := unfinished[s.name()]; mayGrow || s.compressed() || ctx.Err() != nil {
			continue
		}
		if err := c.folder.compressAndIndex(s); err != nil {
			return fmt.Errorf("the copy of node %s: %w", c.node, err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.measureLocked()
	return nil
}

// MakeRoom deletes the oldest segments of the copies that have used up their share. It spares the last seven days, and every node for which
// hasOriginal is false.
func (cs *Copies) MakeRoom(now time.Time, hasOriginal func(node string) bool) (err error) {
	for _, c := range cs.stored() {
		if c.HasRoom() {
			break // the remaining copies are smaller
		}
		if hasOriginal(c.node) {
			err = cmp.Or(err, c.deleteBefore(now.Add(-keptDespiteShortage), c.HasRoom))
		}
	}
	return err
}

// Expire deletes the segments whose records are all older than a time. What a node says about its own retention plays no part, or an
// intruder on that node could erase the copy.
func (cs *Copies) Expire(before time.Time) (err error) {
	for _, c := range cs.stored() {
		err = cmp.Or(err, c.deleteBefore(before, func() bool { return false }))
	}
	return err
}

// deleteBefore deletes the segments that ended before a time, oldest first, until isEnough.
func (c *Copy) deleteBefore(before time.Time, isEnough func() bool) error {
	segments, err := c.files()
	if err != nil {
		return err
	}
	for _, s := range segments {
		ended, err := s.lastWriteTime()
		if err != nil || !ended.Before(before) || isEnough() {
			return err
		}
		if err := c.delete(s); err != nil {
			return fmt.Errorf("delete an audit segment from the copy of node %s: %w", c.node, err)
		}
	}
	return nil
}

// lastWriteTime returns an upper bound for the times of a copied segment's records. Unlike endTime, it does not depend on the next segment,
// which an intruder could invent.
func (s segment) lastWriteTime() (time.Time, error) {
	began, err := s.startTime()
	if err != nil {
		return began, err
	}
	info, err := os.Stat(s.path)
	if err != nil {
		return began, err
	}
	ended := slices.MaxFunc([]time.Time{began, s.named}, time.Time.Compare).Add(maxUsualGap)
	return slices.MinFunc([]time.Time{ended, info.ModTime()}, time.Time.Compare), nil
}

// delete removes the oldest segment. The file goes first, because the disk may be too full to save the state. After a crash in between,
// the segment is at worst copied again.
func (c *Copy) delete(s segment) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loadErr != nil {
		return c.loadErr
	}
	plain := segmentIn(c.folder.dir, s.name())
	for _, path := range []string{s.indexPath(), plain.path + ".gz", plain.path} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	c.folder.recent.evict(plain)
	unfinished := maps.Clone(c.unfinished)
	maps.DeleteFunc(unfinished, func(name string, _ int64) bool { return name <= s.name() })
	return c.saveLocked(max(c.deleted, s.name()), unfinished)
}
