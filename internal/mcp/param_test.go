package mcp

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

const markedSchema = `{"type":"object","properties":{
	"region":{"type":"string","x-mcp-header":"Region"},
	"limit":{"type":"integer","x-mcp-header":"limit"},
	"dry":{"type":["boolean","null"],"x-mcp-header":"Dry-Run"},
	"where":{"type":"object","properties":{"a/b":{"type":"string","x-mcp-header":"City"}}},
	"x-mcp-header":{"type":"string"},
	"query":{"type":"string","default":{"x-mcp-header":"no mark"}}}}`

func TestToolParamsFindsAndValidatesHeaderAnnotations(t *testing.T) {
	property := func(p string) string { return `{"type":"object","properties":{"a":` + p + `}}` }
	const found = "[a:Mcp-Param-A]"
	for name, c := range map[string]struct{ schema, want, broken string }{
		"all kinds":    {markedSchema, "[region:Mcp-Param-Region limit:Mcp-Param-Limit dry:Mcp-Param-Dry-Run where.a/b:Mcp-Param-City]", ""},
		"none":         {`{"type":"object"}`, "[]", ""},
		"no schema":    {`null`, "[]", ""},
		"named so":     {`{"properties":{"x-mcp-header":{"type":"number"}}}`, "[]", ""},
		"in a value":   {property(`{"const":{"x-mcp-header":"A"}}`), "[]", ""},
		"escaped":      {property(`{"type":"string","x\u002dmcp-header":"A"}`), found, ""},
		"number":       {property(`{"type":"number","x-mcp-header":"A"}`), found, "not a string, integer or boolean"},
		"array":        {property(`{"type":"array","x-mcp-header":"A"}`), found, "not a string, integer or boolean"},
		"no type":      {property(`{"x-mcp-header":"A"}`), found, "not a string, integer or boolean"},
		"two types":    {property(`{"type":["string","integer"],"x-mcp-header":"A"}`), found, "not a string, integer or boolean"},
		"empty":        {property(`{"type":"string","x-mcp-header":""}`), "[]", "not a header name"},
		"not a string": {property(`{"type":"string","x-mcp-header":1}`), "[]", "not a header name"},
		"space":        {property(`{"type":"string","x-mcp-header":"A B"}`), "[]", "not a header name"},
		"newline":      {property(`{"type":"string","x-mcp-header":"A\r\nB"}`), "[]", "not a header name"},
		"not ASCII":    {property(`{"type":"string","x-mcp-header":"Ä"}`), "[]", "not a header name"},
		"twice": {
			`{"properties":{"a":{"type":"string","x-mcp-header":"A"},"b":{"type":"string","x-mcp-header":"a"}}}`,
			"[a:Mcp-Param-A b:Mcp-Param-A]", "used twice",
		},
		"root":       {`{"type":"string","x-mcp-header":"A"}`, "[]", "properties alone"},
		"items":      {property(`{"type":"array","items":{"type":"string","x-mcp-header":"A"}}`), "[]", "properties alone"},
		"not":        {property(`{"not":{"properties":{"b":{"type":"string","x-mcp-header":"A"}}}}`), "[]", "properties alone"},
		"pattern":    {`{"patternProperties":{"a":{"type":"string","x-mcp-header":"A"}}}`, "[]", "properties alone"},
		"anyOf":      {property(`{"anyOf":[{"type":"string","x-mcp-header":"A"}]}`), "[]", "properties alone"},
		"then":       {`{"then":` + property(`{"type":"string","x-mcp-header":"A"}`) + `}`, "[]", "properties alone"},
		"$defs":      {`{"$defs":{"a":{"type":"string","x-mcp-header":"A"}}}`, "[]", "properties alone"},
		"too deep":   {strings.Repeat(`{"items":`, 600) + property(`{"x-mcp-header":"A"}`) + strings.Repeat("}", 600), "[]", "deeper than 512"},
		"one of two": {`{"properties":{"a":{"type":"string","x-mcp-header":"A"},"b":{"x-mcp-header":" "}}}`, found, "not a header name"},
	} {
		params, err := ToolParams(jsontext.Value(c.schema))
		var got []string
		for _, p := range params {
			got = append(got, p.String()+":"+p.Header)
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: found %v, want %s", name, got, c.want)
		}
		if (err == nil) != (c.broken == "") || (err != nil && !strings.Contains(err.Error(), c.broken)) {
			t.Errorf("%s: %v, want %q", name, err, c.broken)
		}
	}
}

func markedParams(t *testing.T) []Param {
	t.Helper()
	params, err := ToolParams(jsontext.Value(markedSchema))
	if err != nil {
		t.Fatal(err)
	}
	return params
}

func TestSetParamsCopiesArgumentsIntoHeaders(t *testing.T) {
	params := markedParams(t)
	for arguments, want := range map[string]map[string]string{
		`{"region":"us-west1","limit":42,"dry":true,"where":{"a/b":"Köln"},"query":"x"}`: {
			"Region": "us-west1", "Limit": "42", "Dry-Run": "true", "City": "=?base64?S8O2bG4=?=",
		},
		``:             nil,
		`[1]`:          nil,
		`{"query":""}`: nil,
		`{"region":null,"dry":null,"where":null}`:        nil,
		`{"region":["a"],"limit":{},"where":"a/b"}`:      nil,
		`{"region":"","limit":"7","where":{"a/b":true}}`: {"Region": "", "Limit": "7", "City": "true"},
		`{"region":"a\r\nX-Evil: 1"}`:                    {"Region": "=?base64?YQ0KWC1FdmlsOiAx?="},
		`{"limit":-42.0}`:                                {"Limit": "-42"},
		`{"limit":4.2e1}`:                                {"Limit": "42"},
		`{"limit":-0.0}`:                                 {"Limit": "0"},
		`{"limit":4.50}`:                                 {"Limit": "4.5"},
		`{"limit":9007199254740991}`:                     {"Limit": "9007199254740991"},
		`{"limit":9007199254740993}`:                     {"Limit": "9007199254740993"},
		`{"limit":1e400}`:                                {"Limit": "1e400"},
	} {
		h := http.Header{}
		SetParams(h, params, jsontext.Value(arguments))
		got := map[string]string{}
		for name := range h {
			got[strings.TrimPrefix(name, HeaderParamPrefix)] = h.Get(name)
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s: headers %q, want %q", arguments, got, want)
		}
		if err := CheckParams(h, params, jsontext.Value(arguments)); err != nil {
			t.Errorf("CheckParams with the arguments %s failed: %v", arguments, err)
		}
	}
}

func TestCheckParamsRequiresHeadersToMatchArguments(t *testing.T) {
	params := markedParams(t)
	for name, c := range map[string]struct {
		arguments string
		headers   []string // headers lists the request's Mcp-Param-* headers as alternating names and values.
		want      string
	}{
		"another number's form":  {`{"limit":42}`, []string{"Limit", "42.0"}, ""},
		"encoded without need":   {`{"region":"eu"}`, []string{"Region", "=?base64?ZXU=?="}, ""},
		"header of nobody":       {`{}`, []string{"Zone", "x"}, ""},
		"missing":                {`{"where":{"a/b":"x"}}`, nil, "Mcp-Param-City must repeat argument where.a/b once"},
		"twice":                  {`{"region":"eu"}`, []string{"Region", "eu", "Region", "eu"}, "must repeat argument region once"},
		"another value":          {`{"region":"eu"}`, []string{"Region", "EU"}, "Mcp-Param-Region differs from argument region"},
		"text like a number":     {`{"region":"42"}`, []string{"Region", "42.0"}, "differs"},
		"another number":         {`{"limit":42}`, []string{"Limit", "43"}, "differs"},
		"another large number":   {`{"limit":9007199254740993}`, []string{"Limit", "9007199254740992"}, "differs"},
		"no number":              {`{"limit":42}`, []string{"Limit", "x"}, "differs"},
		"argument is not there":  {`{}`, []string{"Region", ""}, "Mcp-Param-Region repeats an argument that is not there"},
		"argument is null":       {`{"region":null}`, []string{"Region", "null"}, "not there"},
		"broken encoding":        {`{"region":"eu"}`, []string{"Region", "=?base64?ZXU?="}, "Mcp-Param-Region cannot be read"},
		"characters of no value": {`{"region":"ü"}`, []string{"Region", "ü"}, "Mcp-Param-Region cannot be read"},
	} {
		h := http.Header{}
		for i := 0; i < len(c.headers); i += 2 {
			h.Add(HeaderParamPrefix+c.headers[i], c.headers[i+1])
		}
		err := CheckParams(h, params, jsontext.Value(c.arguments))
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// A tool can ask for its arguments to be copied into Mcp-Param-* headers. Most tools do not, so that common case must not allocate.
func TestHeaderParameterHandlingDoesNotAllocateForToolsThatDeclareNone(t *testing.T) {
	h, arguments := http.Header{}, jsontext.Value(`{"region":"eu"}`)
	allocs := testing.AllocsPerRun(100, func() {
		SetParams(h, nil, arguments)
		if err := CheckParams(h, nil, arguments); err != nil {
			t.Error(err)
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations, want none", allocs)
	}
}
