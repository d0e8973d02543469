package repair

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// Version 1 of the TypeScript SDK compiles every output schema with Ajv while it reads a list, and drops the list if that fails. This file
// predicts the outcome. Ajv is set up for draft 7 of JSON Schema there, and ignores the keywords that it does not know. In doubt the
// prediction is a failure, which costs one tool its output schema, while a wrong success would cost the client all tools.

const (
	// Ajv recurses for each subschema and reference, and can nest its code for each alternative or property, until the stack overflows.
	maxSchemaDepth, maxSchemaWidth = 100, 1000
	// maxSchemaBytes bounds the memory of a parsed schema.
	maxSchemaBytes = 512 << 10
	// maxRefBytes bounds the time for a reference that many others lead through.
	maxRefBytes = 1 << 10
)

var (
	anchorSyntax = regexp.MustCompile(`^[A-Za-z_][-\w.]*$`)
	// rootIDSyntax matches plain URLs, URNs, paths and names of types. Ajv would mistake a word such as "constructor" for a known schema.
	rootIDSyntax = regexp.MustCompile(`^(https?://[-\w.]+(:\d{1,4})?(/[-\w./~:@]*)?|urn:[a-z\d][-a-z\d]{0,30}:[-\w.:]+|` +
		`([A-Z]|\w*[-./])[-\w./]*)?#?$`)
	innerIDSyntax = regexp.MustCompile(`^#/?[\w$][-\w./$]*$`)
	// stableIDSyntax matches ids that stay the same when Ajv resolves them as references, unlike "./a.json" and "a/b.json".
	stableIDSyntax = regexp.MustCompile(`^((https?://[a-z][-a-z\d.]*(:[1-9]\d{3})?)?(/\w[-\w.]*)+|urn:[-a-z\d.:]+|\w[-\w.]*)#?$`)
)

type compiler struct {
	root    *node
	rootID  string
	anchors map[string]*node
	visited map[*node]bool
	depth   int
}

// compiles reports whether Ajv can compile a schema.
func compiles(schema jsontext.Value) bool {
	if len(schema) > maxSchemaBytes {
		return false
	}
	root, err := readNode(jsontext.NewDecoder(bytes.NewBuffer(schema)))
	if err != nil {
		return false
	}
	c := compiler{root: root, anchors: map[string]*node{}, visited: map[*node]bool{}}
	if id := root.members["$id"]; id != nil {
		if !rootIDSyntax.MatchString(id.text) {
			return false
		}
		if stableIDSyntax.MatchString(id.text) {
			c.rootID = strings.TrimSuffix(id.text, "#")
		}
	}
	return c.collectAnchors(root) && c.checkSchema(root)
}

// collectAnchors records the names of subschemas, and reports whether they are valid. Like Ajv, it also looks below unknown keywords.
func (c *compiler) collectAnchors(schema *node) bool {
	for i, keyword := range schema.names {
		value, ok := schema.children[i], true
		switch keyword {
		case "default", "const":
		case "$defs", "definitions", "properties", "patternProperties", "dependencies":
			ok = value.kind != '{' || value.all(c.collectAnchors)
		case "items", "allOf", "anyOf", "oneOf":
			ok = c.collectAnchors(value) && (value.kind != '[' || value.all(c.collectAnchors))
		case "$anchor", "$dynamicAnchor":
			ok = schema == c.root || (anchorSyntax.MatchString(value.text) && c.addAnchor(value.text, schema))
		case "$id":
			// An id that is more than a fragment enters a table that all tools share, where it can collide with another upstream's.
			ok = schema == c.root || (innerIDSyntax.MatchString(value.text) && c.addAnchor(value.text[1:], schema))
		default:
			ok = c.collectAnchors(value)
		}
		if !ok {
			return false
		}
	}
	return true
}

func (c *compiler) addAnchor(name string, schema *node) (isNew bool) {
	isNew = c.anchors[name] == nil
	c.anchors[name] = schema
	return isNew
}

func (c *compiler) checkSchema(schema *node) bool {
	if isBoolean(schema.kind) || c.visited[schema] {
		return true
	}
	if schema.kind != '{' || c.depth == maxSchemaDepth {
		return false
	}
	c.visited[schema] = true
	c.depth++
	defer func() { c.depth-- }()
	for i, keyword := range schema.names {
		if !c.checkKeyword(schema, keyword, schema.children[i]) {
			return false
		}
	}
	return true
}

func (c *compiler) checkSchemas(parent *node) bool {
	return len(parent.children) <= maxSchemaWidth && parent.all(c.checkSchema)
}

func (c *compiler) checkKeyword(schema *node, keyword string, value *node) bool {
	switch keyword {
	case "$ref":
		return c.leadsToSchema(value) && c.checkSchema(c.resolve(value))
	case "not", "if", "then", "else", "contains", "propertyNames", "additionalProperties", "additionalItems":
		return c.checkSchema(value)
	case "items":
		if value.kind == '[' {
			return c.checkSchemas(value)
		}
		return c.checkSchema(value)
	case "allOf", "anyOf", "oneOf":
		return value.kind == '[' && c.checkSchemas(value)
	case "properties":
		return value.kind == '{' && c.checkSchemas(value)
	case "patternProperties":
		hasInvalidName := slices.ContainsFunc(value.names, func(name string) bool { return !isPattern(name) })
		return value.kind == '{' && !hasInvalidName && c.checkSchemas(value)
	case "dependencies":
		return value.kind == '{' && len(value.children) <= maxSchemaWidth && value.all(c.checkDependency)
	}
	return isValidAssertion(schema, keyword, value)
}

func (c *compiler) checkDependency(dependency *node) bool {
	if isListOfStrings(dependency) {
		return len(dependency.children) <= maxSchemaWidth
	}
	return c.checkSchema(dependency)
}

// isValidAssertion checks a keyword that has no subschemas.
func isValidAssertion(schema *node, keyword string, value *node) bool {
	switch keyword {
	case "type":
		return isTypeName(value) || (value.kind == '[' && len(value.children) > 0 && value.all(isTypeName))
	case "nullable": // of OpenAPI 3.0
		types := schema.members["type"]
		return types != nil && (value.kind == 't' || (value.kind == 'f' && !allowsNull(types)))
	case "enum":
		return value.kind == '[' && len(value.children) > 0
	case "required":
		return isListOfStrings(value)
	case "pattern":
		return value.kind == '"' && isPattern(value.text)
	case "format", "$id":
		return value.kind == '"'
	case "uniqueItems":
		return isBoolean(value.kind)
	case "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf",
		"minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties":
		return value.kind == '0'
	case "formatMinimum", "formatMaximum", "formatExclusiveMinimum", "formatExclusiveMaximum":
		format := schema.members["format"]
		return value.kind == '"' && format != nil && slices.Contains([]string{"date", "time", "date-time"}, format.text)
	case "id", "$async":
		return false
	}
	return true
}

// resolve returns the target of a reference, or nil. Clients fetch no other documents.
func (c *compiler) resolve(ref *node) *node {
	if len(ref.text) > maxRefBytes {
		return nil
	}
	document, fragment, _ := strings.Cut(ref.text, "#")
	switch {
	case ref.text == "", document != "" && document != c.rootID:
		return nil
	case c.anchors[fragment] != nil:
		return c.anchors[fragment]
	case fragment == "", fragment[0] == '/':
		return c.root.find(fragment)
	}
	return nil
}

// leadsToSchema reports whether a chain of references neither dangles nor runs in a circle.
func (c *compiler) leadsToSchema(ref *node) bool {
	const longestChain = 16
	for range longestChain {
		target := c.resolve(ref)
		if target == nil {
			return false
		}
		ref = target.members["$ref"]
		if ref == nil {
			return true
		}
	}
	return false
}

func isTypeName(n *node) bool {
	return slices.Contains([]string{"null", "boolean", "integer", "number", "string", "array", "object"}, n.text)
}

func allowsNull(types *node) bool {
	return types.text == "null" || slices.ContainsFunc(types.children, allowsNull)
}

func isListOfStrings(n *node) bool {
	return n.kind == '[' && n.all(func(element *node) bool { return element.kind == '"' })
}
