//go:build interop

package interop

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// bank is a test upstream that detects repeated calls. Its tool "pay" counts how often it has run with each value of the argument "text".
type bank struct {
	mu   sync.Mutex // mu protects the map runs.
	runs map[string]int
}

const bankResources = `
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: bank}
spec: {url: %q, credential: {grant: none}}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: bank}
spec: {cedar: 'permit (principal, action, resource in Upstream::"bank");'}
`

// startBank starts the upstream "bank" and adds it to the node. The first time that a call arrives, the upstream runs the function work
// before it sends any response, so that a test can keep the call in flight.
func startBank(t *testing.T, n *node, work func()) *bank {
	b := &bank{runs: map[string]int{}}
	server := mcp.NewServer(&mcp.Implementation{Name: "bank", Version: "1"}, nil)
	pay := func(_ context.Context, _ *mcp.CallToolRequest, in echoArguments) (*mcp.CallToolResult, any, error) {
		if b.countRun(in.Text) == 1 {
			work()
		}
		return answer("paid"), nil, nil
	}
	mcp.AddTool(server, &mcp.Tool{Name: "pay"}, pay)
	options := &mcp.StreamableHTTPOptions{Stateless: true, JSONResponse: true}
	listener := httptest.NewServer(mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, options))
	t.Cleanup(func() {
		listener.CloseClientConnections()
		listener.Close()
	})
	n.apply(t, fmt.Sprintf(bankResources, listener.URL))
	return b
}

func (b *bank) countRun(call string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.runs[call]++
	return b.runs[call]
}

func (b *bank) total() (runs int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range b.runs {
		runs += n
	}
	return runs
}

func (b *bank) wantEachOnce(t *testing.T, calls int) {
	t.Helper()
	total := b.total()
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.runs) != calls || total != calls {
		t.Errorf("the runs by call are %v, want one for each of %d calls", b.runs, calls)
	}
}
