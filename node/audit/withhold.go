package audit

import (
	"bytes"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

// filler overwrites what a Copy may not hold, so that every line keeps its Position. JSON ignores a tab, and no record has one.
const filler = '\t'

// firstRecordMark begins the overwritten part of a log's first record. The hash of that record can no longer show that none precedes it.
const firstRecordMark = string(filler) + " "

// Withhold overwrites the arguments, results and refusals of the records that mayLeave rejects. It overwrites a line that is no record
// wholly, because its upstream is unknown.
func (e Excerpt) Withhold(mayLeave func(upstream string, written time.Time) bool) {
	for line := range bytes.Lines(e.Lines) {
		isWhole := bytes.HasPrefix(line, []byte(`{"time":"`)) && looksWhole(line)
		switch {
		case isWhole && (!mayHaveContent(line) || withholdContent(line, mayLeave)):
			continue
		case IsTorn(line[:len(line)-1]):
			blankLine(line, tornMark)
		case len(line) > len("\n"):
			blankLine(line, lostMark)
		}
	}
}

func mayHaveContent(line []byte) bool {
	return bytes.Contains(line, []byte(`"arguments"`)) || bytes.Contains(line, []byte(`"result"`)) || bytes.Contains(line, []byte(`"refusal"`))
}

// withholdContent applies Withhold to one record. It returns false if the line cannot be parsed.
func withholdContent(line []byte, mayLeave func(upstream string, written time.Time) bool) bool {
	in := jsontext.NewDecoder(bytes.NewBuffer(line), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if _, err := in.ReadToken(); err != nil {
		return false
	}
	var node, upstream string
	var content [][]byte // each member with the comma before it
	for in.PeekKind() != '}' {
		start := in.InputOffset()
		token, err := in.ReadToken()
		if err != nil {
			return false
		}
		name := token.String()
		value, err := in.ReadValue()
		if err != nil {
			return false
		}
		if name == "node" {
			node = textAt(value[1:])
		}
		if name == "upstream" {
			upstream = textAt(value[1:])
		}
		if slices.Contains([]string{"arguments", "result", "refusal"}, name) {
			content = append(content, line[start:in.InputOffset()])
		}
	}
	if _, err := in.ReadToken(); err != nil || in.InputOffset() != int64(len(line)-len("\n")) {
		return false
	}
	if len(content) == 0 || mayLeave(upstream, timeOf(line)) {
		return true
	}
	isFirst := isFirstRecord(line[:len(line)-len("\n")], node)
	for _, member := range content {
		fill(member)
	}
	if isFirst {
		copy(content[0], firstRecordMark)
	}
	return true
}

// isFirstRecord reports whether a line is the first record that a node has ever written, with or without its content.
func isFirstRecord(line []byte, node string) bool {
	record, chain, ok := unlink(line)
	return ok && (firstChain(node).next(record) == chain || bytes.Contains(line, []byte(firstRecordMark)))
}

// blankLine overwrites a line, which is given with its newline, and ends it with a mark.
func blankLine(line []byte, mark string) {
	fill(line)
	copy(line[len(line)-len(mark+"\n"):], mark+"\n")
}

func fill(text []byte) {
	for i := range text {
		text[i] = filler
	}
}

// lacksContent reports whether Withhold has changed a line.
func lacksContent(line []byte) bool { return bytes.IndexByte(line, filler) >= 0 }
