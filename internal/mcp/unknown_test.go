package mcp

import (
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

func TestNonstandardParametersAreExtractedFromAnMCPRequest(t *testing.T) {
	const params = `{"name":"t","uri":"u","arguments":{},"_meta":{},"x":1}`
	for method, want := range map[string]string{
		"tools/call": `{"uri":"u","x":1}`, "resources/read": `{"name":"t","x":1}`, "acme/do": `{"name":"t","uri":"u","x":1}`,
	} {
		m := Message{Method: method, params: jsontext.Value(params)}
		if got := string(m.OtherParams()); got != want {
			t.Errorf("the other params of %s are %s, want %s", method, got, want)
		}
	}
}

func TestUnknownFieldsAreRemovedFromNestedRequestParameters(t *testing.T) {
	for in, want := range map[string]string{
		`{"task":{"ttl":5}}`:         `{"task":{"ttl":5}}`,
		`{"task":{"ttl":"x","y":1}}`: `{"task":{}}`,
		`{"task":"x"}`:               `{"task":{}}`,
		`{"ref":{"type":"ref/prompt","name":"p","uri":"x"}}`: `{"ref":{"type":"ref/prompt","name":"p"}}`,
	} {
		params := ObjectOrEmpty(jsontext.Value(in))
		if got, changed := WithoutUnknownOptions(params); string(got.JSON()) != want || changed != (in != want) {
			t.Errorf("%s became %s (changed: %v), want %s", in, got.JSON(), changed, want)
		}
	}
}

func TestWronglyCasedKeysAreRemovedFromMCPObjectsButNotFromToolData(t *testing.T) {
	for in, want := range map[string]string{
		`{"content":[],"Content":[1],"iſError":true}`:             `{"content":[]}`,
		`{"messages":[{"content":{"text":"a","TEXT":"b"}}]}`:      `{"messages":[{"content":{"text":"a"}}]}`,
		`{"result":{"content":[{"resource":{"Text":"b"}}]}}`:      `{"result":{"content":[{"resource":{}}]}}`,
		`{"structuredContent":{"Text":1},"extra":{"Content":[]}}`: ``,
	} {
		if got := string(WithoutCaseVariants(jsontext.Value(in))); got != want {
			t.Errorf("%s became %q, want %q", in, got, want)
		}
	}
}

func TestJSONWithoutAJSONRPCEnvelopeIsNotAResponse(t *testing.T) {
	for in, want := range map[string]string{
		`{"jsonrpc":"2.0","id":1,"result":{},"Result":2,"error":null}`: `{"jsonrpc":"2.0","id":1,"result":{}}`,
		`{"jsonrpc":"x","id":1,"result":null,"error":{"code":1}}`:      `{"jsonrpc":"2.0","id":1,"error":{"code":1}}`,
		`{"jsonrpc":"2.0","id":1,"result":{},"params":{"a":1}}`:        `{"jsonrpc":"2.0","id":1,"result":{}}`,
		`{"jsonrpc":"2.0","error":{"code":1}}`:                         `{"jsonrpc":"2.0","id":null,"error":{"code":1}}`,
		`{"error":"Bad Gateway"}`:                                      "",
		`{"error":{"code":502}}`:                                       "",
		`{"id":null,"error":"Bad Gateway"}`:                            "",
	} {
		m, err := ParseLenient([]byte(in))
		if (err != nil) != (want == "") || (err == nil && (string(m.Encode()) != want || !m.IsIrregular)) {
			t.Errorf("%s was parsed as %+v (err %v), want the irregular message %q", in, m, err, want)
		}
	}
}
