package bridge

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

func TestStartupErrorIsReturnedForEveryRequest(t *testing.T) {
	in := strings.Join([]string{
		`{"jsonrpc":"2.0","id":0,"method":"server/discover"}`, `not JSON`, `{"jsonrpc":"2.0","method":"notifications/initialized"}`,
		`{"jsonrpc":"2.0","id":"a","method":"initialize","params":{}}`,
	}, "\n")
	var out bytes.Buffer
	Explain(t.Context(), strings.NewReader(in), &out, errors.New("no token is known: keep one"))
	const why = `,"error":{"code":1105,"message":"no token is known: keep one; then start the client again"}}` + "\n"
	if want := `{"jsonrpc":"2.0","id":0` + why + `{"jsonrpc":"2.0","id":"a"` + why; out.String() != want {
		t.Errorf("output:\n%swant:\n%s", out.String(), want)
	}
}
