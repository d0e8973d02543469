package admin

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	permitOfA   = `{"allow":[{"agents":["A"],"tools":["u/*"]}]}`
	denialOfA   = `{"deny":[{"agents":["A"],"tools":["u/*"]}]}`
	strictPrune = `"prune":true,"strict":true,"yes":true,`
)

// pipelineFiles returns a repository with a document of each kind that these tests prune, followed by more documents.
func pipelineFiles(more ...string) []string {
	return append([]string{
		document("/v1/clusters/default", `{"publicURL":"https://gateway.example"}`),
		document("/v1/upstreams/u", plainUpstream),
		document("/v1/agents/A", `{}`),
		document("/v1/roles/git", `{"agents":["A"]}`),
		document("/v1/policies/git", permitOfA),
		document("/v1/redactions/git", `{"classes":["email"]}`),
		document("/v1/checks/git", `{"url":"https://check.example"}`),
	}, more...)
}

// runPipeline applies pipelineFiles with --prune, --strict and --yes, and returns the results by names such as policy/git.
func (b *bench) runPipeline(more ...string) map[string]wire.ChangedResource {
	b.t.Helper()
	results := map[string]wire.ChangedResource{}
	for _, item := range b.change(wire.RoleOwner, wire.PathChanges, changeBody(strictPrune, pipelineFiles(more...)...)).Items {
		results[item.String()] = item
	}
	return results
}

// editByHand writes a resource as the console does. An empty spec deletes it.
func (b *bench) editByHand(path, spec string) {
	b.t.Helper()
	method, body := http.MethodPut, document(path, spec)
	if spec == "" {
		method, body = http.MethodDelete, ""
	}
	if got := b.do(wire.RoleOwner, method, path, body, wire.HeaderByHand, "true"); got.StatusCode >= 300 {
		b.t.Fatalf("%s %s: got %d %s, want success", method, path, got.StatusCode, got.body)
	}
}

func (b *bench) wantsPoliciesByHand(want ...string) {
	b.t.Helper()
	var list wire.List[manifest.Envelope]
	b.read("/v1/policies", &list)
	if !slices.Equal(list.ByHand, want) {
		b.t.Errorf("the policies %v are listed as edited by hand, want %v", list.ByHand, want)
	}
}

func TestPruneSparesRestrictionsWrittenByHand(t *testing.T) {
	for name, c := range map[string]struct {
		kind   manifest.Kind
		spec   string
		spared []string
		note   string
	}{
		"denial":    {manifest.KindPolicy, denialOfA, []string{"policy/x"}, "`sallyport delete policy x`"},
		"redaction": {manifest.KindRedaction, `{"classes":["email"]}`, []string{"redaction/x"}, "`sallyport delete redaction x`"},
		"check":     {manifest.KindCheck, `{"url":"https://check.example","approver":"r"}`, []string{"check/x", "role/r"}, "is not pruned"},
		"approval": {
			manifest.KindPolicy, `{"allow":[{"agents":["A"],"tools":["u/pay"],"approval":{"by":"r"}}]}`,
			[]string{"policy/x", "role/r"},
			"stays too: agent A may use u/pay",
		},
		"forbid for a role": {
			manifest.KindPolicy, `{"cedar":"forbid (principal in Role::\"r\", action, resource);"}`,
			[]string{"policy/x", "role/r"},
			"is not pruned",
		},
		"guard of a missing server": {manifest.KindRedaction, `{"upstreams":["gone"],"classes":["email"]}`, []string{"redaction/x"}, "gone"},
		"permit": {
			manifest.KindPolicy, `{"cedar":"permit (principal in Role::\"r\", action, resource); // no forbid"}`, nil, "the prune deletes it",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.runPipeline(document("/v1/roles/r", `{"agents":["A"]}`))
			b.editByHand("/v1/"+c.kind.Plural()+"/x", c.spec)
			b.wants(b.put("/v1/"+c.kind.Plural()+"/from-a-program", c.spec), http.StatusCreated, "")
			results := b.runPipeline()
			byHand := wire.ResourceName{Kind: c.kind, Name: "x"}
			for _, r := range []wire.ResourceName{byHand, {Kind: c.kind, Name: "from-a-program"}, {Kind: manifest.KindRole, Name: "r"}} {
				stored, _ := r.Kind.Info().Find(b.store.Read(), r.Name)
				if want := slices.Contains(c.spared, r.String()); (stored != nil) != want || results[r.String()].Spared != want {
					t.Errorf("%s exists: %v, with the result %+v; want it spared: %v", r, stored != nil, results[r.String()], want)
				}
			}
			if notes := strings.Join(results[byHand.String()].Notes, "\n"); !strings.Contains(notes, c.note) {
				t.Errorf("got the notes %q, want %q", notes, c.note)
			}
		})
	}
}

func TestPipelineReportsTheEditsByHandThatItUndoes(t *testing.T) {
	const refused = http.StatusUnprocessableEntity
	for name, c := range map[string]struct {
		path, spec string
		strict     int
		says       string
	}{
		"narrowed permit":   {"/v1/policies/git", strings.Replace(permitOfA, "*", "get", 1), refused, "overwrites the edit"},
		"deleted permit":    {"/v1/policies/git", "", refused, "brings it back"},
		"tighter redaction": {"/v1/redactions/git", `{"classes":["email"],"action":"refuse"}`, refused, "overwrites the edit"},
		"changed check":     {"/v1/checks/git", `{"url":"https://other.example"}`, refused, "overwrites the edit"},
		"edited agent":      {"/v1/agents/A", `{"toolErrors":"result"}`, http.StatusOK, "overwrites the edit"},
		"deleted role":      {"/v1/roles/git", "", refused, "brings it back"},
		"deleted server":    {"/v1/upstreams/u", "", refused, "brings it back"},
		"deleted agent":     {"/v1/agents/A", "", http.StatusOK, "brings it back"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.runPipeline()
			b.editByHand(c.path, c.spec)
			strict, lenient := changeBody(strictPrune, pipelineFiles()...), changeBody("", pipelineFiles()...)
			b.wants(b.do(wire.RoleViewer, http.MethodPost, wire.PathChanges+"?dryRun=true", strict), http.StatusOK, c.says)
			b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, strict), c.strict, c.says)
			if c.strict == refused {
				b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, lenient), http.StatusOK, c.says)
			}
			if next := b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, strict); strings.Contains(next.body, "by hand") {
				t.Errorf("the run after the overwrite got %s, want no mention of the edit", next.body)
			}
		})
	}
}

func TestEqualDocumentAdoptsAnEditByHandWithoutARevision(t *testing.T) {
	b := newBench(t)
	b.runPipeline()
	b.editByHand("/v1/policies/x", denialOfA)
	before, _ := b.store.Read().Policy("x")
	body := changeBody(`"strict":true,`, document("/v1/policies/x", denialOfA))

	// Neither a repeated edit, nor a preview, nor a caller who may not write policies ends the protection.
	b.editByHand("/v1/policies/x", denialOfA)
	b.change(wire.RoleOwner, wire.PathChanges+"?dryRun=true", body)
	b.wants(b.do(wire.RoleOperator, http.MethodPost, wire.PathChanges, body), http.StatusForbidden, "")
	b.wantsPoliciesByHand("x")

	answer := b.change(wire.RoleOwner, wire.PathChanges, body)
	b.wantsPoliciesByHand()
	after, _ := b.store.Read().Policy("x")
	if answer.Revision != "" || answer.Items[0].Outcome != wire.Unchanged || after.ModifyIndex != before.ModifyIndex {
		t.Errorf("got %+v at version %d, want an unchanged policy at version %d", answer, after.ModifyIndex, before.ModifyIndex)
	}
	isAudited := false
	err := b.audit.Search(t.Context(), audit.Filter{}, func(r audit.Record) bool {
		isAudited = isAudited || r.Change == "adopt"
		return true
	})
	if err != nil || !isAudited {
		t.Errorf("the audit log has no record of the adoption (err %v), want one", err)
	}
	if got := b.runPipeline()["policy/x"]; got.Outcome != wire.Deleted {
		t.Errorf("got %+v after the policy has left the files, want it pruned", got)
	}
}

func TestRollbackLeavesARestrictionProtected(t *testing.T) {
	b := newBench(t)
	rollBack := func(headers ...string) {
		_, last := b.store.Read().LastEditOf("Policy", "x")
		b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathRevisions+"/"+last.ID+"/rollback", `{}`, headers...), http.StatusOK, "")
	}
	b.runPipeline(document("/v1/policies/x", denialOfA))
	b.runPipeline()
	rollBack(wire.HeaderByHand, "true")
	b.wantsPoliciesByHand("x")

	b.editByHand("/v1/policies/x", permitOfA)
	rollBack()
	b.wantsPoliciesByHand("x")
}

func TestTeamPipelineSparesARestrictionThatAnAdministratorWroteByHand(t *testing.T) {
	b := newCompany(t, "fin")
	b.editByHand("/v1/redactions/fin-incident", `{"upstreams":["fin-a"],"classes":["email"]}`)
	b.wants(b.do("fin", http.MethodPost, wire.PathChanges, changeBody(`"prune":true,"yes":true,`, teamFiles("fin")...)),
		http.StatusOK, "`sallyport delete redaction fin-incident`")
}

func TestEditByHandIsNotMarkedUntilTheUpgradeIsFinished(t *testing.T) {
	b := newBenchAt(t, raftfsm.FeatureEditsByHand.Level()-1)
	b.runPipeline()
	b.editByHand("/v1/policies/x", denialOfA)
	b.wantsPoliciesByHand()
}

// addScriptsWithOwnToken creates the agent Scripts, and a self-issued token that lasts a minute.
func (b *bench) addScriptsWithOwnToken() {
	b.t.Helper()
	b.put("/v1/agents/Scripts", `{"selfService":"30d"}`)
	b.apply(&raftfsm.PutGatewayToken{Time: b.now.UnixMilli(), Token: raftfsm.GatewayToken{
		ID: "own", Hash: [32]byte{1}, Agent: "Scripts", SelfIssued: true, ExpireTime: b.now.Add(time.Minute).UnixMilli(),
	}})
}

func TestPruneSparesAnAgentUntilPeoplesOwnTokensHaveExpired(t *testing.T) {
	b := newBench(t)
	b.addScriptsWithOwnToken()
	for _, spec := range []string{`{"selfService":"30d"}`, `{}`} {
		b.put("/v1/agents/Scripts", spec)
		if got := b.runPipeline()["agent/Scripts"]; !got.Spared {
			t.Errorf("got %+v for the agent %s, want it spared", got, spec)
		}
	}
	b.now = b.now.Add(time.Minute)
	if got := b.runPipeline()["agent/Scripts"]; got.Outcome != wire.Deleted {
		t.Errorf("got %+v after the token has expired, want the agent pruned", got)
	}
}

func TestStrictPruneStopsIfASparedAgentLosesAGuard(t *testing.T) {
	type files = []string
	mask := func(agents string) string {
		return document("/v1/redactions/x", `{"classes":["card"],"agents":[`+agents+`]}`)
	}
	rule := func(effect, callers string) string {
		return document("/v1/policies/x", `{"`+effect+`":[{`+callers+`,"tools":["u/*"]}]}`)
	}
	role := func(agent string) string { return document("/v1/roles/r", `{"agents":["`+agent+`"]}`) }
	denialOfRole := rule("deny", `"roles":["r"]`)
	for name, c := range map[string]struct {
		before, after files
		lost          string
	}{
		"pruned redaction":   {files{mask(`"Scripts"`)}, nil, "redaction/x"},
		"narrowed redaction": {files{mask(`"A","Scripts"`)}, files{mask(`"A"`)}, "redaction/x"},
		"pruned check":       {files{document("/v1/checks/x", `{"url":"https://check.example","agents":["Scripts"]}`)}, nil, "check/x"},
		"pruned denial":      {files{rule("deny", `"agents":["Scripts"]`)}, nil, "policy/x"},
		"lost role":          {files{role("Scripts"), denialOfRole}, files{role("A"), denialOfRole}, "policy/x"},
		"kept role":          {files{role("Scripts"), denialOfRole}, files{role("Scripts"), denialOfRole}, ""},
		"widened redaction":  {files{mask(`"Scripts"`)}, files{mask("")}, ""},
		"guards of others":   {files{mask(""), rule("deny", `"agents":["A"]`)}, nil, ""},
		"pruned permit":      {files{rule("allow", `"agents":["Scripts"]`)}, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.addScriptsWithOwnToken()
			b.runPipeline(c.before...)
			got := b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(strictPrune, pipelineFiles(c.after...)...))
			if c.lost == "" {
				b.wants(got, http.StatusOK, "keeps 1 active token")
				return
			}
			b.wants(got, http.StatusUnprocessableEntity, "no longer restricted by "+c.lost)
			b.editByHand("/v1/agents/Scripts", "")
			b.runPipeline(c.after...)
		})
	}
}

func TestStrictPruneStopsIfItLetsOwnTokensEscapeASparedGuard(t *testing.T) {
	b := newBench(t)
	b.runPipeline()
	b.editByHand("/v1/redactions/x", `{"agents":["interactive"],"classes":["card"]}`)
	files := pipelineFiles(document("/v1/agents/Scripts", `{"selfService":"30d"}`))
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(strictPrune, files...)),
		http.StatusUnprocessableEntity, "not the tokens that they create for agent Scripts")
}

func TestPruneSparesAccessGivenByHandUntilItsDate(t *testing.T) {
	b := newBench(t)
	rule := func(callers, tool string, lasts time.Duration) string {
		return `{` + callers + `,"tools":["u/` + tool + `"],"until":"` + b.now.Add(lasts).UTC().Format(time.RFC3339) + `"}`
	}
	const agent, lasting = `"agents":["A"]`, `{"agents":["A"],"tools":["u/lasting"]}`
	fromFiles := lasting + "," + rule(agent, "dated", time.Minute)
	b.runPipeline(document("/v1/policies/mixed", `{"allow":[`+fromFiles+`]}`), document("/v1/agents/Filed", `{}`))
	b.editByHand("/v1/agents/Filed", `{"toolErrors":"result"}`)
	b.editByHand("/v1/agents/Medic", `{}`)
	b.editByHand("/v1/policies/mixed", `{"allow":[`+fromFiles+","+rule(agent, "timed", time.Minute)+`]}`)
	b.editByHand("/v1/roles/responders", `{"agents":["A"]}`)
	b.editByHand("/v1/policies/incident", `{"allow":[`+rule(`"roles":["responders"],"agents":["Medic","Filed"]`, "deploy", time.Minute)+`]}`)
	b.editByHand("/v1/policies/lasting", `{"allow":[`+lasting+`]}`)

	for range 2 {
		got := b.runPipeline()
		maps.DeleteFunc(got, func(_ string, item wire.ChangedResource) bool { return !item.Spared })
		want := []string{"agent/Medic", "policy/incident", "policy/mixed", "role/responders"}
		if spared := slices.Sorted(maps.Keys(got)); !slices.Equal(spared, want) {
			t.Fatalf("the prune spares %v, want %v", spared, want)
		}
		var mixed manifest.Policy
		b.read("/v1/policies/mixed", &mixed)
		if rules := mixed.Spec.Allow; len(rules) != 1 || rules[0].Tools[0] != "u/timed" {
			t.Fatalf("policy mixed has the rules %+v, want only the one that was given by hand", rules)
		}
	}
	b.now = b.now.Add(time.Minute)
	for name, got := range b.runPipeline() {
		if got.Spared {
			t.Errorf("%s is spared after its date", name)
		}
	}
}
