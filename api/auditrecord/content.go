package auditrecord

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"
)

// MaxContent limits the bytes of Record.Arguments, and those of Record.Result.
const MaxContent = 16 << 10

// Content returns a copy of a JSON value for Record.Arguments or Record.Result. A value that is too long or incomplete becomes a string
// with its beginning and an ellipsis. The value must be redacted and masked already, because no rule would find half of a secret.
func Content(value []byte) json.RawMessage {
	if len(value) == 0 {
		return nil
	}
	if len(value) <= MaxContent {
		if line := jsontext.Value(bytes.Clone(value)); line.IsValid() && line.Compact() == nil {
			return json.RawMessage(line)
		}
	}
	beginning := value[:quotableLength(value, MaxContent-len(`"…"`))]
	quoted, _ := jsontext.AppendQuote(nil, string(beginning)+"…") // invalid UTF-8 becomes U+FFFD
	return quoted
}

// quotableLength returns how many bytes of text, in whole characters, fit into room bytes once they are escaped for a JSON string.
func quotableLength(text []byte, room int) (length int) {
	for length < len(text) {
		c, size := utf8.DecodeRune(text[length:])
		switch {
		case c == '"', c == '\\', c == '\n':
			room -= len(`\n`)
		case c < ' ':
			room -= len(`\u0000`)
		default:
			room -= utf8.RuneLen(c)
		}
		if room < 0 {
			break
		}
		length += size
	}
	return length
}

// IsCut reports whether Content has kept only the beginning of a value.
func IsCut(content json.RawMessage) bool { return bytes.HasSuffix(content, []byte(`…"`)) }

// ContentBytes returns the size of the record's arguments and result.
func (r Record) ContentBytes() int { return len(r.Arguments) + len(r.Result) }

// ContentPart is the arguments or the result of a call, formatted for a reader. Text is outside data, which may have invisible characters.
type ContentPart struct{ Title, Text string }

// ContentParts returns the record's arguments and result, as far as it has them.
func (r Record) ContentParts() (parts []ContentPart) {
	if len(r.Arguments) > 0 {
		parts = append(parts, formatContent("Arguments", r.Arguments))
	}
	if len(r.Result) > 0 {
		parts = append(parts, formatContent("Result", r.Result))
	}
	return parts
}

func formatContent(title string, content json.RawMessage) ContentPart {
	if IsCut(content) {
		var beginning string
		_ = json.Unmarshal(content, &beginning) // only a string ends in a quote
		return ContentPart{title + " (only the beginning)", beginning}
	}
	// Indentation grows quadratically with the depth, which callers and servers choose.
	const maxContainers = 1000
	text := jsontext.Value(bytes.Clone(content))
	if bytes.Count(text, []byte("{"))+bytes.Count(text, []byte("[")) <= maxContainers {
		_ = text.Format(jsontext.WithIndent("  ")) // after an error, the text is unchanged
	}
	return ContentPart{title, string(text)}
}
