package filter

import (
	"context"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// JoinList is catalog.Replies.Join for the filter's request.
func (f *Filter) JoinList(ctx context.Context) (finish func()) {
	cursor, err := f.upstreamCursor()
	if err != nil {
		return func() {} // the request is about to be refused
	}
	return f.Catalog.Replies.Join(ctx, f.req, cursor)
}

// ForgetList is catalog.Replies.Forget for the filter's request.
func (f *Filter) ForgetList() {
	if cursor, err := f.upstreamCursor(); err == nil {
		f.Catalog.Replies.Forget(f.req, cursor)
	}
}

// FreshDiscovery caches a server/discover result that was made from a session's initialize result, and adjusts it for clients.
func (f *Filter) FreshDiscovery(result mcp.Object) (mcp.Object, error) { return f.freshList(result) }

// NoteUnknownList caches an empty list for an upstream that does not know the list's method. Editors ask for prompts and resources at
// every start, and most upstreams have neither.
func (f *Filter) NoteUnknownList() {
	if member, isList := mcp.IsList(f.req.Message.Method); isList && f.req.Message.Cursor == "" {
		_, _ = f.freshList(mcp.Object{{Name: member, Value: mcp.Array(nil)}}) // the request has had its reply
	}
}
