package raftfsm

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Raft keeps replicas equal only as long as every change goes through its log. After a restore, a recovery or a start from an old disk,
// two replicas can have different states at the same index. To detect that, the state holds a running hash of the commands that have
// produced it, once the cluster has FeatureHistoryComparison. The hash covers the bytes of the log entries and not the records, so that all
// versions agree on it.

// Point identifies a history up to and including the command at Index. It is zero without FeatureHistoryComparison.
type Point struct {
	Index uint64   `cbor:"1,keyasint"`
	Hash  [16]byte `cbor:"2,keyasint"`
}

// next returns the point that follows p after the log entry data.
func (p Point) next(index uint64, data []byte) Point {
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint64(p.Hash[:], index))
	h.Write(data)
	return Point{Index: index, Hash: [16]byte(h.Sum(nil))}
}

// Period is a stretch of a history that begins with a Barrier or a restore, so one leader has written all of it. Histories can therefore
// fork only at the start of a period, and a list of periods describes a history long after its log entries are deleted.
type Period struct {
	First Point `cbor:"1,keyasint"`
	Last  Point `cbor:"2,keyasint"`
}

// After returns the period that is current once the log entry data has followed p.
func (p Period) After(index uint64, data []byte) Period {
	point := p.Last.next(index, data)
	if p == (Period{}) || isEntryOf[*Barrier](data) {
		return Period{point, point}
	}
	return Period{p.First, point}
}

// maxEndedPeriods limits the periods that a history lists. It is part of the state's format.
const maxEndedPeriods = 1024

// hashedHistory is the record of the running hash.
type hashedHistory struct {
	Current Period   `cbor:"1,keyasint"`
	Ended   []Period `cbor:"2,keyasint,omitempty"` // oldest first
}

func (v View) history() hashedHistory {
	if h, ok := store.Get(v.db, tableHistory, soleRecord); ok {
		return *h
	}
	return hashedHistory{}
}

// extendHistory stores h with next as its current period.
func (tx *txn) extendHistory(h hashedHistory, next Period) {
	if !tx.view().Has(FeatureHistoryComparison) {
		return
	}
	if h.Current == (Period{}) {
		first := next.Last.next(tx.index, tx.view().earlierHistory())
		next = Period{first, first}
	} else if h.Current.First != next.First {
		kept := h.Ended[max(0, len(h.Ended)+1-maxEndedPeriods):]
		h.Ended = slices.Concat(kept, []Period{h.Current})
	}
	h.Current = next
	put(tx, tableHistory, &h)
}

// earlierHistory stands in for the log entries from before FeatureHistoryComparison, so that a replica which has already diverged is
// noticed. It holds only what every version computes alike: the count of restores, and the revocations.
func (v View) earlierHistory() []byte {
	var summary []byte
	if c, ok := v.Cluster(); ok {
		summary = binary.BigEndian.AppendUint64(summary, c.Incarnation)
	}
	for r := range store.All(v.db, tableRevocations) {
		summary = binary.BigEndian.AppendUint64(append(summary, r.ID...), r.CreateIndex)
	}
	return summary
}

// history adds the restore to the current state's history, as a new period. The hash includes the time of the restore, so that it differs
// if two leaders each begin a restore from the same state.
func (m *merge) history() error {
	h := m.current.history()
	point := h.Current.Last.next(m.tx.index, binary.BigEndian.AppendUint64([]byte("restore"), uint64(m.opts.Time)))
	m.tx.extendHistory(h, Period{point, point})
	return nil
}

// Period returns the current period of the view's history.
func (v View) Period() Period { return v.history().Current }

// Excludes reports whether another replica, whose current period is other, has certainly applied a command that is not part of this view's
// history. It is false if the view cannot tell, because that period is too old to be listed or may still lie ahead.
func (v View) Excludes(other Period) bool {
	h := v.history()
	if other == (Period{}) || other.First == h.Current.First {
		return false
	}
	for _, ended := range h.Ended {
		if ended.First == other.First {
			return other.Last.Index > ended.Last.Index
		}
	}
	isForgotten := len(h.Ended) == maxEndedPeriods && other.First.Index < h.Ended[0].First.Index
	return !isForgotten && other.First.Index <= v.index
}
