package redaction

import (
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// JSON inside a string is searched one name and value at a time. If that hides nothing, it must also be clean when it is read as plain
// text, where a pattern such as "pin":\d+ matches across tokens. Most detectors cannot do that. They see in the plain text only what they
// have seen in its tokens, unless a token is written otherwise than it was read. So only those tokens are searched again.

// betweenTokens are the characters of a JSON document outside its strings, numbers and words.
const betweenTokens = "{}[],:\" \t\r\n"

// isCleanAsText reports that a search of the whole text would find nothing, for a document in whose tokens the rewriter has found nothing.
// It returns false if only that search can tell.
func (w *rewriter) isCleanAsText(s markedString) bool {
	if !w.rules.staysInTokens || w.values != nil || s.marks != nil || w.hasMatchInNumber {
		return false
	}
	for rest := w.text; ; {
		escape := strings.IndexByte(rest, '\\')
		if escape < 0 {
			return true
		}
		from, to := strings.LastIndexByte(rest[:escape], '"'), escape
		for rest[to] == '\\' {
			to = textscan.SkipPlain(rest, to+len(`\n`))
		}
		if w.matchesAsWritten(rest[from : to+1]) {
			return false
		}
		rest = rest[to+1:]
	}
}

// matchesAsWritten reports whether a detector finds something in a token of a document, without decoding it.
func (p *pass) matchesAsWritten(token string) bool {
	if !p.rules.mayDetect(token, inDocument) {
		return false
	}
	budget := p.budget
	p.spans = p.spans[:0]
	p.search(token, inDocument)
	isFound := p.budget != budget // a match is charged even if the budget does not allow storing it
	p.budget = budget
	return isFound
}

// patternStaysInTokens reports whether each match of a pattern in a JSON document is also a match in one of its strings or numbers.
func patternStaysInTokens(expression string, find search) bool {
	if find(nil, "true false null") != nil { // the rewriter does not search these words
		return false
	}
	return !slices.ContainsFunc(compileProgram(expression).Inst, func(inst syntax.Inst) bool {
		switch inst.Op {
		case syntax.InstEmptyWidth: // the document and its lines end elsewhere than its tokens
			return syntax.EmptyOp(inst.Arg)&^(syntax.EmptyWordBoundary|syntax.EmptyNoWordBoundary) != 0
		case syntax.InstRune, syntax.InstRune1, syntax.InstRuneAny, syntax.InstRuneAnyNotNL:
			return strings.ContainsFunc(betweenTokens, inst.MatchRune)
		}
		return false
	})
}
