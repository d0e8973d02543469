//go:build interop

package interop

import (
	"slices"
	"testing"
)

// The conformance tests reach the gateway through a shim, a small proxy that adds the token. This test runs them through the shim without
// a gateway, to show that the shim itself causes no failures.
func TestConformanceScenariosPassThroughTheTestProxyWithoutAGateway(t *testing.T) {
	t.Parallel()
	for _, revision := range []era{legacy, modern} {
		t.Run(string(revision), func(t *testing.T) {
			upstream := everythingServer(t, revision)
			compare(t, revision, suite(t, revision, upstream), suite(t, revision, shim(t, upstream, "spt_x", nil)))
		})
	}
}

// The client and the upstream use the same MCP revision. Every conformance scenario that the revision requires must pass, and every check
// that passes without the gateway must also pass through it.
func TestConformanceScenariosPassThroughANode(t *testing.T) {
	t.Parallel()
	for _, revision := range []era{legacy, modern} {
		t.Run(string(revision), func(t *testing.T) {
			upstream := everythingServer(t, revision)
			n := startNode(t, upstream)
			compare(t, revision, suite(t, revision, upstream), suite(t, revision, shim(t, n.endpoint(), n.token, n.roots)))
		})
	}
}

func compare(t *testing.T, revision era, direct, through report) {
	t.Helper()
	for _, scenario := range scored(t, revision) {
		if !through.hasPassed(scenario) {
			t.Errorf("the scored scenario %s failed: %s", scenario, through.failures(scenario))
		}
	}
	if !through.conforms {
		t.Error("the suite's own verdict is that the revision's requirements are not met")
	}
	settle(t, direct, through)
}

// uncarried lists, by the client's MCP revision, the required conformance scenarios that may fail if the upstream uses the other revision.
var uncarried = map[era][]string{
	// These scenarios need sampling or elicitation requests from the server, which the test server does not send in its stateless mode.
	legacy: {"tools-call-sampling", "tools-call-elicitation", "elicitation-sep1034-defaults", "elicitation-sep1330-enums"},
	// These scenarios expect each request for user input to have a certain name. An upstream of MCP 2025-11-25 does not name its requests, and
	// sends them one at a time.
	modern: {"input-required-result-basic-elicitation", "input-required-result-multiple-input-requests", "input-required-result-multi-round"},
}

// The gateway translates between MCP 2025-11-25 and 2026-07-28, in both directions. Every required conformance scenario must pass, except
// those in the map uncarried.
func TestConformanceScenariosPassWhenClientAndUpstreamRevisionsDiffer(t *testing.T) {
	t.Parallel()
	for revision, upstream := range map[era]string{modern: "legacy", legacy: "modern"} {
		t.Run(string(revision)+" before "+upstream, func(t *testing.T) {
			n := startNode(t, upstreams[upstream](t))
			through := suite(t, revision, shim(t, n.endpoint(), n.token, n.roots))
			held := 0
			required := scored(t, revision)
			for _, scenario := range required {
				switch {
				case through.hasPassed(scenario):
					held++
				case slices.Contains(uncarried[revision], scenario):
					t.Logf("not carried: %s: %s", scenario, through.failures(scenario))
				default:
					t.Errorf("the scored scenario %s failed: %s", scenario, through.failures(scenario))
				}
			}
			t.Logf("%d of %d scored scenarios hold", held, len(required))
		})
	}
}
