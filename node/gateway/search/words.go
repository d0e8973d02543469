package search

import (
	"slices"
	"strings"
	"unicode"

	"github.com/kljensen/snowball/english"
)

// maxText is how many bytes of a field or query are searched.
const maxText = 4 << 10

// stemmer caches stems by word, because the tools of one upstream share most of their words.
type stemmer map[string]string

// words returns the stems in a text or identifier, without English stop words. A camel-case word yields its parts and the whole, so that
// "GitHub" matches "github".
func (s stemmer) words(text string) (stems []string) {
	for whole := range strings.FieldsFuncSeq(text[:min(len(text), maxText)], separates) {
		parts := split(whole)
		if len(parts) > 1 {
			parts = append(parts, whole)
		}
		for _, part := range parts {
			stem, known := s[part]
			if word := strings.ToLower(part); !known && !isStopWord(word) {
				stem = english.Stem(word, true)
			}
			s[part] = stem
			if stem != "" {
				stems = append(stems, stem)
			}
		}
	}
	return stems
}

// isStopWord reports whether a word is too common to index. Stop words that distinguish tools are kept, as in "time off", "scale down" and
// "who is on call".
func isStopWord(word string) bool {
	return english.IsStopWord(word) && !slices.Contains([]string{"off", "out", "down", "who"}, word)
}

func separates(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r) }

// split splits getHTTPStatus into get, HTTP and Status. In scripts without spaces, each character becomes a part.
func split(word string) (parts []string) {
	runes, from := []rune(word), 0
	for i := 1; i < len(runes); i++ {
		before, r := runes[i-1], runes[i]
		// A capital before lowercase letters starts a word, unless only an s follows, as in URLs.
		afterAcronym := i+2 < len(runes) && unicode.IsLower(runes[i+1])
		isInitialCapital := unicode.IsUpper(r) && (unicode.IsLower(before) || afterAcronym)
		if isInitialCapital || unspaced(before) || unspaced(r) {
			parts, from = append(parts, string(runes[from:i])), i
		}
	}
	return append(parts, string(runes[from:]))
}

func unspaced(r rune) bool {
	return r > unicode.MaxLatin1 && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana)
}

// compounded splits the compound words in a name, such as "worklog", whose second half is in the synonym list. It returns the halves.
func compounded(name string) (halves string) {
	const shortest, longest = 3, 16
	for whole := range strings.FieldsFuncSeq(name[:min(len(name), maxText)], separates) {
		for _, word := range split(whole) {
			for i := shortest + 1; i <= len(word)-shortest && len(word) <= longest; i++ {
				if related()[english.Stem(word[i:], true)] != nil {
					halves += " " + word[:i] + " " + word[i:]
					break
				}
			}
		}
	}
	return halves
}

// joined returns the stem of each pair of adjacent words, so that "on call" matches "oncall".
func joined(text string) (pairs []string) {
	words := strings.FieldsFunc(text[:min(len(text), maxText)], separates)
	for i := 1; i < min(len(words), maxQueryWords); i++ {
		pairs = append(pairs, english.Stem(words[i-1]+words[i], true))
	}
	return pairs
}
