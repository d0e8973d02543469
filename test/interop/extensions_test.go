//go:build interop

package interop

import "testing"

// extensions maps the prefixes of the suite's extension scenarios to their servers.
var extensions = map[string]func(*testing.T) string{"tasks-": startTasksServer, "sep-2640-skills-": skillsServer}

// The suite marks all of these scenarios as pending.
func TestExtensionsThatWorkDirectlyWorkThroughANode(t *testing.T) {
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
