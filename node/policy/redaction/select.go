package redaction

import (
	"cmp"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// mark is a value that a field selects, or a string whose JSON contains such values. A document's marks are in order and do not overlap.
type mark struct {
	from, to int
	by       *rule         // the rule that hides the value, or nil
	inner    *markedString // set if by is nil
}

// markedString is a string, with the marks in the JSON that it contains.
type markedString struct {
	token     token
	marks     []mark
	irregular bool     // see scanner
	objects   []extent // the objects in a string that is not JSON as a whole
}

// claim says that a field selects a value. The zero claim says that none does.
type claim struct {
	field    *field
	document int // the number of the document that the field was applied to
}

// The numbers of a message's documents. JSON inside strings is numbered on from there.
const (
	mainDocument = iota // structuredContent, or the arguments
	metaDocument
)

// stronger returns the claim with the stricter action. Between equal actions it returns that of the earlier document, then of the rule
// whose name sorts first, so that a value gets the same hash wherever a text repeats it.
func stronger(a, b claim) claim {
	if b.field == nil {
		return a
	}
	if a.field == nil {
		return b
	}
	x, y := a.field.rule, b.field.rule
	if cmp.Or(y.strictness-x.strictness, a.document-b.document, strings.Compare(x.Name, y.Name)) > 0 {
		return b
	}
	return a
}

// selection is the state of finding the fields in one message.
type selection struct {
	*pass
	steps     []*step // a stack of the steps that apply at each open object or array
	selected  []selectedValue
	documents int // the highest number of a document so far
}

type selectedValue struct {
	text string
	by   claim
}

// selector finds the fields in one text while it scans it.
type selector struct {
	*selection
	scanner
	marks []mark
}

// cursor says how far the fields' paths have matched at a value.
type cursor struct {
	document  int
	steps     []*step  // the steps to try on the value's items
	located   *located // what the fields that need a tree select in the value
	hiddenBy  claim    // the strongest claim to the value or to one that encloses it
	wraps     bool     // the fields also apply to each of the value's items as their root
	wrapping  wrapping
	itemsRead int
}

// selectFields marks the values that the rules' fields select, and prepares the search for their other occurrences. It runs before the
// rewriter, because a text may repeat a value ahead of its field. Fields apply to the arguments or to a result's structuredContent and
// _meta, to the members that MCP does not define, and to every string that contains JSON.
func (p *pass) selectFields(message scanner, as role) (_ []mark, isValid bool) {
	s := selector{selection: &selection{pass: p, documents: metaDocument}, scanner: message}
	if as == asData || (as != asDocuments && s.peek() != '{') {
		s.document(mainDocument, claim{}, notWrapped)
	} else {
		s.protocolValue(as)
	}
	values := make(known, len(s.selected))
	for _, v := range s.selected {
		values[v.text] = stronger(values[v.text], v.by)
	}
	p.values = newAutomaton(values)
	return s.marks, s.finish()
}

// protocolValue reads a value whose role the protocol defines.
func (s *selector) protocolValue(as role) {
	switch first := s.peek(); {
	case as == asFixed, as == asBinary, as == asWithheld, as == asErrorText:
		s.skip()
	case first == '"' && as == asFreeText:
		s.freeText(s.quoted())
	case first == '"':
		s.stringValue(s.quoted(), claim{}, notWrapped)
	case as == asData, as == asMeta, as == asKeyword, first != '{' && first != '[':
		s.documents++
		s.document(s.documents, claim{}, notWrapped)
	default:
		s.items(func(name token, index int) { s.protocolItem(as, name.text, index) })
	}
}

func (s *selector) protocolItem(parent role, name string, index int) {
	from := s.at
	isOfResult := parent == asResult && s.depth == 1
	switch {
	case index == member && !s.isDefined(parent, name): // the object that has the member is the root
		s.documents++
		c := s.root(s.documents, func(value string) string { return "{" + string(appendQuoted(nil, name)) + ":" + value + "}" })
		s.item(&c, name, member)
		s.steps = s.steps[:len(s.steps)-len(c.steps)]
	case isOfResult && name == "structuredContent":
		c := s.root(mainDocument, asItIs)
		c.wraps = s.isAtWrapper()
		c.wrapping = wrapped
		s.value(c)
		s.steps = s.steps[:len(s.steps)-len(c.steps)]
		if s.text[from] == '{' {
			s.structured.json = s.text[from:s.at]
		}
	case isOfResult && name == "_meta":
		s.document(metaDocument, claim{}, notWrapped)
	default:
		s.isError = s.isError || (isOfResult && name == "isError" && s.text[from] == 't')
		s.protocolValue(s.itemRole(parent, name, index, s.text[from] == '"'))
	}
}

// isAtWrapper reports whether the next value is {"result": OBJECT or ARRAY}. The Python SDK wraps a list or an optional object so in
// structuredContent, while its text items have the bare objects, for which an operator writes the fields.
func (s *selector) isAtWrapper() bool {
	ahead := s.scanner
	if ahead.expect('{'); ahead.failed || ahead.quoted().text != "result" {
		return false
	}
	if ahead.expect(':'); ahead.peek() != '{' && ahead.peek() != '[' {
		return false
	}
	ahead.skip()
	return ahead.peek() == '}'
}

func asItIs(value string) string { return value }

// document reads a value to which the fields apply as their root.
func (s *selector) document(number int, hiddenBy claim, how wrapping) {
	c := s.root(number, asItIs)
	c.hiddenBy, c.wrapping = hiddenBy, how
	s.value(c)
	s.steps = s.steps[:len(s.steps)-len(c.steps)]
}

// root returns the cursor at the start of the fields' paths, and pushes its steps. document makes the root from the next value.
func (s *selector) root(number int, document func(value string) string) cursor {
	c := cursor{document: number}
	base := len(s.steps)
	var general []*field
	for f := range s.rules.fields() {
		if f.needsTree() {
			general = append(general, f)
		} else {
			s.steps = append(s.steps, f.first)
		}
	}
	if general != nil {
		var err error
		ahead := s.scanner
		c.located, err = locate(general, document(ahead.skip()))
		if err != nil {
			s.withhold(general[0].rule, err.Error())
		}
	}
	c.steps = s.steps[base:]
	return c
}

func (s *selector) value(c cursor) {
	switch s.peek() {
	case '{', '[':
		s.items(func(name token, index int) { s.item(&c, name.text, index) })
	case '"':
		s.stringValue(s.quoted(), c.hiddenBy, c.wrapping)
	default:
		number := s.literal()
		s.irregular = s.irregular || integral(number) != number
		s.remember(number, c.hiddenBy)
	}
}

// item advances the paths from a value to one of its members or elements, and reads that.
func (s *selector) item(parent *cursor, name string, index int) {
	base := len(s.steps)
	from := s.at
	located := parent.located.item(name, index)
	own := claim{document: parent.document}
	if located != nil {
		own.field = located.field
	}
	for _, step := range parent.steps { // these are ordered by path and segment, so only the last step on the stack can be a duplicate
		if step.descends && (len(s.steps) == base || s.steps[len(s.steps)-1] != step) {
			s.steps = append(s.steps, step)
		}
		switch {
		case !step.selects(name, index):
		case step.next != nil:
			s.steps = append(s.steps, step.next)
		default:
			own = stronger(own, claim{step.field, parent.document})
		}
	}
	if parent.wraps {
		located = located.merge(s.root(parent.document, asItIs).located)
	}
	s.value(cursor{
		document: parent.document, steps: s.steps[base:], located: located, hiddenBy: stronger(parent.hiddenBy, own),
		wraps: parent.wraps && index == member && s.peek() == '[', wrapping: s.wrappingOfItem(parent, name, index),
	})
	parent.itemsRead++
	s.steps = s.steps[:base]
	if own.field == nil {
		return
	}
	by := own.field.rule
	if by.Action == raftfsm.RedactionRefuse && s.err == nil {
		s.withhold(by, "the message has the field "+own.field.path.String())
	}
	if parent.hiddenBy.field == nil && s.spend(0) {
		s.marks = append(s.marks, mark{from: from, to: s.at, by: by})
	}
}

// stringValue marks the fields in a string of data. If the string quotes a field's name like a key outside its JSON objects, the value
// cannot be delimited, so the whole string is hidden.
func (s *selector) stringValue(t token, hiddenBy claim, how wrapping) {
	s.remember(t.text, hiddenBy)
	if (!cannotBeJSON(t.text) && s.jsonText(t, hiddenBy, how)) || hiddenBy.field != nil {
		return
	}
	mixed := s.mixedText(t, how)
	s.checkWrappedText(t.text, mixed.objects, how)
	if f := s.keyOutside(mixed); f != nil {
		s.marks = append(s.marks, mark{from: t.from, to: t.to, by: f.rule})
		return
	}
	s.markObjects(mixed)
}

// freeText marks the fields in the text of a content item. What lies outside its JSON is left to checkFreeText.
func (s *selector) freeText(t token) {
	if cannotBeJSON(t.text) || !s.jsonText(t, claim{}, wrapped) {
		s.markObjects(s.mixedText(t, wrapped))
	}
}

// jsonText marks the fields in a string that is JSON as a whole. It returns false for any other string.
func (s *selector) jsonText(t token, hiddenBy claim, how wrapping) bool {
	content, mayBeJSON := s.nested(t.text)
	if !mayBeJSON {
		return false
	}
	before := s.outcome
	selected := len(s.selected)
	inner := selector{selection: s.selection, scanner: content}
	s.documents++
	if inner.document(s.documents, hiddenBy, how); !inner.finish() {
		s.outcome = before
		s.selected = s.selected[:selected]
		return false
	}
	s.irregular = s.irregular || inner.irregular
	if inner.marks != nil {
		s.marks = append(s.marks, mark{from: t.from, to: t.to, inner: &markedString{token: t, marks: inner.marks, irregular: inner.irregular}})
	}
	return true
}

// remember records a hidden string or number, so that it is also hidden elsewhere in the message.
func (s *selector) remember(text string, by claim) {
	if by.field != nil && text != "" && s.spend(len(text)) {
		s.selected = append(s.selected, selectedValue{text, by})
	}
}
