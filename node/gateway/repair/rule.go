package repair

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// A rule returns a value unchanged if clients accept it, and otherwise a repaired copy or an error. The error's text continues a sentence
// whose subject is the value.
type rule func(jsontext.Value) (jsontext.Value, error)

// field is the rule for one member of an object.
type field struct {
	name       string
	rule       rule
	isRequired bool
}

// optional describes a member that is removed if it cannot be repaired. Its value is never guessed: if the string "true" became a
// readOnlyHint, the client would trust a tool that the policies treat as destructive.
func optional(name string, r rule) field { return field{name: name, rule: r} }

// required describes a member without which its object is useless.
func required(name string, r rule) field { return field{name: name, rule: r, isRequired: true} }

var (
	errNotObject = errors.New("is not an object")
	errNotString = errors.New("is not a string")
	errInvalid   = errors.New("is invalid")
)

// object returns the rule for an object with the given fields.
func object(fields []field) rule {
	return func(v jsontext.Value) (jsontext.Value, error) {
		members, err := mcp.ParseObject(v)
		if err != nil {
			return nil, errNotObject
		}
		isChanged := false
		for _, f := range fields {
			value := members.Get(f.name)
			repaired, err := f.apply(value)
			if err != nil && f.isRequired {
				return nil, fmt.Errorf("its %s %w", f.name, err)
			}
			if !bytes.Equal(repaired, value) {
				members = members.Set(f.name, repaired)
				isChanged = true
			}
		}
		if !isChanged {
			return v, nil
		}
		return members.JSON(), nil
	}
}

var errMissing = errors.New("is missing")

func (f field) apply(value jsontext.Value) (jsontext.Value, error) {
	if value == nil {
		return nil, errMissing
	}
	return f.rule(value)
}

// listOf returns the rule for an array, which loses the elements that cannot be repaired.
func listOf(element rule) rule {
	return func(v jsontext.Value) (jsontext.Value, error) {
		values, err := mcp.ParseArray(v)
		if err != nil {
			return nil, errInvalid
		}
		kept, isChanged := values[:0], false
		for _, value := range values {
			repaired, err := element(value)
			if err == nil {
				kept = append(kept, repaired)
			}
			isChanged = isChanged || !bytes.Equal(repaired, value)
		}
		if !isChanged {
			return v, nil
		}
		return mcp.Array(kept), nil
	}
}

func keepIf(isValid bool, v jsontext.Value, otherwise error) (jsontext.Value, error) {
	if !isValid {
		return nil, otherwise
	}
	return v, nil
}

func aString(v jsontext.Value) (jsontext.Value, error) {
	return keepIf(v.Kind() == '"', v, errNotString)
}

func anObject(v jsontext.Value) (jsontext.Value, error) {
	return keepIf(v.Kind() == '{', v, errNotObject)
}

func aBoolean(v jsontext.Value) (jsontext.Value, error) {
	return keepIf(isBoolean(v.Kind()), v, errInvalid)
}

func anInteger(v jsontext.Value) (jsontext.Value, error) {
	_, err := strconv.ParseInt(string(v), 10, 64)
	return keepIf(err == nil, v, errInvalid)
}

func aFraction(v jsontext.Value) (jsontext.Value, error) {
	n, err := strconv.ParseFloat(string(v), 64)
	return keepIf(err == nil && n >= 0 && n <= 1, v, errInvalid)
}

// timeSyntax rules out the forms that time.Parse accepts although RFC 3339 does not, such as an hour of one digit.
var timeSyntax = regexp.MustCompile(`T\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]([01]\d|2[0-3]):[0-5]\d)$`)

func aTime(v jsontext.Value) (jsontext.Value, error) {
	text := textOf(v)
	_, err := time.Parse(time.RFC3339, text)
	return keepIf(err == nil && timeSyntax.MatchString(text), v, errInvalid)
}

func oneOf(allowed ...string) rule {
	return func(v jsontext.Value) (jsontext.Value, error) {
		return keepIf(slices.Contains(allowed, textOf(v)), v, errInvalid)
	}
}

func isBoolean(kind jsontext.Kind) bool { return kind == 't' || kind == 'f' }

// textOf returns the content of a JSON string, or "" for any other value.
func textOf(v jsontext.Value) string {
	text, err := jsontext.AppendUnquote(nil, v)
	if err != nil {
		return ""
	}
	return string(text)
}
