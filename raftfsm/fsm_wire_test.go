package raftfsm

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/wiretest"
)

// Nodes report these records to the leader as JSON.
func TestReportedRecordsKeepTheirJSONNames(t *testing.T) {
	wiretest.CheckJSON[Tool](t, "CreateIndex", "ModifyIndex", "CreateTime", "ModifyTime",
		"Upstream", "Name", "Digest", "Approved", "InputSchema", "ReadOnly", "Destructive", "Kept", "Description")
	wiretest.CheckJSON[ToolVersion](t, "Digest", "InputSchema", "ReadOnly", "Destructive", "Description")
	wiretest.CheckJSON[AuditHead](t, "Node", "Chain", "Time", "Start", "StartTime", "Past")
	wiretest.CheckJSON[PastHead](t, "Chain", "Time")
	wiretest.CheckJSON[TokenUse](t, "Token", "Time")
}
