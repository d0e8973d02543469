package openapi

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// argument is a parameter, a field of the body, or the whole body.
type argument struct {
	// name is what callers write, and key is what the API receives.
	name, key  string
	place      place
	isRequired bool
	// isWholeBody is set for the argument body, which stands for a body without fixed fields.
	isWholeBody bool
	// isRequiredInBody is set for a field that a body must have, even if the body itself is optional.
	isRequiredInBody bool
	// encoding has styleJSON for the parts of a JSON body.
	encoding encoding
	types    typeSet
	// elementTypes are the types of a list's elements. They are set only outside JSON.
	elementTypes typeSet
	// isInOmittedObject is set for the members of an exploded object that omit names.
	isInOmittedObject bool
	// schema and description are needed only until the tool's definition is written.
	schema      *schema
	description string
}

// listArguments returns everything that a caller could set in an operation, before any is withheld. The error says why the operation
// cannot be a tool.
func (b *builder) listArguments(op *operation) (arguments []*argument, err error) {
	for _, p := range op.parameters {
		a := b.newArgument(p.place, p.name, p.schema, p.encoding)
		a.isRequired = p.isRequired
		a.description = p.description
		if isCondition := p.place == inHeader && strings.HasPrefix(fold(p.name), "if-"); isCondition && p.isRequired {
			b.warnOfMissing(op, p, fmt.Errorf("it requires the header %s, which callers may not set", p.name))
		}
		if p.place != inQuery || !p.encoding.isExploded || p.encoding.style == styleDeepObject || a.types != typeObject {
			arguments = append(arguments, a)
			continue
		}
		isOmitted := b.omissions.match(p.name)
		// The members of an exploded object are parameters themselves. If callers chose their names, they could set any parameter.
		if len(a.schema.properties) == 0 {
			problem := fmt.Errorf("the parameter %q is an object without declared properties, which could set any other parameter", p.name)
			if p.isRequired && !isOmitted {
				return nil, problem
			}
			b.warnOfMissing(op, p, problem)
		}
		for _, member := range b.listFields(inQuery, a.schema, p.isRequired, func(string) encoding { return p.encoding }) {
			member.isInOmittedObject = isOmitted
			arguments = append(arguments, member)
		}
	}
	if op.body != nil {
		fields, err := b.listBodyArguments(op.body)
		if err != nil {
			return nil, err
		}
		arguments = append(arguments, fields...)
	}
	arguments = withoutRepeatedKeys(arguments)
	nameArguments(arguments)
	return arguments, nil
}

// warnOfMissing says why a parameter is no argument, unless the administrator has omitted it anyway.
func (b *builder) warnOfMissing(op *operation, p parameter, reason error) {
	if !b.omissions.match(p.name) {
		b.warnings = append(b.warnings, printable(fmt.Sprintf("%s (%s) lacks an argument: %v", op.name, op.endpoint, reason)))
	}
}

func (b *builder) listBodyArguments(body *body) ([]*argument, error) {
	s := b.merger.withoutNull(body.schema)
	if b.merger.hasFixedFields(s) {
		return b.listFields(inBody, s, body.isRequired, body.encodingOf), nil
	}
	a := b.newArgument(inBody, "body", b.withoutOmittedFields(s), encoding{style: styleJSON})
	a.isWholeBody = true
	a.isRequired = body.isRequired
	a.description = body.description
	if body.isForm() {
		if !a.types.has(typeObject) {
			return nil, errors.New("the body is a form, but its schema is not an object")
		}
		a.types = typeObject
		a.schema.types = typeObject
	}
	return []*argument{a}, nil
}

// listFields returns an argument for each property of a merged schema that is not read-only.
func (b *builder) listFields(at place, object *schema, isRequired bool, encodingOf func(field string) encoding) (fields []*argument) {
	const stepsPerArgument = 8 // an argument costs far more than a step of merging
	if !b.merger.effort.spend(stepsPerArgument*len(object.properties) + len(object.required)) {
		return nil
	}
	isRequiredField := map[string]bool{}
	for _, name := range object.required {
		isRequiredField[name] = true
	}
	for _, p := range object.properties {
		if p.name == "" || b.merger.isReadOnly(p) {
			continue
		}
		a := b.newArgument(at, p.name, p.schema, encodingOf(p.name))
		a.isRequired = isRequired && isRequiredField[p.name]
		a.isRequiredInBody = at == inBody && isRequiredField[p.name]
		fields = append(fields, a)
	}
	return fields
}

// newArgument decides which types an argument may have. Outside JSON, the API cannot tell null from an absent value, nor ["7"] and 7 from
// "7", whereas a rule can. So null is not offered there, and a value without a declared type is a string.
func (b *builder) newArgument(at place, key string, s *schema, e encoding) *argument {
	a := &argument{key: key, place: at, encoding: e, schema: s}
	if e.style == styleJSON {
		a.types = b.merger.allowedTypes(s)
		return a
	}
	a.schema = b.merger.withoutNull(s)
	a.types = b.merger.allowedTypes(a.schema).narrow(typeAny &^ typeNull)
	if a.types == typeAny&^typeNull {
		a.types = typeString
		if e.style == styleDeepObject || a.schema.additional != nil {
			a.types = typeObject
		}
		a.schema.types = a.types
	}
	if a.types.has(typeArray) {
		a.elementTypes = b.merger.elementTypes(a.schema)
	}
	return a
}

// withoutOmittedFields removes the omitted fields from a body without fixed fields, and from its alternatives.
func (b *builder) withoutOmittedFields(s *schema) *schema {
	if len(b.omissions.written) == 0 {
		return s
	}
	isOmitted := func(p property) bool { return b.omissions.match(p.name) }
	result := b.merger.withoutProperties(s, isOmitted)
	result.anyOf = slices.Clone(s.anyOf)
	for i, alternative := range result.anyOf {
		result.anyOf[i] = b.merger.withoutProperties(b.merger.merge(alternative), isOmitted)
	}
	return result
}

// withoutRepeatedKeys keeps the first of the arguments that would set the same parameter, as the members of exploded objects can. If
// the first is in an omitted object, the next takes its position, and so its name.
func withoutRepeatedKeys(arguments []*argument) []*argument {
	type identity struct {
		place place
		key   string
	}
	kept := map[identity]*argument{}
	return slices.DeleteFunc(arguments, func(a *argument) bool {
		first, isRepeated := kept[identity{a.place, a.key}]
		if !isRepeated {
			kept[identity{a.place, a.key}] = a
		} else if first.isInOmittedObject {
			*first = *a
		}
		return isRepeated
	})
}

func (b *body) encodingOf(field string) encoding {
	if !b.isForm() {
		return encoding{style: styleJSON}
	}
	return cmp.Or(b.encodings[field], defaultEncoding(inBody))
}
