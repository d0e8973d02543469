package audit

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/internal/durable"
)

// An index file holds the index in CBOR, followed by each block's rows, which list the field values that occur together in a record. The
// rows can be most of the file, so they are read on demand.

// rowlessVersion is the older index format, which does not record which field values occur together. Searches keep using such an index
// until Compress replaces it, so they need not wait.
const rowlessVersion = 1

func (s segment) indexPath() string { return filepath.Join(filepath.Dir(s.path), s.name()+indexSuffix) }

// readIndex returns the stored index of a compressed segment, or rebuilds it.
func (s segment) readIndex() (*index, error) {
	st, err := os.Stat(s.path)
	if err != nil {
		return nil, err
	}
	if x, ok := s.storedIndex(); ok && x.Size == st.Size() {
		return x, nil
	}
	return s.makeIndex()
}

func (s segment) storedIndex() (*index, bool) {
	f, err := os.Open(s.indexPath())
	if err != nil {
		return nil, false
	}
	defer f.Close()
	var x index
	in := cbor.NewDecoder(f)
	if in.Decode(&x) != nil || (x.Version != indexVersion && x.Version != rowlessVersion) {
		return nil, false
	}
	at := int64(in.NumBytesRead())
	for i := range x.Blocks {
		x.Blocks[i].Rows.at = at
		at += int64(x.Blocks[i].Rows.Bytes)
	}
	st, err := f.Stat()
	return &x, err == nil && st.Size() == at
}

// hasCurrentIndex reports whether the index file has the current format. It runs often for every log file, so it reads only the version.
func (s segment) hasCurrentIndex() bool {
	want := append([]byte("\xa3\x67version"), indexVersion)
	return bytes.Equal(s.indexPart(0, len(want)), want)
}

// indexPart returns a byte range of the index file, or nil if the range cannot be read.
func (s segment) indexPart(at int64, size int) []byte {
	f, err := os.Open(s.indexPath())
	if err != nil {
		return nil
	}
	defer f.Close()
	part := make([]byte, size)
	if _, err := f.ReadAt(part, at); err != nil {
		return nil
	}
	return part
}

// storingIndex serializes writes of index files, because concurrent searches may rebuild the same index.
var storingIndex sync.Mutex

func (s segment) makeIndex() (*index, error) {
	x, err := indexCompressed(s.path)
	if err != nil {
		return x, err // the index of a damaged file is not stored, because the operator may put an intact copy in its place
	}
	storingIndex.Lock()
	defer storingIndex.Unlock()
	_ = durable.Write(s.indexPath(), x.write) // a full disk must not fail the search
	return x, nil
}

func (x *index) write(w io.Writer) error {
	if err := cbor.NewEncoder(w).Encode(x); err != nil {
		return err
	}
	for _, b := range x.Blocks {
		if _, err := w.Write(b.Rows.packed); err != nil {
			return err
		}
	}
	return nil
}
