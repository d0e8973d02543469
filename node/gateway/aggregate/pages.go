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

const (
	// maxPages limits how many pages of one upstream's list are read.
	maxPages = 100
	// pagesWeight is how many times their size the pages of a list take in memory.
	pagesWeight = 2
)

// pagesRead is a list while it is being read.
type pagesRead struct {
	pages    []*content.Page
	filtered *content.Filtered
	ttl      time.Duration
	size     int64
}

// readPages reads all pages of an upstream's list. An upstream that does not know the method has an empty list.
func (a *Aggregate) readPages(ctx context.Context, req *pipeline.Request, t target, method string) (*pagesRead, error) {
	_, isList := mcp.IsList(method)
	read := &pagesRead{ttl: catalog.MaxListTTL}
	var params mcp.Object
	memory := req.Payer().NewHold()
	defer memory.Release()
	for range maxPages {
		cursor, err := a.readPage(ctx, req, t, method, params, read)
		switch {
		case isList && pipeline.IsMethodNotFound(err):
			read.ttl = 0
			return read, nil
		case err != nil:
			return nil, err
		case read.size > pipeline.MaxList:
			return nil, pipeline.ErrListTooLarge
		case cursor == "" || !isList:
			return read, nil
		case read.size >= budget.Small: // the pages so far stay in memory while the next is read
			if err := memory.Reserve(ctx, pagesWeight*read.size, read.size); err != nil {
				return nil, pipeline.Overloaded(err)
			}
		}
		params = mcp.Object{{Name: "cursor", Value: mcp.Quote(cursor)}}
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
