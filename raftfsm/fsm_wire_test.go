package raftfsm

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/wiretest"
)

// Nodes send these record types to the leader as JSON, so renaming a field would break a cluster that runs two versions.
func TestRecordsSentToTheLeaderKeepTheirJSONFieldNames(t *testing.T) {
	wiretest.CheckJSON[Tool](t, "CreateIndex", "ModifyIndex", "CreateTime", "ModifyTime",
		"Upstream", "Name", "Digest", "Approved", "InputSchema", "ReadOnly", "Destructive", "Kept", "Description")
	wiretest.CheckJSON[ToolVersion](t, "Digest", "InputSchema", "ReadOnly", "Destructive", "Description")
	wiretest.CheckJSON[AuditHead](t, "Node", "Chain", "Time", "Start", "StartTime", "Past")
	wiretest.CheckJSON[PastHead](t, "Chain", "Time")
	wiretest.CheckJSON[TokenUse](t, "Token", "Time")
}
