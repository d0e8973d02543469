package admin

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUserStaysSuspendedUntilAnAdministratorLiftsTheSuspension(t *testing.T) {
	const suspension, admission = `{"kind":"user","id":"ada.e","suspend":true}`, `{"kind":"user","id":"corp#00u7"}`
	held := newBenchAt(t, raftfsm.OldestLevel)
	held.wants(held.do(wire.RoleOperator, "POST", wire.PathRevocations, suspension), http.StatusConflict, "start every node with this")
	b := newOffice(t, ada())
	b.wants(b.do(wire.RoleOperator, "POST", wire.PathRevocations, `{"kind":"upstream","id":"u","suspend":true}`),
		http.StatusUnprocessableEntity, "users and agents")
	b.wants(b.do(wire.RoleOperator, "POST", wire.PathRevocations, suspension), http.StatusCreated, "until `sallyport admit user")
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/users/ada.e", ""), http.StatusOK, `"status":"suspended"`)
	const question = `{"agent":"interactive","user":"corp#00u7","upstream":"u","item":"read"}`
	b.wants(b.do(wire.RoleSecurity, "POST", "/v1/policy/check", question), http.StatusOK, "the user is suspended")
	for r := range b.store.Read().RevocationsAfter(0) {
		if want := b.now.Add(raftfsm.AsidePeriod).UnixMilli(); r.AsideUntil != want {
			t.Errorf("the accounts are aside until %d, want %d", r.AsideUntil, want)
		}
	}

	stored, _ := b.store.Read().IdentityProvider("corp")
	p := *stored
	p.ProvisioningHash, p.Admins = []byte("hash"), &raftfsm.Admins{Owner: []string{raftfsm.AdminGroup + "admins"}}
	b.apply(&raftfsm.PutIdentityProvider{Provider: p})
	b.wants(b.do(wire.RoleSecurity, "POST", "/v1/admissions", admission), http.StatusForbidden, "may have an admin role")
	b.wants(b.do(wire.RoleOwner, "POST", "/v1/admissions", admission), http.StatusOK, "must sign in again")
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/users/ada.e", ""), http.StatusOK, `"status":"active"`)
}

func TestTeamsCannotSeeWhichUsersAreSuspended(t *testing.T) {
	b := newCompany(t, "sales")
	for _, body := range []string{`{"kind":"user","id":"corp#ada","suspend":true,"reason":"fraud"}`, `{"kind":"agent","id":"sales-a"}`} {
		b.wants(b.do(wire.RoleOwner, "POST", wire.PathRevocations, body), http.StatusCreated, "")
	}
	b.wants(b.do(wire.RoleOwner, "GET", wire.PathRevocations, ""), http.StatusOK, "fraud")
	got := b.do("sales", "GET", wire.PathRevocations+"?limit=1", "").body
	if strings.Contains(got, "corp#ada") || strings.Contains(got, "fraud") || !strings.Contains(got, "sales-a") {
		t.Errorf("the team reads %s, want only the revocation of its agent", got)
	}
}

func TestTeamsCannotReadTheProgressOfAUserRevocation(t *testing.T) {
	const progress = wire.PathRevocations + "/rv-1/progress"
	b := newCompany(t, "sales")
	b.cluster.progress.Again = func(context.Context) revocation.Progress {
		return revocation.Progress{State: revocation.StateCommitted}
	}
	b.wants(b.do(wire.RoleOwner, "POST", wire.PathRevocations, `{"kind":"user","id":"corp#ada","suspend":true}`), http.StatusCreated, "")
	b.wants(b.do(wire.RoleViewer, "GET", progress, ""), http.StatusOK, "corp#ada")
	b.wants(b.do("sales", "GET", progress, ""), http.StatusNotFound, "not known")
	b.wants(b.do("sales", "POST", wire.PathRevocations, `{"kind":"agent","id":"sales-a"}`), http.StatusCreated, "")
	b.wants(b.do("sales", "GET", progress, ""), http.StatusOK, "sales-a")
}

func TestCredentialListHidesSuspensionsFromTeams(t *testing.T) {
	b := newBench(t)
	b.connect("rt")
	b.wants(b.put("/v1/teams/sales", teamSpec("sales", `,"u"`)), http.StatusCreated, "")
	b.tokens["sales"] = b.mustIssue(wire.RoleOwner, "/v1/admin-tokens", `{"role":"team","team":"sales"}`).Text
	b.wants(b.do("sales", "GET", "/v1/credentials", ""), http.StatusOK, alices)

	b.wants(b.do(wire.RoleOwner, "POST", wire.PathRevocations, `{"kind":"user","id":"corp#alice","suspend":true}`), http.StatusCreated, "")
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/credentials", ""), http.StatusOK, "the user's access ended")
	b.wants(b.do("sales", "GET", "/v1/credentials", ""), http.StatusOK, `"items":[]`)
	b.wants(b.do("sales", "POST", "/v1/credentials/"+url.PathEscape(alices)+"/refresh", ""), http.StatusNotFound, "no credential")
	if (route.Principal{Role: wire.RoleTeam}).MaySeeCredential(&raftfsm.Credential{Upstream: raftfsm.IdentityUpstream("corp")}) {
		t.Error("a team sees sign-ins, whose state and problem say whose access has ended")
	}
}

func TestDeactivationGracePeriodIsStoredAndBounded(t *testing.T) {
	const path = "/v1/identityproviders/corp"
	withGrace := func(grace string) string {
		return `{"provisioning":{"token":"` + strings.Repeat("t", 32) + `","grace":"` + grace + `"},` + providerSpec[1:]
	}
	b := newOffice(t)
	b.wants(b.put(path, withGrace("8d")), http.StatusUnprocessableEntity, "between 1s and 7d")
	b.put(path, withGrace("90m"))
	b.wants(b.do(wire.RoleViewer, "GET", path, ""), http.StatusOK, `"grace":"1h30m`)
}

func TestChangingTheUserClaimWarnsOfSuspensionsThatMayNoLongerApply(t *testing.T) {
	b := newOffice(t, raftfsm.User{Subject: "known", Sub: "s"})
	b.apply(&raftfsm.PutAccess{User: "corp#known", Barred: true})
	b.apply(&raftfsm.PutAccess{User: "corp#unknown", Barred: true})
	withClaim := func(claim string) answer {
		return b.put("/v1/identityproviders/corp", strings.Replace(providerSpec, `"claims":{`, `"claims":{"user":"`+claim+`",`, 1))
	}
	withClaim("email")
	b.wants(withClaim("oid"), http.StatusOK, "1 suspension may not apply")
}
