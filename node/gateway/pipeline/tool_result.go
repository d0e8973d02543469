package pipeline

import (
	"math"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// TextContent returns the content of a tool result that consists of one text.
func TextContent(text string) jsontext.Value {
	return mcp.Array([]jsontext.Value{TextBlock(text)})
}

// TextBlock returns a text as one item of a tool result's content.
func TextBlock(text string) jsontext.Value {
	return mcp.Object{{Name: "type", Value: mcp.Quote("text")}, {Name: "text", Value: mcp.Quote(text)}}.JSON()
}

// ToolResult returns a tool result with a text for the model, and with the failure in _meta for programs. requestID is the id of the audit
// record, or "".
func (e *Error) ToolResult(text, requestID string) mcp.Object {
	failure := mcp.Object{{Name: "code", Value: jsontext.Value(strconv.Itoa(e.Code))}}
	if requestID != "" {
		failure = failure.Set("requestId", mcp.Quote(requestID))
	}
	if e.URL != "" {
		failure = failure.Set("url", mcp.Quote(e.URL))
	}
	if e.RetryAfter > 0 {
		failure = failure.Set("retryAfter", jsontext.Value(strconv.Itoa(int(math.Ceil(e.RetryAfter.Seconds())))))
	}
	if e.MayHaveRun {
		failure = failure.Set("mayHaveRun", jsontext.Value("true"))
	}
	return mcp.Object{{Name: "content", Value: TextContent(text)}}.SetObject("_meta", mcp.Object{}.SetObject(mcp.MetaError, failure))
}
