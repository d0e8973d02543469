package scim

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
)

const (
	// maxOperations limits the PATCH of a user, in which each operation can cost as much as the whole user.
	maxOperations = 100
	// maxChanges limits the total number of attributes in the object values of that PATCH.
	maxChanges = 1000
	// maxUserBytes limits the size of a user's attributes as JSON.
	maxUserBytes = 32 << 10
)

// The operations of a PATCH.
const (
	opAdd     = "add"
	opReplace = "replace"
	opRemove  = "remove"
)

// operation is one operation of a PATCH (RFC 7644 section 3.5.2).
type operation struct {
	name  string
	path  path
	value any
}

// operationsOf returns the operations in a PATCH body. For a group, their number has no limit, because authentik sends one for each
// member. maxMemberChanges applies instead.
func operationsOf(body object) ([]any, error) {
	operations, ok := get(body, "Operations").([]any)
	if !ok {
		return nil, badRequest(invalidSyntax, "Operations is missing, or not an array.")
	}
	return operations, nil
}

// userOperationsOf is operationsOf with the limits for a user.
func userOperationsOf(body object) ([]any, error) {
	operations, err := operationsOf(body)
	if err != nil {
		return nil, err
	}
	changes := 0
	for _, v := range operations {
		op, _ := v.(object)
		attributes, _ := get(op, "value").(object)
		changes += len(attributes)
	}
	if len(operations) > maxOperations || changes > maxChanges {
		return nil, badRequest(
			tooMany, "There are more than %d operations, or they change more than %d attributes. Send them in parts.", maxOperations, maxChanges,
		)
	}
	return operations, nil
}

func parseOperation(v any) (operation, error) {
	o, _ := v.(object)
	name, _ := get(o, "op").(string)
	op := operation{name: strings.ToLower(name), value: get(o, "value")}
	if op.name != opAdd && op.name != opReplace && op.name != opRemove {
		return operation{}, badRequest(invalidSyntax, "The op of an operation must be add, replace or remove.")
	}
	var err error
	switch text := get(o, "path").(type) {
	case nil:
	case string:
		if text != "" {
			op.path, err = parsePath(text)
		}
		if err != nil {
			return operation{}, badRequest(invalidPath, "The path of an operation is invalid: %v.", err)
		}
	default:
		return operation{}, badRequest(invalidPath, "The path of an operation must be a string.")
	}
	if op.path.name == "" && op.name == opRemove {
		return operation{}, badRequest(noTarget, "A remove operation needs a path.")
	}
	return op, nil
}

// each splits an operation without a path into one operation per attribute, calls f for all of them, and returns the first error. It skips
// read-only attributes, as PUT does (RFC 7644 section 3.5.1), because Okta includes the id.
func (op operation) each(f func(operation) error) error {
	attributes, ok := op.value.(object)
	if !ok {
		return badRequest(invalidValue, "An operation without a path needs an object with attributes as its value.")
	}
	var first error
	for _, name := range slices.Sorted(maps.Keys(attributes)) {
		p, err := attribute(name)
		if err != nil || p.name == "" || p.readOnly() {
			continue
		}
		if err := f(operation{op.name, p, attributes[name]}); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// is reports whether the path refers to the named attribute of the core schema.
func (p path) is(name string) bool { return p.schema == "" && strings.EqualFold(p.name, name) }

// readOnly reports whether only the service provider can set the attribute.
func (p path) readOnly() bool { return p.is("id") || p.is("meta") || p.is("schemas") || p.is("groups") }

// patch applies operations to a user's attributes and returns the first error. It continues after an error, because a later operation may
// deactivate the user.
func patch(user object, operations []any) error {
	var first error
	for _, v := range operations {
		op, err := parseOperation(v)
		if err == nil {
			err = op.apply(user)
		}
		if first == nil {
			first = err
		}
	}
	return first
}

func errTooLarge() error {
	return badRequest(invalidValue, "The user would have more than %d KiB of attributes. Send fewer.", maxUserBytes>>10)
}

// apply changes the attributes of a user.
func (op operation) apply(user object) error {
	switch {
	case op.path.name == "":
		return op.each(func(op operation) error { return op.apply(user) })
	case op.path.readOnly():
		return badRequest(mutability, "%s cannot be set. Leave it out.", op.path.name)
	case op.path.is("password"):
		return nil // Okta always sends a password, which the gateway never stores
	case op.path.is("active"):
		return op.activate(user)
	}
	if op.name != opRemove && op.path.sub == "" && op.path.values == nil && slices.ContainsFunc(multiValued(), op.path.is) {
		op.value = valuesOf(op.value)
	}
	f := op.put
	if op.name == opRemove {
		f = op.without
	}
	if err := op.path.change(user, f); err != nil {
		return badRequest(noTarget, "An operation on %s has no target: %v.", op.path.name, err)
	}
	if spend(user, 2*maxUserBytes) < 0 {
		take(user, cmp.Or(op.path.schema, op.path.name)) // remove the oversized value, which would slow down every later operation
		return errTooLarge()
	}
	return nil
}

// activate applies an operation on "active". Removing the attribute leaves access unchanged.
func (op operation) activate(user object) error {
	if op.path.sub != "" || op.path.values != nil {
		return badRequest(invalidPath, "active has no sub-attributes and takes no filter.")
	}
	if op.name == opRemove || assigned(op.value) == nil {
		return nil
	}
	active, ok := boolean(op.value)
	if !ok {
		return badRequest(invalidValue, "active is neither true nor false.")
	}
	user["active"] = active
	return nil
}

// put returns the result of an add or replace on the value old. Sub-attributes that the operation omits are kept (RFC 7644 section
// 3.5.2.3).
func (op operation) put(old any) any {
	before, complex := old.(object)
	if next, ok := op.value.(object); ok && complex {
		merged := maps.Clone(before)
		for name, v := range next {
			set(merged, name, v)
		}
		return merged
	}
	if _, several := old.([]any); op.name != opAdd || !several {
		return op.value
	}
	next := slices.Clone(valuesOf(old))
	known := map[string]bool{}
	for _, v := range next {
		known[canonicalJSON(v)] = true
	}
	for _, v := range valuesOf(op.value) {
		if text := canonicalJSON(v); !known[text] {
			known[text] = true
			next = append(next, v)
		}
	}
	return next
}

// without returns the result of a remove on the value old. That is nil, unless the operation lists the values to remove, as Entra does.
func (op operation) without(old any) any {
	list, several := old.([]any)
	if op.value == nil || !several {
		return nil
	}
	// A complex value is identified by its "value" sub-attribute, if it has one.
	key := func(v any) string {
		if value := get(complexOf(v), "value"); value != nil {
			return canonicalJSON(value)
		}
		return canonicalJSON(v)
	}
	gone := map[string]bool{}
	for _, v := range valuesOf(op.value) {
		gone[key(v)] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(v any) bool { return gone[key(v)] })
}

// canonicalJSON returns canonical JSON, so that equal values have equal strings.
func canonicalJSON(v any) string {
	text, _ := jsonv2.Marshal(v, jsonv2.Deterministic(true)) // v was decoded from JSON
	return string(text)
}
