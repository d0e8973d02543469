package scim

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// expression is a filter, or a part of one (RFC 7644 section 3.4.2.2).
type expression interface {
	// match evaluates the filter on a resource, or on one value of a multi-valued attribute.
	match(object) bool
	// describe sets attributes on a new value so that it matches the filter. It returns false if the filter does not determine them.
	describe(object) bool
	// comparisons returns the comparisons that match evaluates on the object itself.
	comparisons() []comparison
	// pinned returns the string that the named attribute must equal in every match, if there is one. It enables index lookups.
	pinned(name string) (string, bool)
}

type (
	and        struct{ left, right expression }
	or         struct{ left, right expression }
	not        struct{ inner expression }
	comparison struct {
		path     path
		operator string // in lower case
		value    any    // bool, float64 or string; nil for the operator "pr" (present)
	}
)

func (e and) match(o object) bool        { return e.left.match(o) && e.right.match(o) }
func (e or) match(o object) bool         { return e.left.match(o) || e.right.match(o) }
func (e not) match(o object) bool        { return !e.inner.match(o) }
func (e comparison) match(o object) bool { return slices.ContainsFunc(e.path.in(o), e.compare) }

func (e and) describe(o object) bool { return e.left.describe(o) && e.right.describe(o) }
func (or) describe(object) bool      { return false }
func (not) describe(object) bool     { return false }

func (e comparison) describe(o object) bool {
	if e.operator != "eq" || e.path.schema != "" || e.path.sub != "" || e.path.values != nil {
		return false
	}
	set(o, e.path.name, e.value)
	return true
}

func (e and) comparisons() []comparison {
	return append(e.left.comparisons(), e.right.comparisons()...)
}

func (e or) comparisons() []comparison         { return append(e.left.comparisons(), e.right.comparisons()...) }
func (e not) comparisons() []comparison        { return e.inner.comparisons() }
func (e comparison) comparisons() []comparison { return []comparison{e} }

func (e and) pinned(name string) (string, bool) {
	if v, ok := e.left.pinned(name); ok {
		return v, true
	}
	return e.right.pinned(name)
}
func (or) pinned(string) (string, bool)  { return "", false }
func (not) pinned(string) (string, bool) { return "", false }

func (e comparison) pinned(name string) (string, bool) {
	v, ok := e.value.(string)
	isBareName := e.path.schema == "" && e.path.sub == "" && e.path.values == nil
	return v, ok && e.operator == "eq" && isBareName && strings.EqualFold(e.path.name, name)
}

// pinned returns the string that a filter requires the named attribute to equal, if there is one. filter may be nil.
func pinned(filter expression, name string) (string, bool) {
	if filter == nil {
		return "", false
	}
	return filter.pinned(name)
}

// pinnedValue returns a value that the named multi-valued attribute has in every match, ignoring case. It recognizes members eq "a",
// members.value eq "a", members[value eq "a"] and emails[type eq "work"].value eq "a". filter may be nil.
func pinnedValue(filter expression, name string) (string, bool) {
	if both, ok := filter.(and); ok {
		if value, ok := pinnedValue(both.left, name); ok {
			return value, true
		}
		return pinnedValue(both.right, name)
	}
	c, ok := filter.(comparison)
	if !ok || !c.path.is(name) {
		return "", false
	}
	if value, ok := c.value.(string); ok && c.operator == "eq" && (c.path.sub == "" || strings.EqualFold(c.path.sub, "value")) {
		return value, true
	}
	return pinned(c.path.values, "value")
}

// compare applies the operator to one value of the attribute.
func (e comparison) compare(v any) bool {
	if o, ok := v.(object); ok && e.operator != "pr" {
		v = get(o, "value")
	}
	switch want := e.value.(type) {
	case nil:
		return assigned(v) != nil
	case bool:
		return v == want // the parser allows only eq for booleans
	case float64:
		n, ok := v.(float64)
		return ok && ordered(e.operator, cmp.Compare(n, want))
	case string:
		text, ok := v.(string)
		return ok && e.compareText(text, want)
	}
	return false
}

func (e comparison) compareText(text, want string) bool {
	// Only id and externalId are case-sensitive (RFC 7643 section 3.1).
	if !strings.EqualFold(e.path.name, "id") && !strings.EqualFold(e.path.name, "externalId") {
		text, want = strings.ToLower(text), strings.ToLower(want)
	}
	switch e.operator {
	case "eq":
		return text == want
	case "co":
		return strings.Contains(text, want)
	case "sw":
		return strings.HasPrefix(text, want)
	case "ew":
		return strings.HasSuffix(text, want)
	}
	if at, err := time.Parse(time.RFC3339, strings.ToUpper(text)); err == nil {
		if than, err := time.Parse(time.RFC3339, strings.ToUpper(want)); err == nil {
			return ordered(e.operator, at.Compare(than))
		}
	}
	return ordered(e.operator, strings.Compare(text, want))
}

// ordered applies a comparison operator to c, the result of a three-way comparison.
func ordered(operator string, c int) bool {
	switch operator {
	case "eq":
		return c == 0
	case "gt":
		return c > 0
	case "ge":
		return c >= 0
	case "lt":
		return c < 0
	case "le":
		return c <= 0
	}
	return false
}
