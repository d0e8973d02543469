package redaction

import (
	"math"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// Most messages have no formatting, and a search for it in each of their strings would add a fifth to the cost of redaction. So the pass
// that validates a message's UTF-8 also looks for the dashes and spaces of Unicode, and its strings are searched only if there are any.

// inspectUTF8 reports whether text is valid UTF-8, and whether it has a character that plainCharacter replaces.
func inspectUTF8(text string) (isValid, hasFormatting bool) {
	for at := skipCommon(text, 0); at < len(text); {
		c, size := utf8.DecodeRuneInString(text[at:])
		if c == utf8.RuneError && size == 1 {
			return false, true
		}
		if _, ok := plainCharacter(c, text[:at], text[at+size:]); ok {
			return utf8.ValidString(text[at:]), true
		}
		at = skipCommon(text, at+size)
	}
	return true, false
}

func hasUnicodeFormatting(text string) bool {
	_, hasFormatting := inspectUTF8(text)
	return hasFormatting
}

// noteEscaped records a character that a message spells as an escape, where inspectUTF8 has not seen it. An ASCII character can make a
// long dash beside it count.
func (s *scratch) noteEscaped(c rune) {
	if c < utf8.RuneSelf {
		s.isUnformatted = s.isUnformatted && !codeBytes.Has(byte(c))
	} else if _, ok := plainForms[c]; ok {
		s.isUnformatted = false
	}
}

// skipCommon skips ASCII and most other characters without decoding them. It stops at each malformed character, at each that may be
// formatting, and at a few others.
func skipCommon(text string, at int) int {
	const highBits, blockSize = 0x80 * textscan.EachByte, 4 * textscan.WordSize
	rest := text[at:]
	for len(rest) > textscan.WordSize {
		switch word := textscan.WordAt(rest, 0); {
		case common.startsWithThree(word):
			rest = rest[3:]
		case common.startsWithTwo(word):
			rest = rest[2:]
		case word&0x80 != 0:
			return len(text) - len(rest)
		case word&highBits != 0:
			rest = rest[textscan.FirstFlagged(word&highBits):]
		default:
			rest = rest[textscan.WordSize:]
			for len(rest) > blockSize &&
				(textscan.WordAt(rest, 0)|textscan.WordAt(rest, 8)|textscan.WordAt(rest, 16)|textscan.WordAt(rest, 24))&highBits == 0 {
				rest = rest[blockSize:]
			}
		}
	}
	at = len(text) - len(rest)
	for at < len(text) && text[at] < utf8.RuneSelf {
		at++
	}
	return at
}

// commonSet has a bit for each character of two bytes, and for each of three, that is well formed and not formatting. The last byte of a
// character selects the bit, and those before it the element.
type commonSet struct {
	ofTwo   [1 << 5]uint64
	ofThree [1 << 10]uint64
}

// common is never modified.
var common = func() (set commonSet) {
	const bits = 64
	elementOf := func(c rune) *uint64 {
		if utf8.RuneLen(c) == 2 {
			return &set.ofTwo[c/bits]
		}
		return &set.ofThree[c/bits]
	}
	for c := rune(utf8.RuneSelf); c <= math.MaxUint16; c += bits {
		if utf8.ValidRune(c) {
			*elementOf(c) = math.MaxUint64
		}
	}
	for c := range plainForms {
		*elementOf(c) &^= 1 << (c % bits)
	}
	return set
}()

// startsWithTwo reports whether a word starts with a character of the set that has two bytes: 110xxxxx 10xxxxxx.
func (s *commonSet) startsWithTwo(word uint64) bool {
	return word&0xc0e0 == 0x80c0 && s.ofTwo[word&0x1f]&(1<<(word>>8&0x3f)) != 0
}

// startsWithThree is the same for three bytes: 1110xxxx 10xxxxxx 10xxxxxx.
func (s *commonSet) startsWithThree(word uint64) bool {
	return word&0xc0c0f0 == 0x8080e0 && s.ofThree[(word&0x0f)<<6|word>>8&0x3f]&(1<<(word>>16&0x3f)) != 0
}
