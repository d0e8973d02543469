package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
)

const (
	// copyFile says that a folder is a Copy, and holds what its segments do not show.
	copyFile   = "copy.json"
	copyFormat = 1
)

// copyText is the content of copyFile. See Copy for the fields.
type copyText struct {
	Format     int      `json:"format"`
	Node       string   `json:"node"`
	Deleted    string   `json:"deleted,omitempty"`
	Unfinished []string `json:"unfinished,omitempty"`
}

// readCopyFile returns an error for which IsCorrupt is true if the file is damaged.
func readCopyFile(dir string) (text copyText, err error) {
	path := filepath.Join(dir, copyFile)
	data, err := os.ReadFile(path)
	if err != nil {
		return text, err
	}
	err = json.Unmarshal(data, &text)
	if text.Format > copyFormat {
		return copyText{}, format.Check(path, text.Format, copyFormat)
	}
	hasBadName := slices.ContainsFunc(text.Unfinished, func(name string) bool { return !isSegmentName(name) })
	if err != nil || text.Format != copyFormat || hasBadName {
		return copyText{}, fmt.Errorf("read %s: %w", path, errCorrupt)
	}
	return text, nil
}

// saveLocked stores a new state, and then adopts it.
func (c *Copy) saveLocked(deleted string, unfinished map[string]int64) error {
	data, err := json.Marshal(copyText{copyFormat, c.node, deleted, slices.Sorted(maps.Keys(unfinished))})
	if err == nil {
		err = makeDurableDir(c.folder.dir)
	}
	if err == nil {
		err = durable.WriteFile(filepath.Join(c.folder.dir, copyFile), data)
	}
	if err != nil {
		return fmt.Errorf("write the state of an audit log's copy: %w", err)
	}
	c.deleted = deleted
	c.unfinished = unfinished
	c.noteChangeLocked()
	c.measureLocked()
	return nil
}

// makeDurableDir is like os.MkdirAll, but the new directories survive a power failure.
func makeDurableDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDurableDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.SyncDir(filepath.Dir(dir))
}

// loadLocked takes the state from the disk.
func (c *Copy) loadLocked() error {
	deleted, unfinished, err := c.readState()
	c.loadErr = err
	c.isLoaded = err == nil
	c.deleted = deleted
	c.unfinished = unfinished
	c.noteChangeLocked()
	c.measureLocked()
	return err
}

func (c *Copy) readState() (deleted string, unfinished map[string]int64, err error) {
	text, err := readCopyFile(c.folder.dir)
	if errors.Is(err, fs.ErrNotExist) || IsCorrupt(err) { // only finished segments are compressed, so ask again for the end of each other one
		var segments []segment
		segments, err = c.files()
		for _, s := range segments {
			if !s.compressed() {
				text.Unfinished = append(text.Unfinished, s.name())
			}
		}
	}
	if err != nil {
		return "", nil, err
	}
	unfinished = map[string]int64{}
	for _, name := range text.Unfinished {
		s := segmentIn(c.folder.dir, name)
		c.folder.recent.evict(s)
		unfinished[name], err = s.cutUnsyncedEnd()
		if err != nil {
			return "", nil, fmt.Errorf("repair the copy of audit segment %s: %w", name, err)
		}
	}
	return text.Deleted, unfinished, nil
}

// cutUnsyncedEnd removes what a crash has left of the last excerpt: a partial line, or lines from the first one with zeros. It returns the
// size of the file, which need not exist.
func (s segment) cutUnsyncedEnd() (int64, error) {
	f, err := os.OpenFile(s.path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}
	start := max(0, size-maxExcerpt-int64(len("\n")))
	tail := make([]byte, size-start)
	if _, err := f.ReadAt(tail, start); err != nil {
		return 0, err
	}
	tail, _, _ = bytes.Cut(tail, []byte{0})
	intact := start + int64(bytes.LastIndexByte(tail, '\n')+1)
	if intact < size {
		err = f.Truncate(intact)
	}
	return intact, errors.Join(err, f.Sync()) // a killed process may have left the lines in the page cache
}
