//go:build interop

package interop

import (
	"errors"
	"regexp"
	"strings"
	"testing"
)

// The TypeScript SDK's client for the skills extension runs against the conformance suite's servers.
func TestSkillsExtensionConformanceScenariosPassThroughTheGateway(t *testing.T) {
	t.Parallel()
	sdk := speaker{
		command: []string{"node", "skills.mjs"},
		knows:   func(scenario string) bool { return strings.HasPrefix(scenario, "sep-2640-client-") },
	}
	direct := sdk.scenarios(t, straight, "--suite", "all")
	through := sdk.scenarios(t, startNode(t, startWitness(t, modern).url).way(t), "--suite", "all")
	settle(t, direct, through)
}

var serverURL = regexp.MustCompile(`Server URL: (\S+)`)

// skillsServer starts the conformance suite's MCP server for the skills extension, and returns its URL. The suite is given a client
// scenario but no client to run, which makes it keep that server running.
func skillsServer(t *testing.T) (url string) {
	t.Helper()
	server := background(t, nil, nodeModules(t, ".bin/conformance"), "client", "--scenario", "sep-2640-client-no-prefetch")
	return awaitServerURL(t, server)
}

func awaitServerURL(t *testing.T, server *process) (url string) {
	t.Helper()
	server.await(t, "the server to print its URL", func() error {
		said := serverURL.FindStringSubmatch(server.printed.String())
		if said == nil {
			return errors.New("it has not printed it")
		}
		url = said[1]
		return nil
	})
	return url
}

// The gateway does not forward resources/directory/read, so it must not announce directoryRead.
func TestGatewayDoesNotAdvertiseTheDirectoryReadCapability(t *testing.T) {
	t.Parallel()
	const scenario = "sep-2640-skills-directory"
	n := startNode(t, skillsServer(t))
	got := serverSuite(t, shim(t, n.endpoint(), n.token, n.roots), "--scenario", scenario, "--spec-version", string(modern), "--force")
	if len(got.checks[scenario]) == 0 || len(got.with(scenario, "FAILURE")) > 0 {
		t.Errorf("%s failed, want no failure: %s", scenario, got.failures(scenario))
	}
}
