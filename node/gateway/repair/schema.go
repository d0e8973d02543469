package repair

import (
	"errors"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// This file repairs the top level of a tool's schemas, whose shape MCP prescribes. A repaired schema may accept more values than its
// author meant, which is safe because the upstream validates the arguments itself.

var (
	inputSchema = objectSchema(modernProperty)
	// legacySchema is stricter, because before MCP 2026-07-28 the schema of a property cannot be true or false.
	legacySchema = objectSchema(legacyProperty)
	legacyTool   = object([]field{required("inputSchema", legacySchema), optional("outputSchema", legacyOutputSchema)})
)

// legacyOutputSchema fails for an output schema that a legacy client would refuse. The tool then goes without one, and still works.
//
// The schema of an array could instead be wrapped as LegacyToolResult wraps the array. But if a schema allows both objects and other
// values, each call would then have to know which definition its client has seen, perhaps at another node.
func legacyOutputSchema(v jsontext.Value) (jsontext.Value, error) {
	schema, err := legacySchema(v)
	if err != nil {
		return nil, err
	}
	return keepIf(compiles(schema), schema, errInvalid)
}

// objectSchema returns the rule for a schema of the type "object". replace returns the replacement for a property's schema, or nil.
func objectSchema(replace func(jsontext.Kind) jsontext.Value) rule {
	keywords := object([]field{
		optional("$schema", aString),
		optional("properties", properties(replace)),
		optional("required", listOf(aString)),
	})
	return func(v jsontext.Value) (jsontext.Value, error) {
		schema, err := mcp.ParseObject(v)
		if err != nil {
			return nil, errNotObject
		}
		if kind, _ := schema.Text("type"); kind != "object" {
			return nil, errors.New(`is not of the type "object"`)
		}
		// Without its properties, the tool would seem to take no arguments.
		if named := schema.Get("properties"); named.Kind() != '{' && !isEmpty(named) {
			return nil, errors.New("has properties that are not an object")
		}
		return keywords(v)
	}
}

// isEmpty reports whether a value is absent, or is an empty map as Go (null) or PHP ([]) encodes it.
func isEmpty(v jsontext.Value) bool {
	return v == nil || v.Kind() == 'n' || (v.Kind() == '[' && len(mcp.ArrayOrEmpty(v)) == 0)
}

func properties(replace func(jsontext.Kind) jsontext.Value) rule {
	return func(v jsontext.Value) (jsontext.Value, error) {
		named, isChanged := mcp.ObjectOrEmpty(v), v.Kind() != '{'
		for i, property := range named {
			if replacement := replace(property.Value.Kind()); replacement != nil {
				named[i].Value = replacement
				isChanged = true
			}
		}
		if !isChanged {
			return v, nil
		}
		return named.JSON(), nil
	}
}

func modernProperty(kind jsontext.Kind) jsontext.Value {
	if isBoolean(kind) {
		return nil
	}
	return legacyProperty(kind)
}

func legacyProperty(kind jsontext.Kind) jsontext.Value {
	switch kind {
	case '{':
		return nil
	case 'f':
		return jsontext.Value(`{"not":{}}`)
	}
	return jsontext.Value(`{}`)
}
