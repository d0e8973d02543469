package upstream

import (
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Refusal returns the response to an upstream's request that no client can answer: an empty result for a ping, and otherwise an error.
func Refusal(m *mcp.Message) []byte {
	if m.Method == "ping" {
		return mcp.ResultBody(m.ID, jsontext.Value("{}"))
	}
	return mcp.ErrorBody(m.ID, mcp.CodeMethodNotFound, "the client cannot answer this request now", nil)
}
