package mcpserver

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"os"
	"sync/atomic"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// NotesKeyVariable is the environment variable from which the notes server reads its API key.
const NotesKeyVariable = "NOTES_API_KEY"

// Notebook is the result of add_note.
type Notebook struct {
	Notes   int64  `json:"notes" jsonschema:"the number of notes that this process has received"`
	Process int    `json:"process"`
	Key     string `json:"key" jsonschema:"the start of the API key's SHA-256 hash"`
}

// ServeNotes serves MCP on standard input and output until the input ends. Like most stdio servers, it knows nothing about its callers.
func ServeNotes(ctx context.Context) error {
	type note struct {
		Text string `json:"text"`
	}
	var count atomic.Int64
	key := sha256.Sum256([]byte(os.Getenv(NotesKeyVariable)))
	s := mcp.NewServer(&mcp.Implementation{Name: "notes", Version: "1"}, nil)
	mcp.AddTool(s, &mcp.Tool{Name: "add_note", Description: "Counts a note."},
		func(context.Context, *mcp.CallToolRequest, note) (*mcp.CallToolResult, Notebook, error) {
			return nil, Notebook{count.Add(1), os.Getpid(), hex.EncodeToString(key[:4])}, nil
		})
	return s.Run(ctx, &mcp.StdioTransport{})
}
