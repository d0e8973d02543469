package redaction

import (
	"net/url"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// This file finds where an email address begins. RFC 5322 allows nearly any punctuation before the @, but in a text the characters
// = / ? & | and the like separate an address from its neighbours, and real addresses almost never contain them. A mask that followed the
// RFC would take a URL's path or a table's other cells with it.

// longestLocalPart is the length in bytes of the 64 characters that RFC 5321 section 4.5.3.1.1 allows, if each is percent-encoded.
const longestLocalPart = 64 * len("%2B")

// localPartBytes are the bytes that can occur in a local part, including its encoded and non-ASCII characters.
var localPartBytes = textscan.NewAlphabet(textscan.LettersAndDigits + "._+-'%=").WithNonASCII()

// localPartStart returns the start of the local part that ends at the offset at, or at if there is none. It does not look before the offset
// limit. after is the text that follows the address.
func localPartStart(text string, limit, at int, after string) int {
	end := limit + len(withoutGuestMark(text[limit:at]))
	if start := nameStart(text, max(limit, end-longestLocalPart), end, text[at] == '%', after); start < end {
		return start
	}
	return at
}

// withoutGuestMark removes the mark with which Microsoft Entra ends the name of a guest, as in kim_corp.example#EXT#@tenant.example.
func withoutGuestMark(text string) string {
	for _, mark := range [...]string{"#EXT#", "%23EXT%23"} {
		if at := len(text) - len(mark); at >= 0 && text[at] == mark[0] && strings.EqualFold(text[at:], mark) {
			return text[:at]
		}
	}
	return text
}

// nameStart is localPartStart without that mark. isEncoded is set if the @ is written as %40.
func nameStart(text string, limit, at int, isEncoded bool, after string) int {
	from := limit + localPartBytes.SkipBack(text[limit:], at-limit)
	start := at
	var previous, lastAlphanumeric rune
	for from += escapeTailLength(text[:from], text[from:at]); from < at; {
		c, size := rune(text[from]), 1
		if c == '%' || c >= utf8.RuneSelf {
			c, size = decodeCharacter(text[from:at])
		}
		var continues bool
		switch {
		case isAlphanumeric(c):
			if start == at || isWrittenWithoutSpaces(c) != isWrittenWithoutSpaces(lastAlphanumeric) {
				start = from
			}
			lastAlphanumeric = c
			continues = true
		case c == '.':
			continues = previous != '.'
		case c == '+': // whatever encodes the @ also encodes a plus sign, and writes a space as one
			continues = !isEncoded || size > 1
		case c == '\'':
			isInName := start < at && unicode.IsLetter(previous) && kindAt(text, from+size) == letter
			continues = isInName && !(isStringPrefix(text[start:from]) && strings.HasPrefix(after, "'"))
		case c == '=': // the address for bounces contains the recipient's, as in bounces+1-kim=corp.example@mail.example
			continues = start < at && strings.HasPrefix(text[start:], "bounce") && strings.ContainsAny(text[start:from], "+-")
		default:
			continues = c == '_' || c == '-'
		}
		if !continues {
			start = at
		}
		previous = c
		from += size
	}
	return start
}

// decodeCharacter returns the first character of text, which may be percent-encoded.
func decodeCharacter(text string) (c rune, size int) {
	const escapeSize = len("%C3")
	decoded := make([]byte, 0, utf8.UTFMax)
	for rest := text; len(rest) >= escapeSize && rest[0] == '%' && !utf8.FullRune(decoded); rest = rest[escapeSize:] {
		value, err := strconv.ParseUint(rest[1:escapeSize], 16, 8)
		if err != nil {
			break
		}
		decoded = append(decoded, byte(value))
	}
	if c, size = utf8.DecodeRune(decoded); c != utf8.RuneError {
		return c, size * escapeSize
	}
	return utf8.DecodeRuneInString(text)
}

// decodeAddress returns an address without the escapes that it has in a URL, so that it has one hash.
func decodeAddress(address string) string {
	if strings.IndexByte(address, '%') < 0 {
		return address
	}
	if decoded, err := url.PathUnescape(address); err == nil {
		return decoded
	}
	return address
}

// escapeTailLength returns how many bytes at the start of word belong to an escape that began before it, such as the n of \n.
func escapeTailLength(before, word string) int {
	if before == "" || word == "" {
		return 0
	}
	if before[len(before)-1] != '\\' {
		return textscan.ColourCodeTailLength(before[len(before)-1], word)
	}
	digits := textscan.HexChars.Skip(word, 1) - 1
	switch {
	case isInWindowsPath(before):
		return 0
	case shortEscape(word[0]) != 0:
		return 1
	case word[0] == 'u' && digits >= len("0000"):
		return len("u0000")
	case word[0] == 'x' && digits >= len("00"):
		return len("x00")
	}
	return 0
}

// isInWindowsPath reports whether the last word of text has a backslash before a capital, as in C:\Users, which is no escape.
func isInWindowsPath(text string) bool {
	const longestPath = 260
	text = text[max(0, len(text)-longestPath):]
	for i := len(text) - 1; i > 0 && text[i] > ' ' && text[i] != '"'; i-- {
		if text[i-1] == '\\' && textscan.IsCapital(text[i]) {
			return i == 1 || text[i-2] != '\\' // a doubled backslash is judged once it is decoded
		}
	}
	return false
}

// isStringPrefix reports whether a word can open a string in Python or SQL, as in b'text' or N'text'.
func isStringPrefix(word string) bool {
	return word == "N" || word == "E" || (len(word) <= len("rb") && strings.Trim(word, "bfru") == "")
}

// isWrittenWithoutSpaces reports whether a letter is Thai, Chinese, Japanese or Korean. Such words directly adjoin an address.
func isWrittenWithoutSpaces(c rune) bool {
	const firstThai, lastThai, firstEastAsian = 0x0e00, 0x0e7f, 0x2e80
	return c >= firstEastAsian || (firstThai <= c && c <= lastThai)
}
