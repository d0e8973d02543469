package aggregate

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/budget"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/filter"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// maxPages limits how many pages of one upstream's list are read.
	maxPages = 100
	// pagesWeight is how many times their size the pages of a list take in memory, with the listing that is built from them.
	pagesWeight = 2
)

// List is everything that one upstream lists for a caller, under the upstream's own names.
type List struct {
	Items   []mcp.Object
	leftOut mcp.Object
	ttl     time.Duration
	// verdicts covers the items that the policies hide too, unless lacksVerdicts is set.
	verdicts      []filter.Verdict
	lacksVerdicts bool
	// hash identifies the upstream's own tools, whoever has asked. It is empty for other lists.
	hash string
}

// Fetch reads all pages of an upstream's list. An upstream that does not know the method has an empty list.
func (a *Aggregate) Fetch(ctx context.Context, req *pipeline.Request, u *raftfsm.Upstream, method string) (List, error) {
	list, err := a.readPages(ctx, req, u, method)
	a.noteSize(req, u, method, err)
	return list, err
}

func (a *Aggregate) readPages(ctx context.Context, req *pipeline.Request, u *raftfsm.Upstream, method string) (List, error) {
	member, _ := mcp.IsList(method)
	list, seen := List{ttl: catalog.MaxListTTL}, map[string]bool{}
	var params mcp.Object
	var size int64
	memory := req.Account().NewHold()
	defer memory.Release()
	for range maxPages {
		result, err := a.ask(ctx, req, u, method, params)
		if pipeline.IsMethodNotFound(err) {
			break
		}
		if err != nil {
			return List{}, err
		}
		size += pipeline.SizeOf(result)
		if size > pipeline.MaxList {
			return List{}, pipeline.ErrListTooLarge
		}
		items, err := mcp.ParseArray(result.Get(member))
		if err != nil {
			return List{}, err
		}
		list.Items = slices.Grow(list.Items, len(items))
		for _, text := range items {
			item, err := mcp.ParseObject(text)
			if err != nil {
				return List{}, err
			}
			if name, _ := item.Text(prefix.KeyOf(member)); !seen[name] { // skip duplicates, which appear if the upstream's pages overlap
				seen[name], list.Items = true, append(list.Items, item)
			}
		}
		list.ttl = min(list.ttl, ttlOf(result))
		meta := mcp.ObjectOrEmpty(result.Get("_meta"))
		hash, _ := meta.Text(filter.MetaPageHash)
		list.hash += hash
		verdicts, hasVerdicts := filter.ParseVerdicts(meta)
		list.verdicts, list.lacksVerdicts = append(list.verdicts, verdicts...), list.lacksVerdicts || !hasVerdicts
		leftOut := mcp.ObjectOrEmpty(meta.Get(filter.MetaLeftOut))
		for _, tool := range leftOut {
			if !seen[tool.Name] {
				seen[tool.Name], list.leftOut = true, append(list.leftOut, mcp.Member{Name: tool.Name, Value: tool.Value.Clone()})
			}
		}
		cursor, _ := result.Text("nextCursor")
		if cursor == "" {
			break
		}
		if size >= budget.Small { // the pages so far stay in memory while the next is read
			if err := memory.Reserve(ctx, pagesWeight*size, size); err != nil {
				return List{}, err
			}
		}
		params = mcp.Object{{Name: "cursor", Value: mcp.Quote(cursor)}}
	}
	return list, nil
}

func ttlOf(result mcp.Object) time.Duration {
	millis, _ := strconv.ParseInt(string(result.Get("ttlMs")), 10, 64) // zero if absent
	return time.Duration(min(max(millis, 0), catalog.MaxListTTL.Milliseconds())) * time.Millisecond
}
