package redaction_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// detector finds one kind of sensitive data in a text, using either a built-in class such as "email" or a custom regular expression.
type detector struct {
	name   string
	search search
}

// search is a function that scans a text and passes the byte range of each match to the callback found.
type search = func(text string, found func(from, to int))

const maxPatternBytes = 512

func parsePattern(expression string) (search, error) {
	if len(expression) > maxPatternBytes {
		return nil, fmt.Errorf("the pattern has more than %d bytes", maxPatternBytes)
	}
	pattern, err := regexp.Compile(expression)
	if err != nil {
		return nil, fmt.Errorf("the pattern is not a regular expression (RE2): %s", strings.TrimPrefix(err.Error(), "error parsing regexp: "))
	}
	if pattern.MatchString("") {
		return nil, errors.New("the pattern matches the empty string: require at least one character")
	}
	return func(text string, found func(from, to int)) {
		for _, place := range pattern.FindAllStringIndex(text, -1) {
			if place[1] > place[0] {
				found(place[0], place[1])
			}
		}
	}, nil
}

type charKind int

const (
	other charKind = iota
	digit
	letter
)

func kindOf(c rune) charKind {
	switch {
	case '0' <= c && c <= '9':
		return digit
	case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', c >= utf8.RuneSelf && unicode.IsLetter(c):
		return letter
	}
	return other
}

// kindAt reports whether the character at the given byte offset is a letter, a digit or something else.
func kindAt(text string, at int) charKind {
	c := rune(text[at])
	if c >= utf8.RuneSelf {
		c, _ = utf8.DecodeRuneInString(text[at:])
	}
	return kindOf(c)
}

// insideRun reports whether the given byte offset lies between two digits or between two letters.
func insideRun(text string, at int) bool {
	if at <= 0 || at >= len(text) {
		return false
	}
	before := rune(text[at-1])
	if before >= utf8.RuneSelf {
		before, _ = utf8.DecodeLastRuneInString(text[:at])
	}
	k := kindAt(text, at)
	return k != other && k == kindOf(before)
}
