package useraccess

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSelfServiceIssuesNoTokenIfTheAuditWriteFails(t *testing.T) {
	log, err := audit.Open(audit.Config{Dir: t.TempDir(), Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	// This Access has no cluster, so the test panics if IssueToken tries to store the token despite the failed audit write.
	withoutCluster := Access{Audit: log}
	if err := withoutCluster.IssueToken(t.Context(), &raftfsm.PutGatewayToken{}); err == nil {
		t.Error("IssueToken succeeded although the audit log is closed")
	}
}
