package aggregate

import (
	"cmp"
	"context"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// pagesWeight is how many times their size the pages of a list take in memory.
const pagesWeight = 2

// pagesRead is a list while it is being read.
type pagesRead struct {
	pages    []*content.Page
	filtered *content.Filtered
	ttl      time.Duration
	size     int64
}

// readPages reads all pages of an upstream's list, or fails: a part of a list would make the other items look removed. An upstream that
// does not know the method has an empty list.
func (a *Aggregate) readPages(ctx context.Context, req *pipeline.Request, t target, method string) (*pagesRead, error) {
	_, isList := mcp.IsList(method)
	read := &pagesRead{ttl: catalog.MaxListTTL}
	memory := req.Payer().NewHold()
	defer memory.Release()
	err := mcp.ReadPages(ctx, pipeline.MaxList, func(ctx context.Context, cursor string) (string, int, error) {
		before := read.size
		if before >= budget.Small { // the pages so far stay in memory while the next is read
			if err := memory.Reserve(ctx, pagesWeight*before, before); err != nil {
				return "", 0, pipeline.Overloaded(err)
			}
		}
		next, err := a.readPage(ctx, req, t, method, mcp.PageParams(cursor), read)
		if !isList {
			next = ""
		}
		return next, int(read.size - before), err
	})
	if isList && len(read.pages) == 0 && pipeline.IsMethodNotFound(err) {
		read.ttl = 0
		return read, nil
	}
	if err != nil {
		return nil, err
	}
	return read, nil
}

// readPage adds one page to a list, and returns the cursor of the next.
func (a *Aggregate) readPage(ctx context.Context, req *pipeline.Request, t target, method string, params mcp.Object, read *pagesRead) (
	cursor string, _ error,
) {
	sub, err := req.NewSubrequest(t.Upstream, jsontext.Value("1"), method, params)
	if err != nil {
		return "", err
	}
	var page *content.Page
	sub.TakePage = func(taken *content.Page) { page = taken }
	// Keep to the kind of session that t names, even if a call has opened the client's own session since t was chosen.
	sub.IsShared = t.sharing != bySession
	if t.sharing == byAll && !t.isLocal {
		sub.Watch = new(pipeline.Watch) // makes the other node use its shared session too
	}
	var receiver pipeline.Receiver
	if err := a.upstreams.Subrequest(ctx, sub, &receiver); err != nil {
		return "", err
	}
	result, err := receiver.Result()
	if err != nil {
		return "", err
	}
	read.size += pipeline.SizeOf(result)
	if page != nil {
		read.size += page.Bytes
	} else {
		page, err = a.filters.ParsePage(method, result)
		if err != nil {
			return "", err
		}
		read.filtered = cmp.Or(read.filtered, new(content.Filtered))
		filter.ReadFiltered(result, read.filtered)
	}
	read.pages = append(read.pages, page)
	read.ttl = min(read.ttl, catalog.TTLOf(result))
	cursor, _ = result.Text("nextCursor")
	return cursor, nil
}
