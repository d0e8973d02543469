package raftfsm

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"reflect"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// A snapshot consists of the magic string, which ends in the format number, the log index, the records as (table number, length, CBOR), and
// a trailer with the record count and the CRC-32C of all preceding bytes.
const (
	snapshotMagic = "sallyport-state-2\n"
	// maxRecordBytes is well above the largest possible record: one command's payload, its Meta, and sealed copies added later.
	maxRecordBytes = 4 * MaxCommandBytes
	trailerMark    = 0
	// recordHeadBytes is the size of a record's header: the table number and the big-endian length.
	recordHeadBytes = 1 + 4
)

// ErrSnapshot means that a snapshot is corrupt or truncated. If the error also wraps format.ErrVersion, another version wrote it.
var ErrSnapshot = errors.New("unusable snapshot of the replicated state")

// Snapshot is an immutable copy of the state that can be written while commands continue to be applied.
type Snapshot struct {
	codec codec
	view  View
}

// Snapshot returns the current state as a Snapshot, without copying any records.
func (s *State) Snapshot() *Snapshot { return &Snapshot{codec: s.codec, view: s.Read()} }

// Index is the log index that the snapshot reflects.
func (s *Snapshot) Index() uint64 { return s.view.index }

// Read returns a view of the snapshot's contents.
func (s *Snapshot) Read() View { return s.view }

// Write streams the snapshot to w. Its memory use does not grow with the number of records.
func (s *Snapshot) Write(w io.Writer) error {
	out := &writer{w: bufio.NewWriterSize(w, 64<<10), sum: newSum()}
	if err := s.write(out); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

func (s *Snapshot) write(out *writer) error {
	if err := out.write(binary.BigEndian.AppendUint64([]byte(snapshotMagic), s.view.index)); err != nil {
		return err
	}
	var count uint64
	for _, t := range tables {
		n, err := s.writeTable(out, t)
		if err != nil {
			return fmt.Errorf("%s: %w", t.Name, err)
		}
		count += n
	}
	if err := out.write(binary.BigEndian.AppendUint64([]byte{trailerMark}, count)); err != nil {
		return err
	}
	if _, err := out.w.Write(binary.BigEndian.AppendUint32(nil, out.sum.Sum32())); err != nil {
		return err
	}
	return out.w.Flush()
}

func (s *Snapshot) writeTable(out *writer, t table) (uint64, error) {
	var count uint64
	var record bytes.Buffer // reused for the header and body of each record
	for r := range s.view.db.All(t.Schema) {
		record.Reset()
		record.Write([]byte{t.Number, 0, 0, 0, 0})
		if err := s.codec.enc.MarshalToBuffer(r, &record); err != nil {
			return 0, err
		}
		size := record.Len() - recordHeadBytes
		if size > maxRecordBytes {
			return 0, fmt.Errorf("a record of %d bytes exceeds the size limit for snapshots", size)
		}
		binary.BigEndian.PutUint32(record.Bytes()[1:], uint32(size))
		if err := out.write(record.Bytes()); err != nil {
			return 0, err
		}
		count++
	}
	return count, nil
}

func newSum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// writer computes the checksum of the bytes that it writes.
type writer struct {
	w   *bufio.Writer
	sum hash.Hash32
}

func (w *writer) write(p []byte) error {
	w.sum.Write(p)
	_, err := w.w.Write(p)
	return err
}

// Restore replaces the whole state with a snapshot and fires all existing watches. A corrupt snapshot leaves the state unchanged.
func (s *State) Restore(r io.Reader) error {
	db := newDB()
	in := &reader{r: bufio.NewReaderSize(r, 64<<10), sum: newSum()}
	index, err := s.restoreInto(db, in)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	s.writer.Lock()
	defer s.writer.Unlock()
	s.recent.forget()
	s.publish(db, index)
	return nil
}

func (s *State) restoreInto(db *store.DB, in *reader) (index uint64, err error) {
	head := make([]byte, len(snapshotMagic)+8)
	if err := in.full(head); err != nil {
		return 0, err
	}
	// The checksum of another format cannot be located, so check the version first. Snapshot stores have their own checksum as well.
	if err := format.CheckHead("the snapshot", head, snapshotMagic); err != nil {
		return 0, err
	}
	index = binary.BigEndian.Uint64(head[len(snapshotMagic):])
	// Decoding takes as long as inserting, so the two run concurrently.
	batches := make(chan []entry, 2)
	failed := make(chan error, 1)
	go func() {
		defer close(batches)
		failed <- s.decodeRecords(in, batches)
	}()
	for batch := range batches {
		for _, e := range batch {
			db.Put(e.table, e.record)
		}
	}
	return index, <-failed
}

// entry is a decoded record and the table that it belongs in.
type entry struct {
	table  *store.Schema
	record any
}

const batchEntries = 256

// decodeRecords reads all records and the trailer, and sends the records in batches. An undecodable record is reported
// only after the trailer, because the checksum shows whether the record is corrupt or comes from a later version.
func (s *State) decodeRecords(in *reader, batches chan<- []entry) error {
	byNumber := map[byte]table{}
	for _, t := range tables {
		byNumber[t.Number] = t
	}
	var count uint64
	var later error
	var pool stringPool
	batch := make([]entry, 0, batchEntries)
	for {
		mark, err := in.byte()
		if err != nil {
			return err
		}
		if mark == trailerMark {
			break
		}
		count++
		body, err := in.record()
		if err != nil {
			return fmt.Errorf("record %d: %w", count, err)
		}
		e, err := s.decodeRecord(byNumber[mark], body)
		if err != nil {
			later = cmp.Or(later, format.Later(fmt.Sprintf("record %d", count), fmt.Sprintf("its kind is %d; %v", mark, err)))
			continue
		}
		if r, ok := e.record.(repetitive); ok {
			r.shareStrings(&pool)
		}
		if batch = append(batch, e); len(batch) == batchEntries {
			batches <- batch
			batch = make([]entry, 0, batchEntries)
		}
	}
	batches <- batch
	if err := in.trailer(count); err != nil {
		return err
	}
	return later
}

func (s *State) decodeRecord(t table, body []byte) (entry, error) {
	if t.Schema == nil {
		return entry{}, errors.New("this version has no such table")
	}
	r := reflect.New(t.Type).Interface()
	return entry{t.Schema, r}, s.codec.dec.Unmarshal(body, r) // Unmarshal copies, so body can be reused
}

// reader computes the checksum of the bytes that it reads.
type reader struct {
	r   *bufio.Reader
	sum hash.Hash32
	buf []byte // reused by each call to record
}

// record reads the body of one record. The result is valid until the next call.
func (r *reader) record() ([]byte, error) {
	var length [4]byte
	if err := r.full(length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > maxRecordBytes {
		return nil, fmt.Errorf("the length of %d bytes exceeds the size limit for a record", n)
	}
	r.buf = slices.Grow(r.buf[:0], int(n))[:n]
	return r.buf, r.full(r.buf)
}

func (r *reader) full(p []byte) error {
	if _, err := io.ReadFull(r.r, p); err != nil {
		return fmt.Errorf("the snapshot is truncated: %w", err)
	}
	r.sum.Write(p)
	return nil
}

func (r *reader) byte() (byte, error) {
	var b [1]byte
	err := r.full(b[:])
	return b[0], err
}

func (r *reader) trailer(count uint64) error {
	var want [8]byte
	if err := r.full(want[:]); err != nil {
		return err
	}
	if n := binary.BigEndian.Uint64(want[:]); n != count {
		return fmt.Errorf("the snapshot has %d records, but its trailer counts %d", count, n)
	}
	got := r.sum.Sum32()
	var stored [4]byte
	if _, err := io.ReadFull(r.r, stored[:]); err != nil {
		return fmt.Errorf("the snapshot is truncated: %w", err)
	}
	if got != binary.BigEndian.Uint32(stored[:]) {
		return errors.New("the snapshot's checksum does not match")
	}
	if _, err := r.r.ReadByte(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data follows the end of the snapshot")
	}
	return nil
}
