package aggregate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// pageSize is the number of items at which a page of a merged list is full. An upstream's items are never split between pages, so a page
	// can be longer.
	pageSize = 1000

	// These members of a merged result's _meta name upstreams, each with its failure: those that are missing from the result, and those
	// whose last good list stands in.
	metaUnavailable, metaOutdated = "sallyport/unavailable", "sallyport/outdated"
	maxReasonBytes                = 512
)

func unavailable(upstream string, reason error) mcp.Member {
	return mcp.Member{Name: upstream, Value: mcp.Quote(pipeline.Truncate(reason.Error(), maxReasonBytes))}
}

func clientKeyOf(req *pipeline.Request) catalog.ClientKey {
	host, _, _ := net.SplitHostPort(req.Client.RemoteAddr) // policies may read it
	variant := fmt.Appendf(nil, "%q %q %t %q %q %q %q",
		req.Client.ID, req.Client.Era, mayBeginTasks(req), req.Capabilities(), host, req.Scope, req.Caller.Upstreams)
	return catalog.ClientKey{
		Caller: req.Caller.Principal(), CallerIndex: req.CallerIndex(), Session: req.Client.SessionName,
		Variant: sha256.Sum256(variant),
	}
}

// loadForClient loads the lists that a client has asked for. r must be the reader under which the upstreams were found usable.
func (r reader) loadForClient(ctx context.Context, req *pipeline.Request, upstreams []*raftfsm.Upstream) ([]loaded, error) {
	client, method := clientKeyOf(req), req.Message.Method
	lists, err := r.fanOut(ctx, upstreams, func(u *raftfsm.Upstream) *demand { return r.clientDemand(client, req.Message, u) })
	if err == nil && req.Message.Cursor == "" {
		r.catalog.Clients.NoteListed(client, method, r.catalog.Changes.Now())
	}
	return lists, err
}

// list responds with one page of the merged lists of all usable upstreams, ordered by upstream name. A cursor is the encrypted name of the
// upstream with which the next page begins. The first page asks all upstreams, so that the client waits for slow ones only once.
func (a *Aggregate) list(ctx context.Context, req *pipeline.Request, out *pipeline.Response) error {
	before := a.newReader(req, out.Guard)
	upstreams := a.Usable(before.req)
	offered := a.hashOffered(req, upstreams)
	if req.Message.Cursor != "" {
		next, err := a.filters.Sealer.OpenState(req, pipeline.Cursor)
		if err != nil {
			return err
		}
		upstreams = slices.DeleteFunc(upstreams, func(u *raftfsm.Upstream) bool { return u.Name < next })
	}
	lists, err := before.loadForClient(ctx, req, upstreams)
	if err != nil {
		return err
	}
	if err := before.awaitPageTurn(ctx, lists, req.Message.Cursor == ""); err != nil {
		return err
	}
	member, _ := mcp.IsList(req.Message.Method)
	page, count := a.newMergedPage(req, out.Guard, offered), 0
	for _, got := range lists {
		if count >= pageSize {
			page.leaveForLater(got)
			continue
		}
		listing := page.serve(got)
		page.addItems(listing.Run)
		for _, item := range listing.LeftOut {
			page.leftOut = append(page.leftOut, mcp.Member{Name: prefix.Key(got.Name, member, item.Name), Value: item.Value})
		}
		count += len(listing.Items)
	}
	return page.send(ctx, out)
}

// awaitPageTurn makes a page of large lists wait for the processors. It comes before the page is filtered and recorded as served, so that
// the page follows any change during the wait. r must be the reader under which the upstreams were found usable.
func (r reader) awaitPageTurn(ctx context.Context, lists []loaded, isFirst bool) error {
	if bytesOf(lists) < largeListBytes {
		return nil
	}
	began := time.Now()
	if err := r.admission.admitPage(ctx, r.req.Caller.Party(), isFirst); err != nil {
		return err
	}
	r.recheck(lists)
	for i := range lists {
		lists[i].ttl = max(lists[i].ttl-time.Since(began), 0)
	}
	return nil
}

func bytesOf(lists []loaded) (size int64) {
	for _, got := range lists {
		if got.list == nil {
			continue
		}
		for _, page := range got.list.Pages {
			size += page.Bytes
		}
	}
	return size
}

// mergedPage collects the response to a client's list.
type mergedPage struct {
	reader reader
	req    *pipeline.Request
	client catalog.ClientKey

	runs                       []content.Run
	size                       int64
	ttl                        time.Duration
	next                       string // the upstream with which the next page begins
	missing, outdated, leftOut mcp.Object
}

// newMergedPage returns an empty page, which follows the configuration from after the wait for the upstreams.
func (a *Aggregate) newMergedPage(req *pipeline.Request, guard *access.Guard, offered content.Digest) *mergedPage {
	p := &mergedPage{
		reader: a.newReader(req, guard), req: req, client: clientKeyOf(req), ttl: catalog.MaxListTTL, missing: a.unknownUpstreams(req),
	}
	if req.Message.Cursor == "" {
		a.catalog.Clients.NoteServed(p.client, offeredCell(req.Message.Method, offered))
	}
	return p
}

// serve returns the listing of one upstream, and records in the client's row that it gets it.
func (p *mergedPage) serve(got loaded) *content.Listing {
	r, method := p.reader, p.req.Message.Method
	listing, err := r.listingOf(got, method)
	switch {
	case err != nil:
		got.list = nil
		p.missing = append(p.missing, unavailable(got.Name, err))
	case got.err != nil:
		p.outdated = append(p.outdated, unavailable(got.Name, got.err))
	}
	p.ttl = min(p.ttl, got.ttl)
	cell := catalog.Cell{
		Items: itemsOf(got.target, method, got.list, listing),
		Basis: catalog.Basis{AsOf: got.asOf, Source: got.source.Present, Stamp: r.stamp(got.Upstream)},
	}
	cell.IsOutdated = got.err != nil || (got.list != nil && !r.isWhole(got.Upstream, method, got.list))
	r.catalog.Clients.NoteServed(p.client, cell)
	return listing
}

// leaveForLater notes an upstream whose items belong to a later page. If its fetch has failed, this page reports that, because the later
// page may serve the last good list without learning of the failure.
func (p *mergedPage) leaveForLater(got loaded) {
	p.next = cmp.Or(p.next, got.Name)
	if got.err != nil && got.list != nil {
		p.outdated = append(p.outdated, unavailable(got.Name, got.err))
	}
}

func (p *mergedPage) addItems(run content.Run) {
	if len(run.Joined) > 0 {
		p.runs = append(p.runs, run)
		p.size += int64(len(run.Joined))
	}
}

func (p *mergedPage) send(ctx context.Context, out *pipeline.Response) error {
	memory, err := p.req.Payer().Await(ctx, p.size, 1) // the items are not copied, but a slow client keeps them from being freed
	if err != nil {
		return err
	}
	defer memory.Release()
	result := mcp.Object{
		{Name: "ttlMs", Value: strconv.AppendInt(nil, p.ttl.Milliseconds(), 10)},
		{Name: "cacheScope", Value: mcp.Quote("private")},
	}
	if p.next != "" {
		cursor, err := p.reader.filters.Sealer.SealState(p.req, pipeline.Cursor, p.next)
		if err != nil {
			return err
		}
		result = result.Set("nextCursor", mcp.Quote(cursor))
	}
	meta := mcp.Object{}.SetObject(metaUnavailable, p.missing).SetObject(metaOutdated, p.outdated).SetObject(filter.MetaLeftOut, p.leftOut)
	member, _ := mcp.IsList(p.req.Message.Method)
	return out.ListResult(p.req, result.SetObject("_meta", meta), member, p.runs)
}
