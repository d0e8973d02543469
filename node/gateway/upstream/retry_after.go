package upstream

import (
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// An upstream's Retry-After reaches the client as text. A model sees no headers, and the header would make some clients repeat a call.

// throttled adds to err the wait that a response's header asks for, if any.
func throttled(err error, header http.Header) error {
	if wait, _ := retry.After(header, time.Now()); wait > 0 {
		return pipeline.Throttled{Err: err, Wait: wait}
	}
	return err
}

// withWaitNotice adds that wait to an upstream's JSON-RPC error or failed result. A reply of an unexpected shape stays as it is.
func withWaitNotice(body []byte, header http.Header) []byte {
	wait, _ := retry.After(header, time.Now())
	if wait <= 0 {
		return body
	}
	reply, notice := mcp.ObjectOrEmpty(body), pipeline.WaitNotice(wait)
	failure := mcp.ObjectOrEmpty(reply.Get("error"))
	if message, ok := failure.Text("message"); ok {
		return reply.SetObject("error", failure.Set("message", mcp.Quote(message+"; "+notice))).JSON()
	}
	result := mcp.ObjectOrEmpty(reply.Get("result"))
	if content, err := mcp.ParseArray(result.Get("content")); err == nil {
		return reply.SetObject("result", result.Set("content", mcp.Array(append(content, pipeline.TextBlock(notice))))).JSON()
	}
	return body
}
