package openapi

import (
	"fmt"
	"net/http"
	"net/url"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// generator draws the parts of a description as JSON, with the mistakes that published descriptions have.
type generator struct {
	*rapid.T
	isSwagger bool
}

func (g generator) oneOf(choices ...string) string {
	return rapid.SampledFrom(choices).Draw(g.T, "choice")
}

func (g generator) several(most int, draw func() string) string {
	parts := make([]string, rapid.IntRange(0, most).Draw(g.T, "count"))
	for i := range parts {
		parts[i] = draw()
	}
	return strings.Join(parts, ",")
}

func (g generator) name() string {
	return quote(g.oneOf("id", "ID", "a", "body", "body_id", "token", "a[b]", "$ref", "größe", strings.Repeat("x", 70)))
}

func (g generator) prose() string {
	return quote(g.oneOf("", " Padded\n", "\u2028\x7f<\"", strings.Repeat("ä ", 600)))
}

func (g generator) reference() string {
	prefix := "#/components/schemas/"
	if g.isSwagger {
		prefix = "#/definitions/"
	}
	return quote(prefix + g.oneOf("A", "A", "B", "B", "C%20D", "A/properties/id"))
}

func (g generator) schema(depth int) string {
	child := func() string { return g.schema(depth - 1) }
	return "{" + g.several(4, func() string {
		switch kind := g.oneOf("plain", "plain", "$ref", "description", "properties", "items", "additionalProperties", "list"); {
		case kind == "$ref":
			return `"$ref":` + g.reference()
		case kind == "description":
			return `"description":` + g.prose()
		case kind == "plain" || depth == 0:
			return g.oneOf(`"type":"string"`, `"type":"object"`, `"type":"array"`, `"type":["integer","null"]`, `"type":"file"`,
				`"nullable":true`, `"readOnly":true`, `"enum":[1,"1",null,1.5]`, `"const":true`, `"default":7`, `"required":["id","a","id"]`,
				`"minimum":1`, `"exclusiveMinimum":true`, `"additionalProperties":false`, `"patternProperties":{}`, `"format":"binary"`)
		case kind == "properties":
			return `"properties":{` + g.several(3, func() string { return g.name() + ":" + child() }) + "}"
		case kind == "list":
			return quote(g.oneOf("allOf", "anyOf", "oneOf")) + ":[" + g.several(2, child) + "]"
		default:
			return quote(kind) + ":" + child()
		}
	}) + "}"
}

func (g generator) parameter() string {
	places := []string{"path", "query", "query", "header", "cookie"}
	details := g.oneOf(`"style":"deepObject"`, `"style":"pipeDelimited"`, `"style":"simple"`, `"explode":false`, `"explode":true`,
		`"content":{"application/json":{}}`, `"required":true`) + `,"schema":` + g.schema(1)
	if g.isSwagger {
		places = append(places, "formData", "body")
		details = g.oneOf(`"type":"array"`, `"type":"array","collectionFormat":"tsv"`, `"required":true`, `"schema":`+g.schema(1))
	}
	return fmt.Sprintf(`{"name":%s,"in":%q,"description":%s,%s}`, g.name(), g.oneOf(places...), g.prose(), details)
}

func (g generator) operation() string {
	body := g.several(1, func() string {
		return fmt.Sprintf(`%q:{"schema":%s,"encoding":{%s:%s}}`, g.oneOf(mediaJSON, mediaForm, "a/b+json", "*/*", "text/csv"),
			g.schema(2), g.name(), g.oneOf(`{"explode":false}`, `{"style":"deepObject"}`, `{"contentType":"application/json"}`))
	})
	return fmt.Sprintf(`%q:{"operationId":%s,"summary":%s,"description":%s,"parameters":[%s],"requestBody":{"content":{%s}}}`,
		g.oneOf("get", "get", "post", "options"), g.oneOf(g.name(), "null"), g.prose(), g.prose(), g.several(3, g.parameter), body)
}

func (g generator) description() string {
	paths := g.several(5, func() string {
		path := g.oneOf("/", "/a", "/a/{id}", "/a/b", "/a/{id}.json", "/{a}/{id}", "/a/b?c", "/ä/{größe}/")
		return fmt.Sprintf(`%q:{"parameters":[%s],%s}`, path, g.several(1, g.parameter), g.operation())
	})
	paths = strings.TrimSuffix(`"/ping":{"get":{"operationId":"ping"}},`+paths, ",")
	schemas := fmt.Sprintf(`{"A":%s,"B":%s,"C D":%s}`, g.schema(2), g.schema(2), g.schema(1))
	if g.isSwagger {
		return fmt.Sprintf(`{"swagger":"2.0","paths":{%s},"definitions":%s}`, paths, schemas)
	}
	return fmt.Sprintf(`{"openapi":"3.0.3","paths":{%s},"components":{"schemas":%s}}`, paths, schemas)
}

func TestExtractOfAnExtractIsItself(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		description := generator{T: t, isSwagger: rapid.Bool().Draw(t, "isSwagger")}.description()
		s := Selection{Omit: rapid.SliceOfN(rapid.SampledFrom([]string{"token", "id"}), 0, 1).Draw(t, "omit")}
		whole, _ := mustReduce(t, description, s) // mustReduce checks the property

		// A narrower selection gives the same from the extract as from the original.
		names := toolNames(mustLoad(t, whole, Supplied{}))
		s.Operations = rapid.SliceOfN(rapid.SampledFrom(names), 1, 3).Draw(t, "operations")
		want, _ := mustReduce(t, description, s)
		if got, _ := mustReduce(t, whole, s); got != want {
			t.Fatalf("narrowing the extract gave\n%s\nwant\n%s", got, want)
		}
	})
}

// notesPatterns are the operations of an API in the notation of http.ServeMux. Only the first two are tools.
var notesPatterns = []string{
	"GET /notes/{id}", "GET /users/{id}/notes/{note}",
	"GET /notes", "GET /notes/export", "GET /notes/{id}/export", "GET /users/me/notes/{note}", "GET /users/{id}", "GET /export",
}

func notesAPI(t failer) *API {
	var paths []string
	for i, pattern := range notesPatterns {
		paths = append(paths, fmt.Sprintf("'%s': {get: {operationId: op%d, parameters: [%s]}}", strings.TrimPrefix(pattern, "GET "), i,
			"{name: q, in: query}, {name: key, in: query}, {name: X-Reason, in: header}"))
	}
	extract, _ := mustReduce(t, withPaths(strings.Join(paths, ",")), Selection{Operations: []string{"op0", "op1"}})
	return mustLoad(t, extract, Supplied{Query: []string{"key"}})
}

// checkArrival fails unless a request reaches the operation of a pattern with the given values, both at a strict router and at one that
// decodes, cleans and lowers the path first.
func checkArrival(t failer, r Request, pattern string, values map[string]string) {
	t.Helper()
	target := "https://api.example" + r.Path + "?" + r.RawQuery
	u, err := url.Parse(target)
	if err != nil || u.Host != "api.example" || u.Fragment != "" || u.EscapedPath() != r.Path || strings.ContainsAny(target, "{}") {
		t.Fatalf("the target %q parses as %#v with the error %v", target, u, err)
	}
	if got, want := u.Query(), (url.Values{"q": {values["q"]}}); !reflect.DeepEqual(got, want) {
		t.Fatalf("the query is %q, want %q", got, want)
	}
	if want := (http.Header{"X-Reason": {values["X-Reason"]}}); !reflect.DeepEqual(r.Header, want) || hasControl(values["X-Reason"]) {
		t.Fatalf("the headers are %q, want %q without control characters", r.Header, want)
	}
	wantSegments := strings.Split(strings.TrimPrefix(pattern, "GET "), "/")
	for i, segment := range wantSegments {
		if name, isVariable := strings.CutPrefix(segment, "{"); isVariable {
			wantSegments[i] = values[strings.TrimSuffix(name, "}")]
		}
	}
	if got := strings.Split(u.Path, "/"); !slices.Equal(got, wantSegments) {
		t.Fatalf("the path has the segments %q, want %q", got, wantSegments)
	}
	lenient := strings.Split(strings.ReplaceAll(strings.ToLower(u.Path), `\`, "/"), "/")
	for i := range lenient {
		lenient[i], _, _ = strings.Cut(lenient[i], ";")
	}
	router := http.NewServeMux()
	for _, pattern := range notesPatterns {
		router.Handle(pattern, http.NotFoundHandler())
	}
	for _, routed := range []*url.URL{u, {Path: path.Clean(strings.Join(lenient, "/"))}} {
		if _, got := router.Handler(&http.Request{Method: r.Method, URL: routed}); got != pattern {
			t.Fatalf("%s, routed as %s, reaches %q, want %q", r.Path, routed.Path, got, pattern)
		}
	}
}

// callNotes calls a tool of notesAPI, and checks the request unless the call is refused.
func callNotes(t failer, api *API, tool int, values map[string]string) (isSent bool) {
	t.Helper()
	var members []string
	for name, value := range values {
		if name != "note" || tool == 1 {
			members = append(members, quote(name)+":"+quote(value))
		}
	}
	r, err := api.Request(fmt.Sprint("op", tool), []byte("{"+strings.Join(members, ",")+"}"))
	if err == nil {
		checkArrival(t, r, notesPatterns[tool], values)
	}
	return err == nil
}

func TestNoValueReachesAnotherOperationOrHost(t *testing.T) {
	api := notesAPI(t)
	piece := rapid.SampledFrom([]string{
		"7", "export", "EXPORT", "me", ".", "..", "/", `\`, "%2F", "%2e", "%", "?", "#", ";", "&key=", "@elsewhere.example", "{KEY}", " ", "+",
		"é", "\r\n", "\x00",
	})
	text := rapid.Map(rapid.SliceOfN(piece, 0, 3), func(pieces []string) string { return strings.Join(pieces, "") })
	sent := 0
	rapid.Check(t, func(t *rapid.T) {
		for range 20 {
			values := map[string]string{}
			for _, name := range []string{"id", "note", "q", "X-Reason"} {
				values[name] = text.Draw(t, name)
			}
			if callNotes(t, api, rapid.IntRange(0, 1).Draw(t, "tool"), values) {
				sent++
			}
		}
	})
	if sent == 0 {
		t.Error("every call was refused, so no request was checked")
	}
}

func TestReducingAnExtractReadsItOnce(t *testing.T) {
	var paths []string
	for i := range 50 {
		paths = append(paths, fmt.Sprintf(`"/notes%d": {"get": {"parameters": [{"name": "q", "in": "query", "schema": {"type": "string"}}]}}`, i))
	}
	extract, _, err := Reduce([]byte(`{"openapi": "3.0.3", "paths": {`+strings.Join(paths, ",")+`}}`), Selection{})
	if err != nil {
		t.Fatal(err)
	}
	cost := func(description string) float64 {
		return testing.AllocsPerRun(1, func() {
			if got, _, err := Reduce([]byte(description), Selection{}); got != extract {
				t.Fatalf("got %s (err %v), want %s", got, err, extract)
			}
		})
	}
	if same, other := cost(extract), cost(extract+"\n"); same > 0.8*other {
		t.Errorf("reducing an extract makes %v allocations, and another spelling of it %v: want clearly fewer", same, other)
	}
}
