package openapi

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
)

// summarize returns a request in one line: its target, its headers and its body.
func summarize(r Request) string {
	summary := r.Path
	if r.RawQuery != "" {
		summary += "?" + r.RawQuery
	}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		summary += " [" + name + ": " + strings.Join(r.Header[name], "\n") + "]"
	}
	if r.Body != nil {
		summary += " " + string(r.Body)
	}
	return summary
}

// call is a call of the tool op. It must give the request that sent summarizes, or else an error that contains refused.
type call struct{ arguments, sent, refused string }

func checkCalls(t *testing.T, api *API, calls ...call) {
	t.Helper()
	for _, c := range calls {
		r, err := api.Request("op", []byte(c.arguments))
		if c.refused != "" && (err == nil || !strings.Contains(err.Error(), c.refused)) {
			t.Errorf("%.200s: got the request %.200q and the error %v, want an error with %q", c.arguments, summarize(r), err, c.refused)
		}
		if c.refused == "" && (err != nil || summarize(r) != c.sent) {
			t.Errorf("%s: got the request %q and the error %v, want %q", c.arguments, summarize(r), err, c.sent)
		}
	}
}

const (
	asJSON = "/things [Content-Type: application/json] "
	asForm = "/things [Content-Type: application/x-www-form-urlencoded] "
)

func TestUnknownToolHasItsOwnError(t *testing.T) {
	if _, err := apiOf(t, withOperation("")).Request("Op", nil); !errors.Is(err, ErrUnknownTool) {
		t.Errorf("got the error %v, want ErrUnknownTool", err)
	}
}

func TestArgumentsThatCouldBeReadInTwoWaysAreRefused(t *testing.T) {
	api := apiOf(t, withOperation(`parameters: [
  {name: mode, in: query, required: true, schema: {type: string}}, {name: any, in: query},
  {name: limit, in: query, schema: {type: integer, default: 20, nullable: true}}, {name: ratio, in: query, schema: {type: number}}],
  requestBody: {content: {application/json: {schema: {required: [count], properties: {count: {type: integer}, data: {}}}}}}`))
	checkCalls(t, api,
		call{arguments: ` {"mo\u0064e": "l\u0069ve"} `, sent: "/things?mode=live"},
		call{arguments: `{"mode":"","limit":9007199254740993,"ratio":1.50e+2}`, sent: "/things?mode=&limit=9007199254740993&ratio=1.50e%2B2"},
		call{arguments: `{"mode":"a","count":5.0}`, sent: `/things?mode=a [Content-Type: application/json] {"count":5.0}`},
		call{arguments: ``, refused: `the argument "mode" is required, but missing`},
		call{arguments: `null`, refused: `the argument "mode" is required`},
		call{arguments: `{"mode":"a","data":1}`, refused: `the argument "count" is required`},
		call{arguments: `{"Mode":"a"}`, refused: `the tool op has no argument "Mode": its arguments are mode, any, limit, ratio, count, data`},
		call{arguments: `{"mode":["live"]}`, refused: `the argument "mode" must have the type string, not array`},
		call{arguments: `{"mode":7}`, refused: "must have the type string, not integer"},
		call{arguments: `{"mode":"a","any":["live"]}`, refused: "must have the type string, not array"},
		call{arguments: `{"mode":"a","limit":"5"}`, refused: "must have the type integer, not string"},
		call{arguments: `{"mode":"a","limit":null}`, refused: "not null: leave it out"},
		call{arguments: `{"mode":"a","limit":5e2}`, refused: "without a point or an exponent"},
		call{arguments: `{"mode":"a","limit":5.0}`, refused: "without a point or an exponent"},
		call{arguments: `{"mode":"a","count":5.5}`, refused: "must be an integer"},
		call{arguments: `{"mode":"a","mode":"b"}`, refused: "without repeated names"},
		call{arguments: `{"mode":"a","count":1,"data":[{"a":1,"a":2}]}`, refused: "without repeated names"},
		call{arguments: "{\"mode\":\"li\xffve\"}", refused: "valid Unicode"},
		call{arguments: `{"mode":"\ud800"}`, refused: "valid Unicode"},
		call{arguments: `{"mode":"a"}{"mode":"b"}`, refused: "one JSON object"},
		call{arguments: `["a"]`, refused: "one JSON object"},
	)
}

func TestRequestHasOnlyOneSpellingOutsideJSON(t *testing.T) {
	const stringOrList = "schema: {oneOf: [{type: string}, {type: array, items: {type: string}}]}"
	for declaration, calls := range map[string][]call{
		"in: query, schema: {type: [string, integer, boolean]}": {
			{arguments: `{"a":7}`, sent: "/things?a=7"},
			{arguments: `{"a":"7"}`, refused: "in quotes"},
			{arguments: `{"a":"\u0037"}`, refused: "in quotes"},
			{arguments: `{"a":"true"}`, refused: "in quotes"},
			{arguments: `{"a":"7.5"}`, sent: "/things?a=7.5"},
			{arguments: `{"a":"7a,b"}`, sent: "/things?a=7a%2Cb"},
			{arguments: `{"a":""}`, sent: "/things?a="},
		},
		"in: query, " + stringOrList: {
			{arguments: `{"a":"live,7"}`, sent: "/things?a=live%2C7"},
			{arguments: `{"a":["live"]}`, refused: "without the list"},
			{arguments: `{"a":["live","7"]}`, sent: "/things?a=live&a=7"},
			{arguments: `{"a":["live",7]}`, refused: "elements of the type string"},
		},
		"in: query, explode: false, " + stringOrList:    {{arguments: `{"a":"x,y"}`, refused: "would split it"}},
		"in: header, explode: true, " + stringOrList:    {{arguments: `{"a":"x,y"}`, refused: "would split it"}},
		"in: query, style: deepObject, " + stringOrList: {{arguments: `{"a":["x"]}`, sent: "/things?a%5B0%5D=x"}},
		"in: query, schema: {type: [integer, array]}": {
			{arguments: `{"a":[7]}`, refused: "without the list"},
			{arguments: `{"a":["x"]}`, sent: "/things?a=x"},
			{arguments: `{"a":["7",8]}`, refused: "in quotes"},
		},
		"in: query, schema: {type: array, items: {type: integer}}": {
			{arguments: `{"a":[7]}`, sent: "/things?a=7"},
			{arguments: `{"a":["7"]}`, refused: "elements of the type integer"},
		},
		"in: query, content: {application/json: {}}": {{arguments: `{"a":"7"}`, sent: "/things?a=%227%22"}},
	} {
		checkCalls(t, apiOf(t, withOperation("parameters: [{name: a, "+declaration+"}]")), calls...)
	}
}

func TestPathArgumentsStayWithinTheirSegment(t *testing.T) {
	checkCalls(t, apiOf(t, withPaths("'/größe (1)/{id}:cancel/': {post: {operationId: op}}")),
		call{arguments: `{"id":"a b?c=1#d"}`, sent: "/gr%C3%B6%C3%9Fe%20(1)/a%20b%3Fc%3D1%23d:cancel/"})
	checkCalls(t, apiOf(t, withPaths("'/notes/{id}': {delete: {operationId: op}}")),
		call{arguments: `{"id":"%2e%2e%2F"}`, sent: "/notes/%252e%252e%252F"},
		call{arguments: `{"id":"x;y,z+@é~"}`, sent: "/notes/x%3By%2Cz%2B%40%C3%A9~"},
		call{arguments: `{"id":"{KEY}"}`, sent: "/notes/%7BKEY%7D"},
		call{arguments: `{"id":"..."}`, sent: "/notes/..."},
		call{arguments: `{}`, refused: "is required"},
		call{arguments: `{"id":null}`, refused: "not null"},
		call{arguments: `{"id":""}`, refused: "must not be empty"},
		call{arguments: `{"id":" "}`, refused: "must not be empty"},
		call{arguments: `{"id":";a"}`, refused: "begin with a semicolon"},
		call{arguments: `{"id":"."}`, refused: `must not be "." or ".."`},
		call{arguments: `{"id":".."}`, refused: `must not be "." or ".."`},
		call{arguments: `{"id":"..;a"}`, refused: `must not be "." or ".."`},
		call{arguments: `{"id":"7/attachments"}`, refused: "must not contain slashes"},
		call{arguments: `{"id":"..\\users"}`, refused: "must not contain slashes"},
		call{arguments: `{"id":"7\u0000"}`, refused: "control characters"},
	)
	checkCalls(t, apiOf(t, withPaths("'/{name}.{type}': {get: {operationId: op}}")),
		call{arguments: `{"name":"a","type":"txt"}`, sent: "/a.txt"},
		call{arguments: `{"name":"a.key","type":"txt"}`, refused: `are separated by "."`},
	)
	checkCalls(t, apiOf(t, withPaths("'/{ids}': {get: {operationId: op, parameters: [{name: ids, in: path, schema: {type: array}}]}}")),
		call{arguments: `{"ids":[1,"a b"]}`, sent: "/1,a%20b"},
		call{arguments: `{"ids":[]}`, refused: "an empty list"},
		call{arguments: `{"ids":[".."]}`, refused: `must not be "." or ".."`},
	)
}

func TestPathArgumentMustNotSpellAnotherOperation(t *testing.T) {
	extract, _ := mustReduce(t, withPaths(`
  '/{kind}/{id}': {get: {operationId: op}},
  '/{a}/{b}/': {get: {}}, '/{a}/{b}/{c}': {get: {}},
  /notes/export/: {get: {}}, '/notes/{id}.diff': {get: {}}, '/users/%40me': {get: {}}, '/{kind}/*': {get: {}},
  '/files/all?format=zip': {get: {}}, /notes/import: {post: {}}`), Selection{Operations: []string{"op"}})
	checkCalls(t, mustLoad(t, extract, Supplied{}),
		call{arguments: `{"kind":"notes","id":"exports"}`, sent: "/notes/exports"},
		call{arguments: `{"kind":"users","id":"export"}`, sent: "/users/export"},
		call{arguments: `{"kind":"notes","id":"import"}`, sent: "/notes/import"},
		call{arguments: `{"kind":"notes","id":"export"}`, refused: "the path of op that of another operation, GET /notes/export/"},
		call{arguments: `{"kind":"Notes","id":"EXPORT"}`, refused: "another operation"},
		call{arguments: `{"kind":"notes","id":"export;a"}`, refused: "another operation"},
		call{arguments: `{"kind":"notes","id":"export.json"}`, refused: "another operation"},
		call{arguments: `{"kind":"notes","id":"7.json"}`, sent: "/notes/7.json"},
		call{arguments: `{"kind":"notes","id":"7.diff"}`, refused: "another operation"},
		call{arguments: `{"kind":"users","id":"@me"}`, refused: "another operation"},
		call{arguments: `{"kind":"users","id":"*"}`, refused: "another operation"},
		call{arguments: `{"kind":"files","id":"all"}`, refused: "another operation"},
	)
	checkCalls(t, apiOf(t, withPaths("'/notes/{id}': {get: {}}, '/notes/{id}.diff': {get: {operationId: op}}")),
		call{arguments: `{"id":"7"}`, sent: "/notes/7.diff"})
	checkCalls(t, apiOf(t, withPaths("'/notes/{id}': {head: {operationId: op}}, /notes/export: {get: {}}")),
		call{arguments: `{"id":"export"}`, refused: "another operation"})
}

func TestQueryFollowsTheDeclaredStyle(t *testing.T) {
	const list, object = `{"a":["x y","&",3]}`, `{"a":{"k":"v","n":1}}`
	for declaration, calls := range map[string][]call{
		"schema: {type: string}":  {{arguments: `{"a":"x+y&b={KEY}#"}`, sent: "/things?a=x%2By%26b%3D%7BKEY%7D%23"}},
		"schema: {type: boolean}": {{arguments: `{"a":false}`, sent: "/things?a=false"}},
		"schema: {type: array}": {
			{arguments: list, sent: "/things?a=x%20y&a=%26&a=3"},
			{arguments: `{"a":[]}`, refused: "an empty list"},
			{arguments: `{"a":[1,null]}`, refused: "contains null"},
		},
		"explode: false, schema: {type: array}": {
			{arguments: list, sent: "/things?a=x%20y,%26,3"},
			{arguments: `{"a":["test,live"]}`, refused: `is sent with "," between its elements`},
			{arguments: `{"a":["test"," live"]}`, refused: "begin or end with a space"},
			{arguments: `{"a":[["live"]]}`, refused: "only strings, numbers and booleans"},
		},
		"style: pipeDelimited, schema: {type: array}": {{arguments: list, sent: "/things?a=x%20y%7C%26%7C3"}},
		"style: spaceDelimited, schema: {type: array}": {
			{arguments: `{"a":[1,2]}`, sent: "/things?a=1%202"},
			{arguments: list, refused: `is sent with " " between`},
		},
		"style: pipeDelimited, explode: true, schema: {type: array}": {{arguments: `{"a":[1,2]}`, sent: "/things?a=1&a=2"}},
		"explode: false, schema: {type: object}":                     {{arguments: object, sent: "/things?a=k,v,n,1"}},
		"schema: {properties: {k: {}, n: {type: integer}}}":          {{arguments: `{"n":1,"k":"v"}`, sent: "/things?k=v&n=1"}},
		"content: {application/json: {}}":                            {{arguments: `{"a":[null]}`, sent: "/things?a=%5Bnull%5D"}},
		"style: deepObject, schema: {type: object}": {
			{arguments: object, sent: "/things?a%5Bk%5D=v&a%5Bn%5D=1"},
			{arguments: `{"a":{"k":{"in":["v"]}}}`, sent: "/things?a%5Bk%5D%5Bin%5D%5B0%5D=v"},
			{arguments: `{"a":{"k][in":"v"}}`, refused: "contains a square bracket"},
			{arguments: `{"a":{"k":{}}}`, refused: "an empty object"},
			{arguments: `{"a":` + strings.Repeat(`{"k":`, 10) + "1" + strings.Repeat("}", 11), refused: "more than 8 levels"},
			{arguments: `{"a":{"` + strings.Repeat("k", 1<<16) + `":[` + strings.Repeat("1,", 1<<16) + `1]}}`, refused: "too many elements"},
		},
	} {
		checkCalls(t, apiOf(t, withOperation("parameters: [{name: a, in: query, "+declaration+"}]")), calls...)
	}
}

func TestListsOfOpenAPI2FollowTheirCollectionFormat(t *testing.T) {
	for format, want := range map[string]string{
		"": "a=1,2", "csv": "a=1,2", "ssv": "a=1%202", "tsv": "a=1%092", "pipes": "a=1%7C2", "multi": "a=1&a=2",
	} {
		for in, prefix := range map[string]string{"query": "/things?", "formData": asForm} {
			parameter := "{name: a, in: " + in + ", type: array, items: {type: integer}, collectionFormat: '" + format + "'}"
			checkCalls(t, apiOf(t, withSwaggerOperation("parameters: ["+parameter+"]")), call{arguments: `{"a":[1,2]}`, sent: prefix + want})
		}
	}
}

func TestHeaderArgumentsStayOneHeader(t *testing.T) {
	api := apiOf(t, withOperation(`parameters: [{name: x-reason, in: header}, {name: L, in: header, schema: {type: array}},
  {name: O, in: header, explode: true, schema: {type: object}}]`))
	checkCalls(t, api,
		call{arguments: `{"x-reason":"a, b","L":[1,2],"O":{"a":1,"b":2}}`, sent: "/things [L: 1,2] [O: a=1,b=2] [X-Reason: a, b]"},
		call{arguments: `{"x-reason":"a\r\nKey: mine"}`, refused: "control characters"},
		call{arguments: `{"x-reason":" live"}`, refused: "begin or end with a space"},
		call{arguments: `{"O":{"a=1":2}}`, refused: `is sent with ",=" between`},
	)
}

func TestJSONBodyHasTheArgumentsByteForByte(t *testing.T) {
	checkCalls(t, apiOf(t, withOperation(jsonBody(`{properties: {n: {type: integer}, 'a "b"': {nullable: true}, d: {default: 1}}}`))),
		call{arguments: `{"a__b_":null,"n":9007199254740993}`, sent: asJSON + `{"n":9007199254740993,"a \"b\"":null}`},
		call{arguments: `{"d":{"x": [1.10, "\u00e9<"]}}`, sent: asJSON + `{"d":{"x": [1.10, "\u00e9<"]}}`},
		call{arguments: `{}`, sent: asJSON + `{}`},
	)
	checkCalls(t, apiOf(t, withOperation(jsonBody("{type: array}"))),
		call{arguments: `{"body":[{"a":1}]}`, sent: asJSON + `[{"a":1}]`},
		call{arguments: `{"body":"[]"}`, refused: "must have the type array, not string"},
	)
	checkCalls(t, apiOf(t, withSwaggerOperation("parameters: [{name: x, in: body, schema: {properties: {a: {}}}}]")),
		call{arguments: `{"a":1}`, sent: asJSON + `{"a":1}`})
}

func TestJSONIsPreferredAmongMediaTypes(t *testing.T) {
	for offered, want := range map[string]string{
		"application/x-www-form-urlencoded: {}, application/a+json: {}, 'Application/JSON; charset=utf-8': {}": "application/json",
		"application/x-www-form-urlencoded: {}, 'application/a+json; v=2': {}":                                 "application/a+json; v=2",
		"'*/*': {}": "application/json",
	} {
		checkCalls(t, apiOf(t, withOperation("requestBody: {content: {"+offered+"}}")),
			call{arguments: `{"body":1}`, sent: "/things [Content-Type: " + want + "] 1"})
	}
}

func TestOptionalBodyIsSentEmptyOnlyWhereServersExpectOne(t *testing.T) {
	for _, c := range []struct{ method, schema, want string }{
		{"post", "{properties: {a: {}}}", asJSON + "{}"},
		{"post", "{required: [a], properties: {a: {}}}", "/things"},
		{"post", "{type: array}", "/things"},
		{"delete", "{properties: {a: {}}}", "/things"},
	} {
		operation := c.method + ": {operationId: op, requestBody: {content: {application/json: {schema: " + c.schema + "}}}}"
		checkCalls(t, apiOf(t, withPaths("/things: {"+operation+"}")), call{sent: c.want})
	}
}

func formBody(schema, encoding string) string {
	return "requestBody: {content: {application/x-www-form-urlencoded: {schema: " + schema + ", encoding: {" + encoding + "}}}}"
}

func TestFormsHaveNestedValuesInBrackets(t *testing.T) {
	schema := "{properties: {s: {}, l: {type: array}, deep: {type: array}, o: {type: object}, j: {}, 'o[role]': {}}}"
	checkCalls(t, apiOf(t, withOperation(formBody(schema, "deep: {style: deepObject}, j: {contentType: application/json}"))),
		call{arguments: `{"s":"A & B","l":[1,2],"deep":[1],"j":{}}`, sent: asForm + "s=A%20%26%20B&l=1&l=2&deep%5B0%5D=1&j=%7B%7D"},
		call{arguments: `{"l":[{"a":1}],"o":{"b":true}}`, sent: asForm + "l%5B0%5D%5Ba%5D=1&o%5Bb%5D=true"},
		call{arguments: `{}`, sent: asForm},
		call{arguments: `{"o":{"Role":"admin"}}`, refused: `the argument "o" must not set "o[Role]"`},
	)
}

func TestBodyWithoutFixedFieldsCannotSetOmittedOrSuppliedOnes(t *testing.T) {
	const schema = "{oneOf: [{properties: {a: {}, token: {}}}, {properties: {b: {}}}]}"
	load := func(members string) *API {
		extract, _ := mustReduce(t, withOperation(members), Selection{Omit: []string{"token"}})
		return mustLoad(t, extract, Supplied{Query: []string{"key"}})
	}
	api := load(jsonBody(schema))
	if got := schemaOf(t, api, "body"); strings.Contains(got, "token") {
		t.Errorf("the schema %s offers an omitted field", got)
	}
	checkCalls(t, api,
		call{arguments: `{"body":{"a":{"token":1}}}`, sent: asJSON + `{"a":{"token":1}}`},
		call{arguments: `{"body":{"Token":1}}`, refused: `must not set "Token"`},
	)
	checkCalls(t, load(formBody(schema, "")),
		call{arguments: `{"body":{"a":1,"c":"d"}}`, sent: asForm + "a=1&c=d"},
		call{arguments: `{"body":{"token":1}}`, refused: `must not set "token"`},
		call{arguments: `{"body":{"KEY":1}}`, refused: `must not set "KEY"`},
		call{arguments: `{"body":{"token[]":1}}`, refused: "square bracket"},
	)
}

func BenchmarkRequest(b *testing.B) {
	api := mustLoad(b, readFile(b, "shop.extract.json"), shopSupplied)
	for tool, text := range map[string]string{
		"orders_get":    `{"id":"7"}`,
		"orders_list":   `{"limit":5,"states":["open","paid"],"X-Tenant":"acme"}`,
		"orders_update": `{"id":"7","note":"Leave it at the door."}`,
	} {
		arguments := []byte(text)
		b.Run(tool, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := api.Request(tool, arguments); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestBodyWithoutFixedFieldsCannotOverrideTheMethodOrAParameter(t *testing.T) {
	const parameter = "parameters: [{name: env, in: query, schema: {type: string}}], "
	checkCalls(t, apiOf(t, withOperation(parameter+"requestBody: {content: {application/x-www-form-urlencoded: {schema: {type: object}}}}")),
		call{arguments: `{"env":"test","body":{"Env":"live"}}`, refused: `must not set "Env"`},
		call{arguments: `{"body":{"_method":"DELETE"}}`, refused: `must not set "_method"`},
		call{arguments: `{"body":{".method":"DELETE"}}`, refused: `must not set ".method"`},
		call{arguments: `{"env":"test","body":{" env":"live"}}`, refused: `must not set " env"`},
	)
	checkCalls(t, apiOf(t, withOperation(parameter+jsonBody("{type: object}"))),
		call{arguments: `{"env":"test","body":{"env":"live"}}`, refused: `must not set "env"`})
	checkCalls(t, apiOf(t, withOperation(jsonBody("{type: object}"))),
		call{arguments: `{"body":{"_method":"DELETE"}}`, refused: `must not set "_method"`})
}
