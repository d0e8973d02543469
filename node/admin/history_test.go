package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// lastRollback returns the API path that rolls back the most recent configuration change.
func (b *bench) lastRollback() string {
	return wire.PathRevisions + "/" + slices.Collect(b.store.Read().Revisions())[0].ID + "/rollback"
}

func (b *bench) revokeDirectly(kind raftfsm.SubjectKind, subject string) {
	b.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: route.NewID("rv"), Kind: kind, Subject: subject}})
}

func TestConfigChangesAreRecordedWithTheirAuthorButWithoutSecrets(t *testing.T) {
	b := newBench(t)
	text, hash, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		t.Fatal(err)
	}
	b.apply(&raftfsm.PutAdminToken{Token: raftfsm.AdminToken{ID: "at-alice", Hash: hash, Role: "security", Name: "alice"}})
	b.tokens[wire.RoleSecurity] = text.ExposeString()
	id := b.change(wire.RoleSecurity, wire.PathChanges,
		changeBody(`"message":"why",`, document("/v1/upstreams/u", keyedUpstream), document("/v1/agents/A", `{}`))).Revision
	b.put("/v1/agents/A", `{"roles":["r"]}`)
	b.do(wire.RoleOwner, http.MethodDelete, "/v1/upstreams/u", "")

	var list wire.List[wire.Revision]
	b.read(wire.PathRevisions+"?kind=Upstream&name=u&documents=true", &list)
	if len(list.Items) != 2 || list.Items[0].Changes[0].Outcome != wire.Deleted {
		t.Fatalf("got %+v, want the deletion and the creation of the upstream", list.Items)
	}
	if r := list.Items[1]; r.ID != id || r.Author != "alice" || r.Message != "why" || !r.Time.Equal(b.now) || len(r.Changes) != 1 {
		t.Errorf("got %+v, want revision %s by alice with its message, its time and the upstream only", r, id)
	}
	got := b.do(wire.RoleViewer, http.MethodGet, wire.PathRevisions+"?documents=true", "").body
	if strings.Contains(got, "canary") || strings.Count(got, `"id":"rev-`) != 3 || !strings.Contains(got, `{"set":true}`) {
		t.Errorf("got %s, want 3 revisions with placeholders for secrets", got)
	}
	var first, rest wire.List[wire.Revision]
	b.read(wire.PathRevisions+"?limit=2", &first)
	if b.read(wire.PathRevisions+"?after="+first.Next, &rest); len(rest.Items) != 1 || rest.Items[0].ID != id {
		t.Errorf("the second page is %+v, want only %s", rest.Items, id)
	}
	recorded := 0
	err = b.audit.Search(t.Context(), audit.Filter{}, func(r audit.Record) bool {
		if r.Revision == id && r.By == "alice" && r.Reason == "why" {
			recorded++
		}
		return true
	})
	if err != nil || recorded != 2 {
		t.Errorf("got %d audit records with the revision and its author (error %v), want 2", recorded, err)
	}
}

func TestRollbackUndoesOneRevisionUnlessItsResourcesHaveChanged(t *testing.T) {
	b := newBench(t)
	b.put("/v1/roles/kept", `{"agents":["A"]}`)
	b.put("/v1/roles/pruned", `{}`)
	b.change(wire.RoleOwner, wire.PathChanges,
		changeBody(`"prune":true,`, document("/v1/roles/kept", `{"agents":["B"]}`), document("/v1/roles/new", `{}`)))
	path := b.lastRollback()
	b.put("/v1/agents/unrelated", `{}`)
	b.put("/v1/roles/kept", `{"agents":["C"]}`)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, path, `{}`), http.StatusConflict, "have changed since: role/kept;")
	b.change(wire.RoleOwner, b.lastRollback(), `{}`)
	b.wants(b.do(wire.RoleOperator, http.MethodPost, path, `{}`), http.StatusForbidden, "may not do this")
	id := b.change(wire.RoleSecurity, path, `{}`).Revision

	v, roles := b.store.Read(), ""
	for r := range v.Roles() {
		roles += fmt.Sprint(r.Name, r.Agents)
	}
	if _, kept := v.Agent("unrelated"); roles != "kept[A]pruned[]" || !kept {
		t.Errorf("got the roles %s and the unrelated agent: %t, want kept[A]pruned[] and true", roles, kept)
	}
	if r, ok := v.Revision(id); !ok || !strings.Contains(path, "/"+r.Undoes+"/") {
		t.Errorf("the rollback is recorded as %+v, want a revision that names the undone one", r)
	}
}

func TestConfigRollbackDoesNotRestoreOldSecrets(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", keyedUpstream)
	creation := b.lastRollback()
	b.put("/v1/upstreams/u", strings.Replace(keyedUpstream, "canary", "second", 1))
	b.wants(b.do(wire.RoleOwner, http.MethodPost, creation, `{}`), http.StatusConflict, "have changed since")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, b.lastRollback(), `{}`), http.StatusOK, `"notRestored":["its earlier secret"]`)
	b.do(wire.RoleOwner, http.MethodDelete, "/v1/upstreams/u", "")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, b.lastRollback(), `{}`), http.StatusOK, "its secrets were not given")
	if _, exists := b.store.Read().Upstream("u"); exists {
		t.Error("the upstream has come back without its secret")
	}
}

func TestRollbackDoesNotUndoARevocation(t *testing.T) {
	t.Run("deleted agent", func(t *testing.T) {
		b := newBench(t)
		b.put("/v1/agents/A", `{}`)
		b.revokeDirectly(raftfsm.RevokeAgent, "A")
		b.issue(`{"agent":"A"}`)
		b.do(wire.RoleOwner, http.MethodDelete, "/v1/agents/A", "")
		b.wants(b.do(wire.RoleOwner, http.MethodPost, b.lastRollback(), `{}`), http.StatusOK, `"notRestored":["1 gateway token"]`)
		if agent, ok := b.store.Read().Agent("A"); !ok || !agent.IsBlocked() {
			t.Errorf("got %+v, want the agent back and still blocked", agent)
		}
	})
	t.Run("client of a blocked agent", func(t *testing.T) {
		b := newBench(t)
		b.put("/v1/agents/A", `{}`)
		b.put("/v1/agents/A", `{"clients":["c"]}`)
		b.revokeDirectly(raftfsm.RevokeAgent, "A")
		b.wants(b.do(wire.RoleOwner, http.MethodPost, b.lastRollback(), `{}`), http.StatusOK, "would lift a revocation")
		if _, blocked := b.store.Read().AgentOfClient("c"); !blocked {
			t.Error("the client no longer belongs to the blocked agent")
		}
	})
	t.Run("credential", func(t *testing.T) {
		b := newBench(t)
		const spec = `{"url":"https://u.example%s","credential":{"grant":"client_credentials","tokenURL":"https://as.example/token",` +
			`"clientID":"c","clientSecret":"s"}}`
		b.put("/v1/upstreams/u", fmt.Sprintf(spec, "/old"))
		b.put("/v1/upstreams/u", fmt.Sprintf(spec, "/new"))
		u, _ := b.store.Read().Upstream("u")
		id := raftfsm.CredentialID("u", raftfsm.SubjectGateway)
		b.apply(&raftfsm.PutCredential{Credential: raftfsm.Credential{
			ID: id, Upstream: "u", Subject: raftfsm.SubjectGateway, Generation: 1, UpstreamIndex: u.ModifyIndex,
			State: raftfsm.CredentialActive, Sealed: map[string][]byte{"eu": {0}},
		}})
		b.revokeDirectly(raftfsm.RevokeCredential, id)
		b.change(wire.RoleOwner, b.lastRollback(), `{}`)
		if u, _ = b.store.Read().Upstream("u"); !strings.HasSuffix(u.URL, "/old") || !b.isCredentialRevoked() {
			t.Errorf("got the URL %s, want the old URL with the credential still revoked", u.URL)
		}
	})
}
