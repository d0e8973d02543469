package admin

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEachRoleMayUseOnlyItsOperations(t *testing.T) {
	b := newBench(t)
	upstream := `{"url":"https://u.example"}`
	for _, test := range []struct {
		method, path, body string
		roles              string // the roles, besides owner, that may use the operation
	}{
		{"GET", "/v1/agents", "", "viewer operator security"},
		{"GET", "/v1/agents/none", "", "viewer operator security"},
		{"PUT", "/v1/agents/A", document("/v1/agents/A", `{}`), "operator security"},
		{"DELETE", "/v1/agents/none", "", "operator security"},
		{"PUT", "/v1/upstreams/u", document("/v1/upstreams/u", upstream), "operator security"},
		{"DELETE", "/v1/upstreams/none", "", "operator security"},
		{"PUT", "/v1/policies/p", document("/v1/policies/p", `{"cedar":"permit (principal, action, resource);"}`), "security"},
		{"DELETE", "/v1/policies/none", "", "security"},
		{"PUT", "/v1/roles/r", document("/v1/roles/r", `{"protected":true}`), "security"},
		{"DELETE", "/v1/roles/none", "", "security"},
		{"PUT", "/v1/clusters/default", document("/v1/clusters/default", `{"protectedUsers":true}`), "security"},
		{"DELETE", "/v1/clusters/none", "", "security"},
		{"GET", "/v1/tokens", "", "viewer operator security"},
		{"POST", "/v1/tokens", `{"agent":"none"}`, "operator security"},
		{"GET", "/v1/admin-tokens", "", ""},
		{"POST", "/v1/admin-tokens", `{"role":"viewer"}`, ""},
		{"GET", "/v1/revocations/none/progress", "", "viewer operator security"},
		{"GET", "/v1/revocations", "", "viewer operator security"},
		{"POST", "/v1/admissions", `{"kind":"everything","id":"everything"}`, "operator security"},
		{"POST", "/v1/admissions", `{"kind":"user","id":"corp#none"}`, "security"},
		{"POST", "/v1/revocations", `{"kind":"agent","id":"none"}`, "operator security"},
		{"GET", "/v1/credentials", "", "viewer operator security"},
		{"GET", "/v1/status", "", "viewer operator security"},
		{"GET", "/v1/members", "", "viewer operator security"},
		{"DELETE", "/v1/members/n2", "", ""},
		{"POST", "/v1/members/n2/promote", "", ""},
		{"POST", "/v1/transfer", `{"to":"n2"}`, "operator security"},
		{"POST", "/v1/leave", "", ""},
		{"GET", "/v1/join-tokens", "", "viewer operator security"},
		{"POST", "/v1/join-tokens", `{"role":"edge"}`, ""},
		{"DELETE", "/v1/join-tokens/none", "", ""},
		{"GET", "/v1/approvals", "", "viewer operator security"},
		{"POST", "/v1/approvals/none/withdraw", "", "operator security"},
		{"GET", "/v1/keys", "", "viewer operator security"},
		{"POST", "/v1/keys/rotate", `{}`, "security"},
		{"POST", "/v1/keys/rotate-ca", "", ""},
		{"POST", "/v1/policy/check", `{"agent":"A","roles":[],"upstream":"u","item":"t"}`, "auditor security"},
		{"GET", "/v1/audit", "", "auditor security"},
		{"GET", "/v1/audit/heads", "", "auditor security"},
		{"GET", "/v1/access/entitlements", "", "auditor security"},
		{"GET", "/v1/reach?of=users", "", "auditor security"},
	} {
		for _, role := range []wire.Role{wire.RoleViewer, wire.RoleAuditor, wire.RoleOperator, wire.RoleSecurity, wire.RoleOwner} {
			may := role == wire.RoleOwner || strings.Contains(test.roles, string(role)) ||
				(role == wire.RoleAuditor && strings.Contains(test.roles, "viewer"))
			got := b.do(role, test.method, test.path, test.body)
			if denied := got.StatusCode == http.StatusForbidden; denied == may || got.StatusCode >= 500 {
				t.Errorf("%s %s as %s = %d %s, want allowed = %v", test.method, test.path, role, got.StatusCode, got.body, may)
			}
		}
		if got := b.do("", test.method, test.path, test.body); got.StatusCode != http.StatusUnauthorized ||
			got.Header.Get("WWW-Authenticate") != "Bearer" {
			t.Errorf("%s %s without a token = %d, want 401 with a Bearer challenge", test.method, test.path, got.StatusCode)
		}
	}
}

func TestInvalidTokensAreRefused(t *testing.T) {
	b := newBench(t)
	b.apply(&raftfsm.PutAgent{Time: 1, Agent: raftfsm.Agent{Name: "A"}})
	gateway, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	b.apply(&raftfsm.PutGatewayToken{Time: 1, Token: raftfsm.GatewayToken{ID: "gt-1", Hash: hash, Agent: "A"}})
	unknown, _, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		t.Fatal(err)
	}
	revoked := b.adminToken("at-revoked", wire.RoleOwner, b.now.Add(time.Hour))
	b.apply(&raftfsm.Revoke{Time: 1, Revocation: raftfsm.Revocation{ID: "rv-1", Kind: raftfsm.RevokeToken, Subject: "at-revoked"}})
	for name, test := range map[string]struct{ authorization, want string }{
		"none":           {"", "send an admin token"},
		"basic":          {"Basic " + b.tokens[wire.RoleOwner], "send an admin token"},
		"empty":          {"Bearer ", "send an admin token"},
		"not ours":       {"Bearer eyJhbGciOi", "this is not an admin token"},
		"cut":            {"Bearer " + b.tokens[wire.RoleOwner][:40], "this is not an admin token"},
		"gateway token":  {"Bearer " + gateway.ExposeString(), "this is a gateway token, which is valid only at /mcp"},
		"unknown":        {"Bearer " + unknown.ExposeString(), "does not exist, is expired or is revoked"},
		"expired":        {"Bearer " + b.adminToken("at-expired", wire.RoleOwner, b.now), "does not exist, is expired or is revoked"},
		"revoked":        {"Bearer " + revoked, "does not exist, is expired or is revoked"},
		"in another way": {b.tokens[wire.RoleOwner], "send an admin token"},
	} {
		t.Run(name, func(t *testing.T) {
			got := b.do("", "GET", "/v1/status", "", "Authorization", test.authorization)
			b.wants(got, http.StatusUnauthorized, test.want)
		})
	}
}

func TestStaleNodeServesOnlyDiagnosticAndRepairEndpoints(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	b.cluster.stale.Store(true)
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/agents", ""), http.StatusServiceUnavailable, "cannot confirm that its state is fresh")
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/status", ""), http.StatusOK, `"ready":false`)
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/revocations", `{"kind":"agent","id":"A"}`), http.StatusCreated, "committed")
}

func TestAdminTokenIsRefusedEvenBeforeItsRevocationIsCommitted(t *testing.T) {
	b := newBench(t)
	b.store.ending.Store(&raftfsm.PendingSubjects{{Kind: raftfsm.RevokeToken, ID: "at-security"}: {}})
	b.wants(b.do(wire.RoleSecurity, "GET", "/v1/status", ""), http.StatusUnauthorized, "is revoked")
	b.wants(b.do(wire.RoleOwner, "GET", "/v1/status", ""), http.StatusOK, "")
	// Simulate that the pending revocation is dropped instead of committed. The admin token must then work again.
	b.store.ending.Store(nil)
	b.wants(b.do(wire.RoleSecurity, "GET", "/v1/status", ""), http.StatusOK, "")
}

// A token that another node has just issued may not have been replicated to this node yet. The node must therefore catch up with the Raft
// log before it refuses an unknown token.
func TestLaggingNodeCatchesUpWithTheRaftLogBeforeRefusingAnUnknownToken(t *testing.T) {
	b := newBench(t)
	b.put("/v1/agents/A", `{}`)
	text, hash, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		t.Fatal(err)
	}
	use := func() answer {
		return b.do("", "GET", "/v1/status", "", "Authorization", "Bearer "+text.ExposeString())
	}
	revoke := func() answer { return b.do(wire.RoleOwner, "POST", "/v1/revocations", `{"kind":"token","id":"gt-1"}`) }
	b.cluster.stale.Store(true)
	b.wants(use(), http.StatusServiceUnavailable, "does not know the admin token")
	b.wants(revoke(), http.StatusServiceUnavailable, "may be older than allowed")
	b.cluster.stale.Store(false)
	b.wants(use(), http.StatusUnauthorized, "does not exist")
	b.wants(revoke(), http.StatusNotFound, "there is no such token")
	b.cluster.catchUp = func() {
		b.apply(&raftfsm.PutAdminToken{Time: 1, Token: raftfsm.AdminToken{ID: "at-new", Hash: hash, Role: string(wire.RoleViewer)}})
	}
	b.wants(use(), http.StatusOK, "")
	b.cluster.catchUp = func() {
		b.apply(&raftfsm.PutGatewayToken{Time: 1, Token: raftfsm.GatewayToken{ID: "gt-1", Agent: "A", Hash: [32]byte{1}}})
	}
	b.wants(revoke(), http.StatusCreated, "token gt-1 of agent A")
}

func TestViewerAndBackupTokensCanRevokeOnlyThemselves(t *testing.T) {
	b := newBench(t)
	b.tokens[wire.RoleBackup] = b.adminToken("at-backup", wire.RoleBackup, b.now.Add(time.Hour))
	for role, own := range map[wire.Role]string{wire.RoleViewer: "at-viewer", wire.RoleBackup: b.tokens[wire.RoleBackup]} {
		revoke := func(kind, id string) answer {
			return b.do(role, "POST", wire.PathRevocations, `{"kind":"`+kind+`","id":"`+id+`"}`)
		}
		b.wants(revoke("token", "at-owner"), http.StatusForbidden, "")
		b.wants(revoke("everything", own), http.StatusForbidden, "")
		b.wants(revoke("token", own), http.StatusCreated, "admin token at-"+string(role))
		b.wants(revoke("token", own), http.StatusUnauthorized, "")
	}
}
