package gateway

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An external check asks for approval of the input that a client sends to a running call. Such input cannot wait for an approval, so it
// must be denied. Only clients with a session send input in this way.
func TestClientInputToARunningCallIsDeniedIfAnExternalCheckRequiresApproval(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		if c.session == "" {
			return
		}
		withApprovals(c.rig)
		c.check(raftfsm.Check{Name: "scan", Tools: []string{"streaming"}, Approver: "leads"})
		call, input := askOnce(s, c, "Who?"), `{"action":"accept","content":{"text":"doubtful"}}`
		c.send(http.MethodPost, `{"jsonrpc":"2.0","id":"`+call.member("id")+`","result":`+input+`}`, http.Header{}).read()
		c.wantScanned("doubtful")
		if s.count("tools/call") != 1 || strings.Contains(s.responses(), "doubtful") {
			t.Errorf("the upstream received %d calls and the responses %q, want one call and no input", s.count("tools/call"), s.responses())
		}
		if records := c.recorded(auditrecord.KindUse, "response"); len(records) == 0 || records[0].Decision != auditrecord.Denied {
			t.Errorf("the input has the audit records %+v, want a denial first", records)
		}
	})
}
