package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// teamSpec returns the spec of a team that owns the resources named "<name>-*", with matching hosts and a label. The parameter owns is JSON
// text that is appended to the list of owned names, so it must be empty or begin with a comma.
func teamSpec(name, owns string) string {
	return fmt.Sprintf(`{"owns":["%[1]s-*"%[2]s],"urls":["https://*.%[1]s.example"],"issuers":["https://login.%[1]s.example"],`+
		`"callers":["agent/shared-*","group/corp#*"],"labels":["team=%[1]s"]}`, name, owns)
}

// teamFiles returns one resource document of each kind that a team can own. For the team "fin", they are all named "fin-a".
func teamFiles(team string) []string {
	var files []string
	for _, f := range [][2]string{
		{"upstreams", `{"url":"https://a.TEAM.example","credential":{"grant":"static","header":{"name":"X","value":"key-of-TEAM"}}}`},
		{"agents", `{"roles":["TEAM-a"]}`},
		{"roles", `{"agents":["shared-bot"]}`},
		{"policies", `{"allow":[{"roles":["TEAM-a"],"tools":["TEAM-a/*"]}]}`},
		{"redactions", `{"upstreams":["TEAM-a"],"classes":["email"]}`},
		{"toolsets", `{"include":[{"upstream":"TEAM-a"}]}`},
	} {
		files = append(files, strings.ReplaceAll(document("/v1/"+f[0]+"/TEAM-a", f[1]), "TEAM", team))
	}
	return files
}

// newCompany returns a fixture with the given teams, each of which owns one resource of every kind that teams can own. Each team's admin
// token is in the fixture's map tokens, under the team's name.
func newCompany(t *testing.T, teams ...string) *bench {
	t.Helper()
	b := newBench(t)
	b.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, ProtectedLabels: []string{"team"}}})
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", ClientID: "gw"}})
	b.put("/v1/agents/shared-bot", `{}`)
	for _, team := range teams {
		b.wants(b.put("/v1/teams/"+team, teamSpec(team, "")), http.StatusCreated, "")
		b.tokens[wire.Role(team)] = b.mustIssue(wire.RoleOwner, "/v1/admin-tokens", `{"role":"team","team":"`+team+`"}`).Text
		b.change(wire.Role(team), wire.PathChanges, changeBody("", teamFiles(team)...))
	}
	return b
}

func (b *bench) mustIssue(role wire.Role, path, body string) (token wire.IssuedToken) {
	b.t.Helper()
	got := b.do(role, http.MethodPost, path, body)
	if err := json.Unmarshal([]byte(got.body), &token); err != nil || got.StatusCode != http.StatusCreated {
		b.t.Fatalf("POST %s: got %d %s, want 201", path, got.StatusCode, got.body)
	}
	return token
}

func (b *bench) storedNames() (names []string) {
	for _, k := range manifest.TeamKinds() {
		for r := range k.Info().All(b.store.Read()) {
			names = append(names, wire.ResourceName{Kind: k, Name: r.Head().Metadata.Name}.String())
		}
	}
	return names
}

func TestNoOperationLetsATeamChangeAnotherTeam(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	token := b.mustIssue("hr", "/v1/tokens", `{"agent":"hr-a"}`).ID
	revision := b.change("hr", wire.PathChanges, changeBody("", document("/v1/agents/hr-b", `{}`))).Revision
	reads := strings.Fields(`access access/matrix agents approvals checks clusters credentials health identityproviders overview policies
		policy/schema redactions revisions revocations roles self teams tokens tools toolsets upstreams usage warnings login groups
		access/rules access/overrides access/user tools/report usage/export`)
	bodies := map[string]string{
		"apply": changeBody("", teamFiles("hr")[1]), "change": `{"delete":[{"kind":"Agent","name":"hr-a"}]}`, "rollback": `{}`,
		"issueToken": `{"agent":"hr-a"}`, "rotateToken": `{}`, "discover": `{"url":"https://a.hr.example"}`,
		"revoke": `{"kind":"agent","id":"hr-a"}`, "grantAccess": `{"agent":"fin-a","upstream":"hr-a","tools":["*"]}`,
		"withdrawAccess": `{"agent":"hr-a","upstream":"hr-a","method":"only"}`,
	}
	ids := map[string]string{"rollback": revision, "rotateToken": token, "refreshCredential": url.PathEscape("hr-a:gateway")}
	var described struct {
		Paths map[string]map[string]struct{ OperationID, Description string }
	}
	b.read("/v1/openapi.json", &described)
	var self wire.Self
	if err := json.Unmarshal([]byte(b.do("fin", http.MethodGet, "/v1/self", "").body), &self); err != nil || self.Team != "fin" {
		t.Fatalf("GET /v1/self: got %+v (err %v), want the team fin", self, err)
	}
	before := b.store.Read().Index()
	for path, operations := range described.Paths {
		for method, o := range operations {
			collection, _, _ := strings.Cut(strings.TrimPrefix(path, "/v1/"), "/{")
			isOpenRead := method == "get" && slices.Contains(reads, collection) && o.OperationID != "listGroupMembers"
			if isOpenRead || o.OperationID == "logout" || o.OperationID == "finishLogin" {
				if _, isClosed := self.Needs[o.OperationID]; isClosed {
					t.Errorf("%s %s is closed to teams, want it open", method, path)
				}
				continue
			}
			target := strings.NewReplacer("{name}", "hr-a", "{id}", cmp.Or(ids[o.OperationID], "x"))
			for _, query := range []string{"", "?dryRun=true"} {
				body := bodies[o.OperationID]
				if method == "put" {
					body = document(target.Replace(path), `{}`)
				} else if query != "" && !slices.Contains([]string{"apply", "change", "rollback"}, o.OperationID) {
					continue
				}
				got := b.do("fin", strings.ToUpper(method), target.Replace(path)+query, body)
				if got.StatusCode != http.StatusForbidden && (o.OperationID != "apply" || !strings.Contains(got.body, `"status":403`)) {
					t.Errorf("%s %s%s: got %d %s, want 403", method, path, query, got.StatusCode, got.body)
				}
			}
		}
	}
	for _, body := range []string{
		`"kind":"token","id":"` + token + `"`, `"kind":"token","id":"at-viewer"`, `"kind":"token","id":"` + b.tokens["hr"] + `"`,
		`"kind":"upstream","id":"hr-a"`, `"kind":"credential","id":"hr-a:gateway"`, `"kind":"credential","id":"fin-a:gateway","now":true`,
		`"kind":"user","id":"fin-a"`, `"kind":"everything","id":"fin-a"`,
	} {
		b.wants(b.do("fin", http.MethodPost, wire.PathRevocations, "{"+body+"}"), http.StatusForbidden, "")
	}
	if after := b.store.Read().Index(); after != before || len(b.cluster.asked) > 0 {
		t.Errorf("the refused requests committed %d commands and asked the cluster %q, want nothing", after-before, b.cluster.asked)
	}
}

func TestTeamDoesRoutineOperationsWithoutAnAdministrator(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	b.mustIssue("hr", "/v1/tokens", `{"agent":"hr-a","name":"ci"}`)
	for _, step := range []request{
		newPut("/v1/upstreams/fin-a", `{"team":"fin"}`,
			`{"url":"https://a.fin.example","plainHeaders":{"X-Mode":"read"},"credential":{"grant":"static","header":{"name":"X","value":"new"}}}`),
		newPut("/v1/upstreams/fin-b", "", `{"url":"https://b.fin.example","credential":{"grant":"client_credentials",`+
			`"issuer":"https://login.fin.example","clientID":"c","clientSecret":"s"}}`),
		newPut("/v1/policies/fin-b", "", `{"allow":[{"groups":["corp#all"],"tools":["fin-*/get"],"approval":{"by":"fin-a"}}]}`),
		newPut("/v1/agents/fin-b", `{"team":"fin"}`, `{"limits":{"perMinute":5}}`),
		{"POST", "/v1/tokens", `{"agent":"fin-b","name":"ci"}`},
		{"POST", "/v1/tokens/ci/rotate", `{}`},
		{"POST", wire.PathRevocations, `{"kind":"agent","id":"fin-b"}`},
		{"POST", wire.PathRevocations, `{"kind":"credential","id":"fin-a:gateway"}`},
		{"POST", wire.PathRevocations, `{"kind":"upstream","id":"fin-b"}`},
		{"DELETE", "/v1/toolsets/fin-a", ""},
	} {
		if got := b.send("fin", step); got.StatusCode >= 300 {
			t.Errorf("%s %s: got %d %s, want success", step.method, step.path, got.StatusCode, got.body)
		}
	}
	revision := b.change("fin", wire.PathChanges, `{"delete":[{"kind":"Policy","name":"fin-a"}]}`).Revision
	b.change("fin", wire.PathRevisions+"/"+revision+"/rollback", `{}`)
	b.wants(b.do("fin", http.MethodGet, "/v1/policies/fin-a", ""), http.StatusOK, "")
	b.wants(b.do("fin", http.MethodPost, wire.PathRevocations, `{"kind":"token","id":"`+b.tokens["fin"]+`"}`), http.StatusCreated, "")
}

func TestTeamCannotEscapeItsScopeThroughResourcesThatItOwns(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	b.put("/v1/roles/fin-vault", `{"protected":true,"agents":["fin-trusted"]}`)
	b.put("/v1/agents/fin-trusted", `{}`)
	b.put("/v1/agents/fin-client", `{"clients":["c"]}`)
	forUser := b.mustIssue(wire.RoleOwner, "/v1/tokens", `{"agent":"fin-a","user":"corp#ann"}`).ID
	upstream := func(rest string) request {
		return newPut("/v1/upstreams/fin-x", "", `{"url":"https://x.fin.example",`+rest+`}`)
	}
	rule := func(rule string) request { return newPut("/v1/policies/fin-x", "", `{"allow":[{`+rule+`}]}`) }
	for want, r := range map[string]request{
		"spec.url":                     newPut("/v1/upstreams/fin-x", "", `{"url":"https://a.hr.example"}`),
		"spec.credential.issuer":       upstream(`"credential":{"grant":"authorization_code","issuer":"https://x.fin.example"}`),
		"spec.credential.resource":     upstream(`"credential":{"grant":"authorization_code","resource":"https://a.hr.example"}`),
		"issuer is missing":            upstream(`"credential":{"grant":"authorization_code"}`),
		"spec.issuers of team":         upstream(`"credential":{"grant":"client_credentials","clientID":"c","clientSecret":"s"}`),
		"spec.credential.assertion":    upstream(`"credential":{"grant":"assertion"}`),
		"spec.credential has":          upstream(`"credential":{"grant":"static","header":{"name":"X","value":` + vaultValue + `}}`),
		"spec.passHeaders":             upstream(`"passHeaders":["X-Tenant"]`),
		"spec.onStale":                 upstream(`"onStale":{"serve":"10m"}`),
		"metadata.labels":              newPut("/v1/agents/fin-x", `{"team":"hr"}`, `{}`),
		"spec.roles.0":                 newPut("/v1/agents/fin-x", "", `{"roles":["hr-a"]}`),
		"spec.selfService":             newPut("/v1/agents/fin-x", "", `{"selfService":"1d"}`),
		"spec.clients":                 newPut("/v1/agents/fin-x", "", `{"clients":["x"]}`),
		"is protected from":            newPut("/v1/agents/fin-x", "", `{"roles":["fin-vault"]}`),
		"spec.agents.0":                newPut("/v1/roles/fin-x", "", `{"agents":["hr-a"]}`),
		"spec.approvalWebhook":         newPut("/v1/roles/fin-x", "", `{"approvalWebhook":"https://x.fin.example/hook"}`),
		"stored spec.protected":        newPut("/v1/roles/fin-vault", "", `{}`),
		"spec.allow.0.tools.1":         rule(`"agents":["fin-a"],"tools":["fin-a/x","hr-a/x"]`),
		"spec.allow.0.prompts.0":       rule(`"agents":["fin-a"],"prompts":["fin*/x"]`),
		"spec.allow.0.agents.0":        rule(`"agents":["hr-a"],"tools":["fin-a/x"]`),
		"spec.allow.0.approval.by":     rule(`"agents":["fin-a"],"tools":["fin-a/x"],"approval":{"by":"hr-a"}`),
		"spec.cedar":                   newPut("/v1/policies/fin-x", "", `{"cedar":"forbid (principal, action, resource);"}`),
		"spec.upstreams is empty":      newPut("/v1/redactions/fin-x", "", `{"classes":["email"]}`),
		"acts for a user: let":         {"POST", "/v1/tokens", `{"agent":"fin-a","user":"corp#ann"}`},
		"acts for a user":              {"POST", "/v1/tokens/" + forUser + "/rotate", `{}`},
		"has the protected role":       {"POST", "/v1/tokens", `{"agent":"fin-trusted"}`},
		"fin-client is read-only":      {"POST", "/v1/tokens", `{"agent":"fin-client"}`},
		"fin-trusted is read-only":     {"DELETE", "/v1/agents/fin-trusted", ""},
		"does not own upstream/hr-a":   {"POST", wire.PathChanges + "?dryRun=true", changeBody("", teamFiles("hr")[0])},
		"this token belongs to team f": {"POST", wire.PathChanges, `{"team":"hr","prune":true,"yes":true}`},
	} {
		b.wants(b.send("fin", r), http.StatusForbidden, want)
	}
}

const vaultValue = `{"valueFrom":{"vault":{"path":"secret/a","key":"k"}}}`

func TestTeamCanReapplyAReadOnlyResourceUnchanged(t *testing.T) {
	b := newCompany(t, "fin")
	spec := `{"url":"https://x.fin.example","passHeaders":["X-Tenant"],"credential":{"grant":"static","header":{"name":"X","value":%s}}}`
	file := func(value string) string { return document("/v1/upstreams/fin-x", fmt.Sprintf(spec, value)) }
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", file(`"right"`)))
	b.change("fin", wire.PathChanges, changeBody("", file(`{"set":true}`)))
	for _, guess := range []string{`"right"`, `"wrong"`} {
		b.wants(b.do("fin", http.MethodPost, wire.PathChanges+"?dryRun=true", changeBody("", file(guess))), http.StatusForbidden, "read-only")
	}
	b.wants(b.do("fin", http.MethodPost, wire.PathChanges, `{"prune":true,"yes":true}`), http.StatusOK, "is not pruned")
	if got, want := b.storedNames(), []string{"upstream/fin-x", "agent/shared-bot"}; !slices.Equal(got, want) {
		t.Errorf("after the prune: got %q, want %q", got, want)
	}
}

func TestRandomChangesMadeByOneTeamDoNotAffectAnotherTeamsUpstream(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	policies, redactions := policy.New(b.store), redaction.New(b.store, nil)
	observe := func() (seen []string) {
		for _, agent := range []string{"fin-a", "fin-b", "hr-a", "shared-bot"} {
			stored := b.store.Read().AgentOrEmpty(agent)
			for _, arguments := range []string{`{"id":1}`, `{"ID":99}`} {
				d := policies.Check(policy.Request{
					Agent: agent, Roles: stored.Roles, Labels: stored.Labels, Action: "tools/call", Upstream: "hr-a", Item: "get",
					Arguments: []byte(arguments),
				})
				seen = append(seen, fmt.Sprint(agent, arguments, d.Allowed, d.Approvers, d.Errors, d.Shadow))
			}
			for _, ofArguments := range []bool{false, true} {
				if rules := redactions.For(redaction.Call{Agent: agent, Upstream: "hr-a", Tool: "get", Arguments: ofArguments}); rules != nil {
					hidden, names, err := rules.Arguments([]byte(`{"id":1,"to":"ann@corp.example"}`))
					seen = append(seen, fmt.Sprint(agent, string(hidden), names, err))
				}
			}
		}
		return seen
	}
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	name := func() string { return pick("fin-a", "fin-a", "fin-b", "fin-b", "hr-a", "shared-bot") }
	item := func() string { return pick(name(), name(), "fin-*", "*", "*-a") + pick("/get", "/*") }
	want, accepted := observe(), 0
	for range 400 {
		requests := []request{
			newPut("/v1/agents/"+name(), pick("", `{"team":"fin"}`, `{"team":"hr"}`), fmt.Sprintf(`{"roles":[%q]}`, name())),
			newPut("/v1/roles/"+name(), "", fmt.Sprintf(`{"agents":[%q]}`, name())),
			newPut("/v1/upstreams/"+name(), "", `{"url":"https://a.`+pick("fin", "hr")+`.example"}`),
			newPut("/v1/redactions/"+name(), "", fmt.Sprintf(`{"upstreams":[%s],"tools":[%q],"fields":["$.id"],"of":%q,"action":"refuse"}`,
				pick("", `"`+name()+`"`), pick(item(), "hr-a/get", "get"), pick("results", "arguments"))),
			newPut("/v1/policies/"+name(), "", fmt.Sprintf(`{"allow":[{%q:[%q],"tools":[%q,"fin-a/other"],"arguments":{"id":{"max":5}}%s}]}`,
				pick("agents", "roles"), name(), item(), pick("", `,"approval":{"by":"user"}`))),
			{"DELETE", "/v1/" + pick("agents", "roles", "policies", "redactions", "upstreams") + "/" + name(), ""},
		}
		r := requests[random.IntN(len(requests))]
		if b.send("fin", r).StatusCode < 300 {
			accepted++
		}
		if got := observe(); !slices.Equal(got, want) {
			t.Fatalf("after %v:\ngot  %q\nwant %q", r, got, want)
		}
	}
	if accepted < 80 {
		t.Errorf("%d changes were accepted, want enough to show anything", accepted)
	}
}

func TestApplyWithPruneDeletesOnlyTheTeamsOwnResources(t *testing.T) {
	teams := []string{"fin", "hr", "ops", "web", "law", "lab"}
	b := newCompany(t, teams...)
	all := b.storedNames()
	b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"prune":true,`, document("/v1/agents/shared-bot", `{}`)))
	for i, team := range teams {
		if got := b.storedNames(); !slices.Equal(got, all) {
			t.Fatalf("before the prune of %s: got %q, want %q", team, got, all)
		}
		role, members := wire.Role(team), `"prune":true,`
		if i%2 == 1 {
			role, members = wire.RoleOwner, members+`"team":"`+team+`",`
		}
		agent := document("/v1/agents/"+team+"-a", `{}`)
		b.wants(b.do(role, http.MethodPost, wire.PathChanges, changeBody(members, agent, document("/v1/agents/else", `{}`))), 403, "agent/else")
		b.wants(b.do(role, http.MethodPost, wire.PathChanges, changeBody(members, agent)), 409,
			wire.MessageDestroys+" 1 stored secret of upstream/"+team)
		b.change(role, wire.PathChanges+"?dryRun=true", changeBody(members, agent))
		b.change(role, wire.PathChanges, changeBody(members+`"yes":true,`, agent))
		all = slices.DeleteFunc(all, func(name string) bool { return strings.HasSuffix(name, "/"+team+"-a") && name != "agent/"+team+"-a" })
	}
	// The option "prune" deletes the resources that a change does not list. When a cluster owner uses it, resources that belong to teams
	// must survive, even if the change adds or removes their team.
	b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"prune":true,"yes":true,`,
		document("/v1/teams/shared", `{"owns":["shared-*"]}`), document("/v1/agents/central", `{}`)))
	if got := slices.DeleteFunc(b.storedNames(), func(name string) bool { return name == "agent/central" }); !slices.Equal(got, all) {
		t.Errorf("after the central prune: got %q, want %q", got, all)
	}
}

func TestChangingATeamReportsTheResourcesThatItTakesOver(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	b.put("/v1/upstreams/ledger", `{"url":"https://ledger.central.example"}`)
	b.put("/v1/upstreams/books", `{"url":"https://books.new.example"}`)
	b.put("/v1/policies/readers", `{"allow":[{"agents":["shared-bot"],"tools":["ledger/get"]}]}`)
	b.put("/v1/policies/all", `{"cedar":"permit (principal, action, resource in Upstream::\"books\");"}`)
	got := b.put("/v1/teams/new?dryRun=true", teamSpec("new", `,"upstream/ledger"`))
	for _, want := range []string{
		"takes over: upstream/ledger", "read-only to the team: upstream/ledger (its stored spec.url", "now controls: policy/readers",
		"may cover the team's: policy/all\"", "without their policies: upstream/books",
	} {
		b.wants(got, http.StatusOK, want)
	}
	b.wants(b.put("/v1/teams/new", `{"owns":["agent/FIN-bot"]}`), http.StatusUnprocessableEntity, "overlaps the names of team fin")
	team := func(name, owns string) string { return document("/v1/teams/"+name, teamSpec(name, owns)) }
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody("", team("a", `,"x*"`), team("b", `,"xy*"`))), 422, "overlaps")
	b.wants(b.do(wire.RoleSecurity, http.MethodPost, wire.PathChanges, changeBody("", team("a", ""))), http.StatusForbidden, "owner")

	b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"strict":true,`, team("fin", `,"upstream/ledger"`)))
	b.wants(b.send("fin", newPut("/v1/policies/fin-b", "", `{"allow":[{"agents":["fin-a"],"tools":["ledger/*"]}]}`)), 201, "")
	move := []string{team("hr", `,"upstream/ledger"`), team("fin", "")}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody("", move...)), 422, "change or delete policy/fin-b")
	b.wants(b.put("/v1/teams/fin", teamSpec("fin", "")), 422, "change or delete policy/fin-b")
	b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"delete":[{"kind":"Policy","name":"fin-b"}],`, move...))
}

func TestTeamTokenStopsWorkingWhenItsTeamIsDeleted(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	for body, status := range map[string]int{`"team"`: 422, `"viewer","team":"fin"`: 422, `"team","team":"none"`: 404} {
		b.wants(b.do(wire.RoleOwner, http.MethodPost, "/v1/admin-tokens", `{"role":`+body+`}`), status, "team")
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, `{"delete":[{"kind":"Team","name":"fin"}]}`), http.StatusOK,
		"1 admin token")
	b.put("/v1/teams/fin", teamSpec("fin", ""))
	b.wants(b.do("fin", http.MethodGet, "/v1/agents", ""), http.StatusUnauthorized, "revoked")
	b.wants(b.do("hr", http.MethodGet, "/v1/agents/fin-a", ""), http.StatusOK, "")
}

func TestTeamReadsOnlyItsOwnAuditRecordsAndSeesNoArguments(t *testing.T) {
	b := newCompany(t, "fin", "hr")
	// Issuing a token writes an admin audit record that names the team's agent. The team's audit searches below must not return that record.
	b.mustIssue("fin", "/v1/tokens", `{"agent":"fin-a"}`)
	for _, call := range [][2]string{{"fin-a", "hr-a"}, {"hr-a", "hr-a"}, {"shared-bot", "fin-a"}} {
		err := b.audit.Append(t.Context(), audit.Record{
			Time: time.Now(), ID: call[0], Kind: auditrecord.KindUse, Agent: call[0], Upstream: call[1], Method: "tools/call", Item: "get",
			Decision: auditrecord.Allowed, Arguments: []byte(`{"to":"canary"}`), ArgumentsSHA256: auditrecord.Digest{1},
			Refusal: "status 400: bad arguments",
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for query, want := range map[string][]string{
		"agent=fin-a": {"fin-a"}, "upstream=fin-a&merge=true": {"shared-bot"},
	} {
		got := b.do("fin", http.MethodGet, wire.PathAudit+"?"+query, "")
		var list wire.AuditList
		var ids []string
		err := json.Unmarshal([]byte(got.body), &list)
		for _, r := range list.Records {
			ids = append(ids, r.ID)
		}
		if err != nil || got.StatusCode != http.StatusOK || !reflect.DeepEqual(ids, want) || strings.Contains(got.body, "arguments") {
			t.Errorf("%s: got %d %s, want the records %q without arguments", query, got.StatusCode, got.body, want)
		}
	}
	for _, query := range []string{
		"", "follow=true", "upstream=hr-a", "agent=shared-bot", "agent=fin-a&kind=admin", "item=*-a/get", "agent=fin-a&user=ann@corp.example",
		"upstream=fin-*",
	} {
		b.wants(b.do("fin", http.MethodGet, wire.PathAudit+"?"+query, ""), http.StatusForbidden, "")
	}
	dryRun := b.send("fin", newPut("/v1/policies/fin-a?dryRun=true", "", `{"allow":[{"agents":["fin-a"],"tools":["fin-a/*"]}]}`))
	if dryRun.StatusCode != http.StatusOK || strings.Contains(dryRun.body, `"calls"`) {
		t.Errorf("a team's dry run: got %d %s, want 200 without replayed calls", dryRun.StatusCode, dryRun.body)
	}
}
