package clusterlog

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/wiretest"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestAuditMessagesBetweenNodesKeepTheirJSONFieldNames(t *testing.T) {
	wiretest.CheckJSON[headReport](t, "Node", "Chain", "Time", "Start", "StartTime", "Past", "Broken")
	wiretest.CheckJSON[audit.Filter](t,
		"Node", "Agent", "User", "Upstream", "Item", "Kind", "Decision", "ID", "Trace", "Since", "Until", "Tokens", "Before", "Limit")
}
