package catalog

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"
	"unique"

	"github.com/sallyport-gateway/sallyport/node/gateway/content"
)

// Slot names one upstream's part of one merged list.
type Slot struct {
	Method, Upstream string
	// Headers is the digest of the forwarded headers, in which the clients without a session of one caller can differ.
	Headers [sha256.Size]byte
}

func (s Slot) compare(other Slot) int {
	return cmp.Or(cmp.Compare(s.Method, other.Method), cmp.Compare(s.Upstream, other.Upstream), bytes.Compare(s.Headers[:], other.Headers[:]))
}

// Certainty says how well the node knows the items that a client has.
type Certainty uint8

// The degrees of certainty.
const (
	// Unknown means that the client has not listed at this node.
	Unknown Certainty = iota
	// Guessed means the same, but the cell holds what the client would have got.
	Guessed
	// Ambiguous means that clients which cannot be told apart have got different items.
	Ambiguous
	// Incomplete means that the client has been told to list items which this node has not fetched.
	Incomplete
	// Certain means that the client has got the items, or has been told to list them.
	Certain
)

// Cell describes what a client has in one slot.
type Cell struct {
	Items
	Basis
}

// Items is the part of a Cell that names no caller, and so is stored once for all clients.
type Items struct {
	Slot
	// List is the upstream's list, and Listing what the client sees of it. List is zero if the policies have nothing to filter.
	List, Listing content.Digest
	Certainty     Certainty
	// IsOutdated means that the client's list may have changed, and must still be compared with one that is requested after AsOf.
	IsOutdated bool
}

// Basis says from when and where a cell's list comes, and under which configuration it was filtered.
type Basis struct {
	AsOf          Moment
	Source, Stamp uint64
}

// orElse returns the cell for a client that may have either c's items or later's. It is Ambiguous if the two are known to differ.
func (c Cell) orElse(later Cell) Cell {
	if c.Certainty == Unknown || c.Certainty == Incomplete || (c.Certainty != Ambiguous && c.Listing == later.Listing) {
		return later
	}
	c.Certainty = Ambiguous
	c.IsOutdated = c.IsOutdated || later.IsOutdated
	c.AsOf = min(c.AsOf, later.AsOf)
	return c
}

// maxRow limits the slots of one client, which can otherwise add one with each value of a forwarded header.
const maxRow = 16 << 10

// row holds one client's cells, ordered by slot.
type row []packedCell

// cellBytes is the size of a packedCell, without the Items, which most clients share.
const cellBytes = 32

type packedCell struct {
	items unique.Handle[Items]
	basis Basis
}

func (r row) search(slot Slot) (int, bool) {
	return slices.BinarySearchFunc(r, slot, func(c packedCell, slot Slot) int { return c.items.Value().compare(slot) })
}

func (r row) get(slot Slot) (Cell, bool) {
	if i, ok := r.search(slot); ok {
		return Cell{r[i].items.Value(), r[i].basis}, true
	}
	return Cell{Items: Items{Slot: slot}}, false
}

func (r *row) put(c Cell) {
	packed := packedCell{unique.Make(c.Items), c.Basis}
	switch i, ok := r.search(c.Slot); {
	case ok:
		(*r)[i] = packed
	case len(*r) >= maxRow:
		*r = row{packed}
	default:
		*r = slices.Insert(*r, i, packed)
	}
}

func (r *row) remove(slot Slot) {
	if i, ok := r.search(slot); ok {
		*r = slices.Delete(*r, i, i+1)
	}
}

// sweep removes the cells of deleted upstreams, frees spare capacity, and notes the lists that remain in use.
func (r *row) sweep(exists func(upstream string) bool, isUsed map[content.Digest]bool) {
	*r = slices.DeleteFunc(*r, func(c packedCell) bool {
		upstream := c.items.Value().Upstream
		return upstream != "" && !exists(upstream)
	})
	if cap(*r) > len(*r)+len(*r)/4 {
		*r = append(row(nil), *r...)
	}
	for _, c := range *r {
		isUsed[c.items.Value().List] = true
	}
}
