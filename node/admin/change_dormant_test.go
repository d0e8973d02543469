package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func withProvisionedAlice(t *testing.T) *bench {
	b := newBench(t)
	b.connect("rt")
	account := raftfsm.SCIMUser{ID: "ac", IdP: "corp", UserName: "alice@corp.example", User: "corp#alice", Active: true}
	b.apply(&raftfsm.PutSCIMUser{SCIMUser: account})
	return b
}

func corpWithSCIM(more string) string {
	settings := `{"provisioning":{"token":"` + strings.Repeat("0123456789", 5) + `"},` + more
	return changeBody("", document("/v1/identityproviders/corp", strings.Replace(providerSpec, "{", settings, 1)))
}

func TestIdentityProviderChangeReportsHowManyUsersItRemovesOrRestores(t *testing.T) {
	b := withProvisionedAlice(t)
	lost := b.change(wire.RoleOwner, wire.PathChanges, changeBody("", movedProvider())).Items[0].Losses.Texts()
	deleted := b.change(wire.RoleOwner, wire.PathChanges+"?dryRun=true",
		`{"delete":[{"kind":"IdentityProvider","name":"corp"}]}`).Items[0].Losses.Texts()
	for _, kind := range []wire.LossKind{wire.LostUser, wire.LostProvisionedAccount} {
		aside, destroyed := wire.Loss{Kind: kind, Count: 1, SetAside: true}.String(), wire.Loss{Kind: kind, Count: 1}.String()
		if !slices.Contains(lost, aside) || slices.Contains(lost, destroyed) || !slices.Contains(deleted, destroyed) {
			t.Errorf("the edit costs %v and a deletion %v, want %v and %v", lost, deleted, aside, destroyed)
		}
	}
	notes := fmt.Sprint(b.change(wire.RoleOwner, wire.PathChanges, corpWithSCIM("")).Items[0].Notes)
	if !strings.Contains(notes, "brings back 1 user") || !strings.Contains(notes, "full synchronization") {
		t.Errorf("the undo has the notes %s, want the count of users and the advice to synchronize", notes)
	}
}

func TestUserOfADeletedProviderCanBeErasedByEmailAddress(t *testing.T) {
	b := withProvisionedAlice(t)
	b.apply(&raftfsm.DeleteIdentityProvider{Name: "corp", AsideUntil: 1})
	b.wants(b.do(wire.RoleSecurity, http.MethodDelete, "/v1/users/alice@corp.example", ""), http.StatusConflict, "has not left")
	b.wants(b.do(wire.RoleSecurity, http.MethodDelete, "/v1/users/alice@corp.example?block=true", ""), http.StatusNoContent, "")
	b.wants(b.do(wire.RoleSecurity, http.MethodDelete, "/v1/users/alice@corp.example", ""), http.StatusNotFound, "")
}

func TestOnlyOwnersCanRevertAProvidersIssuerURLWithoutDisconnectingAccounts(t *testing.T) {
	for role, want := range map[wire.Role]raftfsm.CredentialState{
		wire.RoleOwner: raftfsm.CredentialActive, wire.RoleSecurity: raftfsm.CredentialAside,
	} {
		b := withProvisionedAlice(t)
		b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"keepAccounts":[{"kind":"IdentityProvider","name":"corp"}],`, movedProvider()))
		b.change(role, wire.PathChanges, corpWithSCIM(""))
		b.wantsAccount(want)
	}
}

func TestRestoringAProviderReportsGroupMembersWhoBecomeAdministrators(t *testing.T) {
	b := withProvisionedAlice(t)
	b.apply(&raftfsm.PutGroup{Group: raftfsm.Group{ID: "g", IdP: "corp", Name: "platform"}})
	b.apply(&raftfsm.PutMembers{Group: "g", Add: []string{"ac"}})
	b.apply(&raftfsm.DeleteIdentityProvider{Name: "corp", AsideUntil: 1})
	undo := corpWithSCIM(`"admins":{"owner":["group:g"]},`)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, undo), http.StatusOK, "become administrators")
}
