package redaction

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// detector is a named search for data by its format: a built-in class or a custom pattern.
type detector struct {
	name   string
	search search
	// readsSyntax is set if the search interprets quotes and colons. It would misread those of a JSON document, so it skips inDocument.
	readsSyntax bool
	// decodesURLs is set if the search also finds values that are percent-encoded.
	decodesURLs bool
	// staysInTokens is set if the search finds nothing in a JSON document that it does not find in one of its strings or numbers.
	staysInTokens bool
}

// search appends the matches in text to found.
type search func(found []match, text string) []match

type match struct{ from, to int }

const maxPatternBytes = 512

// CheckPattern returns an error if expression is not usable as a redaction pattern.
func CheckPattern(expression string) error {
	_, err := parsePattern(expression)
	return err
}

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
	return func(found []match, text string) []match {
		places := pattern.FindAllStringIndex(text, maxCostlyBytes)
		if len(places) == maxCostlyBytes {
			// The rest of the text was not searched. Matching all of it exceeds the budget, which withholds the message.
			return append(found, match{0, len(text)})
		}
		for _, place := range places {
			if place[1] > place[0] {
				found = append(found, match{place[0], place[1]})
			}
		}
		return found
	}, nil
}

// form is one way of writing a sensitive identifier, such as a card number. A match must stand alone: it may not begin or end inside a run
// of digits or of letters, nor be part of something else (see isPartOfSomethingElse).
type form struct {
	pattern *regexp.Regexp
	// valid checks a candidate, for example its check digit. The pattern may match too much, so shorter prefixes are tried as well.
	valid func(string) bool
	// shortest is the length of the shortest valid match, at most 16. Up to there, bit i of allowed[c] is set if the pattern allows the ASCII
	// character c at the offset i.
	shortest int
	allowed  [256]uint16
}

// newForm compiles a form, whose matches are ASCII.
func newForm(pattern string, shortest int, valid func(string) bool) *form {
	f := &form{pattern: regexp.MustCompile(`\A(?:` + pattern + `)`), valid: valid, shortest: shortest}
	program := compileProgram(pattern)
	f.allow(program, uint32(program.Start), 0, make([]uint16, len(program.Inst)))
	return f
}

// compileProgram returns the instructions of an expression that package regexp has accepted.
func compileProgram(expression string) *syntax.Prog {
	parsed, _ := syntax.Parse(expression, syntax.Perl)
	program, _ := syntax.Compile(parsed.Simplify())
	return program
}

// allow fills in f.allowed for every way on from the instruction pc, which is reached at the given offset of a match.
func (f *form) allow(program *syntax.Prog, pc uint32, offset int, visited []uint16) {
	if offset == f.shortest || visited[pc]&(1<<offset) != 0 {
		return
	}
	visited[pc] |= 1 << offset
	switch inst := &program.Inst[pc]; inst.Op {
	case syntax.InstMatch, syntax.InstFail:
	case syntax.InstAlt, syntax.InstAltMatch:
		f.allow(program, inst.Out, offset, visited)
		f.allow(program, inst.Arg, offset, visited)
	case syntax.InstCapture, syntax.InstEmptyWidth, syntax.InstNop:
		f.allow(program, inst.Out, offset, visited)
	default:
		for c := range utf8.RuneSelf {
			if inst.MatchRune(rune(c)) {
				f.allowed[c] |= 1 << offset
			}
		}
		f.allow(program, inst.Out, offset+1, visited)
	}
}

// mayMatch rules out most texts that do not start with a valid match, much faster than the pattern.
func (f *form) mayMatch(text string) bool {
	if len(text) < f.shortest {
		return false
	}
	for i := range f.shortest {
		if f.allowed[text[i]]&(1<<i) == 0 {
			return false
		}
	}
	return true
}

// searchForms returns a search for identifiers in any of the given forms. Each has at most lead bytes before its first digit, so the search
// only looks at the start of each run of digits and at the bytes before it.
func searchForms(lead int, forms ...*form) search {
	shortest := slices.MinFunc(forms, func(a, b *form) int { return a.shortest - b.shortest }).shortest
	sieve := newSieve(lead, forms)
	return func(found []match, text string) []match {
		for at := 0; at+shortest <= len(text); {
			digit := textscan.NextDigit(text, at)
			if digit == len(text) {
				break
			}
			if !sieve.passes(text[digit:]) {
				at = textscan.SkipDigits(text, digit)
				continue
			}
			end := 0
			for at = max(at, digit-lead); at <= digit && end == 0; at++ {
				for _, f := range forms {
					if f.mayMatch(text[at:]) && mayBegin(text, at) {
						end = max(end, f.end(text, at))
					}
				}
			}
			if end > 0 {
				found = append(found, match{at - 1, end})
			}
			at = max(end, textscan.SkipDigits(text, digit))
		}
		return found
	}
}

// longestForm is the maximum length of an identifier, in bytes. The input is cut to this length, because Go's regexp is slower on a longer
// input even if it reads no further.
const longestForm = 64

// end returns the offset at which the longest valid match that starts at the offset from ends. It returns 0 if there is no match.
func (f *form) end(text string, from int) int {
	place := f.pattern.FindStringIndex(text[from:min(len(text), from+longestForm)])
	if place == nil {
		return 0
	}
	for to := from + place[1]; to > from; to-- {
		last := rune(text[to-1])
		isBoundary := last < utf8.RuneSelf && kindOf(last) != other && !insideWord(text, to)
		if isBoundary && f.valid(text[from:to]) && !isPartOfSomethingElse(text, from, to) {
			return to
		}
	}
	return 0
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

// kindAt classifies the character that starts at the byte offset at.
func kindAt(text string, at int) charKind {
	c := rune(text[at])
	if c >= utf8.RuneSelf {
		c, _ = utf8.DecodeRuneInString(text[at:])
	}
	return kindOf(c)
}

// insideRun reports whether the offset at lies inside a run of digits or a run of letters.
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

// insideWord is like insideRun, but a Latin word also ends where it meets a script that is written without spaces.
func insideWord(text string, at int) bool {
	if !insideRun(text, at) {
		return false
	}
	before, _ := utf8.DecodeLastRuneInString(text[:at])
	after, _ := utf8.DecodeRuneInString(text[at:])
	return isWrittenWithoutSpaces(before) == isWrittenWithoutSpaces(after)
}

// mayBegin reports whether a number, a short word followed by a digit, a '+' or a '(' starts at the offset at.
func mayBegin(text string, at int) bool {
	switch kindAt(text, at) {
	case digit:
		return !insideRun(text, at)
	case letter:
		const longest, label = 6, "IBAN"
		if insideWord(text, at) && !endsInEscape(text[:at]) && !strings.EqualFold(text[max(0, at-len(label)):at], label) {
			return false
		}
		for i := at + 1; i < len(text) && i <= at+longest; i++ {
			switch kindAt(text, i) {
			case digit:
				return true
			case other:
				return text[i] == ' ' && i+1 < len(text) && textscan.IsDigit(text[i+1])
			}
		}
		return false
	}
	return text[at] == '+' || text[at] == '('
}
