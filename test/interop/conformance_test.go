//go:build interop

package interop

import (
	"slices"
	"testing"
)

// The shim alone must pass every scenario that the server passes. Otherwise a failure through a node could be the shim's.
func TestConformanceScenariosPassThroughTheShimAlone(t *testing.T) {
	t.Parallel()
	for _, revision := range []era{legacy, modern} {
		t.Run(string(revision), func(t *testing.T) {
			upstream := everythingServer(t, revision)
			compare(t, revision, suite(t, revision, upstream), suite(t, revision, shim(t, upstream, "spt_x", nil)))
		})
	}
}

// The client and the upstream use the same MCP revision. Every scored scenario must pass, and every check that passes
// directly must also pass through the node.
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

// uncarried lists, for each era of the client, the scored scenarios that may fail when the upstream speaks the other era.
var uncarried = map[era][]string{
	// In the stateless server, the tools of these scenarios send no requests to the client.
	legacy: {"tools-call-sampling", "tools-call-elicitation", "elicitation-sep1034-defaults", "elicitation-sep1330-enums"},
	// A server with sessions sends its requests for input one by one, without names.
	modern: {"input-required-result-basic-elicitation", "input-required-result-multiple-input-requests", "input-required-result-multi-round"},
}

// Client and upstream are of different eras. Every scored scenario passes, except for features that the gateway does not translate.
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
