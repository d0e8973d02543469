package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	keepUpstream = `"keepAccounts":[{"kind":"Upstream","name":"u"}],`
	keepProvider = `"keepAccounts":[{"kind":"IdentityProvider","name":"corp"}],`
)

func movedUpstream() string {
	return document("/v1/upstreams/u", strings.Replace(connectSpec, "u.example", "v.example", 1))
}

func movedProvider() string {
	return document("/v1/identityproviders/corp", strings.Replace(providerSpec, "login.example", "sso.example", 1))
}

func (b *bench) wantsAccount(want raftfsm.CredentialState) {
	b.t.Helper()
	if c, ok := b.store.Read().Credential(alices); (ok && c.State != want) || (!ok && want != "") {
		b.t.Errorf("the account is %+v, want the state %q", c, want)
	}
}

func TestRollbackRestoresAccountsThatAnUpstreamChangeDisconnected(t *testing.T) {
	for name, body := range map[string]string{
		"an edit": changeBody(`"strict":true,`, movedUpstream()),
		"a prune": changeBody(`"strict":true,"prune":true,`, document("/v1/upstreams/renamed", connectSpec)),
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.connect("rt")
			const want = "[1 connected account after 7 days] {1 0 0 0}"
			for _, step := range []struct {
				role wire.Role
				path string
			}{{wire.RoleViewer, wire.PathChanges + "?dryRun=true"}, {wire.RoleOperator, wire.PathChanges}} {
				items := b.change(step.role, step.path, body).Items
				if got := fmt.Sprint(items[len(items)-1].Destroys, items[len(items)-1].Accounts); got != want {
					t.Errorf("%s: the change costs %s, want %s", step.role, got, want)
				}
			}
			b.wantsAccount(raftfsm.CredentialAside)
			b.wants(b.do(wire.RoleViewer, http.MethodGet, "/v1/credentials", ""), http.StatusOK, `"asideUntil":"2027-01-22T08:00:00Z"`)
			if name == "an edit" {
				b.wants(b.do(wire.RoleAuditor, http.MethodGet, "/v1/users/corp%23alice/problems", ""), http.StatusOK, "Ask an operator to undo")
			}
			undo := b.change(wire.RoleOperator, b.lastRollback(), `{"strict":true}`).Items
			u := undo[slices.IndexFunc(undo, func(r wire.ChangedResource) bool { return r.Name == "u" })]
			if u.Accounts.Restored != 1 || len(u.NotRestored) > 0 {
				t.Errorf("the rollback restores %d accounts and not %q, want 1 and nothing missing", u.Accounts.Restored, u.NotRestored)
			}
			b.wantsAccount(raftfsm.CredentialActive)
		})
	}
}

func TestPruningAnUpstreamReportsThatItsOAuthClientSecretIsKept(t *testing.T) {
	for _, isUpgraded := range []bool{false, true} {
		b := newBenchAt(t, raftfsm.OldestLevel)
		b.put("/v1/identityproviders/corp", providerSpec)
		b.put("/v1/clusters/default", `{"publicURL":"https://gateway.example"}`)
		b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice"}})
		const client = `"issuer":"https://login.example","clientID":"c","clientSecret":"secret-value","grant"`
		b.change(wire.RoleOwner, wire.PathChanges,
			changeBody("", document("/v1/upstreams/u", strings.Replace(connectSpec, `"grant"`, client, 1))))
		b.connect("rt")
		if isUpgraded {
			b.apply(&raftfsm.RaiseLevel{Level: raftfsm.Level12})
		}
		items := b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"prune":true,`, document("/v1/upstreams/renamed", connectSpec))).Items
		if notes := fmt.Sprint(items[len(items)-1].Notes); strings.Contains(notes, "old client's secret") != isUpgraded {
			t.Errorf("the notes are %s, want one about the secret only after the upgrade (%t)", notes, isUpgraded)
		}
	}
}

func TestRollbackReportsAccountsThatItCannotRestore(t *testing.T) {
	b := newBench(t)
	b.connect("rt")
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", movedProvider()))
	b.wants(b.do(wire.RoleOwner, http.MethodPost, b.lastRollback(), `{}`), http.StatusOK,
		"1 connected account, unless you apply its earlier state")
	back := b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document("/v1/identityproviders/corp", providerSpec)))
	if got := back.Items[0].Accounts; got != (wire.AccountChanges{AfterSignIn: 1}) {
		t.Errorf("undoing the issuer reports %+v, want one account that returns after a sign-in", got)
	}

	b = newBench(t)
	b.connect("rt")
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", movedUpstream()))
	b.revokeDirectly(raftfsm.RevokeCredential, alices)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, b.lastRollback(), `{}`), http.StatusOK, `"notRestored":["1 connected account"]`)
	b.wantsAccount(raftfsm.CredentialRevoked)
}

func TestBlockedUserStaysBlockedAfterTheirIdentityProviderIsRestored(t *testing.T) {
	other := document("/v1/identityproviders/other", strings.Replace(providerSpec, "login.example", "sso.example", 1))
	for name, body := range map[string]string{
		"an edit": changeBody("", movedProvider()),
		"a prune": changeBody(`"prune":true,`, other),
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.connect("rt")
			b.wants(b.do(wire.RoleSecurity, http.MethodDelete, "/v1/users/corp%23alice?block=true", ""), http.StatusNoContent, "")
			items := b.change(wire.RoleOwner, wire.PathChanges, body).Items
			corp := items[len(items)-1]
			if slices.Contains(corp.Destroys, "1 user block") || !strings.Contains(fmt.Sprint(corp.Notes), "lifts 1 suspension") {
				t.Errorf("the change destroys %q with the notes %q, want the block only in a note", corp.Destroys, corp.Notes)
			}
			b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document("/v1/identityproviders/corp", providerSpec)))
			if u, ok := b.store.Read().User("corp#alice"); !ok || !u.Disabled {
				t.Errorf("after the undo the leaver is %+v, want her disabled", u)
			}
		})
	}
}

func TestConfigChangeDoesNotReportInactiveSCIMAccountsAsDestroyed(t *testing.T) {
	b := newBenchAt(t, raftfsm.OldestLevel)
	b.connect("rt")
	for name, isActive := range map[string]bool{"bob": true, "carol": false, "dave": false} {
		b.apply(&raftfsm.PutSCIMUser{SCIMUser: raftfsm.SCIMUser{ID: name, IdP: "corp", UserName: name, Active: isActive}})
	}
	corp := b.change(wire.RoleOwner, wire.PathChanges, changeBody("", movedProvider())).Items[0]
	if !slices.Contains(corp.Destroys, "1 provisioned account") || !strings.Contains(fmt.Sprint(corp.Notes), "removes 2 directory") {
		t.Errorf("the change destroys %q with the notes %q, want the two inactive accounts only in a note", corp.Destroys, corp.Notes)
	}
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document("/v1/identityproviders/corp", providerSpec)))
	if got := len(slices.Collect(b.store.Read().SCIMUsers())); got != 2 {
		t.Errorf("the undo brings back %d provisioned accounts, want 2", got)
	}
}

func TestDeletingAnIdentityProviderWarnsThatItUnblocksBlockedUsers(t *testing.T) {
	const deletion, lost = `{"delete":[{"kind":"IdentityProvider","name":"corp"}]}`, `"1 user block"`
	blocked := func() *bench {
		b := newBench(t)
		b.connect("rt")
		b.wants(b.do(wire.RoleSecurity, http.MethodDelete, "/v1/users/corp%23alice?block=true", ""), http.StatusNoContent, "")
		return b
	}
	b := blocked()
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges+"?dryRun=true", deletion), http.StatusOK, lost)

	b = blocked()
	b.apply(&raftfsm.DeleteIdentityProvider{Name: "corp", AsideUntil: 1})
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, deletion), http.StatusOK, lost)
}

func TestExplicitlyDeletingAnUpstreamDestroysTheAccountsKeptForRollback(t *testing.T) {
	b := newBench(t)
	b.connect("rt")
	b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"prune":true,`, document("/v1/upstreams/other", plainUpstream)))
	const deletion = `{"delete":[{"kind":"Upstream","name":"u"}]}`
	b.wants(b.do(wire.RoleOperator, http.MethodPost, wire.PathChanges, deletion), http.StatusOK,
		`"outcome":"deleted","destroys":["1 connected account"]`)
	b.wantsAccount("")
	b.wants(b.do(wire.RoleOperator, http.MethodPost, wire.PathChanges, deletion), http.StatusOK, `"outcome":"unchanged"`)
}

func TestKeepAccountsOptionRequiresAnOwnerAndAChangedURLOrIssuer(t *testing.T) {
	otherServer := document("/v1/upstreams/u", strings.Replace(connectSpec, `"grant"`, `"issuer":"https://as.example","grant"`, 1))
	otherClaim := strings.Replace(movedProvider(), `"claims":{`, `"claims":{"user":"email",`, 1)
	renamed := changeBody(`"keepAccounts":[{"kind":"Upstream","name":"new"}],`, document("/v1/upstreams/new", connectSpec))
	for name, c := range map[string]struct {
		role   wire.Role
		body   string
		status int
		want   string
	}{
		"a new URL":                    {wire.RoleOwner, changeBody(keepUpstream, movedUpstream()), 200, `"accounts":{"kept":1}`},
		"a new issuer":                 {wire.RoleOwner, changeBody(keepProvider, movedProvider()), 200, `"accounts":{"kept":1}`},
		"a repeated command":           {wire.RoleOwner, changeBody(keepUpstream, document("/v1/upstreams/u", connectSpec)), 200, "unchanged"},
		"the role security":            {wire.RoleSecurity, changeBody(keepUpstream, movedUpstream()), 403, "only owners"},
		"another authorization server": {wire.RoleOwner, changeBody(keepUpstream, otherServer), 422, "more than url and caCert"},
		"another user claim":           {wire.RoleOwner, changeBody(keepProvider, otherClaim), 422, "claims.user changes"},
		"a name outside the change":    {wire.RoleOwner, changeBody(keepProvider, movedUpstream()), 422, "check the name"},
		"a new name":                   {wire.RoleOwner, renamed, 422, "do not move to another name"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.connect("rt")
			b.wants(b.do(c.role, http.MethodPost, wire.PathChanges, c.body), c.status, c.want)
			b.wantsAccount(raftfsm.CredentialActive)
			isAudited := false
			err := b.audit.Search(t.Context(), audit.Filter{}, func(r audit.Record) bool {
				isAudited = isAudited || (r.Change == "keep-accounts" && r.Token == "at-owner")
				return true
			})
			if want := strings.Contains(c.want, "kept"); err != nil || isAudited != want {
				t.Errorf("the audit log has a record of the keeping: %v (err %v), want %v", isAudited, err, want)
			}
		})
	}
}

func TestChangingThePublicURLWarnsOfConnectedAccountsThatDependOnIt(t *testing.T) {
	b := newBench(t)
	b.connect("rt")
	body := changeBody(`"strict":true,`, document("/v1/clusters/default", `{"publicURL":"https://new.example"}`))
	if notes := b.change(wire.RoleOwner, wire.PathChanges+"?dryRun=true", body).Items[0].Notes; len(notes) > 0 {
		t.Errorf("got the notes %q, want none for a registered client", notes)
	}
	b.connectAs("https://gateway.example/oauth/client.json", "rt")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, body), http.StatusOK, "may end 1 connected account")
}

func TestErasingAUserRequiresTheSecurityRoleAndADisabledUser(t *testing.T) {
	b := newBench(t)
	b.connect("rt")
	b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#alice", IdP: "corp", Subject: "alice", Name: "Liddell", Email: "al@corp.example"}})
	const path = "/v1/users/al@corp.example"
	b.wants(b.do(wire.RoleOperator, http.MethodDelete, path+"?block=true", ""), http.StatusForbidden, "")
	b.wants(b.do(wire.RoleSecurity, http.MethodDelete, path, ""), http.StatusConflict, "has not left")
	b.wantsAccount(raftfsm.CredentialActive)
	b.wants(b.do(wire.RoleSecurity, http.MethodDelete, path+"?block=true", ""), http.StatusNoContent, "")
	b.wantsAccount(raftfsm.CredentialRevoked)
	if u, _ := b.store.Read().User("corp#alice"); !u.Disabled || u.Name+u.Email != "" {
		t.Errorf("the erased user is %+v, want her nameless and disabled", u)
	}
	b.wants(b.do(wire.RoleSecurity, http.MethodDelete, path, ""), http.StatusNotFound, "there is no user")
}

func TestKeepAccountsOptionDoesNotRestoreAccountsThatAnEarlierChangeDisconnected(t *testing.T) {
	b := newBench(t)
	b.connect("rt")
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", movedUpstream()))
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(keepUpstream, movedUpstream())), http.StatusOK,
		"undo that change")
	b.wantsAccount(raftfsm.CredentialAside)
}
