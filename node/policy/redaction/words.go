package redaction

import (
	"encoding/binary"
	"math/bits"
)

// The searches in this file compare eight bytes at once, as a 64-bit word.
const (
	wordSize = 8
	eachByte = 0x0101010101010101
)

func wordAt[T string | []byte](text T, at int) uint64 {
	return binary.LittleEndian.Uint64([]byte(text[at : at+wordSize]))
}

// below flags the first byte of word that is less than limit, which is at most 128. It may wrongly flag later bytes, but no earlier ones.
func below(word, limit uint64) uint64 { return (word - limit*eachByte) &^ word & (0x80 * eachByte) }

// within is like below, for the count bytes from first on. first must be a multiple of a power of two that is at least count.
func within(word, first, count uint64) uint64 { return below(word^first*eachByte, count) }

func firstFlagged(flags uint64) int { return bits.TrailingZeros64(flags) / 8 }

// flagSpaces flags exactly the spaces and control characters in word.
func flagSpaces(word uint64) uint64 {
	const lowBits = 0x7f * eachByte
	return ^((word&lowBits + (0x7f-' ')*eachByte) | word | lowBits)
}

func lastFlagged(flags uint64) int { return (bits.Len64(flags) - 1) / 8 }

// isPlain reports whether a JSON string can contain c without an escape.
func isPlain(c byte) bool { return c >= ' ' && c != '"' && c != '\\' }

// flagNotPlain swaps the quote with the space, by flipping one bit, so that one comparison finds quotes and control characters.
func flagNotPlain(word uint64) uint64 {
	return below(word^('"'^' ')*eachByte, ' '+1) | within(word, '\\', 1)
}

// skipPlain returns the offset of the next byte that is not plain, or len(text).
func skipPlain(text string, at int) int {
	for ; at+wordSize <= len(text); at += wordSize {
		if flags := flagNotPlain(wordAt(text, at)); flags != 0 {
			return at + firstFlagged(flags)
		}
	}
	for at < len(text) && isPlain(text[at]) {
		at++
	}
	return at
}

// appendPlain is like skipPlain, and appends the skipped bytes to dst.
func appendPlain[T string | []byte](dst []byte, text T, at int) ([]byte, int) {
	for ; at+wordSize <= len(text); at += wordSize {
		word := wordAt(text, at)
		dst = binary.LittleEndian.AppendUint64(dst, word)
		if flags := flagNotPlain(word); flags != 0 {
			plain := firstFlagged(flags)
			return dst[:len(dst)-wordSize+plain], at + plain
		}
	}
	for ; at < len(text) && isPlain(text[at]); at++ {
		dst = append(dst, text[at])
	}
	return dst, at
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// nextDigit returns the offset of the next ASCII digit, or len(text).
func nextDigit(text string, at int) int {
	for ; at+wordSize <= len(text); at += wordSize {
		if flags := within(wordAt(text, at), '0', 10); flags != 0 {
			return at + firstFlagged(flags)
		}
	}
	for at < len(text) && !isDigit(text[at]) {
		at++
	}
	return at
}

// nextSign returns the offset of the next ':', '=' or '>', or len(text).
func nextSign(text string, at int) int {
	for ; at+wordSize <= len(text); at += wordSize {
		word := wordAt(text, at)
		// Setting one bit turns ':' into '>'.
		if flags := within(word|(':'^'>')*eachByte, '>', 1) | within(word, '=', 1); flags != 0 {
			return at + firstFlagged(flags)
		}
	}
	for at < len(text) && text[at] != ':' && text[at] != '=' && text[at] != '>' {
		at++
	}
	return at
}

func skipDigits(text string, at int) int {
	for at < len(text) && isDigit(text[at]) {
		at++
	}
	return at
}

// mayHaveClass reports whether text has a digit or an @, one of which every class needs, or a backslash, which may stand for one.
func mayHaveClass(text string) bool {
	at := 0
	for ; at+wordSize <= len(text); at += wordSize {
		if word := wordAt(text, at); within(word, '0', 10)|within(word, '@', 1)|within(word, '\\', 1) != 0 {
			return true
		}
	}
	for ; at < len(text); at++ {
		if c := text[at]; isDigit(c) || c == '@' || c == '\\' {
			return true
		}
	}
	return false
}
