package audit

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// folder searches the files of one node's log, which may be the original or a Copy.
type folder struct {
	dir    string
	isCopy bool
	recent indexCache
}

// indexCache caches the search indexes of uncompressed log files. Each search extends them to the end of the file.
type indexCache struct {
	mu sync.Mutex // protects the following
	by map[string]*indexer
}

// blocksOf returns the blocks of an uncompressed segment. The last block may still grow.
func (r *indexCache) blocksOf(s segment) ([]block, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f, err := os.Open(s.path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	x := r.by[s.path]
	if x == nil {
		x = &indexer{}
		if r.by == nil {
			r.by = map[string]*indexer{}
		}
		r.by[s.path] = x
	}
	if _, err := f.Seek(x.last.At+x.last.Bytes, io.SeekStart); err != nil {
		return nil, err
	}
	if err := x.indexText(f); err != nil {
		return nil, err
	}
	return append(slices.Clone(x.Blocks), x.last), nil
}

func (r *indexCache) evict(s segment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.by, s.path)
}

// blocks returns a segment's blocks and its open file, which stays readable if the segment is then compressed or deleted. It updates s.path
// if the segment was compressed after it was listed.
func (d *folder) blocks(s *segment, damaged *DamagedError) (blocks []block, file *os.File, err error) {
	if !s.compressed() {
		if blocks, err = d.recent.blocksOf(*s); err == nil {
			file, err = os.Open(s.path)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return blocks, file, err
		}
		s.path += strings.TrimPrefix(compressedSuffix, segmentSuffix)
	}
	x, err := s.readIndex()
	if IsCorrupt(err) {
		damaged.add(*s)
	} else if err != nil {
		return nil, nil, err
	}
	file, err = os.Open(s.path)
	return x.Blocks, file, err
}

// literals returns substrings that every matching line contains. Searching for them is much faster than decoding the line. Values that an
// encoder may have escaped are omitted.
func (f *Filter) literals() (texts [][]byte) {
	escaped := func(c rune) bool { return c < ' ' || c > '~' || strings.ContainsRune(`"\<>&`, c) }
	for _, value := range []string{f.ID, f.Trace, f.Agent, f.User, f.Item, f.Upstream, f.Decision, f.Kind, f.Approval} {
		if value != "" && !strings.ContainsFunc(value, escaped) {
			texts = append(texts, []byte(value+`"`))
		}
	}
	return texts
}

// mayHave reports whether a block may contain a matching record, judging by its time range and Bloom filter.
func (f *Filter) mayHave(b block) bool {
	isTooNew := !f.Until.IsZero() && b.Since >= f.Until.UnixNano()
	isTooOld := !f.Since.IsZero() && b.Until < f.Since.UnixNano()
	isAfterCursor := !f.Before.Time.IsZero() && b.Since > f.Before.Time.UnixNano()
	if b.Since != 0 && (isTooNew || isTooOld || isAfterCursor) {
		return false
	}
	if b.Damaged || len(b.Terms) == 0 {
		return true
	}
	kind, decision := f.indexTerms(b)
	for _, c := range [][2]string{
		{"id", f.ID},
		{"kind", kind},
		{"agent", f.Agent},
		{"user", f.User},
		{"upstream", f.Upstream},
		{"item", f.Item},
		{"decision", decision},
		{"approval", f.Approval},
		{"trace", f.Trace},
	} {
		if c[1] != "" && !b.Terms.has(termOf(c[0], c[1])) {
			return false
		}
	}
	if f.ids != nil {
		return slices.ContainsFunc(slices.Collect(maps.Keys(f.ids)), func(id string) bool { return b.Terms.has(termOf("id", id)) })
	}
	return len(f.Tokens) == 0 || slices.ContainsFunc(f.Tokens, func(id string) bool {
		return b.Terms.has(termOf("token", id)) || b.Terms.has(termOf("subject", "token/"+id)) || b.Terms.has(termOf("subject", id))
	})
}

// Search yields the matching records, oldest first. With a Limit they are sorted by time. Without one they come in write order, which is
// nearly the same. It skips what it cannot read, and then returns a DamagedError.
func (l *Log) Search(ctx context.Context, f Filter, yield func(Record) bool) error {
	if f.Node != "" && f.Node != l.Node { // the index does not cover the node field
		return nil
	}
	var damaged DamagedError
	if l.checkSegment() != nil {
		damaged.add(segment{path: l.End().Segment + segmentSuffix})
	}
	l.flush()
	if err := l.folder.search(ctx, f, &damaged, yield); err != nil {
		return err
	}
	return damaged.orNil()
}

func (d *folder) search(ctx context.Context, f Filter, damaged *DamagedError, yield func(Record) bool) error {
	segments, err := segmentsIn(d.dir)
	if err != nil {
		return err
	}
	if f.Limit > 0 {
		found, err := d.newest(ctx, f, segments, damaged)
		if err == nil && f.Merge {
			found, err = d.addOutcomes(ctx, f, found, damaged)
		}
		if err == nil && (f.Merge || f.SlowerThan > 0 || f.ID != "") {
			err = d.addUses(ctx, found, damaged)
		}
		for _, r := range found {
			if err != nil || !yield(r) {
				break
			}
		}
		return err
	}
	for i, s := range segments {
		if !f.Since.IsZero() && d.endsBefore(s, segments[i+1:], f.Since) {
			continue
		}
		more := true
		err := d.read(ctx, s, f, damaged, func(blocks []block, read func(block, func(Record) bool) error) error {
			for _, b := range blocks {
				if err := read(b, func(r Record) bool { more = yield(r); return more }); err != nil || !more {
					return err
				}
			}
			return nil
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// newest returns the last f.Limit matching records, reading the newest segment first. Records with the same time and node as the cursor
// f.Before match only if they were written before the cursor's record.
func (d *folder) newest(ctx context.Context, f Filter, segments []segment, damaged *DamagedError) (found []Record, err error) {
	var beside []Record // records with the cursor's time and node, in write order
	isFull := false
	enough := func(until int64) bool { return isFull && until < found[0].Time.UnixNano() }
	for i, s := range slices.Backward(segments) {
		since := f.Since
		if isFull {
			since = found[0].Time
		}
		if !since.IsZero() && d.endsBefore(s, segments[i+1:], since) {
			continue
		}
		err := d.read(ctx, s, f, damaged, func(blocks []block, read func(block, func(Record) bool) error) error {
			for _, b := range slices.Backward(blocks) {
				if enough(b.Until) {
					continue
				}
				var here, equal []Record
				err := read(b, func(r Record) bool {
					if r.Time.Equal(f.Before.Time) && r.Node == f.Before.Node {
						equal = append(equal, r)
					} else if here = append(here, r); len(here) >= 2*f.Limit {
						here = Newest(here, f.Limit)
					}
					return true
				})
				if err != nil {
					return err
				}
				found = f.Page(append(here, found...))
				isFull = f.IsFull(found)
				beside = append(equal, beside...)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	if at := slices.IndexFunc(beside, func(r Record) bool { return CursorOf(r).Chain == f.Before.Chain }); at >= 0 {
		beside = beside[:at]
	}
	return f.Page(append(found, beside...)), nil
}

// endsBefore reports whether all records of a segment are older than at. It needs no index, because the start of the following segment
// bounds the end of this one. In a Copy, an intruder on the node could have invented the following segment.
func (d *folder) endsBefore(s segment, following []segment, at time.Time) bool {
	if d.isCopy {
		ended, err := s.lastWriteTime()
		return err == nil && ended.Add(time.Hour).Before(at) // the voter's clock may be behind the node's
	}
	if len(following) == 0 {
		return false
	}
	ended, err := s.endTime(following[0])
	return err == nil && ended.Before(at)
}

// read opens a log file for a search. It calls use with the blocks that may match f, and with a function that yields the matching records
// of one block. If a part of the file cannot be read, it adds the file to damaged and goes on.
func (d *folder) read(
	ctx context.Context, s segment, f Filter, damaged *DamagedError,
	use func(blocks []block, read func(block, func(Record) bool) error) error,
) error {
	blocks, file, err := d.blocks(&s, damaged)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // retention deleted the file after it was listed
	}
	if err != nil {
		damaged.add(s)
		return ctx.Err()
	}
	defer file.Close()
	blocks = slices.DeleteFunc(blocks, func(b block) bool { return !f.mayHave(b) })
	return use(blocks, func(b block, yield func(Record) bool) error {
		if !f.mayHaveTogether(s, b) { // checked only when the block is about to be read, since a few blocks often fill a page of results
			return ctx.Err()
		}
		isDamaged := false
		text, err := b.text(file, s.compressed())
		if err == nil && b.Damaged { // decode every line, because the damage may have hit the values that the filter looks for
			_, isDamaged, err = scanLines(ctx, text, Filter{}, func(r Record) bool { return !f.Match(r) || yield(r) })
		} else if err == nil {
			_, isDamaged, err = scanLines(ctx, text, f, yield)
		}
		if err != nil || isDamaged {
			damaged.add(s)
		}
		return ctx.Err()
	})
}
