package bridge

import (
	"compress/gzip"
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestCallThatMayHaveRunIsNotRetriedAndFailsWithAWarning(t *testing.T) {
	const (
		problem, plain, stream = "application/problem+json", "application/json", "text/event-stream"
		sessionError           = `{"jsonrpc":"2.0","id":1,"error":{"code":-32000,"message":"no such session"`
	)
	for name, c := range map[string]struct {
		status              int
		mediaType, body     string
		isCut, isCompressed bool
		sends, warnings     int
	}{
		"token refused":           {status: 401, mediaType: problem, body: `{"detail":"expired"}`, sends: 2},
		"session refused":         {status: 404, mediaType: problem, body: `{"detail":"no session"}`, sends: 2},
		"node overloaded":         {status: 503, mediaType: problem, body: `{"detail":"busy"}`, sends: 1},
		"too large for a proxy":   {status: 413, sends: 1},
		"call cut by 0.4.0":       {status: 401, mediaType: problem, body: `{"detail":"` + mcp.AdviceMayHaveRun + `"}`, sends: 1, warnings: 1},
		"session cut by 0.4.0":    {status: 404, mediaType: problem, body: `{"detail":"` + mcp.AdviceMayHaveRun + `"}`, sends: 1, warnings: 1},
		"404 with the id":         {status: 404, mediaType: plain, body: sessionError + `}}`, sends: 1},
		"compressed 404":          {status: 404, mediaType: plain, body: sessionError + `}}`, isCompressed: true, sends: 1},
		"long 404":                {status: 404, mediaType: plain, body: sessionError + strings.Repeat(" ", 5000) + `}}`, sends: 1},
		"502 of a proxy":          {status: 502, sends: 1, warnings: 1},
		"503 of a proxy":          {status: 503, sends: 1, warnings: 1},
		"504 of a proxy":          {status: 504, sends: 1, warnings: 1},
		"accepted only":           {status: 202, sends: 1, warnings: 1},
		"cut response":            {status: 200, mediaType: plain, body: "{", isCut: true, sends: 1, warnings: 1},
		"oversized response":      {status: 200, mediaType: plain, body: strings.Repeat("x", maxMessage+1), sends: 1, warnings: 1},
		"invalid event":           {status: 200, mediaType: stream, body: "data: x\n\n", sends: 1, warnings: 1},
		"stream without response": {status: 200, mediaType: stream, sends: 1, warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			var sends atomic.Int32
			node := legacyNode(t, func(w http.ResponseWriter, _ *http.Request, m message) {
				if m.Method != "tools/call" {
					w.WriteHeader(http.StatusNotFound)
					return
				}
				sends.Add(1)
				w.Header().Set("Content-Type", c.mediaType)
				if c.isCut {
					w.Header().Set("Content-Length", "1000")
				}
				body := io.Writer(w)
				if c.isCompressed {
					w.Header().Set("Content-Encoding", "gzip")
					compressed := gzip.NewWriter(w)
					defer compressed.Close()
					body = compressed
				}
				w.WriteHeader(c.status)
				_, _ = io.WriteString(body, c.body)
			})
			login := func(context.Context, crypto.Secret) (crypto.Secret, error) { return crypto.SecretString(canary), nil }
			client := newLineClient(t, startNodes(t, Node{URL: node.URL, Transport: node.Client().Transport, Login: login}))
			client.initialize()
			client.send(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"pay"}}`)
			_, text := client.failure("1")
			client.end()
			if got := int(sends.Load()); got != c.sends || strings.Count(text, mcp.MayHaveRun) != c.warnings {
				t.Errorf("the call was sent %d times and failed with %q, want %d times and %d warnings", got, text, c.sends, c.warnings)
			}
		})
	}
}
