//go:build interop

package interop

import "testing"

// extensions maps the name prefix of each MCP extension's conformance scenarios to a function that starts a server with that extension.
var extensions = map[string]func(*testing.T) string{"tasks-": startTasksServer, "sep-2640-skills-": skillsServer}

// The conformance suite keeps its scenarios for MCP extensions in the group "pending", so the test selects that group.
func TestMCPExtensionsThatWorkDirectlyAlsoWorkThroughTheGateway(t *testing.T) {
	t.Parallel()
	for prefix, start := range extensions {
		t.Run(prefix, func(t *testing.T) {
			server := start(t)
			n := startNode(t, server)
			direct := serverSuite(t, server, "--suite", "pending").about(prefix)
			through := serverSuite(t, shim(t, n.endpoint(), n.token, n.roots), "--suite", "pending").about(prefix)
			settle(t, direct, through)
		})
	}
}
