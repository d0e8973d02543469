package audit

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

const (
	indexSuffix  = ".index"
	indexVersion = 2
	// blockBytes is the approximate uncompressed size of a block, which is the least that a search reads to find one record.
	blockBytes = 1 << 20
)

// index lets a search skip the blocks of a log file (segment) that cannot match. The index of a compressed file is stored beside it. It is
// only a cache, and is rebuilt if it is missing or has an unknown version.
type index struct {
	Version int     `cbor:"version"`
	Size    int64   `cbor:"size"` // the size of the segment file
	Blocks  []block `cbor:"blocks"`
}

// block is a run of whole lines in a log file. In a compressed file it is one gzip member, which can be decompressed alone.
type block struct {
	At    int64 `cbor:"at"` // the offset in the segment file
	Bytes int64 `cbor:"bytes"`
	// Since and Until are the earliest and latest record times, in Unix nanoseconds.
	Since int64       `cbor:"since"`
	Until int64       `cbor:"until"`
	Terms bloomFilter `cbor:"terms"` // the field values that occur in the block; empty if unknown
	Rows  rows        `cbor:"rows"`
	// MarksFailures is set if Terms and Rows have failedDecision for each failed outcome. Older versions did not index failures.
	MarksFailures bool `cbor:"marksFailures"`
	// Damaged is set if a line is no record, so that Terms and Rows may lack its values. Versions up to 0.4.0 did not check that.
	Damaged bool `cbor:"damaged,omitempty"`
}

// bloomFilter is a Bloom filter of terms. A term is the hash of a field's name and value.
type bloomFilter []byte

const (
	bitsPerTerm = 16 // gives about one false positive in 2000 blocks
	probes      = 6
)

func newFilter(terms map[uint64]struct{}) bloomFilter {
	f := make(bloomFilter, len(terms)*bitsPerTerm/8+1)
	for term := range terms {
		for i := range uint64(probes) {
			bit := f.bit(term, i)
			f[bit/8] |= 1 << (bit % 8)
		}
	}
	return f
}

func (f bloomFilter) has(term uint64) bool {
	for i := range uint64(probes) {
		if bit := f.bit(term, i); f[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

func (f bloomFilter) bit(term, i uint64) uint64 {
	return (term&0xffffffff + i*(term>>32|1)) % uint64(8*len(f))
}

// indexed lists the searchable fields of a record. The leading entries must stay in the order of the columns of the type row.
var indexed = []string{"token", "agent", "user", "upstream", "item", "trace", "kind", "decision", "subject", "id", "approval"}

func termOf(member, value string) uint64 { return xxhash.Sum64String(member + "\x00" + value) }

// indexer builds the search index of one log file, line by line.
type indexer struct {
	index
	last  block // the unfinished block
	terms map[uint64]struct{}
	rows  rowSet
}

// add indexes one line, which includes its newline.
func (x *indexer) add(line []byte) {
	x.last.Bytes += int64(len(line))
	rest, ok := bytes.CutPrefix(line, []byte(`{"time":"`))
	stamp, _, _ := bytes.Cut(rest, []byte(`"`))
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	hasTime := ok && err == nil
	if mustBeRecord(line) && (!hasTime || !isJSON(line)) {
		x.last.Damaged = true
	}
	if !hasTime {
		return
	}
	if x.terms == nil {
		x.terms = map[uint64]struct{}{}
		x.last.Since = at.UnixNano()
		x.last.Until = at.UnixNano()
	}
	x.last.Since, x.last.Until = min(x.last.Since, at.UnixNano()), max(x.last.Until, at.UnixNano())
	line = withoutOutcomeContent(line)
	var terms row
	var subject string
	ambiguous := false
	for m, member := range indexed {
		// A field's name can occur more than once in the line, because recorded tool arguments are JSON too.
		name := `"` + member + `":"`
		for rest, again := line, false; ; again = true {
			i := bytes.Index(rest, []byte(name))
			if i < 0 {
				break
			}
			rest = rest[i+len(name):]
			value := textAt(rest)
			term := termOf(member, value)
			x.terms[term], ambiguous = struct{}{}, ambiguous || again
			if m < columns {
				terms[m] = term
			} else if member == "subject" {
				subject = value
			}
		}
	}
	if ambiguous {
		terms, subject = decodeRow(line)
	}
	if terms[decisionColumn] == 0 && auditrecord.IsFailure(firstText(line, `"status":"`)) {
		terms[decisionColumn] = termOf("decision", failedDecision)
		x.terms[terms[decisionColumn]] = struct{}{}
	}
	x.rows.add(terms, subject)
}

// withoutOutcomeContent cuts an outcome's line before its content, whose members would pass for fields that the record lacks. Other lines
// stay whole, because earlier versions wrote fields after their arguments.
func withoutOutcomeContent(line []byte) []byte {
	if firstText(line, `"kind":"`) == string(auditrecord.KindOutcome) {
		line, _, _ = bytes.Cut(line, []byte(`,"arguments":`))
		line, _, _ = bytes.Cut(line, []byte(`,"result":`))
	}
	return line
}

// textAt decodes a JSON string. line starts right after the string's opening quote.
func textAt(line []byte) string {
	i := bytes.IndexAny(line, `"\`)
	if i < 0 || line[i] == '"' {
		return string(line[:max(i, 0)])
	}
	var text string
	_ = json.NewDecoder(io.MultiReader(strings.NewReader(`"`), bytes.NewReader(line))).Decode(&text) // fails only for a truncated line
	return text
}

// end finishes the current block, and starts another at the file offset next.
func (x *indexer) end(next int64) {
	if x.last.Bytes > 0 {
		x.last.Terms = newFilter(x.terms)
		x.last.Rows = x.rows.pack(x.last.Since)
		x.last.MarksFailures = true
		x.Blocks = append(x.Blocks, x.last)
	}
	x.last = block{At: next}
	x.terms = nil
	x.rows = rowSet{}
}

// indexText indexes the lines of r, which continues where the previous call stopped.
func (x *indexer) indexText(r io.Reader) error {
	in := bufio.NewReaderSize(r, maxLine)
	for {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			return nil // a partial last line is still being written
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
		x.add(line)
		if x.last.Bytes >= blockBytes && err == nil {
			x.end(x.last.At + x.last.Bytes)
		}
	}
}

// indexCompressed builds the index of a compressed segment, with one block per gzip member. With an error for which IsCorrupt is true, it
// returns the index up to the damage.
func indexCompressed(path string) (*index, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	in := &countingReader{r: bufio.NewReader(f)}
	part, err := gzip.NewReader(in)
	x := &indexer{index: index{Version: indexVersion}}
	for ; err == nil; err = part.Reset(in) {
		part.Multistream(false)
		lines := bufio.NewReaderSize(part, maxLine)
		for {
			line, err := lines.ReadSlice('\n')
			if len(line) > 0 {
				x.add(line)
			}
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
				x.end(in.read)
				return &x.index, fmt.Errorf("read audit segment %s: %w", filepath.Base(path), markCorrupt(err))
			}
		}
		x.end(in.read)
	}
	if !errors.Is(err, io.EOF) || in.read == 0 {
		return &x.index, fmt.Errorf("read audit segment %s: %w", filepath.Base(path), markCorrupt(err))
	}
	x.Size = in.read
	return &x.index, nil
}

// countingReader counts consumed bytes. It implements io.ByteReader so that gzip does not read past the end of a member.
type countingReader struct {
	r    *bufio.Reader
	read int64
}

// Read implements io.Reader.
func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.read += int64(n)
	return n, err
}

// ReadByte implements io.ByteReader.
func (c *countingReader) ReadByte() (byte, error) {
	b, err := c.r.ReadByte()
	if err == nil {
		c.read++
	}
	return b, err
}

// text returns a reader of the block's uncompressed lines.
func (b block) text(file io.ReaderAt, compressed bool) (io.Reader, error) {
	if !compressed {
		return io.NewSectionReader(file, b.At, b.Bytes), nil
	}
	part, err := gzip.NewReader(bufio.NewReader(io.NewSectionReader(file, b.At, math.MaxInt64-b.At)))
	if err != nil {
		return nil, err
	}
	part.Multistream(false)
	return part, nil
}
