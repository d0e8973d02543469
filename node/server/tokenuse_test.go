package server

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestTokenUseOnAnyNodeIsRecorded_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	edge := f.join("edge", raftfsm.RoleEdge, "eu")
	f.upstream("u", newScriptedUpstream(t, onlyModernEra, serveSuccess).URL)
	id, token := f.issue("A")
	edge.catchUpWith(f)
	call := func() {
		resp, body := edge.do(edge.protocols()["HTTP/2.0"], edge.modern("u", "1", "tool", "{}", "Authorization", "Bearer "+token))
		assertResponse(t, resp, body, http.StatusOK, 0, "")
	}
	used := func() int64 {
		x, _ := f.cluster.Read().GatewayToken(id)
		return x.UseTime
	}
	began := time.Now().UnixMilli()
	call()
	f.waitFor("the token's use to be recorded", func() bool { return used() != 0 })
	if at := used(); at < began || at > time.Now().UnixMilli() {
		t.Errorf("last use = %d, want between %d and now", at, began)
	}
}

// When the user who owns an agent is revoked, an audit record names the agent, so that operators can find it a new owner.
func TestAuditLogRecordsThatAnAgentsOwnerWasRevoked(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://127.0.0.1:1"}})
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Owner: "corp#ann"}})
	f.assertAdmin(f.admin(http.MethodPost, "/v1/revocations", `{"kind":"user","id":"corp#ann","wait":true}`), http.StatusCreated, "committed")
	f.waitFor("the audit record", func() bool {
		a := f.admin(http.MethodGet, "/v1/audit?agent=B&user=corp%23ann", "")
		return strings.Contains(a.body, `"change":"orphan"`) && strings.Contains(a.body, `"subject":"agent/B"`)
	})
}
