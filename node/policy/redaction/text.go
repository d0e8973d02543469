package redaction

import (
	"slices"
	"strings"
	"unicode"
)

// maxEscapes is the maximum number of levels of JSON escaping that are undone when searching a text.
const maxEscapes = 3

// hidden is the label in the mask of a value that a rule has selected by JSONPath.
const hidden = "hidden"

// span is a byte range of a text that must be hidden.
type span struct {
	from, to int
	by       *rule
	label    string
	text     string // the matched text, with escapes decoded
}

// isBetterReadingOf reports whether s is the value of an earlier span again, found with more of its escapes decoded. Hashing that reading
// gives a value one hash, however it is escaped.
func (s span) isBetterReadingOf(earlier span) bool {
	return s.by == earlier.by && s.label == earlier.label && s.label != hidden && s.from == earlier.from && s.to >= earlier.to
}

// stopAtEndOfString shortens a span that was found with the escapes of text decoded. There, a value seems to run to the end of its line,
// although a quote without an escape has closed the string that contains it.
func (s *span) stopAtEndOfString(text string) {
	for at := s.from + 1; at < s.to; at++ {
		if text[at] == '"' && text[at-1] != '\\' {
			s.to = at
			s.text, _, _ = strings.Cut(s.text, `"`)
			return
		}
	}
}

// place is the position of a text in a JSON document: a string value, a member name or a number.
type place int

const (
	inText place = iota
	inName
	inNumber
	inDocument // a string that holds JSON, whose names and values have been searched one by one
)

// shouldHide reports whether to hide another occurrence of a value that is hidden elsewhere in the message. A plain word used as a member
// name, or a short number, is probably a coincidence.
func (in place) shouldHide(value string) bool {
	switch in {
	case inName:
		return strings.ContainsFunc(value, func(c rune) bool { return c != '_' && !unicode.IsLetter(c) })
	case inNumber:
		return len(value) >= minEmbeddedBytes
	}
	return true
}

// hide redacts in text the matches of built-in data classes and custom patterns, and the values that are hidden elsewhere in the message.
func (p *pass) hide(text string, in place) string {
	if !p.mayHide(text, in) {
		return text
	}
	p.spans = p.spans[:0]
	if p.find(text, in, maxEscapes); len(p.spans) == 0 {
		return text
	}
	return p.replaceSpans(text)
}

// mayHide rules out most texts that hide returns unchanged.
func (p *pass) mayHide(text string, in place) bool {
	return (p.values != nil && len(text) >= p.values.window) || p.rules.mayDetect(text, in)
}

// replaceSpans returns text with replacements for p.spans.
func (p *pass) replaceSpans(text string) string {
	found := p.spans
	if s := &found[0]; len(found) == 1 && s.from == 0 && s.to == len(text) { // the usual case in records
		return p.replacement(s.by, s.label, s.text)
	}
	slices.SortStableFunc(found, func(a, b span) int { return a.from - b.from })
	var out strings.Builder
	out.Grow(len(text))
	at := 0
	for i := 0; i < len(found); {
		s := found[i]
		for i++; i < len(found) && found[i].from < s.to; i++ { // merge overlapping spans, using the stricter rule
			if found[i].by.strictness > s.by.strictness || found[i].isBetterReadingOf(s) {
				s.by = found[i].by
				s.label = found[i].label
				s.text = found[i].text
			}
			s.to = max(s.to, found[i].to)
		}
		out.WriteString(text[at:s.from])
		out.WriteString(p.replacement(s.by, s.label, s.text))
		at = s.to
	}
	out.WriteString(text[at:])
	return out.String()
}

// find adds to p.spans the matches in text, and those that appear when its formatting is removed, or up to levels of escapes are decoded.
func (p *pass) find(text string, in place, levels int) {
	p.search(text, in)
	hasBackslash := strings.IndexByte(text, '\\') >= 0
	wasInspected := levels == maxEscapes && p.buffers != nil && p.buffers.isUnformatted
	isFormatted := in != inDocument && // a document's formatting is inside its strings, and those have been searched
		((hasBackslash && hasMarkdownEscape(text)) || (!wasInspected && hasUnicodeFormatting(text)))
	if isFormatted {
		for plain, formatting := range plainReadings(text) {
			first := len(p.spans)
			p.search(plain, in)
			formatting.moveToOrigin(p.spans[first:])
		}
	}
	if levels == 0 || !hasBackslash {
		return
	}
	if decoded, escapes := unescape(text); escapes != nil {
		first := len(p.spans)
		p.find(decoded, in, levels-1)
		escapes.moveToOrigin(p.spans[first:])
		for i := first; i < len(p.spans); i++ {
			if s := &p.spans[i]; s.label == ClassSecret {
				s.stopAtEndOfString(text)
			}
		}
	}
}

// search adds to p.spans the matches in text as it is written.
func (p *pass) search(text string, in place) {
	add := func(from, to int, by *rule, label, value string) {
		if p.spend(to - from) {
			p.spans = append(p.spans, span{from, to, by, label, value})
		}
	}
	for _, rule := range p.rules.rules {
		for i := range rule.detectors {
			d := &rule.detectors[i]
			if d.readsSyntax && in == inDocument {
				continue
			}
			p.matches = d.search(p.matches[:0], text)
			for _, m := range p.matches {
				value := text[m.from:m.to]
				if d.decodesURLs {
					value = decodeAddress(value)
				}
				add(m.from, m.to, rule, d.name, value)
			}
		}
	}
	if p.values != nil && len(text) >= p.values.window {
		p.values.find(text, func(from, to int, by *rule) {
			if in.shouldHide(text[from:to]) {
				add(from, to, by, hidden, text[from:to])
			}
		})
	}
}
