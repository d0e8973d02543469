package aggregate

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
)

// A legacy client lists only when it is notified. If it reopens its stream at another node, or after a restart, that node has no row for
// it, or an old one. The stream's event id is therefore a digest of the tools that the client has, which every node computes alike. The
// client sends the id back, and is notified unless its tools are still the same. A client that forges the id misleads only itself.

const (
	// eventIDPrefix has the number of the format. An id of another format matches no digest, and so causes a notification.
	eventIDPrefix = "tools1."
	// unknownTools is the event id while this node does not know which tools the client has.
	unknownTools = eventIDPrefix + "unknown"
	// receiptsSeparator comes between the digest and the sealed receipts, if there are any.
	receiptsSeparator = ":"
)

// resumption is the part of a detector that lets a client continue on another stream.
type resumption struct {
	// opened is when the stream began.
	opened catalog.Moment
	// isUnverified is set until the event id of a reopened stream has been compared with the present tools.
	isUnverified bool
	// lastDigest and brought are the digest and the receipts in that id.
	lastDigest string
	brought    []byte
	// confirmed is that digest, for as long as it describes the client's tools.
	confirmed string
	// eventID is the id that the client should have now. It is empty before the first comparison.
	eventID string
	// issued holds the receipts in eventID.
	issued []byte
}

func (s *subscription) newResumption() resumption {
	r := resumption{opened: s.catalog.Changes.Now(), isUnverified: s.req.Reopening != nil}
	if r.isUnverified {
		digest, sealed, hasReceipts := strings.Cut(s.req.Reopening.LastEventID, receiptsSeparator)
		r.lastDigest = digest
		if hasReceipts {
			r.brought, _ = s.filters.Sealer.OpenReceipts(s.req, sealed) // without receipts, the lists are fetched
		}
	}
	return r
}

// setEventID keeps the id unless its content changes, because the same receipts look different each time that they are sealed.
func (d *detector) setEventID(digest string, receipts []byte) {
	r := &d.resumption
	receipts = receipts[:min(len(receipts), maxReceipts*receiptBytes)]
	if strings.HasPrefix(r.eventID, digest) && bytes.Equal(receipts, r.issued) {
		return
	}
	r.eventID, r.issued = digest, receipts
	if len(receipts) == 0 {
		return
	}
	if sealed, err := d.filters.Sealer.SealReceipts(d.req, receipts); err == nil {
		r.eventID += receiptsSeparator + sealed
	}
}

// digestTools returns the event id for the given cells of a row, or unknownTools if one of them is unknown.
func digestTools(offered content.Digest, slots []catalog.Slot, get func(catalog.Slot) catalog.Cell) string {
	sum := sha256.New()
	sum.Write(offered[:])
	for _, slot := range slots {
		cell := get(slot)
		if cell.Certainty == catalog.Unknown {
			return unknownTools
		}
		sum.Write(cell.Listing[:])
	}
	return eventIDPrefix + base64.RawURLEncoding.EncodeToString(sum.Sum(nil)[:12])
}

// resume adds the lists that a returning client may have missed to differs, and updates the event id. slots name the client's tools.
func (d *detector) resume(slots []catalog.Slot, useReceipts, listReceipts []byte, differs map[string]bool) {
	r := &d.resumption
	present := digestTools(d.offered, slots, d.row.Get)
	if r.isUnverified {
		// Give the background fetches some time. A busy node postpones them, and is not helped by a list request from every client.
		deadline := d.req.Began.Add(listTimeout)
		if present == unknownTools && time.Now().Before(deadline) {
			d.checkAgainAt(deadline)
			return
		}
		if present == unknownTools && d.isPostponed {
			return
		}
		r.isUnverified = false
		r.brought = nil
		d.verify(present, differs)
	}
	if differs["tools"] {
		r.confirmed = ""
	}
	// A notification alone does not make the tools known, because the client's list may fail.
	served := digestTools(d.row.Served(catalog.Slot{Method: "tools/list"}).Listing, slots, d.row.Served)
	if !differs["tools"] && (present == served || present == r.confirmed) {
		d.setEventID(present, slices.Concat(useReceipts, listReceipts))
	} else {
		d.setEventID(unknownTools, useReceipts)
	}
}

// verify compares the event id with which a client has returned with the digest of the present tools.
func (d *detector) verify(present string, differs map[string]bool) {
	lastID := d.resumption.lastDigest
	listed := d.row.Listed("tools/list")
	switch {
	case listed > d.resumption.opened: // the client has listed here since its return
	case listed != 0 && lastID == "": // the row is the only evidence, and has been compared
	case present != unknownTools && lastID == present:
		d.resumption.confirmed = lastID
	default:
		differs["tools"] = true
	}
	// Prompts and resources have no digest, because fetching them for a comparison costs as much as the client's own list.
	for _, list := range []string{"prompts", "resources"} {
		if listed == 0 && d.row.Listed(list+"/list") == 0 {
			differs[list] = true
		}
	}
}
