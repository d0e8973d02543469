package raftfsm

import (
	"errors"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// request records an applied write, so that a retry can be recognized.
type request struct {
	ID    [16]byte `cbor:"1,keyasint"`
	Index uint64   `cbor:"2,keyasint"`
	Seq   uint64   `cbor:"3,keyasint"`
	Error uint8    `cbor:"4,keyasint,omitempty"` // an index into outcomes()
}

// maxRequests is the number of request ids that are remembered. Retries arrive within seconds, and far fewer writes happen in that time.
const maxRequests = 1 << 13

// repeated returns the original result if a write with this id has already been applied.
func (tx *txn) repeated(id RequestID) (Result, bool) {
	if id == (RequestID{}) {
		return Result{}, false
	}
	return tx.view().Repeated(id)
}

func outcomeNumber(err error) uint8 {
	if err == nil {
		return 0
	}
	list := outcomes()
	for n := 1; n < len(list); n++ {
		if errors.Is(err, list[n]) {
			return uint8(n)
		}
	}
	return uint8(slices.Index(list, ErrInvalid)) // a failure must not be remembered as a success
}

// remember records the outcome of a write and evicts the oldest request id.
func (tx *txn) remember(id RequestID, result error) {
	if id == (RequestID{}) {
		return
	}
	r := &request{ID: id, Index: tx.index, Seq: 1, Error: outcomeNumber(result)}
	for last := range store.Descend(tx.db, requestsBySeq) {
		r.Seq = last.Seq + 1
		break
	}
	put(tx, tableRequests, r)
	if r.Seq > maxRequests {
		if old, ok := store.First(tx.db, requestsBySeq, numberKey(r.Seq-maxRequests)); ok {
			remove(tx, tableRequests, old)
		}
	}
}

// Repeated returns the original result if a write with this request id has been applied.
func (v View) Repeated(id RequestID) (Result, bool) {
	r, ok := store.Get(v.db, tableRequests, string(id[:]))
	if !ok {
		return Result{}, false
	}
	return Result{Index: r.Index, Err: outcome(r.Error), Repeated: true}, true
}
