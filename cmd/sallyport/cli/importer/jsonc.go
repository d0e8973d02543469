package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
)

// stripJSONComments replaces comments and trailing commas, which many editors allow, with spaces. All other bytes keep their offsets, so
// error positions match the file.
func stripJSONComments(content []byte) ([]byte, error) {
	plain := bytes.Clone(content)
	comma, depth := -1, 0 // comma is the offset of a possibly trailing comma, or -1
	value := false
	for i := 0; i < len(plain); {
		switch c := plain[i]; c {
		case ' ', '\t', '\r', '\n':
			i++
		case '/':
			end := commentEnd(plain, i)
			if end < 0 {
				return nil, fmt.Errorf("line %d: a stray / or an unterminated comment", lineOf(plain, i))
			}
			blank(plain[i:end])
			i = end
		case '"':
			comma, value = -1, true
			i = stringEnd(plain, i)
		case ',':
			if comma = -1; value {
				comma = i
			}
			value = false
			i++
		case '{', '[':
			comma, value = -1, false
			if depth++; depth > maxDepth {
				return nil, fmt.Errorf("line %d: nested more than %d deep", lineOf(plain, i), maxDepth)
			}
			i++
		case '}', ']':
			if comma >= 0 {
				plain[comma] = ' '
			}
			comma, value = -1, true
			depth--
			i++
		default:
			comma, value = -1, true
			i++
		}
	}
	return plain, nil
}

// commentEnd returns the offset after the comment that starts at i, or -1 if no complete comment starts there.
func commentEnd(text []byte, i int) int {
	switch {
	case bytes.HasPrefix(text[i:], []byte("//")):
		if n := bytes.IndexByte(text[i:], '\n'); n >= 0 {
			return i + n
		}
		return len(text)
	case bytes.HasPrefix(text[i:], []byte("/*")):
		if n := bytes.Index(text[i+2:], []byte("*/")); n >= 0 {
			return i + 2 + n + 2
		}
	}
	return -1
}

// stringEnd returns the offset after the closing quote of the string that starts at i, or len(text) if it is unterminated.
func stringEnd(text []byte, i int) int {
	for i++; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(text)
}

func blank(text []byte) {
	for i, c := range text {
		if c != '\n' && c != '\r' {
			text[i] = ' '
		}
	}
}

func lineOf(text []byte, offset int) int {
	return 1 + bytes.Count(text[:min(offset, len(text))], []byte("\n"))
}

// locate adds the line number to a JSON syntax error.
func locate(text []byte, err error) error {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("line %d: %w", lineOf(text, int(syntax.Offset)), err)
	}
	return err
}
