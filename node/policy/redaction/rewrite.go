package redaction

import (
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// rewriter redacts one JSON document while it scans it. The output is the document's text with replacements spliced in, without white
// space, and with strings in their shortest form, unless the scanner keeps the layout.
type rewriter struct {
	*pass
	scanner
	marks    []mark // those that are still ahead
	out      []byte // the output for text[:copied]
	copied   int
	suffixes []insertion
	// hasMatchInNumber is set if a number has a match only as it is written, with its fraction or exponent.
	hasMatchInNumber bool
}

// insertion is a text to insert at an offset of the output.
type insertion struct {
	at   int
	text string
}

// document rewrites the whole text, and reports whether that is valid JSON.
func (w *rewriter) document(as role) bool {
	w.peek()
	w.separate(0, w.at, "")
	w.value(as)
	end := w.at
	isValid := w.finish()
	if !w.keepsLayout {
		w.text = w.text[:end]
	}
	return isValid
}

// replaceMarks is a shortcut for document, for compact JSON that a selector has already validated. If certainly nothing changes between the
// marks, it replaces the marked values without scanning the text again. Otherwise it does nothing and returns false.
func (w *rewriter) replaceMarks() bool {
	if w.rules.hasClasses || w.rules.hasSecrets || w.rules.hasPatterns || w.values == nil || !w.values.verbatim {
		return false
	}
	from := 0
	for _, m := range w.marks {
		if m.by == nil || m.by.Action == raftfsm.RedactionRemove || w.mayChange(w.text[from:m.from]) {
			return false
		}
		from = m.to
	}
	if w.mayChange(w.text[from:]) {
		return false
	}
	for _, m := range w.marks {
		w.at = m.from
		w.value(asData)
	}
	return true
}

// mayChange reports whether a part of a JSON text contains a hidden value, or an escape that could disguise one or is not the shortest.
func (w *rewriter) mayChange(part string) (found bool) {
	for rest := part; rest != ""; {
		if _, rest, _ = strings.Cut(rest, `\`); rest != "" && strings.IndexByte(`"bfnrt`, rest[0]) < 0 {
			return true
		}
	}
	report := func(int, int, *rule) { found = true }
	w.values.find(part, report)
	if !w.isUnformatted && hasUnicodeFormatting(part) {
		for plain := range plainReadings(part) {
			w.values.find(plain, report)
		}
	}
	return found
}

// output returns the rewritten document.
func (w *rewriter) output() []byte {
	w.cut(len(w.text), len(w.text))
	if w.suffixes == nil {
		return w.out
	}
	slices.SortFunc(w.suffixes, func(a, b insertion) int { return a.at - b.at })
	out := make([]byte, 0, len(w.out))
	copied := 0
	for _, suffix := range w.suffixes {
		out = append(append(out, w.out[copied:suffix.at]...), suffix.text...)
		copied = suffix.at
	}
	return append(out, w.out[copied:]...)
}

// cut leaves text[from:to] out of the output. The caller may then append a replacement to w.out.
func (w *rewriter) cut(from, to int) {
	if w.copied == 0 {
		w.out = slices.Grow(w.out, len(w.text)+len(w.text)/16) // replacements may be longer
	}
	w.out = append(w.out, w.text[w.copied:from]...)
	w.copied = to
}

// replace writes a string in the place of text[from:to].
func (w *rewriter) replace(from, to int, text string) {
	w.cut(from, to)
	w.out = appendQuoted(w.out, text)
}

// separate reduces the gap between two tokens to the separator that it contains. That drops white space and removed items.
func (w *rewriter) separate(from, to int, separator string) {
	if to-from > len(separator) && !w.keepsLayout {
		w.cut(from, to)
		w.out = append(w.out, separator...)
	}
}

// mark returns the mark of the value at which the scanner is, or nil.
func (w *rewriter) mark() *mark {
	for len(w.marks) > 0 && w.marks[0].from < w.at {
		w.marks = w.marks[1:]
	}
	if len(w.marks) == 0 || w.marks[0].from != w.at {
		return nil
	}
	return &w.marks[0]
}

func (w *rewriter) value(as role) {
	first := w.peek()
	m := w.mark()
	from := w.at
	switch {
	case as == asErrorText, as == asWithheld:
		w.skip()
		w.replace(from, w.at, w.notice(as))
	case m != nil && m.by != nil:
		w.at = m.to
		w.replace(from, m.to, w.replacement(m.by, hidden, w.plain(w.text[from:m.to])))
	case m != nil:
		w.at = m.to
		w.stringValue(*m.inner, as)
	case first == '"':
		if t := w.quoted(); as == asData && cannotBeJSON(t.text) {
			w.writeString(t, w.hide(t.text, inText))
		} else {
			w.stringValue(markedString{token: t}, as)
		}
	case first == '{', first == '[':
		w.container(as, "")
	default:
		if number := w.literal(); number != "" && as != asFixed && as != asKeyword {
			read := integral(number)
			if shown := w.hide(read, inNumber); shown != read {
				w.replace(from, w.at, shown)
			} else if read != number && w.nesting > 0 && w.matchesAsWritten(number) {
				w.hasMatchInNumber = true
			}
		}
	}
}

// plain returns the text of a string, or else the compact JSON of a value, so that a hash does not depend on the spelling.
func (w *rewriter) plain(value string) string {
	fixed := rewriter{pass: w.pass, scanner: scanner{scratch: w.scratch, text: value}}
	if value[0] == '"' {
		return fixed.quoted().text
	}
	fixed.document(asFixed)
	return string(fixed.output())
}

// container rewrites an object or array. secretName is its name, if that is a secret's.
func (w *rewriter) container(as role, secretName string) {
	var (
		renamed     []insertion // the redacted names, each with the offset of its closing quote
		contentType string
		secrets     = secretScope{name: secretName}
		isBinary    bool
	)
	end := w.at + 1 // the end of the last token that stays
	separator := ""
	names := w.items(func(name token, index int) {
		if m := w.mark(); m != nil && m.by != nil && m.by.Action == raftfsm.RedactionRemove {
			w.note(m.by)
			w.at = m.to
			return
		}
		if index == member {
			w.separate(end, name.from, separator)
			if name.requote || w.mayHide(name.text, inName) {
				renamed = w.name(name, as, renamed)
			}
			end, separator = name.to, ":"
		}
		from := w.at
		role := as
		if as != asData {
			role = w.itemRole(as, name.text, index, w.text[w.at] == '"')
		}
		w.separate(end, from, separator)
		switch {
		case !w.rules.hasSecrets, role != asData && role != asContent:
			w.value(role)
		case index == member:
			secrets.member(w, name.text, role)
		default:
			secrets.element(w, role)
		}
		end, separator = w.at, ","
		isBinary = isBinary || role == asBinary
		if name.text == "type" {
			contentType = w.text[from:end]
		}
	})
	w.separate(end, w.at-1, "")
	if isBinary {
		w.withholdBinary(contentType)
	}
	if renamed != nil {
		w.makeUnique(renamed, names)
	}
}

// name rewrites a member's name, and appends it to renamed if it is redacted.
func (w *rewriter) name(t token, as role, renamed []insertion) []insertion {
	shown := t.text
	if as == asData || (as != asFixed && !w.isDefined(as, t.text)) {
		shown = w.hide(t.text, inName)
	}
	if w.writeString(t, shown); shown != t.text {
		return append(renamed, insertion{len(w.out) - 1, shown})
	}
	return renamed
}

// makeUnique adds a numeric suffix to each redacted name that is already in use in its object. names are the original ones.
func (w *rewriter) makeUnique(renamed []insertion, names []string) {
	taken := make(map[string]int, len(names)) // the last suffix that was tried for each name
	for _, name := range names {
		taken[name] = 1
	}
	for _, name := range renamed {
		suffix := ""
		for taken[name.text+suffix] != 0 {
			taken[name.text]++
			suffix = " " + strconv.Itoa(taken[name.text])
		}
		taken[name.text+suffix] = 1
		if suffix != "" {
			w.suffixes = append(w.suffixes, insertion{name.at, suffix})
		}
	}
}

// stringValue redacts a string. JSON inside it is redacted as a document, so that it remains valid JSON.
func (w *rewriter) stringValue(s markedString, as role) {
	t := s.token
	if as == asFixed || as == asBinary || (as == asKeyword && isKeyword(t.text)) {
		w.writeString(t, t.text)
		return
	}
	text := t.text
	content, isJSON := w.nested(text)
	if isJSON = isJSON && s.objects == nil && !w.rules.maySpanTokens(text); isJSON {
		// JSON inside a string may be a file that the caller edits. Fields can remove items, so with them it is written anew.
		content.keepsLayout = !w.rules.hasPaths
		before := w.outcome
		inner := rewriter{pass: w.pass, scanner: content, marks: s.marks, out: w.rewritten[w.nesting][:0]}
		isJSON = (s.marks != nil && !s.irregular && inner.replaceMarks()) || inner.document(asData)
		w.rewritten[w.nesting] = inner.out
		if !isJSON {
			w.outcome = before
		} else if w.count > before.count {
			w.cut(t.from, t.to)
			w.out = appendQuoted(w.out, inner.output())
			return
		} else if inner.isCleanAsText(s) {
			w.writeString(t, text)
			return
		}
	}
	if !isJSON && as == asFreeText {
		if notice := w.checkFreeText(text, s.objects); notice != "" {
			text = notice
			s.objects = nil
		}
	}
	if s.objects != nil {
		w.mixedText(s)
		return
	}
	in := inText
	if isJSON {
		in = inDocument
	}
	w.writeString(t, w.hide(text, in))
}

// writeString writes text in the place of t.
func (w *rewriter) writeString(t token, text string) {
	if t.requote || text != t.text {
		w.replace(t.from, t.to, text)
	}
}

// integral rewrites an integer such as 1.5e3 in plain digits, so that patterns match it. Other numbers are returned unchanged.
func integral(text string) string {
	const longest, maxExponent = 64, 40
	at := max(strings.IndexByte(text, 'e'), strings.IndexByte(text, 'E'))
	if (at < 0 && !strings.HasSuffix(strings.TrimRight(text, "0"), ".")) || len(text) > longest {
		return text
	}
	if at >= 0 {
		if e, err := strconv.Atoi(text[at+1:]); err != nil || e > maxExponent || e < -maxExponent {
			return text
		}
	}
	n, ok := new(big.Rat).SetString(text)
	if !ok || !n.IsInt() {
		return text
	}
	return n.Num().String()
}
