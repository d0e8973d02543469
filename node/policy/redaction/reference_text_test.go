package redaction_test

import (
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// maxEscapes is the maximum number of levels of JSON escaping that are undone when searching a text.
const maxEscapes = 3

// hidden is the word in the mask "[hidden]", which replaces the value of a redacted field.
const hidden = "hidden"

// reading is a text whose JSON escapes have been decoded zero or more times. It keeps each byte's original offset, so that a match in the
// decoded text can be redacted in the original.
type reading struct {
	text string
	// from[i] is the offset that byte i had before escapes were decoded, with one more entry for the end. It is nil if nothing was decoded.
	from []int
}

func (r reading) origin(at int) int {
	if r.from == nil {
		return at
	}
	return r.from[at]
}

// unescape resolves one level of JSON escapes. It returns false if there are none.
func (r reading) unescape() (reading, bool) {
	if strings.IndexByte(r.text, '\\') < 0 {
		return r, false
	}
	next := reading{from: make([]int, 0, len(r.text)+1)}
	var out strings.Builder
	for at := 0; at < len(r.text); {
		plain, size := unescapeOne(r.text[at:])
		for range len(plain) {
			next.from = append(next.from, r.origin(at))
		}
		out.WriteString(plain)
		at += size
	}
	next.from = append(next.from, r.origin(len(r.text)))
	next.text = out.String()
	return next, true
}

// unescapeOne decodes one JSON escape at the start of s. Any other byte is returned unchanged.
func unescapeOne(s string) (plain string, size int) {
	if s[0] != '\\' || len(s) < 2 {
		return s[:1], 1
	}
	switch s[1] {
	case '"', '\\', '/':
		return s[1:2], 2
	case 'b', 'f', 'n', 'r', 't':
		return string("\b\f\n\r\t"[strings.IndexByte("bfnrt", s[1])]), 2
	}
	c, ok := codeUnit(s)
	if !ok {
		return s[:1], 1
	}
	if utf16.IsSurrogate(c) {
		if low, ok := codeUnit(s[6:]); ok {
			return string(utf16.DecodeRune(c, low)), 12
		}
	}
	return string(c), 6
}

func codeUnit(s string) (rune, bool) {
	if len(s) < 6 || s[:2] != `\u` {
		return 0, false
	}
	n, err := strconv.ParseUint(s[2:6], 16, 16)
	return rune(n), err == nil
}

var codeBefore, codeAfter = regexp.MustCompile(`[\w.@()[:^ascii:]-]*$`), regexp.MustCompile(`^[\w.@()[:^ascii:]-]*`)

// plain removes Markdown's escapes, and replaces the dashes and spaces of Unicode. It returns false if there are none.
func (r reading) plain(dropsSoftHyphens bool) (reading, bool) {
	var next reading
	var out strings.Builder
	for at := 0; at < len(r.text); {
		plain, size := plainOne(r.text[:at], r.text[at:])
		if dropsSoftHyphens && strings.HasPrefix(r.text[at:], "\u00ad") {
			plain = ""
		}
		for i := range len(plain) {
			next.from = append(next.from, r.origin(at+i))
		}
		out.WriteString(plain)
		at += size
	}
	next.from = append(next.from, r.origin(len(r.text)))
	next.text = out.String()
	return next, next.text != r.text
}

// plainOne returns the plain form of the character or escape at the start of s.
func plainOne(before, s string) (plain string, size int) {
	c, size := utf8.DecodeRuneInString(s)
	after := s[size:]
	switch {
	case strings.HasPrefix(s, `\\`):
		return s[:2], 2
	case c == '\\' && after != "" && strings.Contains("!#$%&'()*+,-.:;<=>?@[]^_`{|}~", after[:1]):
		return after[:1], 2
	case strings.HasSuffix(before, " ") && strings.HasPrefix(after, " "):
		return s[:size], size
	case c == '\u2014', c == '\u2015':
		left, right := codeBefore.FindString(before[max(0, len(before)-64):]), codeAfter.FindString(after[:min(len(after), 64)])
		if left != "" && right != "" && strings.ContainsAny(left+right, "0123456789") && !strings.Contains(left+right, "@") {
			return "-", size
		}
	case c == '\u00ad' && strings.TrimRight(before, "0123456789") != before, c <= 0xffff && unicode.Is(unicode.Dash, c), c == '\u2043':
		return "-", size
	case strings.ContainsRune("\u00ad\u200b\u2060\ufeff", c), unicode.Is(unicode.Bidi_Control, c):
		return "", size
	case unicode.Is(unicode.Zs, c):
		return " ", size
	}
	return s[:size], size
}

// span is a byte range of a text that must be hidden.
type span struct {
	from, to int
	by       *rule
	label    string
	text     string // the matched text, with escapes decoded
}

// stricter reports whether the redaction rule a has a stricter action than the rule b, such as refusing a message
// instead of masking a value.
func stricter(a, b *rule) bool {
	return slices.Index(Actions(), a.Action) > slices.Index(Actions(), b.Action)
}

// place is the position of a text in a JSON document: a string value, a member name or a number.
type place int

const (
	inText place = iota
	inName
	inNumber
	inDocument // a string that holds JSON
)

// shouldHide reports whether a copy of a redacted value must be masked at this kind of position. A JSON key that is a plain word, or a
// short number, is left alone, because it probably equals the value by coincidence.
func (in place) shouldHide(value string) bool {
	switch in {
	case inName:
		return strings.ContainsFunc(value, func(c rune) bool { return c != '_' && !unicode.IsLetter(c) })
	case inNumber:
		return len(value) >= minEmbeddedBytes
	}
	return true
}

// hide returns text with all sensitive data redacted: matches of the built-in detectors and of custom patterns, and copies of the
// values of redacted fields.
func (p *pass) hide(text string, in place) (string, error) {
	var found []span
	r := reading{text: text}
	for range maxEscapes + 1 {
		found = p.find(found, r, in)
		if plain, isFormatted := r.plain(false); isFormatted && in != inDocument {
			found = p.find(found, plain, in)
			if other, _ := r.plain(true); other.text != plain.text {
				found = p.find(found, other, in)
			}
		}
		next, more := r.unescape()
		if !more {
			break
		}
		r = next
	}
	if len(found) == 0 {
		return text, nil
	}
	slices.SortStableFunc(found, func(a, b span) int { return a.from - b.from })
	var out strings.Builder
	at := 0
	for i := 0; i < len(found); {
		s := found[i]
		// Merge overlapping matches into one range, which is redacted by the strictest of their rules.
		for i++; i < len(found) && found[i].from < s.to; i++ {
			isSameValue := found[i].by == s.by && found[i].label == s.label && s.label != hidden && found[i].from == s.from && found[i].to >= s.to
			if stricter(found[i].by, s.by) || isSameValue {
				s.by = found[i].by
				s.label = found[i].label
				s.text = found[i].text
			}
			s.to = max(s.to, found[i].to)
		}
		instead, err := p.replacement(s.by, s.label, s.text)
		if err != nil {
			return "", err
		}
		out.WriteString(text[at:s.from])
		out.WriteString(instead)
		at = s.to
	}
	out.WriteString(text[at:])
	return out.String(), nil
}

func (p *pass) find(found []span, r reading, in place) []span {
	for _, rule := range p.rules.rules {
		for i := range rule.detectors {
			l := &rule.detectors[i]
			l.search(r.text, func(from, to int) {
				value := r.text[from:to]
				if decoded, err := url.PathUnescape(value); err == nil && l.name == "email" {
					value = decoded
				}
				found = append(found, span{r.origin(from), r.origin(to), rule, l.name, value})
			})
		}
	}
	p.values.find(r.text, func(from, to int, by *rule) {
		if in.shouldHide(r.text[from:to]) {
			found = append(found, span{r.origin(from), r.origin(to), by, hidden, r.text[from:to]})
		}
	})
	return found
}
