package repair

import (
	"bytes"
	"errors"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"
)

// maxDepth is how deep an entry may be nested. Rust's serde_json stops at 128 levels, some of which the response around the entry takes.
const maxDepth = 120

var errNotJSONObject = errors.New("its definition is not a valid JSON object")

// decodable returns an entry in a form that the JSON parsers of all clients can decode.
func decodable(text jsontext.Value) (jsontext.Value, error) {
	if text.Kind() != '{' {
		return nil, errNotJSONObject
	}
	// A server that shortens a description can cut a character in two, which the parsers of the Python and Rust SDKs refuse. Formatting puts
	// U+FFFD in its place.
	if !text.IsValid() {
		text = text.Clone()
		if text.Format(jsontext.AllowInvalidUTF8(true)) != nil {
			return nil, errNotJSONObject
		}
	}
	decoder := jsontext.NewDecoder(bytes.NewBuffer(text))
	for {
		token, err := decoder.ReadToken()
		switch {
		case err != nil:
			return nil, errNotJSONObject
		case decoder.StackDepth() == 0:
			return text, nil
		case decoder.StackDepth() > maxDepth:
			return nil, errors.New("its definition is nested too deeply")
		case token.Kind() == '0':
			if _, err := strconv.ParseFloat(token.String(), 64); err != nil {
				return nil, errors.New("its definition has a number that is too large")
			}
		}
	}
}
