package mcp

import (
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

func TestLostSessionIsRecognizedFromTheServersErrorResponse(t *testing.T) {
	const words = `"error":{"code":-32000,"message":"Bad Request: No valid session ID provided"}}`
	const initialized = `"error":{"code":-32000,"message":"Bad Request: Server not initialized"}`
	for name, c := range map[string]struct {
		status         int
		start, id      string
		gone, answered bool
	}{
		"not found":             {404, ``, `1`, true, false},
		"not found, in words":   {404, `{"jsonrpc":"2.0","id":null,"error":{"code":-32001,"message":"Session not found"}}`, `1`, true, false},
		"an unknown method":     {404, `{"jsonrpc":"2.0","id":1,"error":{"code":-32601,"message":"Method not found"}}`, `1`, false, true},
		"no valid session":      {400, `{"jsonrpc":"2.0","id":null,` + words, `1`, true, false},
		"not initialized":       {400, `{"jsonrpc":"2.0",` + initialized + `,"id":null}`, `1`, true, false},
		"an id of its own":      {400, `{"jsonrpc":"2.0","id":"server-error",` + words, `1`, true, false},
		"no JSON-RPC":           {400, `{"error":"Invalid session"}`, `1`, true, false},
		"of a notification":     {400, `{"error":"Invalid session"}`, ``, true, false},
		"text":                  {400, "Invalid session ID\n", `1`, true, false},
		"an event":              {400, "event: message\ndata: {\"jsonrpc\":\"2.0\",\"id\":null," + words + "\n\n", `1`, true, false},
		"answered":              {400, `{"jsonrpc":"2.0","id":1,` + words, `1`, true, true},
		"answered in an event":  {400, "event: message\ndata: {\"jsonrpc\":\"2.0\",\"id\":\"a\"," + words + "\n\n", `"\u0061"`, true, true},
		"cut off before the id": {400, `{"jsonrpc":"2.0",` + words[:70], `1`, true, true},
		"another error":         {400, `{"jsonrpc":"2.0","id":null,"error":{"code":-32600,"message":"Invalid Request"}}`, `1`, false, false},
		"nothing said":          {400, ``, `1`, false, false},
		"good":                  {200, `{"jsonrpc":"2.0","id":1,"result":{"session":"not found"}}`, `1`, false, false},
		"no access":             {401, `no session`, `1`, false, false},
	} {
		var id jsontext.Value
		if c.id != "" {
			id = jsontext.Value(c.id)
		}
		if gone, answered := SessionLost(c.status, []byte(c.start), id); gone != c.gone || answered != c.answered {
			t.Errorf("%s: SessionLost = %t, %t, want %t, %t", name, gone, answered, c.gone, c.answered)
		}
	}
}
