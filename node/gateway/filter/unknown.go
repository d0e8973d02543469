package filter

import (
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// withoutUninspected removes the parts of a message that no redaction or check would look at, but that a client might read.
func (f *Filter) withoutUninspected(m Message) (Message, error) {
	parsed := *m.Parsed
	isChanged := m.Parsed.IsIrregular
	if result := f.trimResult(parsed.Result); result != nil {
		parsed.Result = result
		isChanged = true
	}
	if parsed.Method == "ping" && parsed.Params() != nil {
		parsed.SetParams(nil)
		isChanged = true
	}
	switch {
	case !isChanged:
		return m, nil
	case m.Outline == nil:
		return f.Parse(parsed.Encode())
	}
	// The outline would still give the rules the original result, so start again from the whole message.
	text := slices.Concat(m.Outline.Fill(m.Text)...)
	whole, err := mcp.ParseLenient(text)
	if err != nil {
		return Message{}, mcp.ErrReply
	}
	return f.withoutUninspected(Message{Parsed: whole, Text: text})
}

// trimResult returns a result without case variants of its members, and without a requestState that would reach the client unsealed. It
// returns nil if nothing has to be removed.
func (f *Filter) trimResult(result jsontext.Value) (trimmed jsontext.Value) {
	mayAsk := mcp.MayAskForInput(f.req.Method())
	if mayAsk || f.req.Is("tasks/result") || f.req.Is("completion/complete") { // an extension's result is data, in which any name may occur
		if trimmed = mcp.WithoutCaseVariants(result); trimmed != nil {
			result = trimmed
		}
	}
	members := mcp.ObjectOrEmpty(result)
	kind, _ := members.Text("resultType")
	if members.Get(mcp.MemberState) == nil || (mayAsk && f.FromModern && kind == "input_required") {
		return trimmed
	}
	return members.Set(mcp.MemberState, nil).JSON()
}

// WithheldRequest is the error for an upstream's request to the client that a redaction or a check withholds. The upstream waits for a
// response to it.
type WithheldRequest struct {
	ID  jsontext.Value
	Err error
}

func (e *WithheldRequest) Error() string { return e.Err.Error() }

// Unwrap returns the error of the redaction or the check.
func (e *WithheldRequest) Unwrap() error { return e.Err }

// Response returns the response that ends the upstream's wait.
func (e *WithheldRequest) Response() []byte {
	return mcp.ErrorBody(e.ID, mcp.CodeDenied, "the gateway withholds this request from the client", nil)
}
