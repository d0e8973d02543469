//go:build interop

package interop

import (
	"fmt"
	"strings"
	"testing"
)

// The conformance suite acts as the upstream. Every check that go-sdk's client passes directly must also pass through the gateway.
func TestClientConformanceChecksPassThroughTheGateway(t *testing.T) {
	t.Parallel()
	sdk := speaker{
		command: []string{everythingProgram(t, "everything-client")},
		knows:   func(scenario string) bool { return !strings.HasPrefix(scenario, "auth/") },
	}
	through := startNode(t, startWitness(t, modern).url).way(t)
	for _, server := range []era{legacy, modern} {
		direct := sdk.scenarios(t, straight, "--requirements", string(server))
		for _, client := range []era{legacy, modern} {
			t.Run(fmt.Sprintf("%s client, %s server", client, server), func(t *testing.T) {
				t.Parallel()
				speaker := sdk
				speaker.legacy = client == legacy
				settle(t, direct, speaker.scenarios(t, through, "--requirements", string(server)))
			})
		}
	}
}
