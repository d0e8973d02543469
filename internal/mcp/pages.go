package mcp

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// MaxListPages limits the pages of a list. A limit in bytes would let a server send empty pages almost for ever, and each page costs a
	// request and an audit record.
	MaxListPages = 1000
	// MaxMergedList limits the bytes that a client reads of a gateway's list, which merges the lists of many servers.
	MaxMergedList = 256 << 20

	defaultListTimeout = 2 * time.Minute
)

var (
	// ErrTooManyPages means that a list exceeds MaxListPages, perhaps because its cursors form a cycle.
	ErrTooManyPages = fmt.Errorf("the server's list has more than %d pages", MaxListPages)

	errListTimeout = fmt.Errorf("the server's list has not ended after %.0f minutes", defaultListTimeout.Minutes())
)

// ListSizeError is the limit in bytes that a list has exceeded.
type ListSizeError int

func (e ListSizeError) Error() string {
	return fmt.Sprintf("the pages of the server's list have more than %d MiB together", e>>20)
}

// PageReader fetches the page at a cursor, which is empty for the first page. It returns the cursor of the next page, or "" to end the
// list, and the page's size in bytes. It must fail once ctx has ended.
type PageReader func(ctx context.Context, cursor string) (next string, size int, err error)

// ReadPages follows the cursors of a list. It returns nil only if the list has ended, so that no caller takes a part for the whole. A list
// fails if it exceeds maxBytes, MaxListPages or the deadline of ctx, which is two minutes by default.
//
// A cursor that does not advance ends the list, because some servers mark their last page in that way.
func ReadPages(ctx context.Context, maxBytes int, read PageReader) error {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, defaultListTimeout, errListTimeout)
		defer cancel()
	}
	cursor, total := "", 0
	for range MaxListPages {
		next, size, err := read(ctx, cursor)
		total += size
		switch {
		case err != nil && errors.Is(context.Cause(ctx), errListTimeout):
			return errListTimeout
		case err != nil:
			return err
		case total > maxBytes:
			return ListSizeError(maxBytes)
		case next == "" || next == cursor:
			return nil
		}
		cursor = next
	}
	return ErrTooManyPages
}

// PageParams returns the params of the request for the page at a cursor. They are nil for the first page.
func PageParams(cursor string) Object {
	if cursor == "" {
		return nil
	}
	return Object{{Name: "cursor", Value: Quote(cursor)}}
}
