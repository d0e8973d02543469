package redaction

import (
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// shortEscapes is never modified.
var shortEscapes = [256]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// shortEscape returns the character for which a backslash and c stand, or 0.
func shortEscape(c byte) byte { return shortEscapes[c] }

const codeUnitSize = len(`\u0000`)

// codeUnit decodes the \u escape at the start of s.
func codeUnit(s string) (rune, bool) {
	if len(s) < codeUnitSize || s[:2] != `\u` {
		return 0, false
	}
	n, err := strconv.ParseUint(s[2:codeUnitSize], 16, 16)
	return rune(n), err == nil
}

// appendQuoted appends text, which must be valid UTF-8, as a JSON string in its shortest form (RFC 8785 section 3.2.2.2).
func appendQuoted[T string | []byte](dst []byte, text T) []byte {
	const hex = "0123456789abcdef"
	dst = append(slices.Grow(dst, len(text)+len(`""`)), '"')
	for at := 0; ; at++ {
		if dst, at = textscan.AppendEscapingQuotes(dst, text, at); at == len(text) {
			return append(dst, '"')
		}
		switch c := text[at]; c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\b', '\t', '\n', '\f', '\r':
			dst = append(dst, '\\', "btn fr"[c-'\b'])
		default:
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&0xf])
		}
	}
}

// escapes lists where each escape in a text ends, before and after decoding.
type escapes []struct{ original, decoded int32 }

// origin converts the offset of a character in the decoded text to its offset in the original.
func (e escapes) origin(at int) int {
	before := sort.Search(len(e), func(i int) bool { return int(e[i].decoded) > at })
	if before == 0 {
		return at
	}
	return at + int(e[before-1].original-e[before-1].decoded)
}

// moveToOrigin converts spans of the decoded text to spans of the original.
func (e escapes) moveToOrigin(spans []span) {
	for i := range spans {
		s := &spans[i]
		s.from, s.to = e.origin(s.from), e.origin(s.to)
	}
}

// unescape decodes one level of JSON escapes in free text. Other backslashes stay. If there is no escape, it returns nothing.
func unescape(text string) (decoded string, found escapes) {
	var out strings.Builder
	copied := 0
	for at := 0; ; {
		ahead := strings.IndexByte(text[at:], '\\')
		if ahead < 0 {
			break
		}
		at += ahead
		c, size := unescapeOne(text[at:])
		if size == 0 {
			at++
			continue
		}
		if found == nil {
			out.Grow(len(text))
			found = make(escapes, 0, strings.Count(text[at:], `\`))
		}
		out.WriteString(text[copied:at])
		out.WriteRune(c)
		at += size
		copied = at
		found = append(found, struct{ original, decoded int32 }{int32(at), int32(out.Len())})
	}
	if found != nil {
		out.WriteString(text[copied:])
	}
	return out.String(), found
}

// unescapeOne decodes the escape at the start of s, which is a backslash. size is 0 if that begins no escape.
func unescapeOne(s string) (c rune, size int) {
	if len(s) > 1 && shortEscape(s[1]) != 0 {
		return rune(shortEscape(s[1])), len(`\n`)
	}
	c, ok := codeUnit(s)
	if !ok {
		return 0, 0
	}
	if utf16.IsSurrogate(c) {
		if low, ok := codeUnit(s[codeUnitSize:]); ok {
			return utf16.DecodeRune(c, low), 2 * codeUnitSize
		}
	}
	return c, codeUnitSize
}

// endsInEscape reports whether text ends in such a code, or in a URL's escape of a punctuation mark.
func endsInEscape(text string) bool {
	if at := len(text) - len("%3A"); at >= 0 && text[at] == '%' && textscan.IsDigit(text[at+1]) {
		return true
	}
	code, ok := strings.CutSuffix(text, "m")
	if !ok {
		return false
	}
	before := strings.TrimRight(code, "0123456789")
	return before != "" && textscan.ColourCodeTailLength(before[len(before)-1], text[len(before):]) > 0
}
