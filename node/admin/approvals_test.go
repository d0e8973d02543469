package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAdminAPIListsApprovalsNewestFirstAndCannotDecideThem(t *testing.T) {
	b := newBench(t)
	for _, a := range []raftfsm.Approval{
		{ID: "b", Agent: "A", State: raftfsm.ApprovalDenied, Decisions: []raftfsm.ApprovalDecision{{User: "corp#bob", Reason: "no"}}},
		{ID: "c", Agent: "B", State: raftfsm.ApprovalUsed},
		{ID: "a", Agent: "A", State: raftfsm.ApprovalPending},
	} {
		a.ExpireTime, a.Approvers = 1, []string{"leads"}
		b.apply(&raftfsm.PutApproval{Approval: a, Arguments: []byte("sealed")})
	}
	ids := func(query string) (text, next string) {
		var list wire.List[wire.CallApproval]
		b.read(wire.PathApprovals+query, &list)
		for _, a := range list.Items {
			text += a.ID
		}
		return text, list.Next
	}
	_, next := ids("?limit=1")
	for query, want := range map[string]string{"": "acb", "?agent=A": "ab", "?status=expired": "a", "?limit=1": "a", "?after=" + next: "cb"} {
		if got, _ := ids(query); got != want {
			t.Errorf("%q lists %q, want %q", query, got, want)
		}
	}
	got := b.do(wire.RoleViewer, http.MethodGet, wire.PathApprovals, "")
	b.wants(got, http.StatusOK, `"user":"corp#bob","approved":false,"reason":"no"`)
	if strings.Contains(got.body, "rguments") {
		t.Errorf("the list has arguments: %s", got.body)
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathApprovals, "{}"), http.StatusMethodNotAllowed, "")
}

func TestAdministratorCanWithdrawOnlyOpenApprovalRequests(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	const path = "/v1/upstreams/crm"
	spec := func(key string) string {
		return `{"url":"https://crm.example/mcp","credential":{"grant":"static","header":{"name":"X","value":"` + key + `"}}}`
	}
	b.wants(b.put(path, spec("first-key")), http.StatusCreated, "")
	u, _ := b.store.Read().Upstream("crm")
	for id, state := range map[string]raftfsm.ApprovalState{"a": "approved", "b": "denied", "c": "pending"} {
		b.apply(&raftfsm.PutApproval{Arguments: []byte("sealed"), Approval: raftfsm.Approval{
			ID: id, State: state, Agent: "A", Upstream: "crm", UpstreamIndex: u.ModifyIndex, Approvers: []string{"leads"}, ExpireTime: 1 << 45,
		}})
	}
	withdraw := func(id string) string { return wire.PathApprovals + "/" + id + "/withdraw" }
	for range 2 {
		b.wants(b.do(wire.RoleOperator, http.MethodPost, withdraw("a"), ""), http.StatusOK, `"status":"withdrawn"`)
	}
	b.wants(b.do(wire.RoleOperator, http.MethodPost, withdraw("b"), ""), http.StatusConflict, "is denied")
	b.wants(b.do(wire.RoleOwner, http.MethodGet, "/v1/audit?approval=a", ""), http.StatusOK, `"change":"withdraw"`)

	// Changing the upstream's description keeps a pending approval request, but changing its API key invalidates the request.
	described := func(text, key string) string {
		return `{"apiVersion":"sallyport/v1","kind":"Upstream","metadata":{"name":"crm","description":"` + text + `"},"spec":` + spec(key) + `}`
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, described("One.", "first-key")), http.StatusOK, `"outcome":"changed"`)
	b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathApprovals+"?status=pending", ""), http.StatusOK, `"id":"c"`)
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, described("Two.", "second-key")), http.StatusOK, `"outcome":"changed"`)
	b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathApprovals+"?status=void", ""), http.StatusOK, `"id":"c"`)
}
