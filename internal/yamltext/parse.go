package yamltext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"
	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// Limits for one document. The YAML parser takes quadratic time in the number of tokens.
const (
	maxTokens = 5000
	maxDepth  = 32
	maxValues = 10000 // the most values in one document, counted after expanding YAML aliases
)

// Parse returns the YAML or JSON documents in a file. Any error is an *Error.
func Parse(text []byte) ([]*Document, error) {
	if documents, err := parseJSON(text); err == nil {
		return documents, nil
	}
	// Normalize line breaks (YAML 1.2, section 5.4).
	text = bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
	var documents []*Document
	above := 0 // lines before the current document
	for part := range splitDocuments(text) {
		found, err := parsePart(part)
		if wrong, ok := errors.AsType[*Error](err); ok {
			wrong.Line += above
			return nil, wrong
		}
		for _, d := range found {
			d.lineOffset = above
			documents = append(documents, d)
		}
		above += bytes.Count(part, []byte("\n"))
	}
	return documents, nil
}

// splitDocuments splits a file into documents before parsing, because the parser takes quadratic time. A line that starts with --- always
// ends a document (YAML 1.2, section 9.1.2).
func splitDocuments(text []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for len(text) > 0 {
			end := len(text)
			if marker := nextDocument.FindIndex(text); marker != nil {
				end = marker[0] + 1
			}
			if !yield(text[:end]) {
				return
			}
			text = text[end:]
		}
	}
}

var nextDocument = regexp.MustCompile(`\n---(?:\s|$)`)

// parsePart parses one document. A file may mix JSON and YAML documents.
func parsePart(text []byte) ([]*Document, error) {
	documents, err := parseJSON(bytes.TrimPrefix(text, []byte("---")))
	if err == nil && len(documents) == 1 && documents[0].value.Kind() == '{' {
		return documents, nil
	}
	return parseYAML(text)
}

func parseYAML(text []byte) ([]*Document, error) {
	tokens := lexer.Tokenize(string(text))
	if err := checkBounds(tokens); err != nil {
		return nil, err
	}
	if !utf8.Valid(text) {
		if err := checkEncoding(tokens); err != nil {
			return nil, err
		}
	}
	parsed, err := parser.Parse(tokens, 0)
	if err != nil {
		return nil, syntaxError(string(text), err)
	}
	var documents []*Document
	for _, body := range parsed.Docs {
		if body.Body == nil {
			continue
		}
		document, err := fromYAML(body.Body)
		if err != nil {
			return nil, err
		}
		documents = append(documents, document)
	}
	return documents, nil
}

// parseJSON parses a sequence of JSON values. It takes linear time, so command output of any size can be read back.
func parseJSON(text []byte) ([]*Document, error) {
	var documents []*Document
	for in := jsontext.NewDecoder(bytes.NewReader(text)); ; {
		value, err := in.ReadValue()
		if errors.Is(err, io.EOF) && len(documents) > 0 {
			return documents, nil
		}
		if err != nil {
			return nil, err
		}
		begin := int(in.InputOffset()) - len(value)
		documents = append(documents, &Document{
			value:  value.Clone(),
			places: sync.OnceValue(func() map[string]Place { return findPlaces(text, begin) }),
		})
	}
}

// findPlaces maps each JSON pointer in the value at offset begin to its position.
func findPlaces(text []byte, begin int) map[string]Place {
	places := map[string]Place{}
	at, seen := Place{1, 1}, 0
	advance := func(to int) {
		for ; seen < to; seen++ {
			at.Column++
			if text[seen] == '\n' {
				at = Place{at.Line + 1, 1}
			}
		}
	}
	in := jsontext.NewDecoder(bytes.NewReader(text[begin:]))
	for next := begin; ; next = begin + int(in.InputOffset()) {
		advance(len(text) - len(bytes.TrimLeft(text[next:], " \t\r\n,:")))
		if _, err := in.ReadToken(); err != nil {
			return places
		}
		if pointer := string(in.StackPointer()); places[pointer] == (Place{}) {
			places[pointer] = at
		}
		if in.StackDepth() == 0 {
			return places
		}
	}
}

// checkBounds runs before the parser. It refuses documents that would take too long to parse, and unsupported features: tags, directives
// and complex keys.
func checkBounds(tokens token.Tokens) error {
	at := func(t *token.Token, format string, args ...any) error {
		return &Error{Place: Place{t.Position.Line, t.Position.Column}, Message: fmt.Sprintf(format, args...)}
	}
	flow := 0
	var columns []int // the columns of the open block collections, at most one per column
	line := 0
	for i, t := range tokens {
		switch t.Type {
		case token.TagType:
			return at(t, "tags are not supported: put the value in quotes")
		case token.DirectiveType:
			return at(t, "directives are not supported")
		case token.MappingKeyType:
			return at(t, "complex keys are not supported")
		case token.MappingStartType, token.SequenceStartType:
			flow++
		case token.MappingEndType, token.SequenceEndType:
			flow--
		}
		if t.Position.Line != line || t.Type == token.SequenceEntryType {
			line = t.Position.Line
			for len(columns) > 0 && columns[len(columns)-1] >= t.Position.Column {
				columns = columns[:len(columns)-1]
			}
			columns = append(columns, t.Position.Column)
		}
		switch {
		case i > maxTokens:
			return at(t, "the document is too large: split it")
		case flow > maxDepth || len(columns) > maxDepth:
			return at(t, "is nested more than %d deep", maxDepth)
		}
	}
	return nil
}

// checkEncoding reports the first token with invalid UTF-8, because a name with such bytes would silently match nothing. Comments are
// exempt.
func checkEncoding(tokens token.Tokens) error {
	for _, t := range tokens {
		if t.Type != token.CommentType && strings.ContainsRune(t.Value, utf8.RuneError) {
			return &Error{Place: Place{t.Position.Line, t.Position.Column}, Message: "has a character of another encoding: save the file as UTF-8"}
		}
	}
	return nil
}

func syntaxError(text string, err error) error {
	if copied := copyingMistake(text); copied != nil {
		return copied
	}
	if located, ok := errors.AsType[yaml.Error](err); ok && located.GetToken() != nil && located.GetToken().Position != nil {
		p := located.GetToken().Position
		return &Error{Place: Place{p.Line, p.Column}, Message: located.GetMessage()}
	}
	return &Error{Place: Place{1, 1}, Message: "is not valid YAML"}
}

// copyingMistake explains a syntax error by a typical copy-and-paste mistake: an invisible character, a code fence or a // comment. It
// returns nil if it finds none.
func copyingMistake(text string) error {
	number := 0
	for line := range strings.Lines(text) {
		number++
		at := func(i int, format string, args ...any) error {
			return &Error{Place: Place{number, 1 + utf8.RuneCountInString(line[:i])}, Message: fmt.Sprintf(format, args...)}
		}
		bare := strings.TrimLeft(line, " ")
		if i := strings.IndexFunc(line, func(r rune) bool {
			isOrdinarySpace := r == ' ' || r == '\n' || r == '\r' || r == '\t'
			return !isOrdinarySpace && (unicode.IsSpace(r) || unicode.Is(unicode.Cf, r))
		}); i >= 0 {
			r, _ := utf8.DecodeRuneInString(line[i:])
			return at(i, "has %U, an invisible character or unusual space: delete it and retype the line", r)
		}
		switch {
		case strings.HasPrefix(bare, "```"):
			return at(len(line)-len(bare), "``` is a Markdown code fence: delete this line")
		case strings.HasPrefix(bare, "//"):
			return at(len(line)-len(bare), "// does not start a comment in YAML: use #")
		}
	}
	return nil
}
