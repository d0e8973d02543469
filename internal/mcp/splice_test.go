package mcp

import (
	"bytes"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

func FuzzRewrittenRequestsEqualTheirCopies(f *testing.F) {
	for _, seed := range []struct{ before, after string }{
		{``, ``}, {`"name":"t",`, ``}, {``, `,"name":"t"`}, {`"_meta":{"progressToken":1},`, ` , "x":{"arguments":1},"name":"t"`},
	} {
		f.Add(seed.before, seed.after, uint16(1))
		f.Add(seed.before, seed.after, uint16(minSpliced))
	}
	f.Fuzz(func(t *testing.T, before, after string, size uint16) {
		arguments := `{"file":"` + strings.Repeat("x", int(size)) + `"}`
		m, err := Parse([]byte(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{` + before + `"arguments":` + arguments + after + `}}`))
		if err != nil {
			return
		}
		params := m.ParamMembers().Set("name", Quote("other"))
		want := RequestBody(m.ID, m.Method, params.JSON())
		changed, body, err := m.WithParams(params)
		if err != nil || !bytes.Equal(body.Bytes(), want) {
			t.Fatalf("WithParams made %s (err %v), want %s", body.Bytes(), err, want)
		}
		if !bytes.Equal(changed.Encode(), want) || changed.Name != "other" || !bytes.Equal(changed.Arguments, m.Arguments) {
			t.Errorf("the changed message is %s with the name %q, want %s", changed.Encode(), changed.Name, want)
		}
		envelope, members, err := SplitRequest(body)
		joined := JoinRequest(envelope, members)
		if err != nil || !bytes.Equal(joined.Bytes(), want) {
			t.Errorf("splitting and joining made %s (err %v), want %s", joined.Bytes(), err, want)
		}
		if got := changed.WithID(m.ID); !bytes.Equal(got.Bytes(), want) {
			t.Errorf("WithID made %s, want %s", got.Bytes(), want)
		}
		if len(m.Arguments) >= minSpliced && (joined.IsWhole() || &joined.Insert[0] != &m.Arguments[0]) {
			t.Errorf("arguments of %d bytes were copied", len(m.Arguments))
		}
	})
}

func TestReplacingToolArgumentsFailsIfTheNewOnesHaveDuplicateKeys(t *testing.T) {
	large := strings.Repeat("x", minSpliced)
	m, err := Parse([]byte(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"t","arguments":{"a":"` + large + `","b":1}}}`))
	if err != nil {
		t.Fatal(err)
	}
	duplicated := jsontext.Value(`{"a":"` + large + `","a":1}`)
	if _, _, err := m.WithParams(m.ParamMembers().Set("arguments", duplicated)); err == nil {
		t.Error("WithParams accepted arguments with a duplicate member")
	}
}
