package redaction

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// This file finds secrets that are one level below their names. Many APIs list variables as {"name": "DB_PASSWORD", "value": ...},
// Terraform writes {"db_password": {"value": ...}}, and Go writes a header as {"X-Api-Key": [...]}.

func isValueOfPair(name string) bool { return name == "value" || name == "Value" }

func isLabelOfPair(name string) bool {
	return name == "name" || name == "Name" || name == "key" || name == "Key"
}

// labelBefore returns the name for which the word "value" at the offset at stands in free text. isNested is set if that is the name of
// the enclosing object, and not the first half of a pair.
func labelBefore(text string, at int) (name string, isNested bool) {
	const mostSiblings = 2 // Terraform writes "sensitive" and "type" first
	for range mostSiblings + 1 {
		before, opensObject := strings.CutSuffix(text[:endOfPreviousWord(text, at)], "{")
		if from, to, ok := nameBeforeSign(text, len(before)); ok {
			return text[from:to], true
		}
		from, to := nameBefore(text, len(before))
		if word := text[from:to]; word != "true" && word != "false" && word != "string" {
			return word, opensObject
		}
		var isSibling bool
		if at, _, isSibling = nameBeforeSign(text, len(strings.TrimSuffix(text[:from], `"`))); !isSibling {
			break
		}
	}
	return "", false
}

// nameBeforeSign returns the name in the "name:" or "name =" that precedes the offset at.
func nameBeforeSign(text string, at int) (from, to int, ok bool) {
	sign := textscan.Blanks.SkipBack(text, at) - 1
	if sign < 0 || (text[sign] != ':' && text[sign] != '=') {
		return 0, 0, false
	}
	from, to = nameBefore(text, sign)
	return from, to, true
}

// endOfPreviousWord skips back from the offset at over quotes, commas, white space and the line's margin.
func endOfPreviousWord(text string, at int) int {
	at = len(strings.TrimSuffix(text[:at], `"`))
	if margin, ok := marginBefore(text, at); ok {
		at -= len(margin)
	}
	return len(strings.TrimRight(text[:at], "\"', \t\r\n"))
}

// firstElement reads the first value of a list that begins at the offset at. It returns an empty match if that is no secret.
func (a assignment) firstElement(at int) match {
	from := textscan.WhiteSpace.Skip(a.text, at+len("["))
	var m match
	switch {
	case from == len(a.text):
		return match{}
	case isQuote(a.text[from]):
		m = a.quotedValue(from)
	case at == a.sign+1 && (a.kind == keyKind || a.kind == headerKind): // Go prints a header as X-Api-Key:[VALUE]
		m = a.literal(from, textscan.TokenChars.Skip(a.text, from+schemeLength(a.text[from:])))
	}
	if isMessage(a.text[m.from:m.to]) {
		return match{}
	}
	return m
}

// isMessage reports whether an element of a list is a word or a sentence. APIs report validation errors as {"password": ["is too short"]}.
func isMessage(element string) bool {
	return strings.Contains(element, " ") || isPlainWord(element)
}
