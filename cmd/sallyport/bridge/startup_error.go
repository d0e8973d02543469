package bridge

import (
	"context"
	"io"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Explain replies to every request with an error that contains reason, until in or ctx ends. MCP clients show such errors to the user, but
// usually hide stderr.
func Explain(ctx context.Context, in io.Reader, out io.Writer, reason error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	to := &lineWriter{out: out, onError: stop}
	why := newFailure(codeNotConfigured, "%v; then start the client again", reason)
	// A read error is dropped, because there is no request to report it to.
	_ = readLines(ctx, in, func(line []byte, _ error) {
		if m, err := parseMessage(line); err == nil && m.Kind == mcp.Request {
			to.writeLine(why.response(m.ID))
		}
	})
}
