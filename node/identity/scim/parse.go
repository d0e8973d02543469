package scim

import (
	"fmt"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
)

const (
	maxFilterBytes = 4 << 10
	maxFilterDepth = 16
	maxComparisons = 64
)

// parser is a recursive descent parser for filters and paths. "and" binds tighter than "or".
type parser struct {
	text               string
	at                 int
	depth, comparisons int
}

func parseFilter(text string) (expression, error) {
	p, err := newParser(text)
	if err != nil {
		return nil, err
	}
	e, err := p.or()
	if err == nil {
		err = p.end()
	}
	if err != nil {
		return nil, err
	}
	return e, nil
}

func parsePath(text string) (path, error) {
	p, err := newParser(text)
	if err != nil {
		return path{}, err
	}
	found, err := p.path()
	if err == nil {
		err = p.end()
	}
	if err != nil {
		return path{}, err
	}
	return found, nil
}

func newParser(text string) (*parser, error) {
	if len(text) > maxFilterBytes {
		return nil, fmt.Errorf("the expression is longer than %d bytes", maxFilterBytes)
	}
	return &parser{text: text}, nil
}

func (p *parser) expected(what string) error {
	return fmt.Errorf("%s is expected at character %d", what, p.at+1)
}

func (p *parser) end() error {
	if p.skip(); p.at < len(p.text) {
		return p.expected("the end")
	}
	return nil
}

func (p *parser) skip() {
	for p.at < len(p.text) && p.text[p.at] == ' ' {
		p.at++
	}
}

// token consumes the character sign if it is next.
func (p *parser) token(sign byte) bool {
	if p.skip(); p.at < len(p.text) && p.text[p.at] == sign {
		p.at++
		return true
	}
	return false
}

// word returns the next word and its end offset, without consuming it.
func (p *parser) word() (word string, end int) {
	p.skip()
	end = p.at
	for end < len(p.text) && strings.IndexByte(delimiters, p.text[end]) < 0 {
		end++
	}
	return p.text[p.at:end], end
}

// keyword consumes the next word if it equals keyword, ignoring case.
func (p *parser) keyword(keyword string) bool {
	word, end := p.word()
	if !strings.EqualFold(word, keyword) {
		return false
	}
	p.at = end
	return true
}

func (p *parser) or() (expression, error) {
	left, err := p.and()
	for err == nil && p.keyword("or") {
		var right expression
		right, err = p.and()
		left = or{left, right}
	}
	return left, err
}

func (p *parser) and() (expression, error) {
	left, err := p.factor()
	for err == nil && p.keyword("and") {
		var right expression
		right, err = p.factor()
		left = and{left, right}
	}
	return left, err
}

func (p *parser) factor() (expression, error) {
	if p.token('(') {
		return p.nested(')')
	}
	before := p.at
	if p.keyword("not") {
		if p.token('(') {
			inner, err := p.nested(')')
			return not{inner}, err
		}
		p.at = before
	}
	return p.comparison()
}

// nested parses a filter and its closing bracket.
func (p *parser) nested(closing byte) (expression, error) {
	p.depth++
	if p.depth > maxFilterDepth {
		return nil, fmt.Errorf("the expression is nested more than %d deep", maxFilterDepth)
	}
	e, err := p.or()
	if err != nil {
		return nil, err
	}
	p.depth--
	if !p.token(closing) {
		return nil, p.expected(`"` + string(closing) + `"`)
	}
	return e, nil
}

// path parses an attribute name with an optional value filter. The RFC allows emails[type eq "work"].value only in PATCH paths, but Entra
// also uses it in filters.
func (p *parser) path() (path, error) {
	word, end := p.word()
	found, err := attribute(word)
	if err != nil {
		return path{}, err
	}
	p.at = end
	if found.sub != "" || !p.token('[') {
		return found, nil
	}
	found.values, err = p.nested(']')
	if err != nil {
		return path{}, err
	}
	if p.at < len(p.text) && p.text[p.at] == '.' {
		p.at++
		found.sub, p.at = p.word()
		if found.sub == "" || strings.ContainsAny(found.sub, ".:") {
			return path{}, p.expected("the name of a sub-attribute")
		}
	}
	return found, nil
}

func (p *parser) comparison() (expression, error) {
	p.comparisons++
	if p.comparisons > maxComparisons {
		return nil, fmt.Errorf("the expression has more than %d comparisons", maxComparisons)
	}
	attribute, err := p.path()
	if err != nil {
		return nil, err
	}
	word, end := p.word()
	operator := strings.ToLower(word)
	switch operator {
	case "pr":
		p.at = end
		return comparison{path: attribute, operator: operator}, nil
	case "eq", "ne", "co", "sw", "ew", "gt", "ge", "lt", "le":
		p.at = end
	default:
		if attribute.values != nil && attribute.sub == "" {
			return comparison{path: attribute, operator: "pr"}, nil
		}
		return nil, p.expected("an operator such as eq")
	}
	value, err := p.value()
	if err != nil {
		return nil, err
	}
	return compared(attribute, operator, value)
}

// compared builds a comparison. It rewrites "ne" as the negation of "eq", and "eq null" as the negation of "pr" (present).
func compared(attribute path, operator string, value any) (expression, error) {
	if operator == "ne" {
		equal, err := compared(attribute, "eq", value)
		return not{equal}, err
	}
	_, text := value.(string)
	_, number := value.(float64)
	switch {
	case value == nil && operator == "eq":
		return not{comparison{path: attribute, operator: "pr"}}, nil
	case !text && operator != "eq" && (!number || isSubstringOperator(operator)):
		return nil, fmt.Errorf("the operator %s does not support this type of value", operator)
	}
	return comparison{attribute, operator, value}, nil
}

func isSubstringOperator(operator string) bool {
	return operator == "co" || operator == "sw" || operator == "ew"
}

// value parses the JSON literal on the right side of a comparison.
func (p *parser) value() (any, error) {
	literal, end := p.word()
	literal = strings.ToLower(literal)
	if p.at < len(p.text) && p.text[p.at] == '"' {
		end = p.at + 1
		for end < len(p.text) && p.text[end] != '"' {
			if p.text[end] == '\\' {
				end++
			}
			end++
		}
		end = min(end+1, len(p.text))
		literal = p.text[p.at:end]
	}
	var v any
	err := jsonv2.Unmarshal([]byte(literal), &v)
	if _, complex := v.(object); err != nil || complex {
		return nil, p.expected("a quoted string, a number, true, false or null")
	}
	p.at = end
	return v, nil
}
