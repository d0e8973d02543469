package redaction

import (
	"slices"
	"strings"
	"unicode"
)

// This file applies fields to a text that is not JSON as a whole, such as a heading with JSON below it, JSON lines, or JSON with NaN.

// extent is the byte range of a JSON object in a text.
type extent struct{ from, to int }

// embedded returns a scanner for the objects in the content of a string.
func (s *scanner) embedded(text string) scanner {
	return scanner{scratch: s.scratch, text: text, nesting: s.nesting + 1, isLenient: true}
}

// mayHaveKey rules out most texts that contain no JSON member, not even an escaped one.
func mayHaveKey(text string) bool {
	return strings.IndexByte(text, ':') >= 0 || strings.IndexByte(text, '\\') >= 0
}

// mixedText finds the JSON objects that a string contains, and the fields in them.
func (s *selector) mixedText(t token, how wrapping) markedString {
	if !mayHaveKey(t.text) || s.nesting >= maxNesting {
		return markedString{token: t}
	}
	inner := selector{selection: s.selection, scanner: s.embedded(t.text)}
	objects := inner.objects(how)
	return markedString{token: t, marks: inner.marks, objects: objects}
}

// keyOutside returns the first field whose name a string quotes like a key outside its objects, or nil.
func (s *selector) keyOutside(mixed markedString) *field {
	if !mayHaveKey(mixed.token.text) {
		return nil
	}
	return s.rules.fieldIn(outside(mixed.token.text, mixed.objects), hasKey)
}

func (s *selector) markObjects(mixed markedString) {
	if mixed.objects != nil {
		s.marks = append(s.marks, mark{from: mixed.token.from, to: mixed.token.to, inner: new(mixed)})
	}
}

// objects finds the objects with members in the selector's text. An object may be a fragment of a larger document, so each field selects
// every member with its last name.
func (s *selector) objects(how wrapping) (found []extent) {
	base := len(s.steps)
	for f := range s.rules.fields() {
		s.steps = append(s.steps, f.anywhere)
	}
	for at := 0; ; {
		ahead := strings.IndexByte(s.text[at:], '{')
		if ahead < 0 {
			break
		}
		from := at + ahead
		at, s.at = from+1, from+1
		if s.peek() != '"' {
			continue
		}
		before := s.outcome
		selected := len(s.selected)
		marks := len(s.marks)
		s.at = from
		s.documents++
		if s.value(cursor{document: s.documents, steps: s.steps[base:], wrapping: how}); !s.failed {
			found = append(found, extent{from, s.at})
			at = s.at
			continue
		}
		s.outcome = before
		s.selected = s.selected[:selected]
		s.marks = s.marks[:marks]
		s.failed = false
		at = max(at, s.failedAt) // reading the same bytes again would take quadratic time
	}
	s.steps = s.steps[:base]
	return found
}

// outside returns the parts of a text that are not in the objects.
func outside(text string, objects []extent) string {
	if objects == nil {
		return text
	}
	var rest strings.Builder
	at := 0
	for _, o := range objects {
		rest.WriteString(text[at:o.from] + "\n")
		at = o.to
	}
	return rest.String() + text[at:]
}

// mixedText redacts the objects in a string as JSON, and the rest as prose.
func (w *rewriter) mixedText(s markedString) {
	text := s.token.text
	count := w.count
	inner := rewriter{pass: w.pass, scanner: w.embedded(text), marks: s.marks}
	hideProse := func(to int) {
		if prose := text[inner.at:to]; prose != "" {
			inner.cut(inner.at, to)
			inner.out = append(inner.out, w.hide(prose, inText)...)
			inner.at = to
		}
	}
	for _, o := range s.objects {
		hideProse(o.from)
		inner.value(asData)
	}
	if hideProse(len(text)); w.count == count {
		w.writeString(s.token, w.hide(text, inText))
		return
	}
	w.cut(s.token.from, s.token.to)
	w.out = appendQuoted(w.out, inner.output())
}

const notJSONReason = "the message contains text that is not JSON, in which fields cannot be found"

func namesFieldReason(f *field) string {
	return "the message contains text that names the field " + f.path.String() + " outside JSON"
}

// checkFreeText decides on a text item that is not JSON as a whole. It returns the notice that replaces the text, or "" if the text may
// pass. objects are the JSON objects in the text.
func (p *pass) checkFreeText(text string, objects []extent) (notice string) {
	if !p.rules.hasPaths {
		return ""
	}
	prose := outside(text, objects)
	if objects != nil { // an array or a Markdown code block around the objects holds no data
		prose = strings.NewReplacer("```json", "", "`", "", "[", "", "]", "", ",", "").Replace(prose)
	}
	if strings.TrimSpace(prose) == "" {
		return ""
	}
	by, reason := p.rules.firstFieldRule(), notJSONReason
	members, isCopied := p.structured.find(text)
	if isRestated := members > 1 || (members == 1 && (!isCopied || objects != nil)); isRestated {
		f := p.rules.fieldIn(prose, hasWords)
		if f == nil {
			return "" // the values that are hidden in structuredContent are also hidden here
		}
		by, reason = f.rule, namesFieldReason(f)
	}
	if p.note(by); !p.isError || isCopied {
		p.withhold(by, reason)
	}
	return "the tool reported an error, whose text is withheld by redaction " + by.Name
}

// structure is a result's structuredContent. A server may merely wrap its text in it: the Python SDK sends {"result": TEXT}.
type structure struct {
	json    string // empty unless it is an object
	members int
	texts   map[string]bool // all of its strings; nil until they are needed
}

// find returns the number of the structure's members, and whether one of its strings is a copy of text.
func (st *structure) find(text string) (members int, isCopied bool) {
	if st.texts == nil && st.json != "" {
		st.texts = map[string]bool{}
		s := scanner{scratch: new(scratch), text: st.json}
		var collect func(token, int)
		collect = func(token, int) {
			switch s.peek() {
			case '{', '[':
				s.items(collect)
			case '"':
				st.texts[strings.TrimSpace(s.quoted().text)] = true
			default:
				s.literal()
			}
		}
		st.members = len(s.items(collect))
	}
	return st.members, st.texts[strings.TrimSpace(text)]
}

// fieldIn returns the first field whose last name a text has, as it is or with its escapes decoded, or nil.
func (r *Rules) fieldIn(text string, has func(text, name string) bool) *field {
	for range maxEscapes + 1 {
		for f := range r.fields() {
			if slices.ContainsFunc(f.anywhere.names, func(name string) bool { return name != "" && has(text, name) }) {
				return f
			}
		}
		var found escapes
		if text, found = unescape(text); found == nil {
			break
		}
	}
	return nil
}

// hasKey reports whether a text has the name in quotes and before a colon, as broken JSON and Python's dictionaries do.
func hasKey(text, name string) bool {
	for {
		before, after, found := strings.Cut(text, name)
		if !found {
			return false
		}
		text = strings.TrimLeft(after, `\`)
		if before == "" || text == "" {
			continue
		}
		isQuoted := (text[0] == '"' || text[0] == '\'') && before[len(before)-1] == text[0]
		if isQuoted && strings.HasPrefix(strings.TrimLeft(text[1:], " \t\r\n"), ":") {
			return true
		}
	}
}

// hasWords reports whether a text has the words of a name in any style: "Date of birth" has those of dateOfBirth and date_of_birth.
func hasWords(text, name string) bool {
	text = spaced(text)
	return strings.Contains(text, spaced(name)) || strings.Contains(text, spaced(strings.ToLower(name)))
}

// spaced returns the words and numbers of a text in lower case, each between spaces.
func spaced(text string) string {
	out := []byte{' '}
	previous := ' '
	for _, c := range text + " " {
		if !unicode.IsLetter(c) && !unicode.IsDigit(c) {
			c = ' '
		}
		isBoundary := (unicode.IsLower(previous) && unicode.IsUpper(c)) ||
			unicode.IsDigit(previous) != unicode.IsDigit(c) || c > unicode.MaxLatin1
		if previous != ' ' && (c == ' ' || isBoundary) {
			out = append(out, ' ')
		}
		if previous = c; c != ' ' {
			out = append(out, string(unicode.ToLower(c))...)
		}
	}
	return string(out)
}
