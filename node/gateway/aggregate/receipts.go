package aggregate

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// To compare the tools of a returning client, a node needs the list of each of the user's accounts. When another node has failed, it would
// fetch thousands of lists, nearly all identical. So the event id also carries a receipt for each, which says that this account has got
// that list. If the upstream has just sent the same list to this node for any account, the node compares with that, and fetches nothing.
//
// A receipt decides only whether the client is notified. It fills a cell in the stream's copy of the row, from which no list is ever
// served. Receipts are sealed to the caller, who could otherwise test guesses about other users' lists.

const (
	// A receipt is a tag of the source, followed by the start of the list's digest.
	tagBytes     = 8
	receiptBytes = 2 * tagBytes
	// maxReceipts keeps the event id, which returns in a header, at about 1 kB. The lists of further accounts are fetched.
	maxReceipts = 32
	// maxRecentLists limits the lists for which a node accepts receipts, and separately their upstreams.
	maxRecentLists = 10_000
)

type tag [tagBytes]byte

// sourceTag is like catalog.Source, but the same on every node.
func (r reader) sourceTag(t target) tag {
	facts, _ := r.sourceFacts(t.Upstream, t.sharing)
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %#v %s%s", t.Name, facts, t.visible.Bearer[:], t.visible.Headers[:]))
	return tag(sum[:])
}

// isUnwatched reports whether an upstream's list is the caller's own, and no stream would hear of its changes. A client that uses the
// upstream is promised every change, so it gets no receipt for the list, and its return causes a fetch.
func (d *detector) isUnwatched(t target) bool {
	return t.isLocal && t.sharing == byCaller && d.own[t.Name] == nil
}

// appendReceipt appends the receipt for the tools that the client has of an upstream, if it is to have one.
func (d *detector) appendReceipt(receipts []byte, r reader, t target) []byte {
	if d.req.Client.SessionName == "" || !d.isUnwatched(t) {
		return receipts
	}
	cell := d.row.Get(t.slot("tools/list"))
	if cell.IsOutdated || cell.Source != t.source.Present || cell.List == (content.Digest{}) {
		return receipts
	}
	source := r.sourceTag(t)
	return slices.Concat(receipts, source[:], cell.List[:tagBytes])
}

// redeemReceipt fills an unknown cell with the list that the client's receipt names, unless that list may be outdated.
func (c comparison) redeemReceipt(cell *catalog.Cell) {
	brought := c.detector.resumption.brought
	if len(brought) == 0 || !c.detector.isUnwatched(c.target) || !c.mayUseEntry(c.target, cell.Method) {
		return
	}
	listTag, hasReceipt := findReceipt(brought, c.sourceTag(c.target))
	recent, isRecent := c.recentLists.find(pipeline.VersionOf(c.target.Upstream), listTag)
	q := c.query(c.target, cell.Method)
	if !hasReceipt || !isRecent || recent.asOf < q.Changed {
		return
	}
	if own := c.catalog.Entries.Status(q); own.List != nil || own.Err != nil { // this node knows more about the account than the receipt says
		return
	}
	if list, ok := c.catalog.Content.List(recent.digest); ok {
		cell.AsOf, cell.Source = recent.asOf, c.target.source.Present
		cell.IsOutdated = false
		c.adopt(cell, list)
	}
}

func findReceipt(receipts []byte, key tag) (value tag, ok bool) {
	for receipt := range slices.Chunk(receipts, receiptBytes) {
		if rest, ok := bytes.CutPrefix(receipt, key[:]); ok && len(rest) == tagBytes {
			return tag(rest), true
		}
	}
	return tag{}, false
}

// recentLists remembers the lists of tools that upstreams have sent for personal accounts within catalog.ShareTime. All callers share it.
type recentLists struct {
	byTag lru.Cache[recentListKey, recentList]
	// lastNew is when an upstream last sent a list that was not among those. It may have been redeployed, which outdates its other lists.
	lastNew lru.Cache[pipeline.UpstreamVersion, catalog.Moment]
}

type recentListKey struct {
	upstream pipeline.UpstreamVersion
	list     tag
}

type recentList struct {
	digest content.Digest
	asOf   catalog.Moment
}

func newRecentLists() recentLists {
	limits := lru.Limits{Entries: maxRecentLists, TTL: catalog.ShareTime}
	return recentLists{lru.New[recentListKey, recentList](limits), lru.New[pipeline.UpstreamVersion, catalog.Moment](limits)}
}

func (l recentLists) record(u pipeline.UpstreamVersion, list recentList) {
	key := recentListKey{u, tag(list.digest[:])}
	earlier, isKnown := l.byTag.Get(key)
	if !isKnown {
		lastNew, _ := l.lastNew.Get(u)
		l.lastNew.Put(u, max(lastNew, list.asOf))
	}
	if list.asOf > earlier.asOf {
		l.byTag.Put(key, list)
	}
}

func (l recentLists) find(u pipeline.UpstreamVersion, list tag) (recentList, bool) {
	found, ok := l.byTag.Get(recentListKey{u, list})
	lastNew, _ := l.lastNew.Get(u)
	return found, ok && found.asOf >= lastNew
}

func (l recentLists) sweep(isDeleted func(upstream string) bool) {
	l.byTag.DeleteFunc(func(key recentListKey, _ recentList) bool { return isDeleted(key.upstream.Name) })
	l.lastNew.DeleteFunc(func(u pipeline.UpstreamVersion, _ catalog.Moment) bool { return isDeleted(u.Name) })
}
