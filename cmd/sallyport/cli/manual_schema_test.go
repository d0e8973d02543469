package cli

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

type schemaObject = map[string]any

func TestManualReferenceSchemaIsUpToDate(t *testing.T) {
	generated, err := json.MarshalIndent(documentSchema(t), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	switch generated = append(generated, '\n'); {
	case string(generated) == manifest.JSONSchema:
	case os.Getenv("UPDATE_DOCS") == "":
		t.Error("the JSON Schema is out of date: run make docs")
	default:
		if err := os.WriteFile(repository+"/api/manifest/sallyport.schema.json", generated, 0o644); err != nil {
			t.Error(err)
		}
	}
}

// documentSchema generates the JSON Schema of Sallyport's YAML documents. It uses draft 7, which most editors implement.
func documentSchema(t *testing.T) schemaObject {
	comments := fieldComments(t, repository+"/api/manifest")
	types := documentTypes(t)
	kinds := slices.Sorted(maps.Keys(types))
	var branches []schemaObject
	for _, k := range kinds {
		then := schemaOfType(comments, types[k])
		isKind := schemaObject{"const": k}
		then["properties"].(schemaObject)["kind"] = isKind
		branches = append(branches, schemaObject{
			"if": schemaObject{"properties": schemaObject{"kind": isKind}, "required": []string{"kind"}}, "then": then,
		})
	}
	return schemaObject{
		"$schema": "http://json-schema.org/draft-07/schema#", "title": "Sallyport document", "type": "object",
		"required":   []string{"apiVersion", "kind", "metadata"},
		"properties": schemaObject{"apiVersion": schemaObject{"const": manifest.APIVersion}, "kind": schemaObject{"enum": kinds}},
		"allOf":      branches,
	}
}

func schemaOfType(comments map[string]string, of reflect.Type) schemaObject {
	text := schemaObject{"type": "string"}
	one := func(name string, value schemaObject) schemaObject {
		return schemaObject{"type": "object", "properties": schemaObject{name: value}, "required": []string{name}, "additionalProperties": false}
	}
	anyOf := func(forms ...schemaObject) schemaObject { return schemaObject{"anyOf": forms} }
	switch of.Name() {
	case "Secret":
		vault := one("vault", schemaOfType(comments, reflect.TypeFor[manifest.VaultRef]()))
		return anyOf(text, one("valueFrom", anyOf(one("env", text), one("file", text), vault)), one("set", schemaObject{"const": true}))
	case "Text":
		return anyOf(text, one("valueFrom", anyOf(one("env", text), one("file", text))))
	case "OnStale":
		return anyOf(schemaObject{"const": "refuse"}, one("serve", text))
	case "Reuse":
		return anyOf(text, one("grace", text))
	case "Bound":
		return schemaObject{"type": []string{"number", "string"}, "pattern": `^[+-]?[0-9]*\.?[0-9]+$`}
	case "Duration", "Time":
		return text
	case "Value":
		return schemaObject{}
	}
	switch of.Kind() {
	case reflect.Pointer:
		return schemaOfType(comments, of.Elem())
	case reflect.Slice:
		return schemaObject{"type": "array", "items": schemaOfElement(comments, of.Elem())}
	case reflect.Map:
		return schemaObject{"type": "object", "additionalProperties": schemaOfElement(comments, of.Elem())}
	case reflect.Struct:
		properties, required := schemaOfFields(comments, of)
		return schemaObject{"type": "object", "properties": properties, "required": required, "additionalProperties": false}
	case reflect.String:
		return text
	case reflect.Bool:
		return schemaObject{"type": "boolean"}
	default:
		return schemaObject{"type": "integer", "minimum": 0}
	}
}

// schemaOfElement returns the JSON Schema for an element of a list or map. Where a string is expected, it also allows numbers and booleans,
// because the YAML parser accepts them without quotes.
func schemaOfElement(comments map[string]string, of reflect.Type) schemaObject {
	if of.Kind() == reflect.String {
		return schemaObject{"type": []string{"string", "number", "boolean"}}
	}
	return schemaOfType(comments, of)
}

func schemaOfFields(comments map[string]string, of reflect.Type) (properties schemaObject, required []string) {
	properties, required = schemaObject{}, []string{}
	for _, field := range reflect.VisibleFields(of) {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" {
			continue
		}
		s := schemaOfType(comments, field.Type)
		if name == "status" {
			s = schemaObject{"type": "object"}
		}
		if comment, ok := strings.CutPrefix(comments[of.Name()+"."+field.Name], field.Name+" "); ok {
			comment = strings.TrimPrefix(strings.TrimPrefix(strings.Join(strings.Fields(comment), " "), "is "), "are ")
			s["description"] = strings.ToUpper(comment[:1]) + comment[1:]
		}
		for _, keyword := range []string{"maxItems", "maxProperties", "maxLength", "minimum", "maximum"} {
			if n, err := strconv.Atoi(field.Tag.Get(keyword)); err == nil {
				s[keyword] = n
			}
		}
		if value, ok := field.Tag.Lookup("default"); ok {
			s["default"] = value
		}
		if values := manifest.Enum(field.Type, field.Tag); values != nil && field.Type.Kind() == reflect.Slice {
			s["items"] = schemaObject{"enum": values}
		} else if values != nil {
			s["enum"] = values
		}
		properties[name] = s
		// A field without JSON options such as omitempty is required. The exception is clientID, which an identity provider
		// for workloads does not need.
		if options == "" && name != "clientID" {
			required = append(required, name)
		}
	}
	return properties, required
}

func TestJSONSchemaAcceptsTheSameDocumentsAsTheYAMLParser(t *testing.T) {
	var schema jsonschema.Schema
	if err := json.Unmarshal([]byte(manifest.JSONSchema), &schema); err != nil {
		t.Fatal(err)
	}
	resolved, err := schema.Resolve(nil)
	if err != nil {
		t.Fatal(err)
	}
	const head = "apiVersion: sallyport/v1\nmetadata: {name: a}\n"
	texts := []string{
		head + "kind: Agnet", head + "kind: Agent\nspec: {role: [a]}", head + "kind: Agent\nspec: {limits: {atOnce: many}}",
		head + "kind: Upstream\nspec: {}", head + "kind: Redaction\nspec: {classes: [email], action: blur}",
		head + "kind: Policy\nspec: {allow: [{agents: [a], tools: [u/t], arguments: {n: {max: ten}}}]}",
	}
	for _, page := range manualPages(t) {
		for _, block := range page.Blocks {
			if strings.HasPrefix(block.Code, "apiVersion: sallyport/") {
				texts = append(texts, block.Code)
			}
		}
	}
	examples, _ := filepath.Glob(repository + "/deploy/examples/team/resources/*.yaml")
	for _, name := range examples {
		text, _ := os.ReadFile(name)
		texts = append(texts, string(text))
	}
	for _, text := range texts {
		_, parseErr := manifest.ParseYAML("f", []byte(text))
		documents, _ := yamltext.Parse([]byte(text))
		var schemaErr error
		if slices.ContainsFunc(documents, func(d *yamltext.Document) bool {
			var value any
			_ = json.Unmarshal(d.JSON(), &value)
			schemaErr = resolved.Validate(value)
			return schemaErr != nil
		}) != (parseErr != nil) {
			t.Errorf("the schema reports %v, but the parser %v, for:\n%s", schemaErr, parseErr, text)
		}
	}
}
