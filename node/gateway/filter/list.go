package filter

import (
	"errors"
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/check"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/gateway/repair"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MetaLeftOut is the member of a list's _meta that names the items which were left out as malformed or unusable, with the reasons.
const MetaLeftOut = "sallyport/leftOut"

// ErrTaskOnly is the reason for which a tool that the client could not call is left out.
var ErrTaskOnly = errors.New("the tool runs only as a task, which this client cannot begin here")

// ListResult is the result of a list or of server/discover, with its items kept apart so that they can be sent without a copy.
type ListResult struct {
	Rest mcp.Object
	// Listing has the items that belong in the array Member. It is nil if Rest is the whole result.
	Listing *content.Listing
	Member  string
}

// Size returns about how many bytes the result has as JSON.
func (r ListResult) Size() int64 {
	size := pipeline.SizeOf(r.Rest)
	if r.Listing != nil {
		size += int64(len(r.Listing.Joined))
	}
	return size
}

// Send replies with the result.
func (r ListResult) Send(req *pipeline.Request, out *pipeline.Response) error {
	if r.Listing == nil {
		return out.Result(req, r.Rest)
	}
	return out.ListResult(req, r.Rest, r.Member, []content.Run{r.Listing.Run})
}

// whole returns the result with its items.
func (r ListResult) whole() mcp.Object {
	if r.Listing == nil {
		return r.Rest
	}
	return r.Rest.Set(r.Member, slices.Concat([]byte("["), r.Listing.Joined, []byte("]")))
}

// CachedList returns the result of a list or of server/discover from the cache, as the caller may see it.
func (f *Filter) CachedList() (ListResult, bool) {
	cursor, err := f.upstreamCursor()
	if err != nil {
		return ListResult{}, false
	}
	rest, page, ok := f.Catalog.Replies.Get(f.State.Read(), f.req, cursor)
	if !ok {
		return ListResult{}, false
	}
	f.Catalog.Tools.Learn(f.req, page, 0)
	result, err := f.list(rest, page, cursor)
	return result, err == nil
}

func (f *Filter) freshList(result mcp.Object) (mcp.Object, error) {
	cursor, err := f.upstreamCursor()
	if err != nil {
		return nil, err
	}
	member, isList := mcp.IsList(f.req.Message.Method)
	if f.listOutline != nil {
		result = result.Set(member, f.listOutline.Items())
	}
	page, err := f.ParsePage(f.req.Message.Method, result)
	if err != nil {
		return nil, err
	}
	if isList {
		result = result.Set(member, mcp.Array(nil))
	}
	view := f.State.Read()
	f.Catalog.Replies.Put(f.req, cursor, result, page, f.permit.Source())
	if page.Tools != nil {
		next, hasNext, _ := f.nextCursor(result, page, cursor)
		at := catalog.Position{IsFirst: f.req.Message.Cursor == "", IsLast: !hasNext, Cursor: cursor, Next: next}
		f.reportTools(view, page, f.Catalog.Paging.Add(f.req, page, at))
	}
	f.Catalog.LeftOut.Note(f.req, cursor, page)
	f.Catalog.Tools.Learn(f.req, page, view.Index())
	filtered, err := f.list(result, page, cursor)
	return filtered.whole(), err
}

// ParsePage returns the items of a list's result. The page for server/discover has one item, the result.
func (c *Config) ParsePage(method string, result mcp.Object) (*content.Page, error) {
	if member, isList := mcp.IsList(method); isList {
		task.InjectPanic("list", result.Get(member))
		return c.Catalog.Content.Parse(member, result.Get(member), result.Get("resultType") != nil)
	}
	return c.Catalog.Content.Parse(method, mcp.Array([]jsontext.Value{result.Set("ttlMs", nil).JSON()}), true)
}

// Discovery adjusts an upstream's server/discover result for clients. It lists every MCP version, because the gateway translates, and only
// the capabilities that the gateway forwards.
func (f *Filter) Discovery(result mcp.Object) mcp.Object {
	return f.ServedCapabilities(result).Set("supportedVersions", mcp.Texts(mcp.Versions()))
}

// list completes a result with the items of its page that the caller may use, and encrypts its nextCursor. cursor is the request's cursor
// as the upstream issued it.
func (f *Filter) list(result mcp.Object, page *content.Page, cursor string) (ListResult, error) {
	next, hasNext, isRepeated := f.nextCursor(result, page, cursor)
	if isRepeated {
		page = &content.Page{ShortHash: page.ShortHash}
	}
	result = mcp.PrivateResult(result, f.req.Modern)
	var listing *content.Listing
	member, isList := mcp.IsList(f.req.Message.Method)
	switch {
	case f.req.TakePage != nil:
		f.req.TakePage(page)
	case isList:
		var whole *content.List
		if f.req.Message.Cursor == "" && !hasNext {
			whole = &content.List{Pages: []*content.Page{page}}
		}
		result, listing = f.filterItems(result, member, page, whole)
	default:
		return ListResult{Rest: f.Discovery(result)}, nil
	}
	var sealed jsontext.Value
	if hasNext {
		text, err := f.Sealer.SealCursor(f.req, next, page.ShortHash)
		if err != nil {
			return ListResult{}, err
		}
		sealed = mcp.Quote(text)
	}
	return ListResult{Rest: result.Set("nextCursor", sealed), Listing: listing, Member: member}, nil
}

// nextCursor returns the upstream's cursor for the next page, if there is one. isRepeated means that the client has this page already.
func (f *Filter) nextCursor(result mcp.Object, page *content.Page, cursor string) (next string, hasNext, isRepeated bool) {
	next, hasNext = result.Text("nextCursor")
	switch {
	case f.req.Message.Cursor == "":
		// An empty cursor is a real one only in MCP 2026-07-28. Even there, it is followed only from the first page: some servers send it to
		// mean "no more pages", which would loop forever.
		return next, hasNext && (next != "" || page.IsModern), false
	case len(page.Items) > 0 && f.Sealer.PreviousPage(f.req) == page.ShortHash: // the upstream ignores cursors
		return "", false, true
	// The cursor does not advance, so stop. If it is empty, the upstream has taken it for no cursor, and sent the first page again.
	case hasNext && next == cursor:
		return "", false, next == ""
	}
	return next, next != "", false
}

// filterItems returns the items of a page that the caller may use, and adds notes on the others to the result. whole is as for SortItems.
func (f *Filter) filterItems(result mcp.Object, member string, page *content.Page, whole *content.List) (mcp.Object, *content.Listing) {
	var listing *content.Listing
	if f.req.IsForAggregate() {
		sorted := f.SortItems(f.State.Read(), page, whole)
		result = withVerdicts(result, member, page, sorted)
		listing = sorted.listing()
	} else {
		listing = f.pageListing(page, whole)
	}
	leftOut := slices.Clone(listing.LeftOut) // other callers share the listing
	if !f.req.Subrequest {                   // for a subrequest, the merged list at /mcp adds this note once for all upstreams
		leftOut = f.Policies.WithUnknownFacts(f.req, leftOut)
	}
	if len(leftOut) > 0 {
		meta := mcp.ObjectOrEmpty(result.Get("_meta"))
		result = result.SetObject("_meta", meta.SetObject(MetaLeftOut, leftOut))
	}
	return result, listing
}

// SortedItems holds the items of a page that no pin or review withholds.
type SortedItems struct {
	// Shown has the items in the form in which the client gets them, and Hidden those that the policies hide.
	Shown, Hidden []content.Item
	// LeftOut maps the names of unusable items to the reasons.
	LeftOut mcp.Object
}

// LeaveOut records why the client does not get an item that it may use.
func (s *SortedItems) LeaveOut(item content.Item, reason error) {
	s.LeftOut = append(s.LeftOut, mcp.Member{Name: item.Name, Value: mcp.Quote(reason.Error())})
}

// SortItems applies pins, policies and redactions to a page of the request's list. whole has all pages, or is nil if they are not known.
func (f *Filter) SortItems(view raftfsm.View, page *content.Page, whole *content.List) (sorted SortedItems) {
	member, _ := mcp.IsList(f.req.Message.Method)
	for _, item := range f.approvedItems(view, page, whole) {
		if !f.Policies.MayListItem(f.req, f.req.Upstream, member, item) {
			sorted.Hidden = append(sorted.Hidden, item)
			continue
		}
		text, err := f.withRedactedSchema(view, item).TextFor(f.req.Client.Era)
		if err == nil && item.Tool != nil {
			text, err = f.callableTool(text, page.IsModern)
		}
		if err != nil {
			sorted.LeaveOut(item, err)
			continue
		}
		item.Text = f.withViewDomain(text)
		sorted.Shown = append(sorted.Shown, item)
	}
	return sorted
}

// withRedactedSchema makes a tool's output schema describe the redacted results, because clients validate results against it.
func (f *Filter) withRedactedSchema(view raftfsm.View, item content.Item) content.Item {
	if item.Tool == nil {
		return item
	}
	query := f.req.RedactionQuery()
	query.Tool = item.Name
	rules := f.Redactions.For(query)
	if rules == nil {
		if check.FindMasking(view, query) == nil {
			return item
		}
		rules = new(redaction.Rules) // a check's masks select no fields
	}
	tool := mcp.ObjectOrEmpty(item.Text)
	if schema := tool.Get("outputSchema"); schema != nil {
		item.Text = tool.Set("outputSchema", rules.Schema(schema)).JSON()
		item.Repaired = repair.Entry("tools", item.Text) // the new schema may lack the target of a reference
	}
	return item
}

// callableTool adapts a tool's definition to the ways in which the client can call it. isModern is the era in which the upstream listed it.
func (f *Filter) callableTool(text jsontext.Value, isModern bool) (jsontext.Value, error) {
	tool := mcp.ObjectOrEmpty(text)
	members := len(tool)
	if isModern != (f.req.Client.Era == "modern") && !f.req.Admin { // tasks are not translated between the eras
		if mcp.RequiresTask(tool) {
			return nil, ErrTaskOnly
		}
		tool = tool.Set("execution", nil)
	}
	if !f.req.Modern { // check header annotations for older clients; clients of MCP 2026-07-28 check them themselves
		if _, err := mcp.ToolParams(tool.Get("inputSchema")); err != nil {
			return nil, err
		}
	}
	if len(tool) != members {
		return tool.JSON(), nil
	}
	return text, nil
}
