package redaction

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// This file redacts the values in a JSON document whose names declare them secrets.

// secretScope is what an object or array has revealed about the secrets among its items.
type secretScope struct {
	name  string // the container's own name, if that is a secret's
	label string // the JSON of an earlier member "name" or "key"
	key   keyInLines
}

// member rewrites the value at which w is.
func (s *secretScope) member(w *rewriter, name string, as role) {
	from := w.at
	meaning := name
	if isValueOfPair(name) {
		meaning = cmp.Or(s.name, strings.Trim(s.label, `"`))
	}
	kind := secretKindOf(meaning)
	if s.name != "" && meaning != name {
		kind = kind.weakened()
	}
	switch {
	case kind == notSecret || w.isSelected():
		w.value(as)
	case w.peek() == '{' || w.peek() == '[':
		w.container(as, meaning)
	default:
		if end, value, secret := w.secretAhead(kind, meaning); secret.from < secret.to {
			w.replaceSecret(end, value, secret)
		} else {
			w.value(as)
		}
	}
	if isLabelOfPair(name) {
		s.label = w.text[from:w.at]
	}
}

// element rewrites the element of an array at which w is.
func (s *secretScope) element(w *rewriter, as role) {
	from := w.at
	if !s.redactNamedElement(w) && !s.key.redact(w) {
		w.value(as)
	}
	s.key.observe(w, from)
}

// redactNamedElement redacts the element at which w is, if the array's name declares it a secret. Otherwise it reads nothing.
func (s *secretScope) redactNamedElement(w *rewriter) bool {
	if s.name == "" || w.peek() != '"' || w.isSelected() {
		return false
	}
	end, value, secret := w.secretAhead(secretKindOf(s.name), s.name)
	if isMessage(value[secret.from:secret.to]) {
		return false
	}
	w.replaceSecret(end, value, secret)
	return true
}

// secretAhead returns the end and the value of the string or number at which the scanner is, and the secret in it or an empty match.
func (w *rewriter) secretAhead(kind secretKind, name string) (end int, value string, secret match) {
	ahead := w.scanner
	if first := ahead.peek(); first == '"' {
		value = ahead.quoted().text
	} else if textscan.IsDigit(first) {
		value = ahead.literal()
	}
	if from, ok := kind.secretIn(name, value); ok {
		secret = match{from, len(value)}
	}
	return ahead.at, value, secret
}

// replaceSecret reads the token that ends at the offset end, and redacts the secret in its value.
func (w *rewriter) replaceSecret(end int, value string, secret match) {
	w.spans = w.spans[:0]
	for _, rule := range w.rules.rules {
		if slices.Contains(rule.Classes, ClassSecret) && w.spend(len(value)) {
			w.spans = append(w.spans, span{secret.from, secret.to, rule, ClassSecret, value[secret.from:secret.to]})
		}
	}
	w.find(value, inText, maxEscapes) // a stricter rule may match too
	w.replace(w.at, end, w.replaceSpans(value))
	w.at = end
}

// isSelected reports whether a field selects the value at which the scanner is, or a part of it.
func (w *rewriter) isSelected() bool {
	m := w.mark()
	return m != nil && (m.by != nil || m.inner.marks != nil)
}
