package mcp

import (
	"bytes"
	"encoding/binary"
)

// This file skips JSON without validating or decoding it. Most bytes of a large result are only forwarded, and the client validates them.

// endsInEscape reports whether text, which begins inside a string and outside an escape, ends with an odd number of backslashes.
func endsInEscape(text []byte) bool {
	i := len(text)
	for i > 0 && text[i-1] == '\\' {
		i--
	}
	return (len(text)-i)%2 == 1
}

// closingQuote returns the offset of the quote that ends a string, or -1. from is inside the string and outside an escape.
func closingQuote(text []byte, from int) int {
	for i := from; ; {
		ahead := bytes.IndexByte(text[i:], '"')
		if ahead < 0 {
			return -1
		}
		if i += ahead; !endsInEscape(text[from:i]) {
			return i
		}
		const dense = 8 // one quote soon after another suggests JSON; in prose, searching for each is faster
		if i++; ahead <= dense {
			i = skipEscapedQuotes(text, i)
		}
	}
}

// skipEscapedQuotes skips bytes in which every quote follows exactly one backslash. text[i-1] is a quote. JSON inside a string has such a
// quote every few bytes, so comparing eight bytes at a time is several times faster than searching for each.
func skipEscapedQuotes(text []byte, i int) int {
	const (
		ones, high = 0x0101010101010101, 0x8080808080808080
		low        = high - ones
		maxRun     = 1 << 10 // then search again, which is faster if the quotes have become rare
	)
	others := uint64(high) // the high bit is set for each byte of the previous word that is not a backslash
	for run := text[i:min(len(text), i+maxRun)]; len(run) >= 8; run, i = run[8:], i+8 {
		word, previous := binary.LittleEndian.Uint64(run), others
		quotes, backslashes := word^'"'*ones, word^'\\'*ones
		others = backslashes&low + low | backslashes
		// The test for quotes may also flag a byte that follows one, which only ends the run early.
		if (quotes-ones)&^quotes&high&(others<<8|previous>>56|^(others<<16|previous>>48)) != 0 {
			break
		}
	}
	return i
}

// skipNested skips the content of objects and arrays, starting outside a string at the given depth. It stops before a closing bracket at
// the depth floor, before an opening bracket at MaxDepth, or at the end of text. If text ends inside a string, inString is true and next is
// where that string's content begins.
func skipNested(text []byte, i, depth, floor int) (next, nextDepth int, inString bool) {
	for ; i < len(text); i++ {
		switch text[i] {
		case '"':
			end := closingQuote(text, i+1)
			if end < 0 {
				return i + 1, depth, true
			}
			i = end
		case '{', '[':
			if depth >= MaxDepth {
				return i, depth, false
			}
			depth++
		case '}', ']':
			if depth == floor {
				return i, depth, false
			}
			depth--
		}
	}
	return i, depth, false
}
