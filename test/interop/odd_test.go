//go:build interop

package interop

import (
	"cmp"
	"errors"
	"iter"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

const wholeToolset = `
apiVersion: sallyport/v1
kind: Toolset
metadata: {name: all}
spec: {include: [{upstream: everything}]}
`

// An upstream lists about 2,000 malformed or unusual entries. The TypeScript and Go SDKs must still be able to read the gateway's lists,
// with both the old and the new MCP revision. Set ODD_SEED to generate different random schemas.
func TestSDKClientsCanReadListsDespiteMalformedUpstreamEntries(t *testing.T) {
	t.Parallel()
	seed := cmp.Or(os.Getenv("ODD_SEED"), "1")
	n := startNode(t, awaitServerURL(t, background(t, nil, "node", "odd/server.mjs", seed)))
	file := filepath.Join(t.TempDir(), "toolset.yaml")
	if err := os.WriteFile(file, []byte(wholeToolset), 0o600); err != nil {
		t.Fatal(err)
	}
	n.sallyport(t, "apply", "-f", file)

	urls := []string{n.url + "/mcp", n.url + "/mcp/sets/all", n.endpoint()}
	args := append([]string{"odd/clients.mjs", seed, n.token}, urls...)
	if _, err := run(t, []string{"NODE_EXTRA_CA_CERTS=" + n.CAFile()}, "node", args...); err != nil {
		t.Errorf("the TypeScript SDK fails with ODD_SEED=%s: %v", seed, err)
	}
	for _, url := range urls {
		readListsInGo(t, n, url, legacy)
		readListsInGo(t, n, url, modern)
	}
	env := []string{"SALLYPORT_ADDR=" + n.url, "SALLYPORT_TOKEN=" + n.admin, "SALLYPORT_CACERT=" + n.CAFile()}
	n.await(t, "doctor to name the tool that is left out", func() error {
		report, _ := run(t, env, n.program, "doctor") // The exit status of doctor is ignored, because it also depends on other findings.
		if !strings.Contains(report, `"broken"`) {
			return errors.New(report)
		}
		return nil
	})
}

func readListsInGo(t *testing.T, n *node, url string, e era) {
	ctx := t.Context()
	session, err := mcp.NewClient(&mcp.Implementation{Name: "sallyport-interop", Version: "1"}, nil).Connect(ctx,
		&mcp.StreamableClientTransport{Endpoint: url, HTTPClient: &http.Client{Transport: bearing{n.client().Transport, n.token}}},
		&mcp.ClientSessionOptions{ProtocolVersion: string(e)})
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	for list, err := range map[string]error{
		"tools":     readEntries(session.Tools(ctx, nil)),
		"prompts":   readEntries(session.Prompts(ctx, nil)),
		"resources": readEntries(session.Resources(ctx, nil)),
		"templates": readEntries(session.ResourceTemplates(ctx, nil)),
	} {
		if err != nil {
			t.Errorf("the Go SDK cannot read the %s at %s in MCP %s: %v", list, url, e, err)
		}
	}
}

func readEntries[T mcp.Tool | mcp.Prompt | mcp.Resource | mcp.ResourceTemplate](entries iter.Seq2[*T, error]) error {
	last := errors.New("the list is empty")
	for _, err := range entries {
		last = err
	}
	return last
}
