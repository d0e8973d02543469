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
	"slices"

	"github.com/hashicorp/go-memdb"

	"github.com/sallyport-gateway/sallyport/internal/format"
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

// section describes one table in a snapshot. Its number is part of the format.
type section struct {
	number    byte
	table     string
	newRecord func() any
}

func sections() []section {
	return []section{
		{1, tableCluster, func() any { return new(Cluster) }},
		{2, tableAgents, func() any { return new(Agent) }},
		{3, tableGatewayTokens, func() any { return new(GatewayToken) }},
		{4, tableAdminTokens, func() any { return new(AdminToken) }},
		{5, tableUpstreams, func() any { return new(Upstream) }},
		{6, tableCredentials, func() any { return new(Credential) }},
		{7, tablePolicies, func() any { return new(Policy) }},
		{8, tableRevocations, func() any { return new(Revocation) }},
		{9, tableNodes, func() any { return new(Node) }},
		{10, tableJoinTokens, func() any { return new(JoinToken) }},
		{11, tableKeyrings, func() any { return new(Keyring) }},
		{12, tableRequests, func() any { return new(request) }},
		{13, tableSettings, func() any { return new(Settings) }},
		{14, tableProviders, func() any { return new(IdentityProvider) }},
		{15, tableUsers, func() any { return new(User) }},
		{16, tableSessions, func() any { return new(Session) }},
		{17, tableFlows, func() any { return new(Flow) }},
		{18, tableRegistrations, func() any { return new(Registration) }},
		{19, tableSecrets, func() any { return new(Secret) }},
		{20, tablePendingTokenRevocations, func() any { return new(PendingTokenRevocation) }},
		{21, tableRoles, func() any { return new(Role) }},
		{22, tableAccounts, func() any { return new(Account) }},
		{23, tableGroups, func() any { return new(Group) }},
		{24, tableClients, func() any { return new(Client) }},
		{25, tableCodes, func() any { return new(Code) }},
		{26, tableAuthorized, func() any { return new(Authorization) }},
		{27, tableUsed, func() any { return new(Used) }},
		{28, tableSigningKeys, func() any { return new(SigningKey) }},
		{29, tableRedactions, func() any { return new(Redaction) }},
		{30, tableAuditHeads, func() any { return new(AuditHead) }},
		{31, tableTools, func() any { return new(Tool) }},
		{32, tableStops, func() any { return new(Stop) }},
		{33, tableToolsets, func() any { return new(Toolset) }},
		{34, tableACMEAccounts, func() any { return new(ACMEAccount) }},
		{35, tableACMEOrders, func() any { return new(ACMEOrder) }},
		{36, tableStagedParts, func() any { return new(StagedPart) }},
		{37, tableRevisions, func() any { return new(Revision) }},
		{38, tableEdits, func() any { return new(Edit) }},
		{39, tableChecks, func() any { return new(Check) }},
		{40, tableApprovals, func() any { return new(Approval) }},
	}
}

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
	for _, sec := range sections() {
		n, err := s.writeTable(out, sec)
		if err != nil {
			return fmt.Errorf("%s: %w", sec.table, err)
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

func (s *Snapshot) writeTable(out *writer, sec section) (uint64, error) {
	it, err := s.view.txn.Get(sec.table, "id")
	if err != nil {
		return 0, err
	}
	var count uint64
	var record bytes.Buffer // reused for the header and body of each record
	for r := it.Next(); r != nil; r = it.Next() {
		record.Reset()
		record.Write([]byte{sec.number, 0, 0, 0, 0})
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
	db, err := newDB()
	if err != nil {
		return err
	}
	in := &reader{r: bufio.NewReaderSize(r, 64<<10), sum: newSum()}
	index, err := s.restoreInto(db, in)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current.Store(nil)
	s.db, s.applied = db, index
	close(s.moved)
	close(s.replaced)
	s.moved, s.replaced = make(chan struct{}), make(chan struct{})
	return nil
}

func (s *State) restoreInto(db *memdb.MemDB, in *reader) (index uint64, err error) {
	head := make([]byte, len(snapshotMagic)+8)
	if err := in.full(head); err != nil {
		return 0, err
	}
	// The checksum of another format cannot be located, so check the version first. Snapshot stores have their own checksum as well.
	if err := format.CheckHead("the snapshot", head, snapshotMagic); err != nil {
		return 0, err
	}
	index = binary.BigEndian.Uint64(head[len(snapshotMagic):])
	tx := db.Txn(true)
	defer tx.Abort()
	// Decoding takes as long as inserting, so the two run concurrently.
	batches, stop, failed := make(chan []entry, 2), make(chan struct{}), make(chan error, 1)
	go func() {
		defer close(batches)
		failed <- s.decodeRecords(in, func(b []entry) bool {
			select {
			case batches <- b:
				return true
			case <-stop:
				return false
			}
		})
	}()
	err = insertRecords(tx, batches)
	close(stop)
	if err = errors.Join(err, <-failed); err != nil {
		return 0, err
	}
	tx.Commit()
	return index, nil
}

// entry is a decoded record and the table that it belongs in.
type entry struct {
	table  string
	record any
}

const batchEntries = 256

func insertRecords(tx *memdb.Txn, batches <-chan []entry) error {
	for batch := range batches {
		for _, e := range batch {
			if err := tx.Insert(e.table, e.record); err != nil {
				return fmt.Errorf("%s: %w", e.table, err)
			}
		}
	}
	return nil
}

// decodeRecords reads all records and the trailer, and passes batches to emit until it returns false. An undecodable record is reported
// only after the trailer, because the checksum shows whether the record is corrupt or comes from a later version.
func (s *State) decodeRecords(in *reader, emit func([]entry) bool) error {
	byNumber := map[byte]section{}
	for _, sec := range sections() {
		byNumber[sec.number] = sec
	}
	var count uint64
	var later error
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
		if batch = append(batch, e); len(batch) == batchEntries {
			if !emit(batch) {
				return nil
			}
			batch = make([]entry, 0, batchEntries)
		}
	}
	emit(batch)
	if err := in.trailer(count); err != nil {
		return err
	}
	return later
}

func (s *State) decodeRecord(sec section, body []byte) (entry, error) {
	if sec.newRecord == nil {
		return entry{}, errors.New("this version has no such table")
	}
	r := sec.newRecord()
	return entry{sec.table, r}, s.codec.dec.Unmarshal(body, r) // Unmarshal copies, so body can be reused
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
