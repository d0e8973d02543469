package mcp

import (
	"slices"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

// This file rewrites a request around its arguments. A request stays in memory until its tool has finished, because it may have to be sent
// again. So its rewritten forms refer to large arguments instead of copying them: in a spliced body, the insert is always the arguments.

// minSpliced is the size, in bytes, below which arguments are cheaper to copy.
const minSpliced = 4 << 10

// SplicedRequest is like RequestBody, but refers to large arguments. If params is nil, the request has none.
func SplicedRequest(id jsontext.Value, method string, params Object) buffer.Spliced {
	switch {
	case params == nil:
		return buffer.Whole(RequestBody(id, method, nil))
	case len(params.Get("arguments")) < minSpliced:
		return buffer.Whole(RequestBody(id, method, params.JSON()))
	}
	return JoinRequest(Object{{Name: "jsonrpc", Value: Quote("2.0")}}.Set("id", id).Set("method", Quote(method)), params)
}

// SplitRequest returns the members of a request and those of its params, which are nil if it has none. JoinRequest reverses it.
func SplitRequest(body buffer.Spliced) (envelope, params Object, err error) {
	envelope, err = ParseObject(withoutArguments(body))
	if err != nil || envelope.Get("params") == nil {
		return envelope, nil, err
	}
	params, err = ParseObject(envelope.Get("params"))
	if err == nil && !body.IsWhole() {
		params = params.Set("arguments", body.Insert)
	}
	return envelope, params, err
}

// JoinRequest encodes a request from its members. Unless params is nil, it replaces the member of that name. It modifies envelope.
func JoinRequest(envelope, params Object) buffer.Spliced {
	arguments := params.Get("arguments")
	switch {
	case params == nil:
		return buffer.Whole(envelope.JSON())
	case len(arguments) < minSpliced:
		return buffer.Whole(envelope.Set("params", params.JSON()).JSON())
	}
	envelopeHead, envelopeTail := envelope.Set("params", jsontext.Value("{}")).around("params")
	paramsHead, paramsTail := params.around("arguments")
	return buffer.Spliced{Head: append(envelopeHead, paramsHead...), Insert: arguments, Tail: append(paramsTail, envelopeTail...)}
}

// around returns the JSON before and after the value of a member, which must exist.
func (o Object) around(name string) (head, tail []byte) {
	i := slices.IndexFunc(o, func(m Member) bool { return m.Name == name })
	head = append(slices.Clone(o[:i]), Member{Name: name}).JSON()
	tail = o[i+1:].JSON()[1:]
	if i < len(o)-1 {
		tail = slices.Insert(tail, 0, ',')
	}
	return head[:len(head)-1], tail
}

// withoutArguments returns the JSON of a body, with an empty object in the place of its insert.
func withoutArguments(body buffer.Spliced) []byte {
	if body.IsWhole() {
		return body.Head
	}
	return slices.Concat(body.Head, []byte("{}"), body.Tail)
}

// WithParams returns a client's request with other params, and its body. If the arguments are large and still m's own, both refer to them.
// All other bytes are parsed again.
func (m *Message) WithParams(params Object) (*Message, buffer.Spliced, error) {
	body := SplicedRequest(m.ID, m.Method, params)
	if body.IsWhole() || len(body.Insert) != len(m.Arguments) || &body.Insert[0] != &m.Arguments[0] {
		text := body.Bytes()
		changed, err := Parse(text)
		return changed, buffer.Whole(text), err
	}
	text := withoutArguments(body)
	changed, err := Parse(text)
	if err != nil {
		return nil, buffer.Spliced{}, err
	}
	changed.Arguments = m.Arguments
	changed.isSpliced = true
	return changed, buffer.Spliced{Head: text[:len(body.Head)], Insert: m.Arguments, Tail: text[len(text)-len(body.Tail):]}, nil
}

// WithID returns the body of a client's request under another id.
func (m *Message) WithID(id jsontext.Value) buffer.Spliced {
	if len(m.Arguments) < minSpliced {
		return buffer.Whole(RequestBody(id, m.Method, m.params))
	}
	return SplicedRequest(id, m.Method, m.ParamMembers())
}

// Params returns the whole params object, or nil if it is absent. ParamMembers avoids a copy of large arguments.
func (m *Message) Params() jsontext.Value {
	if m.isSpliced {
		return m.ParamMembers().JSON()
	}
	return m.params
}

// ParamMembers returns the members of the params of a message that Parse has accepted. It is nil only if the message has no params.
func (m *Message) ParamMembers() Object {
	members := ObjectOrEmpty(m.params)
	switch {
	case m.isSpliced:
		return members.Set("arguments", m.Arguments)
	case members == nil && m.params != nil:
		return Object{}
	}
	return members
}

// SetParams replaces the params object. It leaves the fields that were parsed from the earlier one as they are.
func (m *Message) SetParams(params jsontext.Value) {
	m.params = params
	m.isSpliced = false
}
