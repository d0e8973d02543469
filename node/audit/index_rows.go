package audit

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

// A block's Bloom filter tests each field value separately. Nearly every block contains both a busy agent and a busy tool, so a search for
// the pair would read all blocks. The index therefore also has rows, which store the values that occur together in one record.

const (
	columns        = 8
	tokenColumn    = 0
	decisionColumn = 7
	rowBytes       = 20
)

// columnAt is the offset of each field's hash in a packed row, which describes one record. Three bytes distinguish the few thousand values
// that a field can have in a block. One byte is enough for kinds and decisions.
var columnAt = [columns + 1]int{0, 3, 6, 9, 12, 15, 18, 19, rowBytes}

// row holds the hashes of one record's searchable fields, with 0 for an empty field. It omits the record's id, which is selective enough
// for the Bloom filter alone.
type row [columns]uint64

func rowOf(r Record) (terms row) {
	for i, value := range [columns]string{r.Token, r.Agent, r.User, r.Upstream, r.Item, r.Trace, string(r.Kind), r.Decision} {
		if value != "" {
			terms[i] = termOf(indexed[i], value)
		}
	}
	return terms
}

// decodeRow parses the whole line. It is the slow path for records whose arguments contain members named like record fields.
func decodeRow(line []byte) (terms row, subject string) {
	var r Record
	_ = json.Unmarshal(line, &r) // searches skip lines that do not decode
	return rowOf(r), r.Subject
}

// pack shortens a record's field hashes for storage. The salt differs by block, so two values that collide in one block do not collide in
// all.
func (r row) pack(salt int64) (packed [rowBytes]byte) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(salt))
	factor := xxhash.Sum64(b[:]) | 1
	for i, term := range r {
		binary.BigEndian.PutUint64(b[:], term*factor)
		copy(packed[columnAt[i]:columnAt[i+1]], b[:])
	}
	return packed
}

// rowSet collects the distinct combinations of field values among the records of one block.
type rowSet struct {
	seen map[row]bool
	list []row
}

// add stores the field hashes of one record. A record with a subject gets a second row, because a search by token matches either the token
// or the subject field.
func (s *rowSet) add(r row, subject string) {
	if s.seen == nil {
		s.seen = map[row]bool{}
	}
	if !s.seen[r] {
		s.seen[r], s.list = true, append(s.list, r)
	}
	if subject != "" {
		r[tokenColumn] = termOf("token", strings.TrimPrefix(subject, "token/"))
		s.add(r, "")
	}
}

func (s *rowSet) pack(salt int64) rows {
	packed := make([]byte, 0, len(s.list)*rowBytes)
	for _, r := range s.list {
		one := r.pack(salt)
		packed = append(packed, one[:]...)
	}
	return rows{Bytes: uint32(len(packed)), Sum: xxhash.Sum64(packed), packed: packed}
}

// rows lists, in packed form, the combinations of field values that occur in the records of one block.
type rows struct {
	Bytes uint32 `cbor:"bytes"` // the size of the packed rows; 0 if the block has none
	Sum   uint64 `cbor:"sum"`

	packed []byte // nil if the rows must be read from the index file
	at     int64  // the offset of the packed rows in the index file
}

// mayHaveTogether reports whether a single record in the block may match all fields of the filter at once.
func (f *Filter) mayHaveTogether(s segment, b block) bool {
	kind, decision := f.indexTerms(b)
	terms := rowOf(Record{
		Agent: f.Agent, User: f.User, Upstream: f.Upstream, Item: f.Item, Trace: f.Trace, Kind: auditrecord.Kind(kind), Decision: decision,
	})
	var asked []int
	for i, term := range terms {
		if term != 0 {
			asked = append(asked, i)
		}
	}
	if b.Damaged || b.Rows.Bytes == 0 || len(asked)+min(len(f.Tokens), 1) < 2 {
		return true
	}
	packed := b.Rows.packed
	if packed == nil {
		if packed = s.indexPart(b.Rows.at, int(b.Rows.Bytes)); xxhash.Sum64(packed) != b.Rows.Sum {
			return true // a corrupt index must not hide records
		}
	}
	column := func(r []byte, i int) []byte { return r[columnAt[i]:columnAt[i+1]] }
	want, tokens := terms.pack(b.Since), map[string]bool{}
	for _, id := range f.Tokens {
		r := row{tokenColumn: termOf("token", id)}.pack(b.Since)
		tokens[string(column(r[:], tokenColumn))] = true
	}
	for ; len(packed) >= rowBytes; packed = packed[rowBytes:] {
		differs := func(i int) bool { return !bytes.Equal(column(packed, i), column(want[:], i)) }
		if !slices.ContainsFunc(asked, differs) && (len(tokens) == 0 || tokens[string(column(packed, tokenColumn))]) {
			return true
		}
	}
	return false
}
