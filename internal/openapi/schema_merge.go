package openapi

import (
	"cmp"
	"slices"
)

// merger resolves $ref and allOf, which many clients and models do not understand. It works on one level of a schema at a time, because
// schemas have cycles, and remembers its results, because many tools use the same schemas.
type merger struct {
	merged   map[*schema]*schema
	writable map[*schema]*schema
	types    map[*schema]typeSet
	effort   effort
}

func newMerger() *merger {
	return &merger{merged: map[*schema]*schema{}, writable: map[*schema]*schema{}, types: map[*schema]typeSet{}}
}

// merge returns a schema without reference and allOf that says what s and its parts say. The schemas within it are not merged yet.
func (m *merger) merge(s *schema) *schema {
	if s.reference == nil && len(s.allOf) == 0 {
		return s
	}
	if merged, ok := m.merged[s]; ok {
		return merged
	}
	merged := anySchema()
	positions := map[string]int{}
	isAdded := map[*schema]bool{}
	var add func(part *schema)
	add = func(part *schema) {
		if isAdded[part] || !m.effort.spend(1+len(part.allOf)+len(part.anyOf)+len(part.properties)+len(part.required)) {
			return
		}
		isAdded[part] = true
		merged.absorb(part, positions)
		if part.reference != nil {
			add(part.reference.schema)
		}
		for _, inner := range part.allOf {
			add(inner)
		}
	}
	add(s)
	merged.required = unique(merged.required)
	m.merged[s] = merged
	return merged
}

// absorb adds what one part says. Where parts disagree, the first wins. positions has the index of each property of s.
func (s *schema) absorb(part *schema, positions map[string]int) {
	s.types = s.types.narrow(part.types)
	s.description = cmp.Or(s.description, part.description)
	s.isReadOnly = s.isReadOnly || part.isReadOnly
	if len(s.enum) == 0 {
		s.enum = part.enum
	}
	for _, k := range part.keywords {
		if !slices.ContainsFunc(s.keywords, func(known keyword) bool { return known.name == k.name }) {
			s.keywords = append(s.keywords, k)
		}
	}
	for _, p := range part.properties {
		if i, isKnown := positions[p.name]; isKnown {
			// A later part usually refines the property of an earlier one, so its keywords come first.
			s.properties[i].schema = both(p.schema, s.properties[i].schema)
			continue
		}
		positions[p.name] = len(s.properties)
		s.properties = append(s.properties, p)
	}
	s.required = append(s.required, part.required...)
	s.isClosed = s.isClosed || part.isClosed
	s.additional = both(s.additional, part.additional)
	s.items = both(s.items, part.items)
	s.anyOf = append(s.anyOf, part.anyOf...) // one list of all alternatives accepts more than the parts do, never less
}

// both returns a schema that requires what a and b require. Either may be nil.
func both(a, b *schema) *schema {
	if a == nil || b == nil || a == b {
		return cmp.Or(a, b)
	}
	return &schema{types: typeAny, allOf: []*schema{a, b}}
}

// allowedTypes returns the JSON types that a value of the schema can have.
func (m *merger) allowedTypes(s *schema) typeSet {
	s = m.merge(s)
	if len(s.anyOf) == 0 {
		return s.types
	}
	if types, ok := m.types[s]; ok {
		return types
	}
	m.types[s] = s.types // this ends a cycle through the alternatives
	var alternatives typeSet
	for _, alternative := range s.anyOf {
		alternatives |= m.allowedTypes(alternative)
	}
	m.types[s] = s.types.narrow(alternatives)
	return m.types[s]
}

// elementTypes returns the JSON types that the elements can have if a value of a merged schema is a list.
func (m *merger) elementTypes(s *schema) typeSet {
	if s.items != nil {
		return m.allowedTypes(s.items)
	}
	var types typeSet
	for _, alternative := range s.anyOf {
		if m.allowedTypes(alternative).has(typeArray) {
			types |= m.allowedTypes(cmp.Or(m.merge(alternative).items, anySchema()))
		}
	}
	return cmp.Or(types, typeAny)
}

// withoutNull returns the merged schema for a place that cannot carry null. If only one alternative remains, it is merged too.
func (m *merger) withoutNull(s *schema) *schema {
	const maxWrappers = 4
	result := *m.merge(s)
	for range maxWrappers {
		if !m.effort.spend(len(result.anyOf) + len(result.enum)) {
			return anySchema()
		}
		result.anyOf = slices.DeleteFunc(slices.Clone(result.anyOf), func(a *schema) bool { return m.merge(a).types == typeNull })
		if len(result.anyOf) != 1 {
			break
		}
		outer := result
		outer.allOf = outer.anyOf
		outer.anyOf = nil
		result = *m.merge(&outer)
	}
	if result.types != typeAny {
		result.types = result.types.narrow(typeAny &^ typeNull)
	}
	if i := slices.Index(result.enum, "null"); i >= 0 {
		result.enum = slices.Concat(result.enum[:i], result.enum[i+1:])
	}
	return &result
}

// hasFixedFields reports whether a merged schema is an object that its properties describe. Its alternatives may only say more about
// these properties, such as which of them are required together.
func (m *merger) hasFixedFields(s *schema) bool {
	if !s.types.has(typeObject) || (len(s.properties) == 0 && (!s.isClosed || len(s.anyOf) > 0)) {
		return false
	}
	isField := map[string]bool{}
	for _, p := range s.properties {
		isField[p.name] = true
	}
	for _, alternative := range s.anyOf {
		alternative = m.merge(alternative)
		m.effort.spend(len(alternative.properties))
		if len(alternative.anyOf) > 0 || slices.ContainsFunc(alternative.properties, func(p property) bool { return !isField[p.name] }) {
			return false
		}
	}
	return true
}

// withoutProperties returns a merged schema without some properties, which it no longer requires either.
func (m *merger) withoutProperties(s *schema, isRemoved func(property) bool) *schema {
	result := *s
	result.properties = nil
	if !m.effort.spend(len(s.properties) + len(s.required)) {
		return &result
	}
	isKept := map[string]bool{}
	for _, p := range s.properties {
		if !isRemoved(p) {
			result.properties = append(result.properties, p)
			isKept[p.name] = true
		}
	}
	if len(s.properties) > 0 {
		result.required = slices.DeleteFunc(slices.Clone(s.required), func(name string) bool { return !isKept[name] })
	}
	return &result
}

// withoutReadOnly returns the merged schema without its read-only properties.
func (m *merger) withoutReadOnly(s *schema) *schema {
	if m.writable[s] == nil {
		m.writable[s] = m.withoutProperties(m.merge(s), m.isReadOnly)
	}
	return m.writable[s]
}

func (m *merger) isReadOnly(p property) bool { return m.merge(p.schema).isReadOnly }
