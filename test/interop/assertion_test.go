//go:build interop

package interop

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

const assertingResources = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: everything}
spec: {url: %q, credential: {grant: assertion}}
`

func TestJoseLibraryAcceptsAnIdentityAssertionOnlyForItsAudience(t *testing.T) {
	t.Parallel()
	received, server := make(chan string, 1), mcp.NewServer(&mcp.Implementation{Name: "own", Version: "1"}, nil)
	mcp.AddTool(server, &mcp.Tool{Name: "who"}, func(_ context.Context, r *mcp.CallToolRequest, _ struct{}) (*mcp.CallToolResult, any, error) {
		received <- strings.TrimPrefix(r.Extra.Header.Get("Authorization"), "Bearer ")
		return answer("done"), nil, nil
	})
	upstream := httptest.NewServer(
		mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, &mcp.StreamableHTTPOptions{Stateless: true}),
	)
	t.Cleanup(upstream.Close)
	n := startNode(t, upstream.URL+"/crm")
	n.apply(t, fmt.Sprintf(assertingResources, n.url, upstream.URL+"/crm"))
	session := connectEcho(t, n.endpoint(), n.token, n.client().Transport, nil)
	if _, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: "who"}); err != nil {
		t.Fatal(err)
	}
	assertion, issuer := <-received, n.url+"/assertions"
	for _, c := range []struct{ name, token, path, want string }{
		{"its own upstream", assertion, "/crm", "sub=ConformanceAgent act=ConformanceAgent lifetime=330"},
		{"another upstream", assertion, "/ledger", "ERR_JWT_CLAIM_VALIDATION_FAILED aud"},
		{"changed claims", strings.Replace(assertion, ".eyJ", ".eyI", 1), "/crm", "ERR_JWS_SIGNATURE_VERIFICATION_FAILED"},
	} {
		env := []string{"ASSERTION=" + c.token, "NODE_EXTRA_CA_CERTS=" + n.CAFile()}
		if got, err := run(t, env, "node", "assertion.mjs", issuer, upstream.URL+c.path); err != nil || strings.TrimSpace(got) != c.want {
			t.Errorf("%s: jose printed %q (err %v), want %q", c.name, got, err, c.want)
		}
	}
}

// fastMCPLedger is Python code that the test appends to the manual's FastMCP example. It adds a tool that returns the
// caller's name, and starts the server.
const fastMCPLedger = `
from fastmcp.server.dependencies import get_access_token

@mcp.tool
def whoami() -> str:
    return get_access_token().claims["sub"]

mcp.run(transport="http")
`

func TestFastMCPVerifiesTheGatewaysIdentityAssertions(t *testing.T) {
	t.Parallel()
	address := testnode.FreeAddr()
	endpoint := "http://" + address + "/mcp"
	n := startNode(t, endpoint)
	lines := printedConfiguration(t, "python", "https://gateway.example", n.url, "https://ledger.example/mcp", endpoint)
	startFastMCP(t, address, writeTemp(t, "ledger.py", lines+fastMCPLedger), "SSL_CERT_FILE="+n.CAFile())
	n.apply(t, fmt.Sprintf(assertingResources, n.url, endpoint))
	n.wantUser(t, "everything", n.token, "ConformanceAgent")

	// The upstream's URL is the audience of the gateway's identity assertions. With localhost in place of 127.0.0.1, calls reach the same
	// server with the wrong audience, and FastMCP must refuse them.
	n.apply(t, fmt.Sprintf(assertingResources, n.url, strings.Replace(endpoint, "127.0.0.1", "localhost", 1)))
	if said, err := n.ask(t.Context(), modern, "everything", n.token, "whoami"); err == nil || !strings.Contains(err.Error(), "refuse") {
		t.Errorf("a call with another audience got %q, %v; want FastMCP's refusal", said, err)
	}
}
