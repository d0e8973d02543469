package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// bank is the spec of an upstream whose URL the team "fin" is not allowed to use. Tests store it under one of the team's names, to get an
// upstream that the team owns but cannot edit.
const bank = `{"url":"https://bank.central.example"}`

func (b *bench) wantsWarning(says string, want bool) {
	b.t.Helper()
	if got := b.do(wire.RoleViewer, http.MethodGet, wire.PathWarnings, "").body; strings.Contains(got, says) != want {
		b.t.Errorf("the warnings are %s; want %q among them: %t", got, says, want)
	}
}

func TestTeamCannotProbeDataOfAReadOnlyUpstreamWithRedactionsOrApprovals(t *testing.T) {
	b := newCompany(t, "fin")
	guess := newPut("/v1/redactions/fin-guess", "", `{"upstreams":["fin-bank"],"action":"refuse","fields":["$[?search(@, '^40')]"]}`)
	asking := func(by, tool string) request {
		return newPut("/v1/policies/fin-ask", "", fmt.Sprintf(`{"allow":[{"groups":["corp#all"],"tools":[%q],"approval":{"by":%q}}]}`, tool, by))
	}
	b.wants(b.send("fin", guess), http.StatusCreated, "")
	b.wants(b.send("fin", asking("fin-a", "fin-bank/*")), http.StatusCreated, "")
	got := b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody("", document("/v1/upstreams/fin-bank", bank)))
	b.wants(got, http.StatusOK, "could guess its data")
	b.wants(got, http.StatusOK, "would read the arguments")

	// The team must still be able to apply its existing redaction unchanged, so that a CI job that applies all its files keeps working.
	b.wants(b.send("fin", guess), http.StatusOK, "unchanged")
	guess.body = strings.Replace(guess.body, "^40", "^41", 1)
	b.wants(b.send("fin", guess), http.StatusForbidden, "could guess its data")
	b.wants(b.send("fin", asking("fin-b", "fin-bank/pay")), http.StatusForbidden, "would read the arguments")
	b.wants(b.send("fin", asking("fin-a", "fin-*/pay")), http.StatusForbidden, "would read the arguments")

	b.put("/v1/roles/fin-leads", `{"protected":true,"groups":["corp#leads"]}`)
	for _, r := range []request{asking("fin-a", "fin-a/*"), asking("user", "fin-bank/*"), asking("fin-leads", "fin-bank/*")} {
		b.wants(b.send("fin", r), http.StatusOK, "")
	}
}

func TestTeamCannotBypassARestrictionWithASecondUpstreamForTheSameServer(t *testing.T) {
	forbid := func(scope string) request {
		return newPut("/v1/policies/central", "", fmt.Sprintf(`{"cedar":%q}`, "forbid (principal, action, "+scope+";"))
	}
	redaction := func(selection string) request {
		return newPut("/v1/redactions/central", "", `{`+selection+`"classes":["card"]}`)
	}
	for name, c := range map[string]struct {
		guard request
		lost  string
	}{
		"no guard":               {guard: newPut("/v1/agents/other", "", `{}`)},
		"forbid of a tool":       {forbid(`resource == Tool::"fin-a/purge")`), "policy/central"},
		"forbid in a condition":  {forbid(`resource) when { context.destructive || resource.upstream == "fin-a" }`), "policy/central"},
		"forbid everywhere":      {guard: forbid(`resource) when { context.destructive }`)},
		"forbid of a pattern":    {guard: forbid(`resource) when { resource.upstream like "fin-*" }`)},
		"forbid of both":         {guard: forbid(`resource) when { resource in [Upstream::"fin-a", Upstream::"fin-copy"] }`)},
		"a forbid for each":      {guard: forbid(`resource == Tool::"fin-a/x"); forbid (principal, action, resource == Tool::"fin-copy/x")`)},
		"different forbids":      {forbid(`resource == Tool::"fin-a/x"); forbid (principal, action, resource == Tool::"fin-copy/y")`), "central"},
		"redaction":              {redaction(`"upstreams":["fin-a"],`), "redaction/central"},
		"redaction of a tool":    {redaction(`"tools":["fin-a/get"],`), "redaction/central"},
		"redaction of any tool":  {guard: redaction(`"tools":["get"],`)},
		"redaction of a pattern": {guard: redaction(`"tools":["fin-*/get"],`)},
		"check":                  {newPut("/v1/checks/central", "", `{"url":"https://scan.example","upstreams":["fin-a"]}`), "check/central"},
		"central pin":            {newPut("/v1/upstreams/main", "", `{"url":"https://a.fin.example","pin":true}`), "its review of tools"},
		"stop":                   {request{"POST", wire.PathRevocations, `{"kind":"upstream","id":"fin-a"}`}, "its emergency stop"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newCompany(t, "fin")
			if got := b.send(wire.RoleOwner, c.guard); got.StatusCode >= 300 {
				t.Fatalf("the guard got %d %s, want success", got.StatusCode, got.body)
			}
			second := newPut("/v1/upstreams/fin-copy", "", `{"url":"https://A.fin.example:443/?x=1"}`)
			if c.lost == "" {
				b.wants(b.send("fin", second), http.StatusCreated, "")
				b.wantsWarning("the server of", false)
				return
			}
			b.wants(b.send("fin", second), http.StatusForbidden, c.lost)
			b.wants(b.send(wire.RoleOwner, second), http.StatusCreated, c.lost)
			b.wantsWarning(c.lost, true)
		})
	}
}

func TestTeamCannotEscapeAForbidPolicyByRenamingAnUpstream(t *testing.T) {
	b := newCompany(t, "fin")
	b.put("/v1/policies/central", `{"cedar":"forbid (principal, action, resource == Tool::\"fin-a/purge\");"}`)
	renamed := document("/v1/upstreams/fin-new", `{"url":"https://a.fin.example"}`)
	wantRefusal := func(members string) {
		t.Helper()
		b.wants(b.do("fin", http.MethodPost, wire.PathChanges, changeBody(members, renamed)), http.StatusForbidden, "policy/central")
	}
	wantRefusal(`"delete":[{"kind":"Upstream","name":"fin-a"}],`)
	b.wants(b.send("fin", newPut("/v1/upstreams/fin-a", "", `{"url":"https://away.fin.example"}`)), http.StatusOK, "")
	wantRefusal("")
	b.wants(b.do("fin", http.MethodDelete, "/v1/upstreams/fin-a", ""), http.StatusNoContent, "")
	wantRefusal("")
	b.change("fin", wire.PathChanges, changeBody("", teamFiles("fin")[0]))
}

func TestRestrictingAnUpstreamWarnsIfAnotherUpstreamReachesTheSameServer(t *testing.T) {
	b := newCompany(t, "fin")
	b.wants(b.send("fin", newPut("/v1/upstreams/fin-copy", "", `{"url":"https://a.fin.example"}`)), http.StatusCreated, "")
	guard := document("/v1/redactions/central", `{"upstreams":["fin-a"],"classes":["card"]}`)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(`"strict":true,`, guard)), 422, "upstream/fin-copy")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathRevocations, `{"kind":"upstream","id":"fin-a"}`), 201,
		"can still be called as fin-copy")

	// Unlike teams, administrators may define two upstreams for one server and give them different rules.
	b.change(wire.RoleOwner, wire.PathChanges,
		changeBody(`"strict":true,`, document("/v1/upstreams/wide", bank), document("/v1/upstreams/narrow", bank),
			document("/v1/redactions/central", `{"upstreams":["narrow"],"classes":["card"]}`)))
}

func TestTeamCannotUseAnOAuthClientThatItDoesNotOwn(t *testing.T) {
	b := newCompany(t, "fin")
	const issuer = "https://login.fin.example"
	b.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gw.example"}})
	b.apply(&raftfsm.PutRegistration{Registration: raftfsm.Registration{Issuer: issuer, ClientID: "registered"}})
	spec := func(url, client string) string {
		return fmt.Sprintf(`{"url":%q,"credential":{"grant":"authorization_code","issuer":%q,"clientID":%q}}`, url, issuer, client)
	}
	b.wants(b.put("/v1/upstreams/mail", spec("https://mail.example", "public")), http.StatusCreated, "")
	for client, status := range map[string]int{"public": 403, "registered": 403, "https://gw.example/oauth/client/00": 403, "own": 201} {
		b.wants(b.send("fin", newPut("/v1/upstreams/fin-x", "", spec("https://x.fin.example", client))), status, "")
	}
}

func TestTeamCannotReapplyARevokedSecret(t *testing.T) {
	for name, c := range map[string]struct{ subject, spec string }{
		"header": {"gateway", `{"url":"https://x.fin.example","credential":{"grant":"static","header":{"name":"X","value":"KEY"}}}`},
		"URL":    {"url", `{"url":"https://x.fin.example/mcp?key=KEY"}`},
		"headers": {"gateway", `{"url":"https://x.fin.example","credential":{"grant":"static","headers":[{"name":"Org","value":"acme"},` +
			`{"name":"X","value":"KEY"}]}}`},
	} {
		t.Run(name, func(t *testing.T) {
			b := newCompany(t, "fin")
			with := func(name, key string) request {
				return newPut("/v1/upstreams/"+name, "", strings.Replace(c.spec, "KEY", key, 1))
			}
			revoke := request{"POST", wire.PathRevocations, `{"kind":"credential","id":"fin-x:` + c.subject + `"}`}
			const refusal = "the secret that was revoked"
			b.wants(b.send("fin", with("fin-x", "leaked")), http.StatusCreated, "")
			for range 2 {
				b.wants(b.send(wire.RoleOwner, revoke), http.StatusCreated, "")
				b.wants(b.send("fin", with("fin-x", "leaked")), http.StatusForbidden, refusal)
			}
			b.wants(b.send("fin", with("fin-y", "leaked")), http.StatusForbidden, refusal)
			b.wants(b.send("fin", with("fin-x", "fresh")), http.StatusOK, "changed")
			b.wants(b.send("fin", with("fin-x", "leaked")), http.StatusForbidden, refusal)
			b.wants(b.do("fin", http.MethodDelete, "/v1/upstreams/fin-x", ""), http.StatusNoContent, "")
			b.wants(b.send("fin", with("fin-x", "leaked")), http.StatusForbidden, refusal)

			again := with("fin-x", "leaked")
			b.wants(b.do(wire.RoleOwner, again.method, again.path, again.body, wire.HeaderByHand, "true"), http.StatusCreated, "")
			edit := with("fin-x", "leaked")
			edit.body = strings.Replace(edit.body, `{"url"`, `{"pin":true,"url"`, 1)
			b.wants(b.send("fin", edit), http.StatusOK, "changed")
		})
	}
}

func TestTeamCannotRestoreARevokedCredentialWithTheSameClientSecret(t *testing.T) {
	b := newCompany(t, "fin")
	with := func(secret string) request {
		return newPut("/v1/upstreams/fin-a", "", `{"url":"https://a.fin.example","credential":{"grant":"client_credentials",`+
			`"issuer":"https://login.fin.example","clientID":"c","clientSecret":`+secret+`}}`)
	}
	b.wants(b.send("fin", with(`"leaked"`)), http.StatusOK, "")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathRevocations, `{"kind":"credential","id":"fin-a:gateway"}`), http.StatusCreated, "")
	for _, secret := range []string{`"leaked"`, `{"set":true}`} {
		b.wants(b.send("fin", with(secret)), http.StatusForbidden, "the secret that was revoked")
	}
	b.wants(b.send("fin", with(`"fresh"`)), http.StatusOK, "changed")
}

func TestTeamCannotReplaceARevokedSecretIfTheGatewayCannotTellThatItChanged(t *testing.T) {
	b := newCompany(t, "fin")
	b.apply(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "earlier", Kind: raftfsm.RevokeCredential, Subject: "fin-a:gateway"}})
	files := changeBody("", teamFiles("fin")[0])
	b.wants(b.do("fin", http.MethodPost, wire.PathChanges, files), http.StatusForbidden, "have an operator apply")
	b.wants(b.do("fin", http.MethodDelete, "/v1/upstreams/fin-a", ""), http.StatusForbidden, "only an operator")
	b.change(wire.RoleOperator, wire.PathChanges, files)
	b.change("fin", wire.PathChanges, files)
}

func TestTeamGetsNoTokenForABlockedAgent(t *testing.T) {
	b := newCompany(t, "fin")
	issue := request{"POST", "/v1/tokens", `{"agent":"fin-a"}`}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathRevocations, `{"kind":"agent","id":"fin-a"}`), http.StatusCreated, "")
	b.change("fin", wire.PathChanges, changeBody("", teamFiles("fin")...))
	b.wants(b.send("fin", issue), http.StatusForbidden, "sallyport admit agent fin-a")
	b.wants(b.do("fin", http.MethodDelete, "/v1/agents/fin-a", ""), http.StatusForbidden, "stays blocked")
	b.wants(b.do("fin", http.MethodPost, wire.PathChanges, `{"prune":true,"yes":true}`), http.StatusOK, "is not pruned")
	b.wants(b.do(wire.RoleOperator, http.MethodPost, "/v1/admissions", `{"kind":"agent","id":"fin-a"}`), http.StatusOK, "")
	b.wants(b.send("fin", issue), http.StatusCreated, "")
}

func TestNarrowingATeamWarnsOfOutOfScopeResourcesAndTheTeamCanFixThem(t *testing.T) {
	b := newCompany(t, "fin")
	wide := newPut("/v1/policies/fin-a", "", `{"allow":[{"groups":["corp#EU: staff"],"tools":["fin-a/*"]}]}`)
	b.wants(b.send("fin", wide), http.StatusOK, "")
	narrow := strings.Replace(teamSpec("fin", ""), `"agent/shared-*","group/corp#*"`, `"group/corp#finance"`, 1)
	const says = "corrects or deletes them: role/fin-a, policy/fin-a"
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(`"strict":true,`, document("/v1/teams/fin", narrow))), 422,
		says)
	b.wants(b.put("/v1/teams/fin", narrow), http.StatusOK, says)
	b.wantsWarning("but still has effect", true)
	b.wantsWarning("corp#EU: staff", true)

	wide.body = strings.Replace(wide.body, "fin-a/*", "fin-*/*", 1)
	b.wants(b.send("fin", wide), http.StatusForbidden, "spec.callers")
	b.wants(b.send("fin", newPut("/v1/policies/fin-a", "", `{"allow":[{"groups":["corp#finance"],"tools":["fin-a/*"]}]}`)), 200, "")
	b.wants(b.do("fin", http.MethodDelete, "/v1/roles/fin-a", ""), http.StatusNoContent, "")
	b.wantsWarning("but still has effect", false)
}

func TestMovingAnAgentBetweenTeamsWarnsOfItsTokens(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	b.put("/v1/teams/fin", teamSpec("fin", `,"agent/reporter"`))
	b.wants(b.send("fin", newPut("/v1/agents/reporter", "", `{}`)), http.StatusCreated, "")
	token := b.mustIssue("fin", "/v1/tokens", `{"agent":"reporter"}`)
	move := changeBody(`"strict":true,`,
		document("/v1/teams/fin", teamSpec("fin", "")), document("/v1/teams/hr", teamSpec("hr", `,"agent/reporter"`)))
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, move), 422, "agent/reporter (1 active token)")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathRevocations, `{"kind":"token","id":"`+token.ID+`"}`), http.StatusCreated, "")
	b.change(wire.RoleOwner, wire.PathChanges, move)
}
