package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sallyport-gateway/sallyport/internal/durable"
)

const (
	// maxCopiedSegment leaves room for the last batch, with which a segment exceeds segmentBytes.
	maxCopiedSegment = 2 * segmentBytes
	// maxUnfinished limits the segments that a node can announce without sending them.
	maxUnfinished = 50_000
)

// Copy is a voter's copy of another node's log. Its segments have the names and the bytes of the original, except for what
// Excerpt.Withhold has overwritten.
//
// Expect learns which segments exist. Each is then unfinished, and Append adds lines at its end until an excerpt is final. Segments can be
// filled in any order, so the newest records need not wait for a backlog. A finished segment is compressed, and finally deleted.
//
// The node may be a compromised edge. So nothing that it sends can change or delete a line that the copy has, and a search ignores
// records that name another node.
type Copy struct {
	node   string
	set    *Copies
	folder folder
	bytes  atomic.Int64 // what the files count for on the disk

	mu         sync.Mutex       // protects the following, and is held while a segment is written
	deleted    string           // the newest segment that was deleted; neither it nor an older one is copied again
	unfinished map[string]int64 // the synced size of each unfinished segment
	loadErr    error            // why the two fields above are unknown
	isLoaded   bool             // the two fields were read from the disk, and no write has failed since
	version    uint64           // counts the changes
	extent     *Extent          // nil if it is not known
}

// Node returns the id of the node that wrote the log.
func (c *Copy) Node() string { return c.node }

// Expect notes which segments the log has.
func (c *Copy) Expect(names []string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isLoaded { // loading syncs every unfinished segment, so a node must not be able to cause it
		if err := c.loadLocked(); err != nil {
			return err
		}
	}
	known, err := c.namesLocked()
	if err != nil {
		return err
	}
	unfinished := maps.Clone(c.unfinished)
	for _, name := range names {
		if !isSegmentName(name) {
			return fmt.Errorf("%.40q is not the name of an audit segment", name)
		}
		if _, isKnown := slices.BinarySearch(known, name); !isKnown && name > c.deleted {
			unfinished[name] = 0
		}
	}
	switch {
	case len(unfinished) == len(c.unfinished):
		return nil
	case len(unfinished) > maxUnfinished:
		return fmt.Errorf("the audit log has more than %d segments that are not copied yet", maxUnfinished)
	case !c.HasRoom():
		return ErrNoRoom
	}
	return c.saveLocked(c.deleted, unfinished)
}

// Unfinished returns the end of each unfinished segment, newest first.
func (c *Copy) Unfinished() []Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	var ends []Position
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(c.unfinished))) {
		ends = append(ends, Position{name, c.unfinished[name]})
	}
	return ends
}

// Append adds an excerpt at one of the positions that Unfinished has returned, and syncs it.
func (c *Copy) Append(at Position, e Excerpt) error {
	switch {
	case len(e.Lines) == 0 && e.HasMore, len(e.Lines) > 0 && e.Lines[len(e.Lines)-1] != '\n':
		return errors.New("an excerpt of the audit log does not consist of whole lines")
	case len(e.Lines) > maxExcerpt, at.Offset+int64(len(e.Lines)) > maxCopiedSegment:
		return fmt.Errorf("audit segment %s is larger than a node makes it", at.Segment)
	case len(e.Lines) == 0 && !e.IsFinal:
		return nil
	case (len(e.Lines) > 0 || at.Offset == 0) && !c.HasRoom():
		return ErrNoRoom
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if size, ok := c.unfinished[at.Segment]; !ok || size != at.Offset {
		return fmt.Errorf("the copy of audit segment %s does not end at byte %d", at.Segment, at.Offset)
	}
	if err := c.writeLocked(at, e.Lines); err != nil {
		c.isLoaded = false // somebody may have changed or deleted files
		return fmt.Errorf("write the copy of audit segment %s: %w", at.Segment, err)
	}
	if !e.IsFinal {
		return nil
	}
	unfinished := maps.Clone(c.unfinished)
	delete(unfinished, at.Segment)
	return c.saveLocked(c.deleted, unfinished)
}

func (c *Copy) writeLocked(at Position, lines []byte) error {
	s := segmentIn(c.folder.dir, at.Segment)
	flags := os.O_WRONLY | os.O_APPEND
	if at.Offset == 0 {
		flags |= os.O_CREATE
	}
	f, err := os.OpenFile(s.path, flags, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() // the lines are synced, or given up
	if info, err := f.Stat(); err != nil || info.Size() != at.Offset {
		return errors.Join(err, errors.New("another program has changed the file"))
	}
	if bytes.IndexByte(lines, 0) >= 0 { // zeros must mean that this voter has lost power: see cutUnsyncedEnd
		lines = bytes.ReplaceAll(lines, []byte{0}, []byte(lostMark))
	}
	_, err = f.Write(lines)
	if err == nil {
		err = f.Sync()
	}
	if err == nil && at.Offset == 0 {
		err = durable.SyncDir(c.folder.dir)
	}
	if err != nil {
		c.folder.recent.evict(s)
		return errors.Join(err, f.Truncate(at.Offset))
	}
	c.unfinished[at.Segment] += int64(len(lines))
	c.bytes.Add(int64(len(lines)))
	c.noteChangeLocked()
	return nil
}

// Seal finishes the newest segment of a node that will never send more, so that it can be compressed.
func (c *Copy) Seal() error {
	names, err := c.Segments()
	ends := c.Unfinished()
	if err != nil || len(ends) == 0 || ends[0].Segment != names[len(names)-1] {
		return err
	}
	return c.Append(ends[0], Excerpt{IsFinal: true})
}

func (c *Copy) noteChangeLocked() {
	c.version++
	c.extent = nil
}

// Segments implements Source. It includes the segments that are only expected, so that another voter learns what it lacks.
func (c *Copy) Segments() ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.namesLocked()
}

func (c *Copy) namesLocked() ([]string, error) {
	segments, err := c.files()
	names := slices.Collect(maps.Keys(c.unfinished))
	for _, s := range segments {
		names = append(names, s.name())
	}
	slices.Sort(names)
	return slices.Compact(names), errors.Join(err, c.loadErr)
}

// files lists the copied segments, oldest first.
func (c *Copy) files() ([]segment, error) {
	segments, err := segmentsIn(c.folder.dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return slices.DeleteFunc(segments, func(s segment) bool { return !isSegmentName(s.name()) }), err
}

// Excerpt implements Source. A segment that the copy lacks is not final, because another voter may have it.
func (c *Copy) Excerpt(from Position) (Excerpt, error) {
	names, err := c.Segments() // first, so that a segment that is expected meanwhile does not pass for finished
	c.mu.Lock()
	size, isUnfinished := c.unfinished[from.Segment]
	c.mu.Unlock()
	switch {
	case err != nil || !slices.Contains(names, from.Segment):
		return Excerpt{}, err
	case isUnfinished:
		return readExcerpt(c.folder.dir, from, size)
	}
	e, err := readExcerpt(c.folder.dir, from, maxCopiedSegment)
	if IsCorrupt(err) || errors.Is(err, os.ErrNotExist) { // retention may just have deleted the segment
		return e, nil
	}
	e.IsFinal = !e.HasMore
	return e, err
}

// Search is like Log.Search.
func (c *Copy) Search(ctx context.Context, f Filter, yield func(Record) bool) error {
	if f.Node != "" && f.Node != c.node {
		return nil
	}
	f.Node = c.node
	var damaged DamagedError
	if err := c.folder.search(ctx, f, &damaged, yield); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return damaged.orNil()
}
