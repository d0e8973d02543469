package pipeline

import (
	"bytes"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Transcript holds the beginning of a tool's result, for an upstream that records calls. It is copied from the bytes that go to the caller,
// so every mask, redaction and check has been applied to it.
type Transcript struct {
	Tool string
	// OnlyFailure is set if the content is to be recorded only if the call fails.
	OnlyFailure bool
	// Arguments are those that the record of the outcome must carry, or nil.
	Arguments jsontext.Value
	// AreArgumentsMasked is set if a secret in Arguments has been masked.
	AreArgumentsMasked bool
	// Answers is the request whose reply is copied. On a resumed stream, that is not the request which is being served.
	Answers *Request
	// Limit is how many bytes of the result are needed.
	Limit int

	head          []byte // the beginning of the reply, unless that is about a task
	taskResult    jsontext.Value
	hasTaskFailed bool
}

// envelopeMargin is room for the members of a response that precede its result, apart from the id.
const envelopeMargin = 256

// add takes the next part of the reply. A nil *Transcript drops it.
func (t *Transcript) add(part []byte) {
	switch {
	case t == nil:
	case t.Answers.IsTaskRequest(): // the gateway has rewritten this reply, so it comes in one part
		reply := mcp.ObjectOrEmpty(part)
		if t.Answers.Is("tasks/result") {
			t.setTaskResult(reply)
		} else {
			t.SetTaskStatus(reply.Get("result"))
		}
	default:
		room := t.Limit + len(t.Answers.Message.ID) + envelopeMargin - len(t.head)
		t.head = append(t.head, part[:min(len(part), room)]...)
	}
}

// SetTaskStatus takes the result from the status of a task, if that has finished.
func (t *Transcript) SetTaskStatus(status jsontext.Value) {
	members := mcp.ObjectOrEmpty(status)
	if state, _ := members.Text("status"); state == "failed" && members.Get("error") == nil && members.Get("result") == nil {
		members = members.Set("error", status) // only its statusMessage says why
	}
	t.setTaskResult(members)
}

func (t *Transcript) setTaskResult(holder mcp.Object) {
	result := holder.Get("result")
	t.hasTaskFailed = string(mcp.ObjectOrEmpty(result).Get("isError")) == "true"
	if failure := holder.Get("error"); failure.Kind() == '{' {
		result = failure
		t.hasTaskFailed = true
	}
	t.taskResult = bytes.Clone(result[:min(len(result), t.Limit)])
}

// HasTaskFailed reports whether the result is that of a failed task. The request that fetches such a result is itself a success.
func (t *Transcript) HasTaskFailed() bool { return t.hasTaskFailed }

// Result returns the result or the JSON-RPC error, which may lack its end. It returns nil if the caller has got neither from the upstream.
func (t *Transcript) Result() jsontext.Value {
	if t.head == nil {
		return t.taskResult
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(t.head), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	_, err := d.ReadToken()
	for err == nil && d.PeekKind() == '"' {
		name, _ := d.ReadToken() // if the name is cut off, reading its value fails too
		if text := name.String(); (text != "result" && text != "error") || d.PeekKind() == 'n' {
			err = d.SkipValue()
			continue
		}
		rest := bytes.TrimLeft(t.head[d.InputOffset():], ": \t\r\n")
		if value, err := d.ReadValue(); err == nil {
			return value
		}
		return rest
	}
	return t.head // other members have filled the copy
}

// ErrorText returns the message of a JSON-RPC error, a failed task or a tool's result, as one line. If it finds none, it returns the JSON.
func ErrorText(result jsontext.Value) string {
	members := mcp.ObjectOrEmpty(result)
	var words []string
	add := func(holder mcp.Object, name string) {
		text, _ := holder.Text(name)
		words = append(words, strings.Fields(text)...)
	}
	add(members, "message")
	add(members, "statusMessage")
	for _, block := range mcp.ArrayOrEmpty(members.Get("content")) {
		add(mcp.ObjectOrEmpty(block), "text")
	}
	if len(words) == 0 {
		words = strings.Fields(string(result))
	}
	return strings.Join(words, " ")
}
