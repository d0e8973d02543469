package audit

import (
	"bytes"
	"slices"

	"github.com/go-json-experiment/json/jsontext"
)

// filler overwrites what a Copy may not hold, so that every line keeps its Position. JSON ignores a tab, and no record has one.
const filler = '\t'

// Withhold overwrites the arguments, results and refusals of the upstreams that mayLeave rejects. It overwrites a line that is no record
// wholly, because its upstream is unknown.
func (e Excerpt) Withhold(mayLeave func(upstream string) bool) {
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
func withholdContent(line []byte, mayLeave func(upstream string) bool) bool {
	in := jsontext.NewDecoder(bytes.NewBuffer(line), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if _, err := in.ReadToken(); err != nil {
		return false
	}
	var upstream string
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
	if !mayLeave(upstream) {
		for _, member := range content {
			fill(member)
		}
	}
	return true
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
