package redaction

import (
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// scanner reads and validates one JSON document (RFC 8259), whose text must be valid UTF-8. It rejects duplicate member names, because the
// next parser might pick the unredacted one. After a syntax error it is at the end of the text, so callers check only once, with finish.
type scanner struct {
	*scratch
	text string
	at   int
	// nesting is the number of strings that enclose the document. Only the message itself, at 0, may contain half a surrogate pair, as a
	// truncated string does.
	nesting int
	depth   int
	// isLenient also allows half a surrogate pair, and the NaN and Infinity that Python writes.
	isLenient bool
	// keepsLayout leaves white space and the spelling of unchanged strings as they are, when the document is rewritten.
	keepsLayout bool
	failed      bool
	failedAt    int
	// irregular is set by white space. A selector also sets it for a number that is searched in another spelling.
	irregular bool
}

// scratch holds the buffers for one message, which its scanners share.
type scratch struct {
	decoded   []byte
	names     []string           // a stack of the member names of the objects that are open
	rewritten [maxNesting][]byte // the rewritten JSON inside a string, by the nesting of that string
	// isUnformatted is set while none of the strings that have been read can have a dash or a space of Unicode.
	isUnformatted bool
}

// token is a JSON string.
type token struct {
	from, to int    // the offsets of the literal, with its quotes
	text     string // the decoded content
	// requote is set if appendQuoted might spell the string differently, and the scanner does not keep the layout.
	requote bool
}

// maxNesting is the maximum depth of JSON nested inside JSON strings that is parsed.
const maxNesting = 3

// nested returns a scanner for the content of a string. It returns false if that cannot be an object or array, or is nested too deeply.
func (s *scanner) nested(text string) (scanner, bool) {
	inner := scanner{scratch: s.scratch, text: text, nesting: s.nesting + 1}
	first := inner.peek()
	return inner, (first == '{' || first == '[') && s.nesting < maxNesting
}

// cannotBeJSON reports from the first byte that a string is no JSON object or array. It is much faster than nested.
func cannotBeJSON(text string) bool {
	return text == "" || (text[0] > ' ' && text[0] != '{' && text[0] != '[')
}

func (s *scanner) fail() {
	if !s.failed {
		s.failedAt = min(s.at, len(s.text))
	}
	s.failed = true
	s.at = len(s.text)
}

// finish reports whether the text was exactly one valid value.
func (s *scanner) finish() bool {
	s.peek()
	return !s.failed && s.at == len(s.text)
}

// peek skips white space and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.at < len(s.text); s.at++ {
		if c := s.text[s.at]; c > ' ' || (c != ' ' && c != '\n' && c != '\t' && c != '\r') {
			return c
		}
		s.irregular = true
	}
	return 0
}

func (s *scanner) expect(c byte) {
	if s.peek() == c {
		s.at++
	} else {
		s.fail()
	}
}

// member is the index that items reports for the members of an object.
const member = -1

// items reads an object or array. It calls read at the first byte of each value, which read must consume. The names that it returns are
// valid until the scanner reads on.
func (s *scanner) items(read func(name token, index int)) (names []string) {
	const few = 16 // up to this many names, searching a list is faster than a map
	var many map[string]bool
	closing := s.text[s.at] + 2 // in ASCII, '}' is '{'+2 and ']' is '['+2
	base := len(s.names)
	s.at++
	s.depth++
	for count := 0; !s.failed && s.peek() != closing; count++ {
		if count > 0 {
			s.expect(',')
		}
		name, index := token{}, count
		if closing == '}' {
			name, index = s.quoted(), member
			if count == few {
				many = map[string]bool{}
				for _, earlier := range s.names[base:] {
					many[earlier] = true
				}
			}
			if (count < few && slices.Contains(s.names[base:], name.text)) || (count >= few && many[name.text]) {
				s.fail()
			}
			s.names = append(s.names, name.text)
			if count >= few {
				many[name.text] = true
			}
			s.expect(':')
		}
		if s.peek() == 0 || s.depth > mcp.MaxDepth {
			s.fail()
			break
		}
		read(name, index)
	}
	s.expect(closing)
	s.depth--
	names, s.names = s.names[base:], s.names[:base]
	return names
}

// skip reads any value and returns its text.
func (s *scanner) skip() string {
	first := s.peek()
	from := s.at
	switch first {
	case '{', '[':
		s.items(func(token, int) { s.skip() })
	case '"':
		s.quoted()
	default:
		s.literal()
	}
	return s.text[from:s.at]
}

// literal reads true, false, null or a number, and returns the text of a number.
func (s *scanner) literal() (number string) {
	from := s.at
	if from < len(s.text) && !textscan.IsDigit(s.text[from]) && s.acceptNamedLiteral() {
		return ""
	}
	if s.accept('-'); !s.accept('0') {
		s.digits()
	}
	if s.accept('.') {
		s.digits()
	}
	if s.accept('e') || s.accept('E') {
		_ = s.accept('+') || s.accept('-')
		s.digits()
	}
	if s.failed {
		return ""
	}
	return s.text[from:s.at]
}

// namedLiterals are the literals that are not numbers. All but the first three are Python's. The list is never modified.
var namedLiterals = []string{"true", "false", "null", "NaN", "Infinity", "-Infinity"}

func (s *scanner) acceptNamedLiteral() bool {
	for i, word := range namedLiterals {
		if (i < 3 || s.isLenient) && strings.HasPrefix(s.text[s.at:], word) {
			s.at += len(word)
			return true
		}
	}
	return false
}

func (s *scanner) accept(c byte) bool {
	if s.at == len(s.text) || s.text[s.at] != c {
		return false
	}
	s.at++
	return true
}

// digits reads one or more digits.
func (s *scanner) digits() {
	from := s.at
	s.at = textscan.SkipDigits(s.text, from)
	if s.at == from {
		s.fail()
	}
}

// quoted reads a string. Unless that has escapes, the token's text is a part of the document and not a copy.
func (s *scanner) quoted() token {
	s.expect('"')
	text := s.text
	from := s.at
	at := textscan.SkipPlain(text, from)
	if at < len(text) && text[at] == '"' {
		s.at = at + 1
		return token{from: from - 1, to: s.at, text: text[from:at]}
	}
	s.decoded = slices.Grow(s.decoded[:0], len(text)-from)
	decoded := append(s.decoded, text[from:at]...)
	requote := false
	for at+1 < len(text) && text[at] == '\\' {
		c, size := rune(shortEscape(text[at+1])), len(`\n`)
		if c == 0 {
			if c, size = s.unicodeEscape(text[at:]); size == 0 {
				break
			}
		}
		decoded = utf8.AppendRune(decoded, c)
		requote = requote || c == '/' || size > len(`\n`)
		decoded, at = textscan.AppendUnescapingQuotes(decoded, text, at+size)
	}
	s.at = at
	if !s.accept('"') {
		s.fail()
		return token{from: s.at, to: s.at}
	}
	return token{from - 1, s.at, string(decoded), requote && !s.keepsLayout}
}

// unicodeEscape decodes the \u escape or the pair of them at the start of text. size is 0 if the escape is invalid.
func (s *scanner) unicodeEscape(text string) (c rune, size int) {
	c, ok := codeUnit(text)
	if !ok {
		return 0, 0
	}
	if !utf16.IsSurrogate(c) {
		s.noteEscaped(c)
		return c, codeUnitSize
	}
	low, _ := codeUnit(text[codeUnitSize:])
	if c = utf16.DecodeRune(c, low); c != utf8.RuneError {
		return c, 2 * codeUnitSize
	}
	if s.nesting > 0 && !s.isLenient {
		return 0, 0
	}
	return utf8.RuneError, codeUnitSize
}
