package server

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAdminTokenIsLimitedByItsUsersCurrentRole(t *testing.T) {
	t.Parallel()
	f, ctx := launch(t), t.Context()
	edge := f.join("edge", raftfsm.RoleEdge, "default")
	p := newPeople(t, onlyModernEra, f, edge)
	has := func(token wire.IssuedAdminToken, want wire.Role) {
		t.Helper()
		if self, err := edge.apiClient(token.Text).Self(ctx); self.Role != want || (want != "" && self.User != "corp#alice") {
			t.Errorf("the caller is %q with role %q (%v), want %q", self.User, self.Role, err, want)
		}
	}
	p.giveAdminRole("operator")
	early := p.adminLogin(edge)
	p.giveAdminRole("owner")
	has(early, wire.RoleOperator)
	assertSucceeds(t, edge.apiClient(early.Text).Logout(ctx))
	p.waitForReplication()
	has(early, "")

	own := p.adminLogin(edge)
	made, err := edge.apiClient(own.Text).IssueAdminToken(ctx, wire.AdminTokenRequest{Role: wire.RoleSecurity})
	assertSucceeds(t, err)
	has(made, wire.RoleSecurity)
	found, err := f.apiClient(f.owner).SearchAudit(ctx, client.AuditQuery{User: "corp#alice", Token: own.ID})
	if err != nil || len(found.Records) == 0 || found.Records[0].By != "user corp#alice" {
		t.Errorf("audit records = %+v (err %v), want one by user corp#alice", found, err)
	}
	demote := func() { p.giveAdminRole("viewer") }
	err = f.apiClient(own.Text).FollowAudit(ctx, client.AuditQuery{}, demote, func(wire.AuditRecord) bool { return true })
	assertFailsWith(t, err, "ended the stream")
	has(made, wire.RoleViewer)

	p.waitForWrite(f.admin(http.MethodPost, wire.PathRevocations, `{"kind":"user","id":"corp#alice"}`))
	again := p.adminLogin(f)
	has(again, wire.RoleViewer)
	has(own, "")
	has(made, "")

	p.waitForWrite(f.admin(http.MethodDelete, "/v1/identityproviders/corp", ""))
	p.giveAdminRole("owner")
	has(p.adminLogin(f), wire.RoleOwner)
	has(again, "")
}

func TestAdminLoginPageRefusesNonAdminsForeignRedirectsAndMistypedCodes(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	b := newBrowser(t, p.idp, f)
	b.assertPage(b.open(admins.PathConfirm), http.StatusForbidden, "gives no admin roles")

	p.giveAdminRole("owner")
	// The browser signed in as alice before the admin roles changed. The gateway therefore asks the identity provider again, which now
	// signs in bob, who has no role.
	p.idp.Behave(signInBehaviour("bob"))
	b.assertPage(b.open(admins.PathConfirm), http.StatusForbidden, "add user:bob")

	p.idp.Behave(signInBehaviour("alice"))
	b = newBrowser(t, p.idp, f)
	login, err := f.apiClient("").BeginLogin(t.Context(), client.NewVerifier())
	assertSucceeds(t, err)
	for redirect, status := range map[string]int{
		"http://127.0.0.1:1234/callback":                     http.StatusOK,
		login.ConsoleCallback():                              http.StatusOK,
		"https://other.example" + admins.PathConsoleCallback: http.StatusBadRequest,
		"http://127.0.0.1:1@other.example/callback":          http.StatusBadRequest,
	} {
		b.assertPage(b.open(login.ConfirmURL(redirect, rand.Text())), status, "</h1>")
	}
	b.fill = url.Values{"code": {login.UserCode[1:]}}
	b.assertPage(b.press(b.open(login.URL), "approve"), http.StatusUnprocessableEntity, "typing error")
	b.fill = url.Values{"code": {login.UserCode}, "form": {"another"}}
	b.assertPage(b.press(b.open(login.URL), "approve"), http.StatusForbidden, "form is no longer valid")
}

func TestAdminRolesAreGivenByOwnersOnly(t *testing.T) {
	t.Parallel()
	f, ctx := launch(t), t.Context()
	p, owner := newPeople(t, onlyModernEra, f), f.apiClient(f.owner)
	token, err := owner.IssueAdminToken(ctx, wire.AdminTokenRequest{Role: wire.RoleSecurity})
	assertSucceeds(t, err)
	security := f.apiClient(token.Text)
	put := func(by *client.Client, k manifest.Kind, name, spec string) error {
		r, err := manifest.Decode(fmt.Appendf(nil, `{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, k, name, spec))
		assertSucceeds(t, err)
		_, err = by.Put(ctx, r, client.PutOptions{})
		return err
	}
	provider := func(by *client.Client, letter, entries string) error {
		more := fmt.Sprintf(`,"provisioning":{"token":%q},"admins":{"owner":[%s]}`, strings.Repeat(letter, 32), entries)
		return put(by, manifest.KindIdentityProvider, "corp", p.providerSpec(more))
	}
	const entries = `"group:g","user:alice"`
	assertSucceeds(t, provider(security, "a", ""))
	assertFailsWith(t, provider(security, "b", entries), "only owners change spec.admins")
	assertFailsWith(t, provider(owner, "a", entries), "give a new one")
	assertFailsWith(t, provider(owner, "b", `"alice"`), "write user:SUBJECT")
	assertSucceeds(t, provider(owner, "b", entries))
	remove := func(k manifest.Kind, name string) error {
		_, err := security.Delete(ctx, wire.ResourceName{Kind: k, Name: name}, false)
		return err
	}
	_, admit := security.Admit(ctx, wire.AdmissionRequest{Kind: "user", ID: "corp#alice"})
	for name, err := range map[string]error{
		"provisioning token": provider(security, "c", entries),
		"drop admins":        provider(security, "b", ""),
		"delete provider":    remove(manifest.KindIdentityProvider, "corp"),
		"public URL":         put(security, manifest.KindCluster, "default", `{"publicURL":"https://other.example"}`),
		"delete settings":    remove(manifest.KindCluster, "default"),
		"admit":              admit,
	} {
		t.Run(name, func(t *testing.T) { assertFailsWith(t, err, "only owners change") })
	}
}
