package textscan

import (
	"encoding/binary"
	"math/bits"
)

// The searches in this file compare eight bytes at once, as a 64-bit word.
const (
	WordSize = 8
	EachByte = 0x0101010101010101
)

func WordAt[T string | []byte](text T, at int) uint64 {
	return binary.LittleEndian.Uint64([]byte(text[at : at+WordSize]))
}

// below flags the first byte of word that is less than limit, which is at most 128. It may wrongly flag later bytes, but no earlier ones.
func below(word, limit uint64) uint64 { return (word - limit*EachByte) &^ word & (0x80 * EachByte) }

// within is like below, for the count bytes from first on. first must be a multiple of a power of two that is at least count.
func within(word, first, count uint64) uint64 { return below(word^first*EachByte, count) }

func FirstFlagged(flags uint64) int { return bits.TrailingZeros64(flags) / 8 }

// flagSpaces flags exactly the spaces and control characters in word.
func flagSpaces(word uint64) uint64 {
	const lowBits = 0x7f * EachByte
	return ^((word&lowBits + (0x7f-' ')*EachByte) | word | lowBits)
}

func lastFlagged(flags uint64) int { return (bits.Len64(flags) - 1) / 8 }

// isPlain reports whether a JSON string can contain c without an escape.
func isPlain(c byte) bool { return c >= ' ' && c != '"' && c != '\\' }

// flagNotPlain swaps the quote with the space, by flipping one bit, so that one comparison finds quotes and control characters.
func flagNotPlain(word uint64) uint64 {
	return below(word^('"'^' ')*EachByte, ' '+1) | within(word, '\\', 1)
}

// SkipPlain returns the offset of the next byte that is not plain, or len(text).
func SkipPlain(text string, at int) int {
	for ; at+WordSize <= len(text); at += WordSize {
		if flags := flagNotPlain(WordAt(text, at)); flags != 0 {
			return at + FirstFlagged(flags)
		}
	}
	for at < len(text) && isPlain(text[at]) {
		at++
	}
	return at
}

// JSON inside a string has a quote in every ten bytes. The next two functions handle those without leaving their loops.

// AppendEscapingQuotes is like SkipPlain, and appends the skipped bytes to dst. It also skips most quotes, and escapes them.
func AppendEscapingQuotes[T string | []byte](dst []byte, text T, at int) ([]byte, int) {
	for at+WordSize <= len(text) {
		word := WordAt(text, at)
		dst = binary.LittleEndian.AppendUint64(dst, word)
		flags := flagNotPlain(word)
		if flags == 0 {
			at += WordSize
			continue
		}
		plain := FirstFlagged(flags)
		dst, at = dst[:len(dst)-WordSize+plain], at+plain
		if text[at] != '"' {
			return dst, at
		}
		dst, at = append(dst, `\"`...), at+1
	}
	return appendPlainBytes(dst, text, at)
}

// AppendUnescapingQuotes is the reverse: it also skips most escaped quotes, and decodes them.
func AppendUnescapingQuotes(dst []byte, text string, at int) ([]byte, int) {
	for at+WordSize < len(text) {
		word := WordAt(text, at)
		dst = binary.LittleEndian.AppendUint64(dst, word)
		flags := flagNotPlain(word)
		if flags == 0 {
			at += WordSize
			continue
		}
		plain := FirstFlagged(flags)
		dst, at = dst[:len(dst)-WordSize+plain], at+plain
		if text[at:at+len(`\"`)] != `\"` {
			return dst, at
		}
		dst, at = append(dst, '"'), at+len(`\"`)
	}
	return appendPlainBytes(dst, text, at)
}

func appendPlainBytes[T string | []byte](dst []byte, text T, at int) ([]byte, int) {
	for ; at < len(text) && isPlain(text[at]); at++ {
		dst = append(dst, text[at])
	}
	return dst, at
}

func IsDigit(c byte) bool { return '0' <= c && c <= '9' }

// NextDigit returns the offset of the next ASCII digit, or len(text).
func NextDigit(text string, at int) int {
	for ; at+WordSize <= len(text); at += WordSize {
		if flags := within(WordAt(text, at), '0', 10); flags != 0 {
			return at + FirstFlagged(flags)
		}
	}
	for at < len(text) && !IsDigit(text[at]) {
		at++
	}
	return at
}

// NextSign returns the offset of the next ':', '=' or '>', or len(text).
func NextSign(text string, at int) int {
	for ; at+WordSize <= len(text); at += WordSize {
		word := WordAt(text, at)
		// Setting one bit turns ':' into '>'.
		if flags := within(word|(':'^'>')*EachByte, '>', 1) | within(word, '=', 1); flags != 0 {
			return at + FirstFlagged(flags)
		}
	}
	for at < len(text) && text[at] != ':' && text[at] != '=' && text[at] != '>' {
		at++
	}
	return at
}

func SkipDigits(text string, at int) int {
	for at < len(text) && IsDigit(text[at]) {
		at++
	}
	return at
}

// HasDigitOrAt reports whether text has a digit or an @. An escape that stands for one has digits too.
func HasDigitOrAt(text string) bool {
	if len(text) < WordSize {
		for i := range len(text) {
			if IsDigit(text[i]) || text[i] == '@' {
				return true
			}
		}
		return false
	}
	flag := func(word uint64) uint64 { return within(word, '0', 10) | within(word, '@', 1) }
	for at := 0; at+WordSize < len(text); at += WordSize {
		if flag(WordAt(text, at)) != 0 {
			return true
		}
	}
	return flag(WordAt(text, len(text)-WordSize)) != 0
}
