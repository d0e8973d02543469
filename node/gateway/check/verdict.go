package check

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"

	"github.com/go-json-experiment/json/jsontext"
)

// The decisions of a service.
const (
	allow = "allow"
	deny  = "deny"
	ask   = "ask"
)

// Limits on the strings that one response may hide.
const (
	maxHiddenStrings = 10_000
	maxHiddenBytes   = 256 << 10
)

var (
	errNoDecision    = errors.New(`the service's response is not a JSON object with "decision": "allow", "deny" or "ask"`)
	errInvalidHide   = errors.New(`"hide" in the service's response is not an array of strings`)
	errTooMuchHidden = fmt.Errorf("more than %d strings or %d KiB cannot be hidden", maxHiddenStrings, maxHiddenBytes>>10)
)

// verdict is a service's response, or the failure to get one.
type verdict struct {
	Decision string
	Reason   string
	Hide     []string
	failure  error
}

func (v verdict) String() string {
	switch {
	case v.failure != nil:
		return "error: " + printable(v.failure.Error())
	case len(v.Hide) > 0 && v.Decision != deny:
		return withReason(fmt.Sprintf("%s (hide %d)", v.Decision, len(v.Hide)), v.Reason)
	}
	return withReason(v.Decision, v.Reason)
}

// parseVerdict parses the response to a payload. A denial counts whatever follows it, because the reason often quotes the very text that
// was denied. Any other decision must be the only one in a valid JSON object. The error does not quote the response, which may repeat the
// payload.
func parseVerdict(text []byte, sent Payload) (v verdict, _ error) {
	in := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true))
	decisions := 0
	var memberErr error
	token, err := in.ReadToken()
	isObject := token.Kind() == '{'
	for isObject && err == nil {
		if token, err = in.ReadToken(); err != nil || token.Kind() == '}' {
			break
		}
		name := token.String()
		var value jsontext.Value
		value, err = in.ReadValue()
		switch {
		case name == "decision":
			decisions++
			if v.Decision != deny {
				v.Decision = unquote(value)
			}
		case name == "reason":
			v.Reason = unquote(value)
		case memberErr != nil, value.Kind() == 'n':
		case name == "hide" && v.Hide != nil:
			memberErr = errInvalidHide
		case name == "hide":
			v.Hide, memberErr = parseHide(value)
		case sent.isReplacedBy(name, value):
			memberErr = fmt.Errorf(`the service's response replaces %q, which a check cannot do: list the strings to mask in "hide"`, name)
		}
	}
	if v.Decision == deny {
		return v, nil
	}
	isComplete := err == nil && len(bytes.TrimSpace(text[in.InputOffset():])) == 0
	switch {
	case !isComplete, decisions != 1, v.Decision != allow && v.Decision != ask:
		return verdict{}, errNoDecision
	case errors.Is(memberErr, errTooMuchHidden): // a caller can cause this, so it must not count against the service's health
		return verdict{Decision: deny, Reason: memberErr.Error()}, nil
	case memberErr != nil:
		return verdict{}, memberErr
	}
	return v, nil
}

// parseHide reads one string at a time, so that it stops as soon as a list exceeds the limits.
func parseHide(list jsontext.Value) (texts []string, _ error) {
	in := jsontext.NewDecoder(bytes.NewBuffer(list), jsontext.AllowInvalidUTF8(true))
	if start, _ := in.ReadToken(); start.Kind() != '[' {
		return nil, errInvalidHide
	}
	size := 0
	for in.PeekKind() != ']' {
		value, err := in.ReadValue()
		if err != nil || value.Kind() != '"' {
			return nil, errInvalidHide
		}
		text := unquote(value)
		texts = append(texts, text)
		size += len(text)
		if len(texts) > maxHiddenStrings || size > maxHiddenBytes {
			return nil, errTooMuchHidden
		}
	}
	return texts, nil
}

// unquote replaces invalid UTF-8, and returns "" for a value that is not a string.
func unquote(value jsontext.Value) string {
	text, _ := jsontext.AppendUnquote(nil, value)
	return string(text)
}

// isReplacedBy reports whether a member of a response is a changed copy of the payload's arguments or result. The service then expects the
// gateway to forward that copy, so the original must not pass. A service that only echoes its request replaces nothing.
func (p Payload) isReplacedBy(name string, value jsontext.Value) bool {
	var original jsontext.Value
	switch name {
	case "arguments":
		original = p.Arguments
	case "result":
		original = p.Result
	}
	return original != nil && !isStatus(value) && !bytes.Equal(canonical(original), canonical(value))
}

var (
	statusWord = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,31}$`)
	// placeholder matches the words that services put in the place of a whole text.
	placeholder = regexp.MustCompile(`(?i)^(redacted|masked|hidden|removed|withheld)$`)
)

// isStatus reports whether a value is a service's own finding, as in "result": "clean". Arguments and results are objects, so a word, a
// number or a boolean cannot replace them. Any other string may be a cleaned text, and any array or object a cleaned part of the payload.
func isStatus(value jsontext.Value) bool {
	switch value.Kind() {
	case 't', 'f', '0':
		return true
	case '"':
		text := unquote(value)
		return statusWord.MatchString(text) && !placeholder.MatchString(text)
	}
	return false
}

func canonical(value jsontext.Value) jsontext.Value {
	copied := value.Clone()
	if copied.Canonicalize(jsontext.AllowInvalidUTF8(true)) != nil {
		return value
	}
	return copied
}
