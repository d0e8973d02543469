package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestTeamThatOwnsAnExactNameTakesPrecedenceOverATeamThatOwnsItsPrefix(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	const spec = `{"url":"https://b.fin.example"}`
	wide := newPut("/v1/policies/fin-all", "", `{"allow":[{"agents":["fin-a"],"tools":["fin-*/get"]}]}`)
	b.wants(b.send("fin", newPut("/v1/upstreams/fin-b", "", spec)), http.StatusCreated, "")
	b.wants(b.send("fin", wide), http.StatusCreated, "")
	heir := strings.Replace(teamSpec("hr", `,"upstream/fin-b"`), `"urls":[`, `"urls":["https://b.fin.example",`, 1)
	b.wants(b.put("/v1/teams/hr", heir), http.StatusUnprocessableEntity, "team fin still name: change or delete policy/fin-all")
	b.do("fin", http.MethodDelete, wide.path, "")
	b.wants(b.put("/v1/teams/hr", heir), http.StatusOK, "team fin gives up: upstream/fin-b")
	b.wants(b.put("/v1/teams/fin", teamSpec("fin", `,"books"`)), http.StatusOK, "changed")

	b.change("fin", wire.PathChanges, changeBody(`"prune":true,"yes":true,`, teamFiles("fin")...))
	b.wants(b.send("hr", newPut("/v1/upstreams/fin-b", "", `{"url":"https://b.fin.example","pin":true}`)), http.StatusOK, "changed")
	b.wants(b.send("fin", newPut("/v1/upstreams/fin-b", "", spec)), http.StatusForbidden, "does not own")
	b.wants(b.send("fin", wide), http.StatusForbidden, "spec.owns")
	b.wants(b.send("fin", newPut("/v1/agents/fin-b", "", `{}`)), http.StatusCreated, "")
	b.wants(b.put("/v1/teams/third", `{"owns":["fin-b"]}`), http.StatusUnprocessableEntity, "overlaps the names of team hr")

	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, `{"delete":[{"kind":"Team","name":"hr"}]}`), http.StatusOK,
		"team fin takes over")
	b.wants(b.send("fin", newPut("/v1/upstreams/fin-b", "", spec)), http.StatusOK, "changed")
}

func TestPruneWarnsOfResourcesThatTheNextPruneWillDelete(t *testing.T) {
	b := newCompany(t, "fin")
	body := changeBody(`"prune":true,"strict":true,`,
		document("/v1/teams/fin", strings.Replace(teamSpec("fin", ""), `"fin-*"`, `"fin-a"`, 1)), document("/v1/upstreams/u", plainUpstream))
	b.wants(b.send("fin", newPut("/v1/upstreams/fin-b", "", strings.Replace(keyedUpstream, "u.", "b.fin.", 1))), http.StatusCreated, "")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, body), http.StatusOK,
		"the next prune deletes it and destroys 1 stored secret")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges+"?dryRun=true", body), http.StatusOK, "pruning it needs --yes")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, body), http.StatusConflict,
		wire.MessageDestroys+" 1 stored secret of upstream/fin-b")
}

func TestPreviewForATeamMatchesTheAppliedChange(t *testing.T) {
	b := newCompany(t, "fin")
	b.put("/v1/upstreams/fin-stdio", `{"url":"https://host.example","credential":{"grant":"assertion"}}`)
	for name, file := range map[string]string{
		"an agent":      document("/v1/agents/fin-b", `{}`),
		"a foreign URL": document("/v1/upstreams/fin-b", plainUpstream),
		"Cedar text":    document("/v1/policies/fin-b", `{"cedar":"permit (principal, action, resource);"}`),
	} {
		body := changeBody(`"team":"fin","prune":true,"yes":true,`, append(teamFiles("fin"), file)...)
		preview, deployed := b.do(wire.RoleViewer, http.MethodPost, wire.PathChanges+"?dryRun=true", body), b.do("fin", http.MethodPost,
			wire.PathChanges, body)
		if preview.StatusCode != deployed.StatusCode || strings.Contains(preview.body, `"outcome":"deleted"`) {
			t.Errorf("%s: the preview is %d %s, but the deployment %d %s",
				name, preview.StatusCode, preview.body, deployed.StatusCode, deployed.body)
		}
		b.do("fin", http.MethodDelete, "/v1/agents/fin-b", "")
	}
}

func TestReapplyingUnchangedResourcesSucceedsAfterAnotherTeamsChange(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	listTool := func(schema string) {
		b.apply(&raftfsm.PutTools{Upstream: "hr-a", Tools: []raftfsm.Tool{{Name: "get", Digest: []byte(schema), InputSchema: []byte(schema)}}})
	}
	listTool(`{"type":"object","properties":{"id":{"type":"integer"}},"required":["id"],"additionalProperties":false}`)
	central := changeBody(`"strict":true,`,
		document("/v1/policies/central", `{"allow":[{"agents":["shared-bot"],"tools":["hr-a/get"],"arguments":{"id":{"max":5}}}]}`))
	finance := changeBody(`"strict":true,"prune":true,`,
		append(teamFiles("fin"), document("/v1/toolsets/fin-b", `{"include":[{"upstream":"hr-b"}]}`))...)
	b.wants(b.do("fin", http.MethodPost, wire.PathChanges, finance), http.StatusUnprocessableEntity, "hr-b matches no server")
	b.send("hr", newPut("/v1/upstreams/hr-b", "", `{"url":"https://b.hr.example"}`))
	b.change("fin", wire.PathChanges, finance)
	b.change(wire.RoleOwner, wire.PathChanges, central)

	listTool(`{"type":"object","properties":{"key":{"type":"string"}},"additionalProperties":false}`)
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, central), http.StatusOK, "the stored policy is no longer valid")
	pruned := changeBody(`"strict":true,"prune":true,`, teamFiles("hr")...)
	b.wants(b.do("hr", http.MethodPost, wire.PathChanges, pruned), http.StatusOK, `"notes":["toolset/fin-b`)
	b.wants(b.do("fin", http.MethodPost, wire.PathChanges, finance), http.StatusOK, "hr-b matches no server")
}

func TestTeamCanApplyDocumentedOAuthUpstreamsInStrictMode(t *testing.T) {
	b := newCompany(t, "fin")
	upstream := func(spec, credential string) string {
		return changeBody(`"strict":true,`, document("/v1/upstreams/fin-b", `{"url":"https://b.fin.example",`+spec+
			`"credential":{"grant":"authorization_code","clientID":"c","clientSecret":"s",`+credential+`}}`))
	}
	const issuer = `"issuer":"https://login.fin.example"`
	b.change("fin", wire.PathChanges, upstream("", issuer+`,"authorizeParams":{"access_type":"offline","prompt":"consent"}`))
	b.change("fin", wire.PathChanges, upstream("",
		`"authorizeURL":"https://login.fin.example/authorize","tokenURL":"https://login.fin.example/token","omitResource":true`))
	b.change("fin", wire.PathChanges, upstream(`"regions":["eu"],"onStale":"refuse",`, issuer))
	foreign := upstream(`"onStale":"refuse",`, issuer+`,"authorizeParams":{"audience":"payroll"}`)
	b.wants(b.do("fin", http.MethodPost, wire.PathChanges, foreign), http.StatusForbidden, "audience")

	approved := changeBody(`"strict":true,`, document("/v1/roles/fin-leads", `{"groups":["corp#leads"]}`),
		document("/v1/policies/fin-b", `{"allow":[{"agents":["fin-a"],"tools":["fin-b/pay"],"approval":{"by":"fin-leads"}}]}`))
	b.wants(b.do("fin", http.MethodPost, wire.PathChanges, approved), http.StatusOK, "an administrator can protect it")
}

func TestPolicyDryRunTellsTeamsAndViewersThatRecordedCallsWereNotExamined(t *testing.T) {
	b := newCompany(t, "fin")
	const path, want = "/v1/policies/fin-b", "recorded calls were not examined"
	policy := document(path, `{"allow":[{"agents":["fin-a"],"tools":["fin-a/get"]}]}`)
	for _, role := range []wire.Role{"fin", wire.RoleViewer} {
		b.wants(b.do(role, http.MethodPut, path+"?dryRun=true", policy), http.StatusOK, want)
		b.wants(b.do(role, http.MethodPost, wire.PathApply+"?dryRun=true&preview=true", changeBody("", policy)), http.StatusOK, want)
	}
}
