package aggregate

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A personal upstream is watched only while the client uses it, and only the node that served the calls knows of them. So the event id has
// a second kind of receipt, with which the next node goes on watching: a tag of the upstream, followed by the Unix time when the use ends.

func useTag(u *raftfsm.Upstream) tag {
	sum := sha256.Sum256([]byte("use of " + u.Name))
	return tag(sum[:])
}

// appendUseReceipt appends a receipt if the upstream is personal, and the client uses it.
func (d *detector) appendUseReceipt(receipts []byte, u *raftfsm.Upstream) []byte {
	if !isPersonal(u) || d.own[u.Name] == nil {
		return receipts
	}
	upstream, until := useTag(u), d.catalog.Changes.Time(d.lastUse(d.req, u).until)
	return binary.BigEndian.AppendUint64(append(receipts, upstream[:]...), uint64(until.Unix()))
}

// redeemUseReceipts records the uses that a returning client has brought, for the time that remains of each.
func (d *detector) redeemUseReceipts(usable []*raftfsm.Upstream) {
	if len(d.resumption.brought) == 0 {
		return
	}
	for _, u := range usable {
		until, ok := findReceipt(d.resumption.brought, useTag(u))
		if !ok {
			continue
		}
		remaining := time.Until(time.Unix(int64(binary.BigEndian.Uint64(until[:])), 0))
		if last := d.lastUse(d.req, u); remaining > 0 && last.until < d.catalog.Changes.Now().Add(remaining) {
			d.storeUse(d.req, u, use{ended: last.ended, needsOwnStream: true}, remaining)
		}
	}
}
