package mcp

import (
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

func TestInvalidJSONYieldsAnEmptyObjectOrArray(t *testing.T) {
	tests := []struct {
		text           string
		members, items int
	}{
		{`{"a":1,"b":[2]}`, 2, 0},
		{`[1,{"a":2},3]`, 0, 3},
		{``, 0, 0},
		{`null`, 0, 0},
		{`{"a":1,"a":2}`, 0, 0},
		{`{"a":1,`, 0, 0},
		{`[1,2,`, 0, 0},
	}
	for _, test := range tests {
		if got := ObjectOrEmpty(jsontext.Value(test.text)); len(got) != test.members {
			t.Errorf("ObjectOrEmpty(%s) has %d members, want %d", test.text, len(got), test.members)
		}
		if got := ArrayOrEmpty(jsontext.Value(test.text)); len(got) != test.items {
			t.Errorf("ArrayOrEmpty(%s) has %d values, want %d", test.text, len(got), test.items)
		}
	}
}
