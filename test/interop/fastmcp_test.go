//go:build interop

package interop

import (
	"context"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// startFastMCP runs a Python script that serves FastMCP at address.
func startFastMCP(t *testing.T, address, script string, env ...string) *process {
	t.Helper()
	host, port, _ := strings.Cut(address, ":")
	env = append(env, "FASTMCP_HOST="+host, "FASTMCP_PORT="+port, "FASTMCP_HOME="+t.TempDir(), "FASTMCP_CHECK_FOR_UPDATES=off")
	server := background(t, env, condaProgram(t, "fastmcp", "python"), script)
	server.awaitListener(t, address)
	return server
}

// fastMCPProxy is a running FastMCP server whose OAuth proxy lets users sign in at Gitea.
type fastMCPProxy struct {
	*process
	url string
}

// startFastMCPProxy registers an OAuth application named "FastMCP" at Gitea, and starts the MCP server fastmcp_proxy.py
// with its credentials.
func startFastMCPProxy(t *testing.T, g *gitea) *fastMCPProxy {
	t.Helper()
	address := testnode.FreeAddr()
	id, secret := g.addApplication(t, "FastMCP", "http://"+address+"/auth/callback")
	server := startFastMCP(t, address, "fastmcp_proxy.py", "GITEA_URL="+g.url, "CLIENT_ID="+id, "CLIENT_SECRET="+secret)
	return &fastMCPProxy{process: server, url: "http://" + address + "/mcp"}
}

// agreeAtFastMCP approves FastMCP's OAuth consent page, if that is shown, and then signs in and consents at Gitea.
func (p *person) agreeAtFastMCP(ctx context.Context, at *page) (_ *page, err error) {
	if at.at.Path == "/consent" {
		if at, err = p.browser.submit(ctx, at, "", url.Values{"action": {"approve"}}); err != nil {
			return nil, err
		}
	}
	return p.agreeAtGitea(ctx, at)
}
