package server

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
)

// newAskingUpstream starts an upstream of MCP 2025-11-25 that asks its client for input twice during a call, and echoes the answers.
func newAskingUpstream(t *testing.T) *scriptedUpstream {
	answers := make(chan string, 1)
	return newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Method == "" && s.ID != nil:
			answers <- s.Body
			w.WriteHeader(http.StatusAccepted)
		case s.Method == "tools/call" && strings.Contains(s.Body, "sign-in-first"):
			writeJSON(w, http.StatusOK, `{"jsonrpc":"2.0","id":`+string(s.ID)+`,"error":{"code":-32042,"message":"sign in",`+
				`"data":{"elicitations":[{"mode":"url","url":"https://u.example/in","message":"Sign in","elicitationId":"e"}]}}}`)
		case s.Method == "tools/call":
			send := startEventStream(w)
			send(`{"jsonrpc":"2.0","id":"q-1","method":"elicitation/create","params":{"message":"Who?","requestedSchema":{"type":"object"}}}`)
			heard := make([]string, 0, 2)
			for range 2 {
				select {
				case a := <-answers:
					heard = append(heard, a)
				case <-s.Context().Done():
					return
				}
				if len(heard) == 1 {
					send(`{"jsonrpc":"2.0","id":2,"method":"roots/list"}`)
				}
			}
			text, _ := json.Marshal(strings.Join(heard, " "))
			send(`{"jsonrpc":"2.0","id":` + string(s.ID) + `,"result":{"content":[{"type":"text","text":` + string(text) + `}]}}`)
		default:
			serveSuccess(w, s)
		}
	})
}

const everyCapability = `{"elicitation":{"form":{},"url":{}},"sampling":{},"roots":{"listChanged":true},"x":{}}`

// requestWithCapabilities builds a tool call of MCP 2026-07-28, from a client that supports elicitation, sampling and roots.
func (f *fixture) requestWithCapabilities(upstream, id, params string) *http.Request {
	f.t.Helper()
	body := `{"jsonrpc":"2.0","id":` + id + `,"method":"tools/call","params":{"name":"t",` + params +
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":` + everyCapability + `}}}`
	return f.post(upstream, body, "Mcp-Protocol-Version", "2026-07-28", "Mcp-Method", "tools/call", "Mcp-Name", "t")
}

// inputWanted is the result with which a server of MCP 2026-07-28 asks the client for input.
type inputWanted struct {
	ResultType    string
	RequestState  string
	InputRequests map[string]struct {
		Method string
		Params json.RawMessage
	}
	Content []struct{ Text string }
}

func (a rpcResponse) wanted(t *testing.T) (w inputWanted) {
	t.Helper()
	if err := json.Unmarshal(a.Result, &w); err != nil {
		t.Fatalf("decode the result %s of %+v: %v", a.Result, a, err)
	}
	return w
}
