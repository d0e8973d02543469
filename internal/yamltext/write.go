package yamltext

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/goccy/go-yaml/lexer"
)

// Write converts JSON to YAML, quoting strings so that all YAML parsers read the same values.
func Write(out io.Writer, jsonText []byte) error {
	w := yamlWriter{in: jsontext.NewDecoder(bytes.NewReader(jsonText))}
	if err := w.value("", ""); err != nil {
		return fmt.Errorf("write the result as YAML: %w", err)
	}
	_, err := fmt.Fprintln(out, strings.TrimPrefix(w.out.String(), " "))
	return err
}

// WriteDocument is like Write, but guarantees that Parse can read the output. A document above Parse's YAML limit is written as JSON, which
// is also valid YAML.
func WriteDocument(out io.Writer, jsonText []byte) error {
	var text bytes.Buffer
	if err := Write(&text, jsonText); err != nil {
		return err
	}
	if text.Len() > maxTokens && len(lexer.Tokenize(text.String())) > maxTokens {
		indented := jsontext.Value(jsonText).Clone()
		if err := indented.Indent(jsontext.WithIndent("  ")); err != nil {
			return err
		}
		text = *bytes.NewBuffer(append(indented, '\n'))
	}
	_, err := text.WriteTo(out)
	return err
}

// yamlWriter streams JSON tokens as YAML.
type yamlWriter struct {
	in  *jsontext.Decoder
	out strings.Builder
}

// value writes the value that follows "KEY:" or "-". In a collection, first precedes the first entry, and a newline and indent precede the
// others.
func (w *yamlWriter) value(first, indent string) error {
	switch w.in.PeekKind() {
	case '{':
		return w.collection("{}", first, indent, func() error {
			key, err := w.in.ReadToken()
			if err != nil {
				return err
			}
			w.out.WriteString(yamlLine(key.String()) + ":")
			if w.in.PeekKind() == '[' {
				return w.value("\n"+indent, indent)
			}
			return w.value("\n"+indent+"  ", indent+"  ")
		})
	case '[':
		return w.collection("[]", first, indent, func() error {
			w.out.WriteString("-")
			return w.value(" ", indent+"  ")
		})
	default:
		scalar, err := w.in.ReadToken()
		if err != nil {
			return err
		}
		text := scalar.String()
		if scalar.Kind() == '"' {
			text = yamlText(text, indent)
		}
		w.out.WriteString(" " + text)
		return nil
	}
}

func (w *yamlWriter) collection(empty, first, indent string, entry func() error) error {
	if _, err := w.in.ReadToken(); err != nil {
		return err
	}
	if end := w.in.PeekKind(); end == '}' || end == ']' {
		w.out.WriteString(" " + empty)
	}
	for before := first; ; before = "\n" + indent {
		if end := w.in.PeekKind(); end == '}' || end == ']' {
			_, err := w.in.ReadToken()
			return err
		}
		w.out.WriteString(before)
		if err := entry(); err != nil {
			return err
		}
	}
}

// yamlText writes a multi-line string as a readable block scalar. It quotes strings with leading or trailing white space, on which parsers
// differ.
func yamlText(text, indent string) string {
	body, ended := strings.CutSuffix(text, "\n")
	if !strings.Contains(text, "\n") || body == "" || strings.TrimSpace(body) != body || strings.ContainsFunc(text, needsEscape) {
		return yamlLine(text)
	}
	header := "|-"
	if ended {
		header = "|"
	}
	lines := strings.Split(body, "\n")
	for i, line := range lines {
		if line != "" {
			lines[i] = indent + line
		}
	}
	return header + "\n" + strings.Join(lines, "\n")
}

var (
	// yamlPlain matches strings that need no quotes: they start like a word, path or duration, and contain no character that is special to any
	// parser.
	yamlPlain = regexp.MustCompile(`^(?:[\pL_/$(]|[0-9]+(?:ms|[smh])(?:$|[0-9]))[\pL\pM\pN _/$().,:;=+*@?&"'-]*$`)
	yamlWords = regexp.MustCompile(`^(?i:null|true|false|yes|no|on|off|y|n)$`)
)

// yamlLine writes a string on one line, quoted if necessary. Go's escape sequences are also valid in YAML.
func yamlLine(text string) string {
	key := strings.Contains(text+" ", ": ")
	if key || strings.HasSuffix(text, " ") || yamlWords.MatchString(text) || !yamlPlain.MatchString(text) {
		return strconv.QuoteToGraphic(text)
	}
	return text
}

func needsEscape(r rune) bool { return !unicode.IsGraphic(r) && r != '\n' && r != '\t' }
