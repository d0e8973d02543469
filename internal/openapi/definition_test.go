package openapi

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

func ref(name string) string { return "{$ref: '#/components/schemas/" + name + "'}" }

// schemaOf returns the JSON of an argument's schema in the API's first tool.
func schemaOf(t *testing.T, api *API, argument string) string {
	t.Helper()
	var tool struct {
		InputSchema struct {
			Properties map[string]jsontext.Value `json:"properties"`
		} `json:"inputSchema"`
	}
	if err := jsonv2.Unmarshal(api.Tools()[0].Definition, &tool); err != nil {
		t.Fatal(err)
	}
	return string(tool.InputSchema.Properties[argument])
}

func TestSchemasBecomePlainJSONSchema(t *testing.T) {
	shared := []string{
		"Text: {type: string, description: Shared}",
		"Tree: {properties: {child: " + ref("Tree") + "}}",
		"Ping: {properties: {pong: " + ref("Pong") + "}}",
		"Pong: {properties: {ping: {allOf: [" + ref("Ping") + "], description: Back}}}",
		"Loop: " + ref("Loop"),
		"Base: {properties: {id: {type: integer}}}",
		"Serial: {type: string, readOnly: true}",
		"'a/b c': {type: boolean}",
	}
	for name, c := range map[string]struct{ schema, want string }{
		"a reference":            {ref("Text"), `{"type":"string","description":"Shared"}`},
		"an escaped reference":   {ref("a~1b%20c"), `{"type":"boolean"}`},
		"a reference to a part":  {ref("Base/properties/id"), `{"type":"integer"}`},
		"a reference's siblings": {"{$ref: '#/components/schemas/Text', description: Own}", `{"type":"string","description":"Own"}`},
		"a cycle":                {ref("Tree"), `{"type":"object","properties":{"child":{}}}`},
		"a longer cycle":         {ref("Ping"), `{"type":"object","properties":{"pong":{"type":"object","properties":{"ping":{}}}}}`},
		"a reference to itself":  {ref("Loop"), `{}`},
		"a property named $ref":  {"{properties: {$ref: {type: string}}}", `{"type":"object","properties":{"$ref":{"type":"string"}}}`},
		"a base at two levels": {
			"{allOf: [" + ref("Base") + ", {properties: {inner: " + ref("Base") + "}}]}",
			`{"type":"object","properties":{"id":{"type":"integer"},"inner":{"type":"object","properties":{"id":{"type":"integer"}}}}}`,
		},
		"allOf with a refinement": {
			"{allOf: [" + ref("Base") + ", {required: [id], properties: {id: {minimum: 1}}}]}",
			`{"type":"object","properties":{"id":{"type":"integer","minimum":1}},"required":["id"]}`,
		},
		"oneOf":           {"{oneOf: [{type: string}, {type: integer}]}", `{"anyOf":[{"type":"string"},{"type":"integer"}]}`},
		"nullable":        {"{type: string, nullable: true}", `{"type":["string","null"]}`},
		"x-nullable":      {"{type: string, x-nullable: true}", `{"type":["string","null"]}`},
		"a nullable enum": {"{type: string, enum: [a], nullable: true}", `{"type":["string","null"],"enum":["a",null]}`},
		"a nullable reference": {
			"{allOf: [" + ref("Text") + "], nullable: true}",
			`{"anyOf":[{"type":"string","description":"Shared"},{"type":"null"}]}`,
		},
		"nullable alone":         {"{nullable: true}", `{}`},
		"null among the types":   {"{type: [string, null]}", `{"type":["string","null"]}`},
		"an array without items": {"{type: array}", `{"type":"array","items":{}}`},
		"a tuple":                {"{type: array, prefixItems: [{type: string}], items: false}", `{"type":"array","items":{}}`},
		"repeated enum values":   {"{enum: [a, b, a]}", `{"type":"string","enum":["a","b"]}`},
		"unquoted strings":       {"{type: string, enum: [1.10, true, 2024-01-31]}", `{"type":"string","enum":["1.10","true","2024-01-31"]}`},
		"const":                  {"{const: 7}", `{"type":"integer","enum":[7]}`},
		"boolean bounds": {
			"{minimum: .5, exclusiveMinimum: true, maximum: 9007199254740993, exclusiveMaximum: false}",
			`{"exclusiveMinimum":0.5,"maximum":9007199254740993}`,
		},
		"invalid keywords":       {"{type: file, required: true, maxLength: -1, minimum: x, multipleOf: 0, enum: []}", `{}`},
		"a pattern of Java":      {`{pattern: '(?i)\p{Alpha}++'}`, `{}`},
		"examples and additions": {"{example: 1, examples: [2], xml: {name: a}, x-mcp-header: A, discriminator: {}}", `{}`},
		"read-only properties": {
			"{required: [a, b, c], properties: {a: {readOnly: true}, b: " + ref("Serial") + ", c: {}}}",
			`{"type":"object","properties":{"c":{}},"required":["c"]}`,
		},
		"patternProperties": {"{type: object, patternProperties: {'^a': {}}, additionalProperties: false}", `{"type":"object"}`},
	} {
		t.Run(name, func(t *testing.T) {
			api := apiOf(t, withOperation(jsonBody("{properties: {a: "+c.schema+"}}"), shared...))
			if got := schemaOf(t, api, "a"); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

func TestParametersOfferOnlyWhatTextCanCarry(t *testing.T) {
	for schema, want := range map[string]string{
		"{}": `{"type":"string"}`,
		"{type: string, enum: [a], nullable: true}":                    `{"type":"string","enum":["a"]}`,
		"{anyOf: [{type: integer}, {type: 'null'}], description: Age}": `{"type":"integer","description":"Age"}`,
	} {
		if got := schemaOf(t, apiOf(t, withOperation("parameters: [{name: a, in: query, schema: "+schema+"}]")), "a"); got != want {
			t.Errorf("%s: got %s, want %s", schema, got, want)
		}
	}
}

func TestArgumentsAreFlat(t *testing.T) {
	long := strings.Repeat("x", 64)
	for name, c := range map[string]struct{ description, want, wantRequired string }{
		"inherited, overridden and referenced parameters": {
			description: withPaths(`'/a/{id}': {
  parameters: [{name: X-A, in: header, required: true}, {name: q, in: query}, {name: stray, in: path}, {name: c, in: cookie}],
  get: {parameters: [{name: x-a, in: header}, {$ref: '#/x-limit'}]}}`) + "x-limit: {name: limit, in: query, required: true}",
			want: "id q limit x-a", wantRequired: "id limit",
		},
		"colliding names": {
			description: withPaths("'/a/{id}': {put: {parameters: [{name: id, in: query}, {name: id, in: header}], " +
				jsonBody("{required: [id], properties: {body_id: {}, id: {}}}") + "}}"),
			want: "id query_id header_id body_id body_id_5", wantRequired: "id body_id_5",
		},
		"names that models refuse": {
			description: withOperation("parameters: [{name: 'a[b]', in: query}, {name: 'a(b)', in: query}, {name: $top, in: query}]," +
				jsonBody("{properties: {"+long+"1: {}, "+long+"2: {}}}")),
			want: "a_b_ query_a_b_ _top " + long + " body_" + long[:59],
		},
		"allOf with a read-only field": {
			description: withOperation(jsonBody("{allOf: [{required: [id, a, stale], properties: {a: {}, id: {}}}, "+ref("B")+"]}"),
				"B: {properties: {id: {readOnly: true}, b: {}}}"),
			want: "a b", wantRequired: "a",
		},
		"an optional and nullable body": {
			description: withOperation("requestBody: {content: {application/json: {schema: {anyOf: ["+ref("B")+", {type: 'null'}]}}}}",
				"B: {required: [b], properties: {b: {}}}"),
			want: "b",
		},
		"alternatives that add no field": {
			description: withOperation(jsonBody("{properties: {a: {}, b: {}}, oneOf: [{required: [a]}, {required: [b]}]}")),
			want:        "a b",
		},
		"alternatives with their own fields": {
			description: withOperation(jsonBody("{properties: {a: {}}, oneOf: [{properties: {b: {}}}, {properties: {c: {}}}]}")),
			want:        "body", wantRequired: "body",
		},
		"a list beside a parameter named body": {
			description: withOperation("parameters: [{name: body, in: query}], " + jsonBody("{type: array}")),
			want:        "body body_body", wantRequired: "body_body",
		},
		"an exploded object": {
			description: withOperation(
				"parameters: [{name: a, in: query}, {name: o, in: query, required: true, schema: {required: [b], properties: {a: {}, b: {}}}}]"),
			want: "a b", wantRequired: "b",
		},
	} {
		t.Run(name, func(t *testing.T) {
			api := apiOf(t, c.description)
			got, gotRequired := argumentNames(t, api), strings.Join(inputOf(t, api).get("required").strings(), " ")
			if got != c.want || gotRequired != c.wantRequired {
				t.Errorf("got the arguments %q, of which %q are required, want %q and %q", got, gotRequired, c.want, c.wantRequired)
			}
		})
	}
}

func TestOptionalObjectThatCouldSetAnyParameterIsNoArgument(t *testing.T) {
	extract, warnings := mustReduce(t, withOperation("parameters: [{name: any, in: query, schema: {type: object}}]"), Selection{})
	wantWarning(t, warnings, `op (POST /things) lacks an argument: the parameter "any"`)
	if got := argumentNames(t, mustLoad(t, extract, Supplied{})); got != "" {
		t.Errorf("got the arguments %q, want none", got)
	}
}

func TestSuppliedAndOmittedParametersAreNoArguments(t *testing.T) {
	extract, _ := mustReduce(t, withOperation(`parameters: [
  {name: notes-key, in: header, required: true}, {name: Notes_Key, in: header}, {name: host, in: header}, {name: X-Reason, in: header},
  {name: KEY, in: query}, {name: 'key[]', in: query}, {name: Token, in: query, required: true}, {name: q, in: query}],
  requestBody: {content: {application/x-www-form-urlencoded: {schema: {properties: {key: {}, token: {}, host: {}}}}}}`),
		Selection{Omit: []string{"token"}})
	isHost := func(name string) bool { return name == "Host" }
	api := mustLoad(t, extract, Supplied{Headers: []string{"NOTES-KEY"}, Query: []string{"Key"}, IsReservedHeader: isHost})
	// The field keeps its prefix although the header is withheld, so that the server's settings never rename an argument.
	if got, want := argumentNames(t, api), "q X-Reason body_host"; got != want {
		t.Errorf("got the arguments %q, want %q", got, want)
	}
	if _, err := api.Request("op", nil); err != nil {
		t.Errorf("a call without the withheld parameters failed: %v", err)
	}
	for _, name := range []string{"notes-key", "Notes_Key", "host", "KEY", "key__", "Token", "key", "token"} {
		_, err := api.Request("op", []byte(`{"`+name+`":"mine"}`))
		wantError(t, err, "has no argument")
	}
}

func TestOmittingAnExplodedObjectRenamesNoArgument(t *testing.T) {
	extract, _ := mustReduce(t, withOperation(`parameters: [{name: filter, in: query, schema: {properties: {id: {}, q: {}}}},
  {name: q, in: query}, {name: any, in: query, required: true, schema: {type: object}}], `+jsonBody("{properties: {id: {}, q: {}}}")),
		Selection{Omit: []string{"filter", "any"}})
	checkCalls(t, mustLoad(t, extract, Supplied{}),
		call{arguments: `{"id":"7"}`, refused: `has no argument "id"`},
		call{arguments: `{"q":"a","body_id":7,"body_q":8}`, sent: `/things?q=a [Content-Type: application/json] {"id":7,"q":8}`},
	)
}

func TestLargeSchemaKeepsItsFirstLevels(t *testing.T) {
	// Written in full, the schema would have ten to the power of fifty properties.
	levels := numbered(50, ",", "S$0: {properties: {"+strings.ReplaceAll(numbered(10, ",", "f$0: NEXT"), "NEXT", ref("S$1"))+"}}")
	s := inputOf(t, apiOf(t, withOperation(jsonBody(ref("S0")), levels, "S50: {}")))
	depth := 0
	for ; s.get("properties") != nil; depth++ {
		s = s.get("properties").get("f9")
	}
	if depth != 3 || len(s.names) != 0 {
		t.Errorf("got %d levels above a schema with the keywords %q, want 3 above an empty one", depth, s.names)
	}
}

func TestToolWithManyLongDescriptionsKeepsTheTypesOfItsArguments(t *testing.T) {
	fields := numbered(100, ",", "f$0: {type: integer, description: "+strings.Repeat("x", 1000)+"}")
	if got := schemaOf(t, apiOf(t, withOperation(jsonBody("{properties: {"+fields+"}}"))), "f99"); got != `{"type":"integer"}` {
		t.Errorf("got the schema %s, want only its type", got)
	}
}

func TestLongDescriptionIsCutBeforeTheMethodAndPath(t *testing.T) {
	var d definition
	tool := apiOf(t, withOperation("summary: Short, description: "+strings.Repeat("ä", 2000))).Tools()[0]
	if err := jsonv2.Unmarshal(tool.Definition, &d); err != nil {
		t.Fatal(err)
	}
	isCut := strings.HasPrefix(d.Description, "Short\n\nää") && strings.HasSuffix(d.Description, "ä…\n\nPOST /things")
	if !isCut || len(d.Description) > 1024 || slices.Contains([]rune(d.Description), utf8.RuneError) {
		t.Errorf("got a description of %d bytes: %q", len(d.Description), d.Description)
	}
}
